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

use std::sync::Arc;
use std::time::Duration;

use session::table::Slot;
use types::Instant;

use crate::state::outbox::Outbox;
use crate::pipeline::{Fate, Pipeline};
use crate::shard::Shard;

/// Places that are looked at between two batches of packets: some hundred microseconds.
const PLACES_A_TURN: u32 = 256;
/// For each session that was modified: fifty thousand a second leave the cluster room for new ones.
const PACE: Duration = Duration::from_micros(20);
/// For each that has left a peer path: until its turn it has none, and its peer hears of it too.
const REWIRING_PACE: Duration = Duration::from_micros(8);
/// For each place of the table, between two passes that routes ask for. A full table changes all the time, and gets a quarter of
/// a processor at most that way.
const REST: Duration = Duration::from_micros(1);
/// By then the active node has done it, and a standby that takes over need not.
const DONE: Duration = Duration::from_mins(1);

/// The sessions that the present plan has not been asked about yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Modifying {
    /// Since when it is in force.
    begun: Instant,
    /// They are at this place or behind it.
    next: u32,
    /// When it goes on.
    due: Instant,
    /// Routes have changed since it began.
    is_outdated: bool,
}

impl Modifying {
    const fn new(begun: Instant, due: Instant) -> Self {
        Self {
            begun,
            next: 0,
            due,
            is_outdated: false,
        }
    }

    /// Whether the session in `slot` is one of them.
    pub(crate) const fn is_ahead(self, slot: Slot) -> bool {
        slot.place() >= self.next
    }
}

impl Shard {
    /// From now on every session may have to be modified.
    pub(crate) fn modify_all(&mut self) {
        self.state.replanned_at = Some(self.env.now);
        self.state.modifying = Some(Modifying::new(self.env.now, self.env.now));
        self.count_unmodified();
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
        let Some(modifying) = &mut self.state.modifying else {
            return self.modify_all();
        };
        modifying.begun = self.env.now;
        modifying.is_outdated = modifying.next > 0;
        self.state.replanned_at = Some(self.env.now);
    }

    /// Another group has come to this node, whose sessions were passed over.
    pub(crate) fn modify_inherited(&mut self) {
        self.state.modifying = self
            .state
            .replanned_at
            .map(|begun| Modifying::new(begun, self.env.now));
    }

    /// The role has changed.
    pub(crate) fn take_up_modifying(&mut self) {
        let now = self.env.now;
        let is_due = |it: &mut Modifying| now.saturating_since(it.begun) < DONE;
        self.state.modifying = self.state.modifying.take_if(is_due);
        self.count_unmodified();
    }

    fn count_unmodified(&self) {
        let table = &self.state.table;
        let active = self.state.modifying.filter(|_| self.env.parts.forwards());
        let left = active.map_or(0, |modifying| table.places().saturating_sub(modifying.next));
        let sessions = u64::from(left).min(table.len() as u64);
        self.env.counters.to_modify.set(sessions);
    }

    /// When [`Shard::modify_some`] has something to do.
    pub fn modifies_at(&self) -> Option<Instant> {
        // Sessions that go from one shard to another are asked about where they arrive.
        let waits = !self.env.parts.forwards() || self.env.shared.steering.is_moving();
        let modifying = self.state.modifying.filter(|_| !waits)?;
        let closed = self.state.svr.moves.closed_until(self.state.shards);
        closed.max(Some(modifying.due))
    }

    /// Lets some sessions follow the plan. Returns whether more are due.
    pub fn modify_some(&mut self, out: &mut impl Outbox) -> bool {
        let now = self.env.now;
        let due = self.modifies_at().is_some_and(|due| due <= now);
        let Some(modifying) = self.state.modifying.filter(|_| due) else {
            return false;
        };
        let next = modifying.next;
        let places = self.state.table.places();
        let until = places.min(next + PLACES_A_TURN);
        let mut pipeline = Pipeline {
            env: &self.env,
            state: &mut self.state,
            out,
        };
        let pause = |place| match pipeline
            .state
            .table
            .at(place)
            .map(|slot| pipeline.modify(slot))
        {
            None | Some(Fate::Stays) => Duration::ZERO,
            Some(Fate::Moves(_) | Fate::Ends | Fate::Aborted) => PACE,
            Some(Fate::Rewired) => REWIRING_PACE,
        };
        let pause: Duration = (next..until).map(pause).sum();
        self.state.unteach(out);
        self.state.modifying = if until < places {
            Some(Modifying {
                next: until,
                due: now + pause,
                ..modifying
            })
        } else {
            let again = Modifying::new(modifying.begun, now + REST * places);
            modifying.is_outdated.then_some(again)
        };
        self.count_unmodified();
        self.count_sessions();
        until < places && pause.is_zero()
    }
}
