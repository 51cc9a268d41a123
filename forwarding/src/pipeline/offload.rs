//! Behind the last stage: what the fast path may repeat of a decision, and what it may not any more.

use std::net::IpAddr;

use session::table::{Hit, Session, Slot};
use types::{Direction, Giid, GroupId};
use xdp::Groups;

use super::{Packet, Pipeline};
use crate::fast_path::Shortcut;
use crate::state::outbox::{Outbox, Stage};
use crate::state::unresolved::NeighborKey;
use crate::io::port::Offload;
use crate::shard::{Env, State};

impl<O: Outbox> Pipeline<'_, O> {
    /// A packet of a session has been sent on as it came: the next ones need nobody to think about them.
    pub(super) fn teach(&mut self, packet: &Packet<'_>, hit: Hit) {
        let Some(generation) = self.env.generation else {
            return;
        };
        // The fast path leaves frames whose checksum is missing to us: no use in teaching their flow.
        let plain = packet.offload == Offload::None
            && packet.ip.fragment.is_none()
            && packet.stage != Stage::Hairpin;
        if !plain || !self.state.table.teach(hit, generation) {
            return;
        }
        self.state.unteach(self.out);
        if let Some(session) = self.state.table.get(hit.slot) {
            let hop = session.hop(hit.direction);
            let ingress = session.arrives_at(hit.direction);
            // On an asymmetric path, this packet has the MAC address of another interface.
            let expected = self
                .env
                .topology
                .by_giid(ingress)
                .filter(|it| it.port != packet.ingress);
            self.out.teach(&Shortcut {
                ingress,
                mac: expected.map_or(packet.ip.dst_mac, |it| it.forwarding_mac(packet.ip.dst)),
                arrives: session.key(hit.direction),
                leaves: session.outgoing(hit.direction),
                waypoint: waypoint(session, hit.direction),
                groups: groups(self.env, session, hit.direction),
                neighbor: NeighborKey {
                    interface: hop.interface,
                    ip: hop.neighbor,
                },
            });
        }
    }
}

impl State {
    /// What the other node has told of a session is repeated from the first packet after a takeover on.
    pub(crate) fn teach_known(&mut self, env: &Env, slot: Slot, out: &mut impl Outbox) {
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
            if self.table.teach_known(slot, direction, generation) {
                self.unteach(out);
                out.teach(&Shortcut {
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
    pub(crate) fn unteach(&mut self, out: &mut impl Outbox) {
        let mut wanted = Vec::new();
        while let Some(flow) = self.table.next_untaught() {
            match self.table.goes_on(&flow) {
                Some(_) => wanted.push(flow),
                None => out.unteach(flow.ingress, &flow.key),
            }
        }
        if wanted.is_empty() {
            return;
        }
        out.recall(&wanted, |flow, repeated| {
            if let Some(hit) = self.table.goes_on(flow) {
                self.table.credit(hit, repeated);
            }
        });
    }
}

fn waypoint(session: &Session, direction: Direction) -> Option<IpAddr> {
    session
        .goes_to_peer(direction)
        .then(|| session.outgoing(direction).dst.ip)
}

/// Whose gates one direction of a session passes.
fn groups(env: &Env, session: &Session, direction: Direction) -> Groups {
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
