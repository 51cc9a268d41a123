//! Applies the result of a revalidation to a session; `revalidation_rules.rs` has the rules.

use std::net::IpAddr;

use session::table::{Hops, Session, Slot};
use types::{Direction, Hop, TcpState};

use super::{Packet, Pipeline, RevalidationResult};
use crate::neighbors::table::NeighborKey;
use crate::state::outbox::Outbox;
use crate::state::router_sessions::is_opened_by_router;
use crate::stats::sessions::{Ending, Modification};

impl<O: Outbox> Pipeline<'_, O> {
    /// Revalidates the session in `slot` against the current plan, and applies the result. The caller evicts the
    /// affected flows from the fast path, in a batch.
    pub(crate) fn revalidate_session(&mut self, slot: Slot) -> RevalidationResult {
        let Some(session) = self.state.table.get(slot) else {
            return RevalidationResult::Ended;
        };
        if !self.env.roles[session.id().group()].is_forwarding() {
            return RevalidationResult::Unchanged;
        }
        let is_routers_own = is_opened_by_router(session);
        let result = match session.svr_state() {
            Some(_) => self.revalidate_peer_session(slot),
            None if is_routers_own => self.env.revalidate_router_session(session),
            None if self.env.has_unidentified_sender(session) => RevalidationResult::Ended,
            None => self.env.decider().revalidate(&session.into()),
        };
        let modification = match result {
            RevalidationResult::Unchanged => {
                self.state.refresh_marking(self.env, slot);
                return result;
            }
            RevalidationResult::WaypointsChanged => Modification::PathMove,
            RevalidationResult::Rerouted(hops) => {
                self.state.table.reroute(slot, hops, self.env.now);
                Modification::Route
            }
            RevalidationResult::Aborted(reason) => {
                let ended = self.state.table.get(slot).map(Session::to_record);
                self.end_session_and_reset_tcp(slot, reason);
                if let Some(ended) = ended.filter(|_| reason != Ending::Policy) {
                    self.reopen_on_best_uplink(&ended);
                }
                Modification::Policy
            }
            // No policy applies to the router's own sessions.
            RevalidationResult::Ended if is_routers_own => {
                self.end_session(slot, Ending::PathDown);
                Modification::Policy
            }
            RevalidationResult::Ended => {
                self.end_session(slot, Ending::Policy);
                Modification::Policy
            }
        };
        self.state.refresh_marking(self.env, slot);
        self.env.counters.count_modification(modification);
        result
    }

    /// Whether a packet that was queued for the unresponsive neighbour `dead` now has another next hop. Ends a session
    /// that was kept on `dead` only because of its source NAT address.
    pub(crate) fn has_other_next_hop(&mut self, packet: &Packet<'_>, dead: NeighborKey) -> bool {
        let key = packet.ip.flow_key();
        let Some(key) = key.filter(|_| self.env.roles.is_any_forwarding()) else {
            return false;
        };
        let is_dead = |hop: Hop| NeighborKey::from(hop) == dead;
        let known = self.lookup_revalidated_session(&key);
        let hop = known.and_then(|hit| Some(self.state.table.get(hit.slot)?.hop(hit.direction)));
        if hop.is_some_and(|hop| !is_dead(hop)) {
            return true;
        }
        // The key of an SVR session does not identify the service, and BFD selects its path.
        let session = known.and_then(|hit| self.state.table.get(hit.slot));
        let is_peered = session.is_some_and(|session| session.svr_state().is_some());
        if is_peered
            || packet.stage.is_from_local_service()
            || known.is_some_and(|hit| hit.direction == Direction::Reverse)
        {
            return false;
        }
        let ingress = self.env.topology.interface(packet.ingress);
        let ingress = ingress.filter(|it| it.plan.outer_link_of.is_none());
        let wanted =
            ingress.and_then(|ingress| self.env.decider().decide(ingress, &key).ok()?.path.ok());
        let leaves = wanted.is_some_and(|it| !is_dead(it.hops.forward));
        if let Some(hit) = known.filter(|_| leaves) {
            self.end_session(hit.slot, Ending::PathDown);
            self.env.counters.count_modification(Modification::Policy);
            self.state.evict_pending_fast_path_flows(self.out);
        }
        leaves
    }

    /// Ends a session and resets its TCP connection at the initiator.
    ///
    /// A valid RST needs a sequence number, which sessions do not track. So the initiator gets a SYN, replies with a challenge
    /// ACK (RFC 5961 §4), and that ACK is answered with the RST.
    fn end_session_and_reset_tcp(&mut self, slot: Slot, reason: Ending) {
        let env = self.env;
        // Evict the flow from the fast path now: the removal of an ended session is batched, and the ACK could arrive
        // first.
        if let Some(hops) = self.state.table.get(slot).map(Session::hops) {
            let forward = hops.forward.without_neighbor();
            let closed = Hops { forward, ..hops };
            self.state.table.reroute(slot, closed, env.now);
            self.state.evict_pending_fast_path_flows(self.out);
        }
        if let Some(session) = self.state.table.get(slot)
            && let Some(TcpState::Established | TcpState::FinWait(_)) = session.tcp_state()
        {
            let key = session.key(Direction::Forward);
            let back = session.hop(Direction::Reverse);
            env.shared.aborted_connections.insert(&key);
            let neighbor = env.neighbors.get(&back.into());
            if let Some((neighbor, interface)) = neighbor.zip(env.topology.by_giid(back.interface))
            {
                let from = (interface.source_mac_for_forwarding(key.dst.ip), key.dst.ip);
                let (to, ports) = ((neighbor.mac(), key.src.ip), (key.dst.port, key.src.port));
                if wire::build::tcp_syn(&mut self.state.frame_buffer, from, to, ports, 0).is_some()
                {
                    self.send_generated_frame(interface);
                }
            }
        }
        self.end_session(slot, reason);
    }

    /// Ends a session. The other leg of a relayed connection ends too, unless a new session takes this one's place.
    pub(crate) fn end_session(&mut self, slot: Slot, reason: Ending) {
        let other_leg = self.other_leg_of(slot);
        if let Some(session) = self.state.table.get(slot) {
            self.env.log_session_end(session, Some(reason), &*self.out);
        }
        if let Some(record) = self.state.table.remove(slot) {
            self.env.count_session_end(&record, reason);
            self.state.ended_sessions.push(record);
        }
        self.state.release_nat_of_ended_sessions(self.env);
        if let Some(other) = other_leg.filter(|_| reason != Ending::Replaced) {
            self.end_session(other, reason);
        }
    }
}

/// The session's source NAT address, if it differs from the initiator's address.
pub(super) fn source_nat_address_of(session: &Session) -> Option<IpAddr> {
    let (inside, outside) = session.source_nat_mapping()?;
    (inside.ip != outside.ip).then_some(outside.ip)
}
