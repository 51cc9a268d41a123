//! The dead gateways and failed paths that the peer reports.
//!
//! A standby cannot probe from a shared address. It adopts the active node's failures, and keeps them after a takeover until
//! its own probes are answered.

use std::collections::BTreeSet;
use std::net::IpAddr;

use context::peer::status_message;
use types::digest::splitmix64;
use types::{Giid, Hop, Instant};

use super::RoutingContext;

/// The dead gateways and failed paths in the peer's last status message, and the gateways that this node treats as dead
/// because of it.
#[derive(Default)]
pub(super) struct PeerReportedPathFailures {
    /// The IDs of the failed service paths and dead gateways that the peer last reported.
    pub(super) failed_gateway_and_path_ids: BTreeSet<u64>,
    pub(super) dead_gateways: BTreeSet<Hop>,
    received_at: Option<Instant>,
}

impl PeerReportedPathFailures {
    /// Reads the peer's latest failures, and updates which `probed` gateways count as dead. `standby` lists the
    /// interfaces on which the peer is active.
    pub(super) fn update(
        &mut self,
        ctx: &RoutingContext,
        probed: &BTreeSet<Hop>,
        standby: &BTreeSet<Giid>,
    ) {
        let peer = ctx.site.peer().filter(|_| !standby.is_empty());
        if let Some((report, at)) = peer.and_then(|it| {
            status_message::latest_report_if_new(&ctx.state_group, it.id, self.received_at)
        }) {
            self.failed_gateway_and_path_ids =
                report.facts.traffic.failed_paths.into_iter().collect();
            self.received_at = Some(at);
        }
        let is_dead = |hop: &Hop| {
            if standby.contains(&hop.interface) {
                self.failed_gateway_and_path_ids.contains(&gateway_id(*hop))
            } else {
                self.dead_gateways.contains(hop)
            }
        };
        let answering = ctx.data_plane.routes().responsive_gateways();
        let silent = probed.difference(&answering).copied();
        self.dead_gateways = silent.filter(is_dead).collect();
    }
}

/// Computes a gateway's ID for the status message to the peer. Both nodes must use the same formula, so it must not
/// change.
pub(super) fn gateway_id(hop: Hop) -> u64 {
    let address = match hop.neighbor {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let seed = splitmix64(!u64::from(hop.interface.0));
    let bytes = address.octets().into_iter();
    bytes.fold(seed, |hash, byte| splitmix64(hash ^ u64::from(byte)))
}
