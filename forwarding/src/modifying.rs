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

use std::time::Duration;

use session::table::Slot;
use types::Instant;

use crate::outbox::Outbox;
use crate::pipeline::{Fate, Pipeline};
use crate::shard::Shard;

/// Places that are looked at between two batches of packets: some hundred microseconds.
const PLACES_A_TURN: u32 = 256;
/// For each session that was modified: fifty thousand a second leave the cluster room for new ones.
const PACE: Duration = Duration::from_micros(20);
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
}

impl Modifying {
    /// Whether the session in `slot` is one of them.
    pub(crate) const fn is_ahead(self, slot: Slot) -> bool {
        slot.place() >= self.next
    }
}

impl Shard {
    /// From now on every session may have to be modified.
    pub(crate) fn modify_all(&mut self) {
        self.state.replanned_at = Some(self.env.now);
        self.state.modifying = Some(Modifying {
            begun: self.env.now,
            next: 0,
            due: self.env.now,
        });
        self.count_unmodified();
    }

    /// Another group has come to this node, whose sessions were passed over.
    pub(crate) fn modify_inherited(&mut self) {
        self.state.modifying = self.state.replanned_at.map(|begun| Modifying {
            begun,
            next: 0,
            due: self.env.now,
        });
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
        Some(modifying.due)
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
        let modified = (next..until).filter(|place| {
            let slot = pipeline.state.table.at(*place);
            slot.is_some_and(|slot| pipeline.modify(slot) != Fate::Stays)
        });
        let modified = u32::try_from(modified.count()).unwrap_or(u32::MAX);
        self.state.modifying = (until < places).then(|| Modifying {
            next: until,
            due: now + PACE * modified,
            ..modifying
        });
        self.count_unmodified();
        self.count_sessions();
        until < places && modified == 0
    }
}
