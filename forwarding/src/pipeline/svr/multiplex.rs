//! Carries sessions inside the UDP flow of a path's hellos.
//!
//! Such a session has virtual waypoints, which name its path instead of the routers' addresses. It needs no state in a
//! NAT, and keeps its waypoints when an address changes. A received packet stays unmodified, and passes the later stages
//! with the virtual flow key.

use svr::waypoint::{WaypointPort, is_virtual, multiplexed_path_id, virtual_waypoints};
use types::{DropReason, Endpoint, FlowKey, Protocol};
use wire::Payload;
use wire::svr::PORT;
use wire::svr::multiplex::{MultiplexedPorts, PREFIX_LEN};

use super::Peering;
use crate::model::plan::Interface;
use crate::peers::PathSnapshot;
use crate::pipeline::packet::Packet;
use crate::state::outbox::Outbox;

impl<'a, O: Outbox> Peering<'a, '_, O> {
    /// The virtual flow key of a multiplexed datagram that has arrived with `key`; `None` for any other packet.
    pub(in crate::pipeline) fn demultiplex(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
        key: &FlowKey,
    ) -> Result<Option<FlowKey>, DropReason> {
        let (peers, giid) = (self.peers(), interface.plan.giid);
        let is_candidate = matches!(packet.ip.payload, Payload::Udp { dst_port: PORT, .. })
            && packet.ip.fragment.is_none()
            && peers.is_waypoint_address(giid, key.dst.ip);
        let payload = is_candidate.then(|| packet.ip.split_l4(packet.frame).1);
        let Some(ports) = payload.and_then(MultiplexedPorts::read) else {
            return Ok(None);
        };
        let Some(path) = peers.path_from(giid, key.dst.ip, key.src) else {
            self.request_hello(packet);
            return Err(DropReason::UnknownPeer);
        };
        let waypoints = virtual_waypoints(path.stable_id(), ports.destination, ports.source);
        let key = waypoints.inbound_key(Protocol::UDP);
        if WaypointPort::of_arriving_packet(&key).is_none() || ports.destination == PORT {
            return Err(DropReason::Malformed);
        }
        Ok(Some(key))
    }

    /// The path that a virtual peer address names; `None` for a real address, and for a path that is not known.
    pub(super) fn multiplexed_path(&self, peer: std::net::IpAddr) -> Option<&'a PathSnapshot> {
        self.peers().path_by_stable_id(multiplexed_path_id(peer)?)
    }
}

impl PathSnapshot {
    /// The flow key of the datagrams that this router sends to the peer's SVR control port.
    pub(super) fn control_flow_key(&self) -> FlowKey {
        FlowKey {
            src: Endpoint::new(self.plan.local_ip, PORT),
            dst: self.state.peer_endpoint,
            protocol: Protocol::UDP,
        }
    }

    /// Whether a packet with the real or virtual flow `key` comes from the peer's end of this path.
    pub(in crate::pipeline) fn is_source_of(&self, key: &FlowKey) -> bool {
        multiplexed_path_id(key.src.ip).map_or_else(
            || self.has_remote_address(key.src.ip),
            |id| id == self.stable_id(),
        )
    }
}

/// Whether `key` is the virtual flow key of the multiplexed datagram `packet`. A packet that merely has virtual
/// addresses in its header is not one.
pub(super) fn is_multiplexed(packet: &Packet<'_>, key: &FlowKey) -> bool {
    is_virtual(key.dst.ip) && packet.ip.dst != key.dst.ip
}

/// The number of bytes in front of the session's own data in the transport payload of a packet with `key`.
pub(super) fn prefix_len(key: &FlowKey) -> usize {
    if is_virtual(key.dst.ip) {
        PREFIX_LEN
    } else {
        0
    }
}

/// The transport payload of a peer's packet with the real or virtual flow `key`, without a multiplexing prefix.
pub(super) fn session_payload<'p>(packet: &'p Packet<'_>, key: &FlowKey) -> &'p [u8] {
    let (_, payload) = packet.ip.split_l4(packet.frame);
    payload.get(prefix_len(key)..).unwrap_or_default()
}
