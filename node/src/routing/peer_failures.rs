//! The dead gateways and failed paths that the peer reports.
//!
//! A standby cannot probe from a shared address. It adopts the active node's failures, and keeps them after a takeover until
//! its own probes are answered.

use std::collections::BTreeSet;
use std::net::IpAddr;

use types::digest::mix;
use types::{Giid, Hop, Instant};

use super::RoutingContext;
use crate::peer::status_message;

/// The peer's last report, and the gateways adopted from it.
#[derive(Default)]
pub(super) struct PeerFailures {
    /// Path IDs and [`gateway_id`]s.
    pub(super) reported: BTreeSet<u64>,
    pub(super) dead_gateways: BTreeSet<Hop>,
    received_at: Option<Instant>,
}

impl PeerFailures {
    /// `standby` are the interfaces on which the peer is active.
    pub(super) fn update(
        &mut self,
        ctx: &RoutingContext,
        probed: &BTreeSet<Hop>,
        standby: &BTreeSet<Giid>,
    ) {
        let peer = ctx.site.peer().filter(|_| !standby.is_empty());
        if let Some((report, at)) =
            peer.and_then(|it| status_message::latest_if_new(&ctx.state, it.id, self.received_at))
        {
            self.reported = report.facts.traffic.failed_paths.into_iter().collect();
            self.received_at = Some(at);
        }
        let is_dead = |hop: &Hop| {
            if standby.contains(&hop.interface) {
                self.reported.contains(&gateway_id(*hop))
            } else {
                self.dead_gateways.contains(hop)
            }
        };
        let answering = ctx.data_plane.routes().responsive_gateways();
        let silent = probed.difference(&answering).copied();
        self.dead_gateways = silent.filter(is_dead).collect();
    }
}

/// Identifies a gateway in the peer status message, so the formula must not change.
pub(super) fn gateway_id(hop: Hop) -> u64 {
    let address = match hop.neighbor {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let seed = mix(!u64::from(hop.interface.0));
    let bytes = address.octets().into_iter();
    bytes.fold(seed, |hash, byte| mix(hash ^ u64::from(byte)))
}
