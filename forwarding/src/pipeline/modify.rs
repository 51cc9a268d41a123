//! A known session under a changed plan: what was decided when it began is decided again.
//!
//! - *It may not be any more*: it ends, and its next packet hears what a first one would.
//! - *It has no route*: its packets end, and it waits. Routes come back, and a connection outlives minutes without them.
//! - *Another way, and the outside knows it by the same address*: it goes on there.
//! - *Another address*: whoever is outside would not know it again. So it stays where it is, like a guest who finishes
//!   his meal in a room that takes no new ones, until that way is gone or its next hop does not answer.

use std::net::IpAddr;

use session::table::{Hops, Session, Slot};
use types::{Direction, Hop};

use super::{Packet, Pipeline};
use crate::lives::{Ending, Modification};
use crate::outbox::Outbox;
use crate::pending::NeighborKey;

/// What a change of the plan means for a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Fate {
    /// Nothing.
    Stays,
    /// It goes on another way.
    Moves(Hops),
    /// It has been given other waypoints.
    Rewired,
    /// It would not be opened like this any more.
    Ends,
}

impl<O: Outbox> Pipeline<'_, O> {
    /// Lets the session in `slot` follow the plan, and says what that meant for it. The caller takes its flows back from the
    /// fast path, with those of others.
    pub(crate) fn modify(&mut self, slot: Slot) -> Fate {
        let Some(session) = self.state.table.get(slot) else {
            return Fate::Ends;
        };
        if !self.env.parts[session.id().group()].forwards() {
            return Fate::Stays;
        }
        let fate = match session.peered() {
            Some(_) => self.follow_paths(slot),
            None => self.fate(session),
        };
        let how = match fate {
            Fate::Stays => return fate,
            Fate::Rewired => Modification::PathMove,
            Fate::Moves(hops) => {
                self.state.table.reroute(slot, hops, self.env.now);
                Modification::Route
            }
            Fate::Ends => {
                self.end(slot, Ending::Policy);
                Modification::Policy
            }
        };
        self.env.counters.modify(how);
        fate
    }

    fn fate(&self, session: &Session) -> Fate {
        let topology = &self.env.topology;
        let Some(interface) = topology.by_giid(session.arrives_at(Direction::Forward)) else {
            return Fate::Ends;
        };
        let Ok(wanted) = self.decide(interface, &session.key(Direction::Forward)) else {
            return Fate::Ends;
        };
        let now = session.hops();
        let hops = match wanted {
            Some((wanted, external)) if external == hidden_by(session) => wanted,
            Some(_) | None if !self.is_open(now.forward, hidden_by(session)) => return Fate::Ends,
            Some(_) if now.forward.is_closed() => return Fate::Ends,
            Some((wanted, _)) => Hops {
                forward: now.forward,
                ..wanted
            },
            None => Hops {
                forward: now.forward.closed(),
                reverse: now.reverse.closed(),
            },
        };
        if hops == now {
            Fate::Stays
        } else {
            Fate::Moves(hops)
        }
    }

    /// Whether sessions may still leave by `hop` from behind `external`.
    fn is_open(&self, hop: Hop, external: Option<IpAddr>) -> bool {
        let egress = self.env.topology.by_giid(hop.interface);
        egress.is_some_and(|egress| {
            let mut addresses = egress.plan.addresses.iter();
            external.is_none_or(|external| {
                egress.plan.source_nat && addresses.any(|address| address.ip == external)
            })
        })
    }

    /// Whether a packet that waited for `dead`, which does not answer, has another way by now. A session that stayed there only
    /// because the outside knows it by that way's address ends for it.
    pub(crate) fn has_another_way(&mut self, packet: &Packet<'_>, dead: NeighborKey) -> bool {
        let Some(key) = packet.ip.flow_key().filter(|_| self.env.parts.forwards()) else {
            return false;
        };
        let is_dead = |Hop {
                           interface,
                           neighbor: ip,
                       }| NeighborKey { interface, ip } == dead;
        let known = self.known(&key);
        let hop = known.and_then(|hit| Some(self.state.table.get(hit.slot)?.hop(hit.direction)));
        if hop.is_some_and(|hop| !is_dead(hop)) {
            return true;
        }
        // Between waypoints the key says nothing of the service, and paths are chosen by BFD.
        let session = known.and_then(|hit| self.state.table.get(hit.slot));
        let is_peered = session.is_some_and(|session| session.peered().is_some());
        if is_peered || known.is_some_and(|hit| hit.direction == Direction::Reverse) {
            return false;
        }
        let ingress = self.env.topology.interface(packet.ingress);
        let wanted = ingress.and_then(|ingress| self.decide(ingress, &key).ok()?);
        let leaves = wanted.is_some_and(|(hops, _)| !is_dead(hops.forward));
        if let Some(hit) = known.filter(|_| leaves) {
            self.end(hit.slot, Ending::Policy);
            self.env.counters.modify(Modification::Policy);
            self.state.unteach(self.out);
        }
        leaves
    }

    pub(super) fn end(&mut self, slot: Slot, why: Ending) {
        if let Some(record) = self.state.table.remove(slot) {
            self.env
                .counters
                .lives
                .close(&record, why, self.env.unix_ms);
            self.state.gone.push(record);
        }
        self.env.shared.release(&mut self.state.gone, self.env.now);
    }
}

/// The address that the outside knows a session by, if it is not the opener's own.
pub(super) fn hidden_by(session: &Session) -> Option<IpAddr> {
    session.mapping().map(|(_, outside)| outside.ip)
}
