//! Keeps the BPF maps in step with the session table: offloads replicated sessions and evicts
//! invalid flows.

use std::net::IpAddr;

use session::table::{OffloadUsage, Session, Slot};
use types::shaping::Marking;
use types::{Direction, Giid, GroupId};
use xdp::FlowRedundancyGroups;

use crate::fast_path::FlowEntry;
use crate::state::env::BatchEnv;
use crate::state::local::ShardState;
use crate::state::outbox::Outbox;
use crate::state::router_sessions::{is_redirected, tunnel_of_session};

impl ShardState {
    /// Offloads a session without waiting for a packet. The fast path then forwards a replicated session from the first
    /// packet after a takeover.
    pub(crate) fn offload_replicated(&mut self, env: &BatchEnv, slot: Slot, out: &mut impl Outbox) {
        let Some(generation) = env.fast_path_generation else {
            return;
        };
        let marking = self.refresh_marking(env, slot);
        for direction in [Direction::Forward, Direction::Reverse] {
            let Some(session) = self.table.get(slot) else {
                return;
            };
            let Some(entry) = expected_flow_entry(env, session, direction, marking) else {
                continue;
            };
            if self
                .table
                .try_mark_replicated_offloaded(slot, direction, generation)
            {
                self.evict_pending_fast_path_flows(out);
                out.offload_flow(&entry);
            }
        }
    }

    /// Removes flows from the fast path whose sessions have ended or need their packets in user space again. Adds the
    /// flows' traffic counters to their sessions.
    pub(crate) fn evict_pending_fast_path_flows(&mut self, out: &mut impl Outbox) {
        let mut wanted = Vec::new();
        while let Some(flow) = self.table.pop_fast_path_removal() {
            if self.table.wants_counters_of(&flow) {
                wanted.push(flow);
            } else {
                out.evict_flow_discarding_counters(flow.ingress, &flow.key);
            }
        }
        if !wanted.is_empty() {
            let credit = |flow: &_, usage| self.table.credit_evicted_flow(flow, usage);
            out.evict_flows_keeping_counters(&wanted, credit);
            self.table.count_ended_sessions();
        }
    }
}

/// The entry for one direction of a session, before any packet has arrived in it; `None` if the fast path cannot
/// forward that direction.
pub(crate) fn expected_flow_entry(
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

pub(crate) fn peer_waypoint_address(session: &Session, direction: Direction) -> Option<IpAddr> {
    let goes_to_peer = session.goes_to_peer(direction);
    goes_to_peer.then(|| session.translated_key(direction).dst.ip)
}

/// The redundancy groups for which this node must be forwarding, for the fast path to carry one direction of a session.
pub(crate) fn required_redundancy_groups(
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
