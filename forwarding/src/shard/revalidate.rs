//! Revalidates existing sessions after a change of routes, policy or addresses.
//!
//! One route change can affect every session, and each result is replicated. The shard therefore
//! scans its table at a limited rate between batches, so that packets and new sessions are not
//! delayed. A packet revalidates its own session immediately (`pipeline/revalidate.rs`).
//!
//! Only the active node scans. The standby receives the results, and runs the scan itself if it
//! takes over midway.

use std::sync::Arc;
use std::time::Duration;

use types::Instant;

use crate::pipeline::Revalidated;
use crate::shard::Shard;
use crate::state::outbox::Outbox;

/// For each session that was modified: fifty thousand a second leave the cluster room for new ones.
const PACE: Duration = Duration::from_micros(20);
/// For each that has left a peer path: until its turn it has none, and its peer hears of it too.
const REWIRING_PACE: Duration = Duration::from_micros(8);

impl Shard {
    /// From now on every session may have to be modified.
    pub(crate) fn revalidate_all(&mut self) {
        self.state.revalidation.start(self.env.now);
        self.count_revalidation_backlog();
    }

    /// Takes over the routes as they are now. A pass that is under way goes on, or it might never come to the last sessions.
    pub(crate) fn follow_routes(&mut self) {
        let routing = self.env.shared.routing.load();
        if Arc::ptr_eq(&routing, &self.env.routing) {
            return;
        }
        let before = std::mem::replace(&mut self.env.routing, Arc::clone(&routing));
        if before.fib.checksum() == routing.fib.checksum() && before.next_hops == routing.next_hops
        {
            return;
        }
        if !self.state.revalidation.mark_outdated(self.env.now) {
            self.revalidate_all();
        }
    }

    pub(super) fn count_revalidation_backlog(&self) {
        let table = &self.state.table;
        let left = if self.env.parts.forwards() {
            self.state.revalidation.remaining(table.places())
        } else {
            0
        };
        let sessions = u64::from(left).min(table.len() as u64);
        self.env.counters.to_modify.set(sessions);
    }

    /// When [`Shard::revalidate_some`] has something to do.
    pub fn revalidation_due(&self) -> Option<Instant> {
        // Sessions that go from one shard to another are asked about where they arrive.
        let waits = !self.env.parts.forwards() || self.env.shared.steering.is_moving();
        let due = self.state.revalidation.due().filter(|_| !waits)?;
        let closed = self.state.svr.moves.closed_until(self.state.shards);
        closed.max(Some(due))
    }

    /// Lets some sessions follow the plan. Returns whether more are due.
    pub fn revalidate_some(&mut self, out: &mut impl Outbox) -> bool {
        let now = self.env.now;
        if self.revalidation_due().is_none_or(|due| due > now) {
            return false;
        }
        let places = self.state.table.places();
        let slots = self.state.revalidation.next_slots(places);
        let until = slots.end;
        let mut pipeline = self.pipeline(out);
        let pause = |place| match pipeline
            .state
            .table
            .at(place)
            .map(|slot| pipeline.modify(slot))
        {
            None | Some(Revalidated::Stays) => Duration::ZERO,
            Some(Revalidated::Moves(_) | Revalidated::Ends | Revalidated::Aborted) => PACE,
            Some(Revalidated::Rewired) => REWIRING_PACE,
        };
        let pause: Duration = slots.map(pause).sum();
        self.state.evict_offloaded(out);
        self.state.revalidation.advance(until, places, now, pause);
        self.count_revalidation_backlog();
        self.count_sessions();
        until < places && pause.is_zero()
    }
}
