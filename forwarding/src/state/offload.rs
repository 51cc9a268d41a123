//! Keeps the BPF maps in step with the session table: offloads replicated sessions and evicts
//! invalid flows.

use std::net::IpAddr;

use session::table::{Session, Slot};
use types::{Direction, Giid, GroupId};
use xdp::Groups;

use crate::fast_path::FlowEntry;
use crate::neighbors::table::NeighborKey;
use crate::state::env::Env;
use crate::state::local::State;
use crate::state::outbox::Outbox;

impl State {
    /// What the other node has told of a session is repeated from the first packet after a takeover on.
    pub(crate) fn offload_replicated(&mut self, env: &Env, slot: Slot, out: &mut impl Outbox) {
        let Some(generation) = env.generation else {
            return;
        };
        for direction in [Direction::Forward, Direction::Reverse] {
            let Some(session) = self.table.get(slot) else {
                return;
            };
            let (ingress, hop) = (session.arrives_at(direction), session.hop(direction));
            let (arrives, leaves) = (session.key(direction), session.outgoing(direction));
            let (groups, waypoint) = (
                groups(env, session, direction),
                waypoint(session, direction),
            );
            let Some(interface) = env.topology.by_giid(ingress) else {
                continue;
            };
            // An address of ours means another inside behind it, which the session processor finds.
            let turns_back = env.topology.own(leaves.dst.ip).is_some();
            if turns_back || hop.is_closed() {
                continue;
            }
            if self.table.offload_replicated(slot, direction, generation) {
                self.evict_offloaded(out);
                out.offload_flow(&FlowEntry {
                    ingress,
                    mac: interface.forwarding_mac(arrives.dst.ip),
                    arrives,
                    leaves,
                    waypoint,
                    groups,
                    neighbor: NeighborKey {
                        interface: hop.interface,
                        ip: hop.neighbor,
                    },
                });
            }
        }
    }

    /// Sessions that have ended, or whose packets say something again.
    pub(crate) fn evict_offloaded(&mut self, out: &mut impl Outbox) {
        let mut wanted = Vec::new();
        while let Some(flow) = self.table.next_evicted_flow() {
            match self.table.goes_on(&flow) {
                Some(_) => wanted.push(flow),
                None => out.evict_offloaded(flow.ingress, &flow.key),
            }
        }
        if wanted.is_empty() {
            return;
        }
        out.evict_flows(&wanted, |flow, repeated| {
            if let Some(hit) = self.table.goes_on(flow) {
                self.table.credit(hit, repeated);
            }
        });
    }
}

pub(crate) fn waypoint(session: &Session, direction: Direction) -> Option<IpAddr> {
    session
        .goes_to_peer(direction)
        .then(|| session.outgoing(direction).dst.ip)
}

/// Whose gates one direction of a session passes.
pub(crate) fn groups(env: &Env, session: &Session, direction: Direction) -> Groups {
    let of = |interface: Giid| {
        let found = env.topology.by_giid(interface);
        found.map_or(GroupId::First, |found| found.plan.group)
    };
    Groups {
        ingress: of(session.arrives_at(direction)),
        owner: session.id().group(),
        egress: of(session.hop(direction).interface),
    }
}
