//! Installs a flow in the fast path's maps after egress.

use session::table::{Session, SessionMatch};
use types::Direction;
use wire::Payload;
use xdp::SynAckPath;

use super::mss::mss_limit;
use super::{Packet, Pipeline};
use crate::fast_path::FlowEntry;
use crate::state::offload::{peer_waypoint_address, required_redundancy_groups};
use crate::state::outbox::{Outbox, PipelineStage};

impl<O: Outbox> Pipeline<'_, O> {
    /// Offloads the flow of a forwarded packet, if the session table allows it.
    pub(super) fn offload_flow(&mut self, packet: &Packet<'_>, hit: SessionMatch) {
        let Some(generation) = self.env.fast_path_generation else {
            return;
        };
        let plain = packet.ip.fragment.is_none() && packet.stage != PipelineStage::Hairpin;
        if plain
            && matches!(packet.ip.payload, Payload::Tcp { flags, .. } if flags.syn() && !flags.ack())
        {
            return self.offload_new_connection(packet, hit);
        }
        let env = self.env;
        let entry = |session: &Session| {
            let ingress = session.ingress_interface(hit.direction);
            // On an asymmetric path, this packet has the MAC address of another interface.
            let expected = env.topology.by_giid(ingress);
            let expected = expected.filter(|it| it.port != packet.ingress);
            FlowEntry {
                ingress,
                ingress_destination_mac: expected
                    .map_or(packet.ip.dst_mac, |it| it.ingress_mac(packet.ip.dst)),
                ingress_key: session.key(hit.direction),
                egress_key: session.translated_key(hit.direction),
                svr_peer_address: peer_waypoint_address(session, hit.direction),
                required_active_groups: required_redundancy_groups(env, session, hit.direction),
                neighbor: session.hop(hit.direction).into(),
                marking: session.marking().unwrap_or_default(),
            }
        };
        let is_installed = |session: &Session| self.out.is_offloaded(&entry(session));
        let table = &mut self.state.table;
        if !plain
            || !table.try_mark_offloaded(hit, packet.volume().packets, generation, is_installed)
        {
            return;
        }
        self.state.evict_pending_fast_path_flows(self.out);
        if let Some(session) = self.state.table.get(hit.slot) {
            self.out.offload_flow(&entry(session));
        }
    }

    /// Offloads both directions of a connection at its SYN, as reporting flows.
    fn offload_new_connection(&mut self, syn: &Packet<'_>, hit: SessionMatch) {
        let Some(session) = self.state.table.get(hit.slot) else {
            return;
        };
        // On an asymmetric path, the SYN-ACK leaves by another interface than the SYN's ingress.
        let is_clamped = [Direction::Forward, Direction::Reverse]
            .into_iter()
            .any(|it| mss_limit(&self.env.topology, syn, session.hop(it).interface).is_some());
        let syn_ack = if is_clamped {
            SynAckPath::UserSpace
        } else {
            SynAckPath::FastPath
        };
        self.state
            .start_reporting(self.env, hit.slot, syn_ack, self.out);
    }
}
