//! Decides whether the router has a working IPv6 uplink, and so offers a default route (RFC 7084 G-4, G-5).

use std::time::Duration;

use forwarding::NextHopLiveness;
use plan::router_advertisements::Ipv6Exits;
use types::Instant;

/// How long hosts keep the default route after the last gateway has failed. A failover needs less time, and a node that
/// takes over must first probe the gateways itself.
const WITHDRAWAL_DELAY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Ipv6UplinkMonitor {
    pub(super) exits: Ipv6Exits,
    withdraw_at: Option<Instant>,
    is_up: bool,
}

impl Ipv6UplinkMonitor {
    pub(super) const fn is_up(&self) -> bool {
        self.is_up
    }

    /// Returns whether the uplink's state has changed.
    pub(super) fn update(
        &mut self,
        next_hops: &NextHopLiveness,
        is_active: bool,
        now: Instant,
    ) -> bool {
        let gateways = &self.exits.gateways;
        let is_failing =
            is_active && !gateways.is_empty() && !gateways.iter().any(|it| next_hops.is_live(*it));
        self.withdraw_at = is_failing.then(|| self.withdraw_at.unwrap_or(now + WITHDRAWAL_DELAY));
        let has_gateway = !gateways.is_empty() && self.withdraw_at.is_none_or(|at| now < at);
        let is_up = has_gateway || self.exits.has_other_routes;
        std::mem::replace(&mut self.is_up, is_up) != is_up
    }

    pub(super) fn next_deadline(&self, now: Instant) -> Option<Instant> {
        self.withdraw_at.filter(|at| now < *at)
    }
}

#[cfg(test)]
mod tests {
    use types::{Giid, Hop};

    use super::*;

    #[test]
    fn uplink_is_down_without_a_gateway_or_once_the_active_node_has_lost_it_for_ten_seconds() {
        let at = |seconds| Instant::START + Duration::from_secs(seconds);
        let (mut monitor, mut next_hops) =
            (Ipv6UplinkMonitor::default(), NextHopLiveness::default());
        assert!(!monitor.update(&next_hops, true, at(0)) && !monitor.is_up());
        let gateway = Hop {
            interface: Giid(2),
            neighbor: "fe80::1".parse().unwrap(),
        };
        monitor.exits.gateways.push(gateway);
        next_hops.dead_gateways.insert(gateway);
        assert!(monitor.update(&next_hops, false, at(1)) && monitor.is_up());
        assert!(!monitor.update(&next_hops, true, at(60)));
        assert_eq!(monitor.next_deadline(at(60)), Some(at(70)));
        assert!(monitor.update(&next_hops, true, at(70)) && !monitor.is_up());
        assert_eq!(monitor.next_deadline(at(70)), None);
        assert!(monitor.update(&NextHopLiveness::default(), true, at(71)));
    }
}
