//! The work that a shard starts without a new packet.

use session::table::Slot;
use types::{Direction, Hop};
use wire::icmp::ErrorCause;
use wire::packet::{Frame, parse};

use super::Pipeline;
use super::packet::Packet;
use super::revalidate::Revalidator;
use crate::decision::RevalidationResult;
use crate::neighbors::table::NeighborKey;
use crate::state::outbox::Outbox;
use crate::state::unresolved::DeferredFrame;
use crate::stats::sessions::{Ending, Modification};

impl<O: Outbox> Pipeline<'_, O> {
    /// Revalidates the session at table `index`, if there is one.
    pub(crate) fn revalidate_session_at(&mut self, index: u32) -> Option<RevalidationResult> {
        let slot = self.sessions.table.occupied_slot_at(index)?;
        Some(self.revalidate_session(slot))
    }

    pub(crate) fn revalidate_session(&mut self, slot: Slot) -> RevalidationResult {
        Revalidator::new(self.svr).revalidate_session(self.sessions, &mut self.output, slot)
    }

    pub(crate) fn end_session(&mut self, slot: Slot, reason: Ending) {
        self.sessions.end_session(&self.output, slot, reason);
    }

    pub(crate) fn end_unanswered_trials(&mut self) {
        self.sessions.end_unanswered_trials(&self.output);
    }

    /// Returns whether the frame `held`, which waited for the unresponsive neighbour `dead`, has another next hop. If
    /// not, its sender gets an ICMP error.
    pub(crate) fn reroute_or_report(
        &mut self,
        held: &mut DeferredFrame,
        dead: NeighborKey,
    ) -> bool {
        let Ok(Frame::Ip(ip)) = parse(&held.frame) else {
            return false;
        };
        let packet = Packet {
            frame: &mut held.frame,
            ip,
            ingress: held.ingress,
            offload: held.offload,
            stage: held.stage,
        };
        if self.has_other_next_hop(&packet, dead) {
            return true;
        }
        if !self.sessions.is_between_peers(self.env, &packet) {
            // The packet may be one that was relayed between two peers.
            self.peering()
                .send_icmp_error(&packet, ErrorCause::AddressUnreachable);
        }
        false
    }

    /// Whether a packet that was queued for the unresponsive neighbour `dead` now has another next hop. Ends a session
    /// that was kept on `dead` only because of its source NAT address.
    fn has_other_next_hop(&mut self, packet: &Packet<'_>, dead: NeighborKey) -> bool {
        let key = packet.ip.flow_key();
        let Some(key) = key.filter(|_| self.env.roles.is_any_forwarding()) else {
            return false;
        };
        let is_dead = |hop: Hop| NeighborKey::from(hop) == dead;
        let known = self.lookup_revalidated_session(&key);
        let hop = known.and_then(|hit| Some(self.sessions.table.get(hit.slot)?.hop(hit.direction)));
        if hop.is_some_and(|hop| !is_dead(hop)) {
            return true;
        }
        // The key of an SVR session does not identify the service, and BFD selects its path.
        let session = known.and_then(|hit| self.sessions.table.get(hit.slot));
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
            self.sessions
                .end_session(&self.output, hit.slot, Ending::PathDown);
            self.env.counters.count_modification(Modification::Policy);
            self.sessions.evict_pending_fast_path_flows(self.output.out);
        }
        leaves
    }
}
