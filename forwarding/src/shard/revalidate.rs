//! Known sessions follow a change of the plan: routes, policy, addresses.
//!
//! ```text
//!  new plan ─► the places of the table, some between two batches of packets, at a pace ─► pipeline/modify
//!                a session whose packet comes does not wait for its turn ──────────────────┘
//! ```
//!
//! A route that changes may mean another way for every session there is, and the cluster hears of each. So they have a
//! queue of their own, the table itself, which neither packets nor new sessions wait behind. Only the node that forwards
//! does this; the other one is told, and goes on with it when it takes over in the middle.

use std::sync::{Arc};
use std::time::{Duration};

use types::{Instant};

use crate::state::outbox::{Outbox};
use crate::pipeline::{Revalidated};
use crate::shard::{Shard};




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
        if !self.state.revalidation.mark_outdated(self.env.now) { self.revalidate_all(); }
    }



    pub(super) fn count_revalidation_backlog(&self) {
        let table = &self.state.table;
        let left = if self.env.parts.forwards() { self.state.revalidation.remaining(table.places()) } else { 0 };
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
        if self.revalidation_due().is_none_or(|due| due > now) { return false; }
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
