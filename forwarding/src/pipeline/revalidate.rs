//! Revalidates a session and applies the result; `decision/revalidation.rs` has the rules.

use std::net::IpAddr;

use session::table::{Hops, Session, SessionMatch, Slot};
use types::{Direction, FlowKey, TcpState};

use super::output::Output;
use super::sessions::Sessions;
use super::sessions::marking::refresh_marking;
use super::svr::Peering;
use crate::decision::RevalidationResult;
use crate::state::outbox::Outbox;
use crate::state::router_sessions::is_opened_by_router;
use crate::state::svr::SvrState;
use crate::stats::sessions::{Ending, Modification};

/// Looks up and revalidates sessions of any kind. It hides from its holder the state that a peer session needs to
/// change its path.
pub(super) struct Revalidator<'a> {
    svr: &'a mut SvrState,
}

impl<'a> Revalidator<'a> {
    pub(super) const fn new(svr: &'a mut SvrState) -> Self {
        Self { svr }
    }

    /// Revalidates the session in `slot` against the current plan, and applies the result. The caller evicts the
    /// affected flows from the fast path, in a batch.
    pub(super) fn revalidate_session(
        &mut self,
        sessions: &mut Sessions,
        output: &mut Output<'_, impl Outbox>,
        slot: Slot,
    ) -> RevalidationResult {
        let Some(session) = sessions.table.get(slot) else {
            return RevalidationResult::Ended;
        };
        if !output.env.roles[session.id().group()].is_forwarding() {
            return RevalidationResult::Unchanged;
        }
        let is_routers_own = is_opened_by_router(session);
        let result = match session.svr_state() {
            Some(_) => Peering::new(self.svr, sessions, output).revalidate_peer_session(slot),
            None if is_routers_own => output.env.revalidate_router_session(session),
            None if output.env.has_unidentified_sender(session) => RevalidationResult::Ended,
            None => output.env.decider().revalidate(&session.into()),
        };
        let modification = match result {
            RevalidationResult::Unchanged => {
                refresh_marking(output.env, &mut sessions.table, slot);
                return result;
            }
            RevalidationResult::WaypointsChanged => Modification::PathMove,
            RevalidationResult::Rerouted(hops) => {
                sessions.table.reroute(slot, hops, output.env.now);
                Modification::Route
            }
            RevalidationResult::Aborted(reason) => {
                let ended = sessions.table.get(slot).map(Session::to_record);
                sessions.end_session_and_reset_tcp(output, slot, reason);
                if let Some(ended) = ended.filter(|_| reason != Ending::Policy) {
                    sessions.reopen_on_best_uplink(output, &ended);
                }
                Modification::Policy
            }
            // No policy applies to the router's own sessions.
            RevalidationResult::Ended if is_routers_own => {
                sessions.end_session(output, slot, Ending::PathDown);
                Modification::Policy
            }
            RevalidationResult::Ended => {
                sessions.end_session(output, slot, Ending::Policy);
                Modification::Policy
            }
        };
        refresh_marking(output.env, &mut sessions.table, slot);
        output.env.counters.count_modification(modification);
        result
    }

    /// Looks up the session of `key`, after revalidating it if the plan has changed.
    #[inline]
    pub(super) fn lookup_revalidated_session(
        &mut self,
        sessions: &mut Sessions,
        output: &mut Output<'_, impl Outbox>,
        key: &FlowKey,
    ) -> Option<SessionMatch> {
        let hit = sessions.table.lookup(key)?;
        if !sessions.revalidation.needs_revalidation(hit.slot)
            || self.revalidate_session(sessions, output, hit.slot) == RevalidationResult::Unchanged
        {
            return Some(hit);
        }
        // Revalidation may have ended the session or changed its waypoints.
        sessions.table.lookup(key)
    }
}

impl Sessions {
    /// Ends a session and resets its TCP connection at the initiator.
    ///
    /// A valid RST needs a sequence number, which sessions do not track. So the initiator gets a SYN, replies with a challenge
    /// ACK (RFC 5961 §4), and that ACK is answered with the RST.
    fn end_session_and_reset_tcp(
        &mut self,
        output: &mut Output<'_, impl Outbox>,
        slot: Slot,
        reason: Ending,
    ) {
        let env = output.env;
        // Evict the flow from the fast path now: the removal of an ended session is batched, and the ACK could arrive
        // first.
        if let Some(hops) = self.table.get(slot).map(Session::hops) {
            let forward = hops.forward.without_neighbor();
            let closed = Hops { forward, ..hops };
            self.table.reroute(slot, closed, env.now);
            self.evict_pending_fast_path_flows(output.out);
        }
        if let Some(session) = self.table.get(slot)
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
                if wire::build::tcp_syn(output.frame_buffer, from, to, ports, 0).is_some() {
                    output.errors().send_generated_frame(interface);
                }
            }
        }
        self.end_session(output, slot, reason);
    }
}

/// The session's source NAT address, if it differs from the initiator's address.
pub(super) fn source_nat_address_of(session: &Session) -> Option<IpAddr> {
    let (inside, outside) = session.source_nat_mapping()?;
    (inside.ip != outside.ip).then_some(outside.ip)
}
