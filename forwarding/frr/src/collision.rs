//! Prevents BGP connection collisions (RFC 4271 §6.8) during a graceful restart.
//!
//! With two connections, a neighbour may reach Established on the one that is then closed. It counts that as a second
//! restart and deletes the stale routes (RFC 4724 §4.2). So only this router connects, unless its attempts keep failing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use types::Instant;

use crate::observation::BgpSession;

/// How long bgpd may fail to connect to a BGP neighbour during a graceful restart before the neighbour's own
/// connections are accepted.
const MAX_INCOMING_REFUSAL_TIME: Duration = Duration::from_secs(10);

/// Decides whose incoming BGP connections to refuse during a graceful restart, to prevent collisions.
#[derive(Debug, Default)]
pub struct BgpCollisionGuard {
    unconnected_since: BTreeMap<IpAddr, Instant>,
}

impl BgpCollisionGuard {
    /// Returns the BGP neighbours among `restarting` whose incoming connections must be refused at `now`.
    pub fn neighbors_to_refuse(
        &mut self,
        restarting: impl Iterator<Item = IpAddr>,
        sessions: &[BgpSession],
        now: Instant,
    ) -> BTreeSet<IpAddr> {
        let before = std::mem::take(&mut self.unconnected_since);
        restarting
            .filter(|neighbor| {
                let Some(session) = sessions.iter().find(|it| it.neighbor == *neighbor) else {
                    return true;
                };
                if session.up_for.is_some() || session.state.starts_with("Open") {
                    return !session.is_converged();
                }
                let since = before.get(neighbor).copied().unwrap_or(now);
                self.unconnected_since.insert(*neighbor, since);
                now < since + MAX_INCOMING_REFUSAL_TIME
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bgp_neighbour_may_connect_after_failed_outgoing_attempts_or_end_of_rib() {
        let (mut guard, neighbor) = (
            BgpCollisionGuard::default(),
            IpAddr::from([203, 0, 113, 10]),
        );
        assert_eq!(
            guard
                .neighbors_to_refuse([neighbor].into_iter(), &[], Instant::START)
                .len(),
            1
        );
        for (second, state, is_end_of_rib_received, is_refused) in [
            (20, "Connect", false, true),
            (29, "Active", false, true),
            (30, "Active", false, false),
            (31, "OpenSent", false, true),
            (60, "OpenSent", false, true),
            (61, "Idle", false, true),
            (62, "Established", false, true),
            (63, "Established", true, false),
        ] {
            let session = BgpSession {
                neighbor,
                local_address: None,
                remote_as: 64_510,
                state: state.to_owned(),
                up_for: (state == "Established").then_some(Duration::ZERO),
                prefixes_accepted: 0,
                prefixes_sent: 0,
                has_graceful_restart: true,
                is_end_of_rib_received,
                last_reset_reason: None,
            };
            let refused = guard.neighbors_to_refuse(
                [neighbor].into_iter(),
                &[session],
                Instant::START + Duration::from_secs(second),
            );
            assert_eq!(refused.contains(&neighbor), is_refused, "{second}");
        }
    }
}
