//! Applies the result of a revalidation to a session; `fate.rs` has the rules.

use std::net::IpAddr;

use session::table::{Hops, Session, Slot};
use types::{Direction, Hop, TcpState};

use super::{Packet, Pipeline, Revalidated};
use crate::neighbors::table::NeighborKey;
use crate::state::outbox::Outbox;
use crate::stats::sessions::{Ending, Modification};

impl<O: Outbox> Pipeline<'_, O> {
    /// Lets the session in `slot` follow the plan, and says what that meant for it. The caller takes its flows back from the
    /// fast path, with those of others.
    pub(crate) fn modify(&mut self, slot: Slot) -> Revalidated {
        let Some(session) = self.state.table.get(slot) else {
            return Revalidated::Ends;
        };
        if !self.env.parts[session.id().group()].forwards() {
            return Revalidated::Stays;
        }
        let fate = match session.peered() {
            Some(_) => self.follow_paths(slot),
            None => self.env.decider().fate(&session.into()),
        };
        let how = match fate {
            Revalidated::Stays => return fate,
            Revalidated::Rewired => Modification::PathMove,
            Revalidated::Moves(hops) => {
                self.state.table.reroute(slot, hops, self.env.now);
                Modification::Route
            }
            Revalidated::Aborted => {
                self.abort(slot);
                Modification::Policy
            }
            Revalidated::Ends => {
                self.end(slot, Ending::Policy);
                Modification::Policy
            }
        };
        self.env.counters.modify(how);
        fate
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
        let wanted =
            ingress.and_then(|ingress| self.env.decider().decide(ingress, &key).ok()?.path.ok());
        let leaves = wanted.is_some_and(|it| !is_dead(it.hops.forward));
        if let Some(hit) = known.filter(|_| leaves) {
            self.end(hit.slot, Ending::Policy);
            self.env.counters.modify(Modification::Policy);
            self.state.evict_offloaded(self.out);
        }
        leaves
    }

    /// Ends a session and resets its TCP connection at the initiator.
    ///
    /// A valid RST needs a sequence number, which sessions do not track. So the initiator gets a SYN, replies with a challenge
    /// ACK (RFC 5961 §4), and that ACK is answered with the RST.
    fn abort(&mut self, slot: Slot) {
        let env = self.env;
        // Leaves the fast path now. The removal of an ended session is batched, and the ACK could come first.
        if let Some(hops) = self.state.table.get(slot).map(Session::hops) {
            self.state.table.reroute(
                slot,
                Hops {
                    forward: hops.forward.closed(),
                    ..hops
                },
                env.now,
            );
            self.state.evict_offloaded(self.out);
        }
        if let Some(session) = self.state.table.get(slot)
            && matches!(
                session.tcp_state(),
                Some(TcpState::Established | TcpState::FinWait(_))
            )
        {
            let (key, back) = (
                session.key(Direction::Forward),
                session.hop(Direction::Reverse),
            );
            self.state.aborted.is_new(&key);
            let neighbor = env.neighbors.get(&NeighborKey {
                interface: back.interface,
                ip: back.neighbor,
            });
            if let Some((neighbor, interface)) = neighbor.zip(env.topology.by_giid(back.interface))
            {
                let from = (interface.forwarding_mac(key.dst.ip), key.dst.ip);
                let (to, ports) = ((neighbor.mac(), key.src.ip), (key.dst.port, key.src.port));
                if wire::build::tcp_syn(&mut self.state.scratch, from, to, ports, 0).is_some() {
                    self.send_own(interface);
                }
            }
        }
        self.end(slot, Ending::Policy);
    }

    pub(crate) fn end(&mut self, slot: Slot, why: Ending) {
        if let Some(session) = self.state.table.get(slot) {
            self.env.log_end(session, Some(why), &*self.out);
        }
        if let Some(record) = self.state.table.remove(slot) {
            self.env
                .counters
                .session_stats
                .close(&record, why, self.env.unix_ms);
            self.state.gone.push(record);
        }
        self.env.shared.release(&mut self.state.gone, self.env.now);
    }
}

/// The address that the outside knows a session by, if it is not the opener's own.
pub(super) fn hidden_by(session: &Session) -> Option<IpAddr> {
    let (inside, outside) = session.mapping()?;
    (inside.ip != outside.ip).then_some(outside.ip)
}
