//! Keeps the BPF maps in step with the session table: offloads flows after egress or replication, and evicts invalid
//! ones.

use std::net::IpAddr;

use session::table::{OffloadUsage, Session, SessionMatch, SessionTable, Slot};
use types::shaping::Marking;
use types::{Direction, Giid, GroupId};
use wire::Payload;
use xdp::{FlowRedundancyGroups, SynAckPath};

use super::Sessions;
use super::marking::refresh_marking;
use super::reporting::ReportingConnections;
use crate::fast_path::FlowEntry;
use crate::pipeline::mss::mss_limit;
use crate::pipeline::packet::Packet;
use crate::state::env::BatchEnv;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::revalidation::Revalidation;
use crate::state::router_sessions::{is_redirected, tunnel_of_session};

pub(crate) struct FlowOffload<'a, O> {
    pub(super) env: &'a BatchEnv,
    pub(super) table: &'a mut SessionTable,
    pub(super) revalidation: &'a Revalidation,
    pub(super) reporting: &'a mut ReportingConnections,
    pub(super) out: &'a mut O,
}

impl Sessions {
    pub(crate) const fn offload<'a, O>(
        &'a mut self,
        env: &'a BatchEnv,
        out: &'a mut O,
    ) -> FlowOffload<'a, O> {
        FlowOffload {
            env,
            table: &mut self.table,
            revalidation: &self.revalidation,
            reporting: &mut self.reporting,
            out,
        }
    }

    #[inline]
    pub(crate) fn evict_pending_fast_path_flows(&mut self, out: &mut impl Outbox) {
        evict_pending_flows(&mut self.table, out);
    }
}

impl<O: Outbox> FlowOffload<'_, O> {
    /// Offloads the flow of a forwarded packet, if the session table allows it.
    pub(in crate::pipeline) fn offload_flow(&mut self, packet: &Packet<'_>, hit: SessionMatch) {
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
        let table = &mut *self.table;
        if !plain
            || !table.try_mark_offloaded(hit, packet.volume().packets, generation, is_installed)
        {
            return;
        }
        evict_pending_flows(self.table, self.out);
        if let Some(session) = self.table.get(hit.slot) {
            self.out.offload_flow(&entry(session));
        }
    }

    /// Offloads both directions of a connection at its SYN, as reporting flows.
    fn offload_new_connection(&mut self, syn: &Packet<'_>, hit: SessionMatch) {
        let Some(session) = self.table.get(hit.slot) else {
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
        self.start_reporting(hit.slot, syn_ack);
    }

    /// Offloads a session without waiting for a packet. The fast path then forwards a replicated session from the first
    /// packet after a takeover.
    pub(crate) fn offload_replicated(&mut self, slot: Slot) {
        let Some(generation) = self.env.fast_path_generation else {
            return;
        };
        let marking = refresh_marking(self.env, self.table, slot);
        for direction in [Direction::Forward, Direction::Reverse] {
            let Some(session) = self.table.get(slot) else {
                return;
            };
            let Some(entry) = expected_flow_entry(self.env, session, direction, marking) else {
                continue;
            };
            if self
                .table
                .try_mark_replicated_offloaded(slot, direction, generation)
            {
                evict_pending_flows(self.table, self.out);
                self.out.offload_flow(&entry);
            }
        }
    }
}

/// Removes flows from the fast path whose sessions have ended or need their packets in user space again. Adds the
/// flows' traffic counters to their sessions.
pub(super) fn evict_pending_flows(table: &mut SessionTable, out: &mut impl Outbox) {
    let mut wanted = Vec::new();
    while let Some(flow) = table.pop_fast_path_removal() {
        if table.wants_counters_of(&flow) {
            wanted.push(flow);
        } else {
            out.evict_flow_discarding_counters(flow.ingress, &flow.key);
        }
    }
    if !wanted.is_empty() {
        let credit = |flow: &_, usage| table.credit_evicted_flow(flow, usage);
        out.evict_flows_keeping_counters(&wanted, credit);
        table.count_ended_sessions();
    }
}

/// The entry for one direction of a session, before any packet has arrived in it; `None` if the fast path cannot
/// forward that direction.
pub(super) fn expected_flow_entry(
    env: &BatchEnv,
    session: &Session,
    direction: Direction,
    marking: Marking,
) -> Option<FlowEntry> {
    let topology = &env.topology;
    let (ingress, hop) = (session.ingress_interface(direction), session.hop(direction));
    let (ingress_key, egress_key) = (session.key(direction), session.translated_key(direction));
    let interface = topology.by_giid(ingress)?;
    let is_tunnel = tunnel_of_session(topology, session).is_some();
    // The session is on an unshared uplink of the other node.
    if is_tunnel && !topology.is_router_address(session.key(Direction::Reverse).dst.ip) {
        return None;
    }
    // A router address as the destination means hairpinning, which only a session processor can do.
    let is_hairpin = !is_tunnel && topology.is_router_address(egress_key.dst.ip);
    if is_hairpin || hop.is_awaiting_route() || is_redirected(topology, session) {
        return None;
    }
    Some(FlowEntry {
        ingress,
        ingress_destination_mac: interface.ingress_mac(ingress_key.dst.ip),
        ingress_key,
        egress_key,
        svr_peer_address: peer_waypoint_address(session, direction),
        required_active_groups: required_redundancy_groups(env, session, direction),
        neighbor: hop.into(),
        marking,
    })
}

/// The traffic counters and last packet time that the fast path holds for one direction of a session.
pub(crate) fn fast_path_traffic(
    out: &impl Outbox,
    session: &Session,
    direction: Direction,
) -> OffloadUsage {
    let ingress = session.ingress_interface(direction);
    out.fast_path_traffic(ingress, &session.key(direction))
}

fn peer_waypoint_address(session: &Session, direction: Direction) -> Option<IpAddr> {
    let goes_to_peer = session.goes_to_peer(direction);
    goes_to_peer.then(|| session.translated_key(direction).dst.ip)
}

/// The redundancy groups for which this node must be forwarding, for the fast path to carry one direction of a session.
fn required_redundancy_groups(
    env: &BatchEnv,
    session: &Session,
    direction: Direction,
) -> FlowRedundancyGroups {
    let of = |interface: Giid| {
        let found = env.topology.by_giid(interface);
        found.map_or(GroupId::First, |found| found.plan.group)
    };
    let (session_owner, exit) = (session.id().group(), session.hop(direction).interface);
    let (mut ingress, egress) = (of(session.ingress_interface(direction)), of(exit));
    // The fast path requires only the first two groups, but only the active node of a tunnel can send into it.
    if ingress != egress
        && ingress == session_owner
        && env
            .topology
            .by_giid(exit)
            .is_some_and(|it| it.plan.is_tunnel)
    {
        ingress = egress;
    }
    FlowRedundancyGroups {
        ingress,
        session_owner,
        egress,
    }
}
