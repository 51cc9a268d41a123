//! Decides when a packet must get no reset or ICMP error, because a peer may still recover its session.

use core::time::Duration;

use svr::Status;
use svr::waypoint::{WaypointPort, is_virtual};
use types::{FlowKey, Name, Protocol};
use wire::Payload;
use wire::svr::{PORT, has_cookie};

use crate::model::plan::Interface;
use crate::pipeline::packet::Packet;
use crate::state::env::BatchEnv;

/// The time in which a peer resends its sessions, after this node has become active or a path has come up.
const PEER_SESSION_RESEND_WINDOW: Duration = Duration::from_secs(5);
/// How long after becoming active a node waits for a peer without prefixes. Any flow could belong to such a peer.
const MAX_WAIT_FOR_PEER_WITHOUT_PREFIXES: Duration = Duration::from_mins(2);

impl BatchEnv {
    /// Whether this node became active so recently that any peer may still resend sessions.
    pub(in crate::pipeline) fn may_peers_resend_sessions(&self) -> bool {
        self.has_session_recovery() && self.time_as_active_node() < PEER_SESSION_RESEND_WINDOW
    }

    /// Whether a peer may still resend a session for the flow `key`, which has none here.
    pub(in crate::pipeline) fn may_peer_restore_flow(&self, key: &FlowKey) -> bool {
        let plan = &self.topology.plan.svr_peers;
        let may_wait_for_any = self.time_as_active_node() < MAX_WAIT_FOR_PEER_WITHOUT_PREFIXES;
        let is_awaited = |peer: &Name| {
            let prefixes = plan
                .trust
                .peers
                .get(peer)
                .map_or(&[][..], |it| &it.prefixes);
            let may_own_flow = prefixes.iter().any(|it| it.contains(&key.dst.ip))
                || prefixes.is_empty() && may_wait_for_any;
            may_own_flow && !self.has_peer_had_time_to_resend(peer)
        };
        // A peer that opens a session between waypoints has no older one to resend.
        let is_from_host = !is_virtual(key.dst.ip) && !self.topology.is_router_address(key.dst.ip);
        self.may_peers_resend_sessions()
            || is_from_host
                && self.has_session_recovery()
                && plan.paths.iter().any(|it| is_awaited(&it.peer))
    }

    /// Whether `packet`, which has no session, continues a flow whose session a peer may still resend.
    pub(in crate::pipeline) fn may_peer_restore_session_of(&self, packet: &Packet<'_>) -> bool {
        let key = packet.ip.flow_key();
        let key = key.filter(|it| !self.topology.is_router_address(it.dst.ip));
        !opens_connection(packet) && key.is_some_and(|it| self.may_peer_restore_flow(&it))
    }

    /// Whether `packet`, which is addressed to the router and has no session, looks like traffic between waypoints. Its
    /// source is not checked, because a node that has just started does not know the address of a peer behind a NAT.
    pub(in crate::pipeline) fn may_be_from_peer_session(
        &self,
        interface: &Interface,
        packet: &Packet<'_>,
    ) -> bool {
        let is_between_waypoints = |key: FlowKey| {
            (WaypointPort::of_arriving_packet(&key).is_some()
                || (key.protocol, key.dst.port) == (Protocol::UDP, PORT))
                && self
                    .svr_peers
                    .is_waypoint_address(interface.plan.giid, key.dst.ip)
        };
        packet.ip.flow_key().is_some_and(is_between_waypoints)
            && (!opens_connection(packet) || has_cookie(packet.ip.split_l4(packet.frame).1))
    }

    pub(in crate::pipeline) fn is_multiplexed_flow(
        &self,
        packet: &Packet<'_>,
        key: &FlowKey,
    ) -> bool {
        let interface = self.topology.interface(packet.ingress);
        key.dst.port == PORT
            && interface
                .is_some_and(|it| self.svr_peers.is_waypoint_address(it.plan.giid, key.dst.ip))
    }

    fn has_session_recovery(&self) -> bool {
        let plan = &self.topology.plan.svr_peers;
        plan.lost_session_detection != svr::LostSessionDetection::Disabled && !plan.paths.is_empty()
    }

    fn time_as_active_node(&self) -> Duration {
        let since = self.svr_peers.node_active_since;
        since.map_or(Duration::ZERO, |it| self.now.saturating_since(it))
    }

    fn has_peer_had_time_to_resend(&self, peer: &Name) -> bool {
        self.svr_peers.paths_to(peer.as_str()).any(|path| {
            matches!(path.state.status, Status::Up | Status::HoldDown)
                && path.state.status_since + PEER_SESSION_RESEND_WINDOW <= self.now
        })
    }
}

/// Whether `packet` is a TCP SYN or an echo request, which cannot belong to a lost session.
fn opens_connection(packet: &Packet<'_>) -> bool {
    matches!(packet.ip.payload, Payload::Tcp { flags, .. } if flags.syn() && !flags.ack())
        || matches!(packet.ip.payload, Payload::Echo { request: true, .. })
}
