//! Tracks the progress of the revalidation scan over a session table.

use core::ops::Range;
use std::time::Duration;

use session::table::Slot;
use types::Instant;

/// The table slots revalidated between two packet batches, which takes a few hundred microseconds.
const SLOTS_PER_ITERATION: u32 = 256;

/// The pause between two passes caused by route changes, per table slot. It limits revalidation to a quarter of a CPU
/// when a full routing table changes constantly.
const PASS_PAUSE_PER_SLOT: Duration = Duration::from_micros(1);

/// After this long the active node is assumed to have completed a pass, so a standby that takes over skips it.
const ASSUME_COMPLETE_AFTER: Duration = Duration::from_mins(1);

/// Tracks which sessions have not been checked against the current plan and routes.
#[derive(Debug, Default)]
pub(crate) struct Revalidation {
    pass: Option<Pass>,
    /// When the plan or the routes last changed.
    changed_at: Option<Instant>,
    /// The running pass applies a new plan, which the other node may never have received.
    has_new_plan: bool,
}

/// One scan of the session table.
#[derive(Clone, Copy, Debug)]
struct Pass {
    /// The time of the change that this pass applies.
    started_at: Instant,
    /// The first slot that has not been checked.
    next: u32,
    /// When the scan continues.
    due: Instant,
    /// Routes changed during the scan, so another one must follow.
    is_outdated: bool,
}

impl Pass {
    const fn new(started_at: Instant, due: Instant) -> Self {
        Self {
            started_at,
            next: 0,
            due,
            is_outdated: false,
        }
    }
}

impl Revalidation {
    /// Starts a pass from the first slot.
    pub(crate) const fn start(&mut self, now: Instant) {
        self.changed_at = Some(now);
        self.pass = Some(Pass::new(now, now));
    }

    /// Keeps the running pass until it is complete, however late a takeover comes.
    pub(crate) const fn note_new_plan(&mut self) {
        self.has_new_plan = true;
    }

    /// Records a route change in the running pass. Returns `false` if no pass is running.
    pub(crate) const fn mark_outdated(&mut self, now: Instant) -> bool {
        let Some(pass) = &mut self.pass else {
            return false;
        };
        pass.started_at = now;
        pass.is_outdated = pass.next > 0;
        self.changed_at = Some(now);
        true
    }

    /// Repeats the last pass, which skipped the sessions of a group that has since become active here.
    pub(crate) fn rewind(&mut self, now: Instant) {
        self.pass = self.changed_at.map(|started_at| Pass::new(started_at, now));
    }

    /// On a role change, drops a pass for routes that the previously active node has had time to complete.
    pub(crate) fn discard_if_old(&mut self, now: Instant) {
        self.pass = self.pass.filter(|pass| {
            self.has_new_plan || now.saturating_since(pass.started_at) < ASSUME_COMPLETE_AFTER
        });
    }

    /// Whether the session in `slot` still has to be checked.
    #[inline]
    pub(crate) fn is_pending(&self, slot: Slot) -> bool {
        self.pass.is_some_and(|pass| slot.index() >= pass.next)
    }

    /// The number of unchecked slots in the table.
    pub(crate) fn remaining(&self, slot_count: u32) -> u32 {
        self.pass
            .map_or(0, |pass| slot_count.saturating_sub(pass.next))
    }

    /// When the running pass continues.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.pass.map(|pass| pass.due)
    }

    /// The slots to check in this iteration.
    pub(crate) fn next_slots(&self, slot_count: u32) -> Range<u32> {
        self.pass.map_or(0..0, |pass| {
            pass.next..slot_count.min(pass.next + SLOTS_PER_ITERATION)
        })
    }

    /// Records that the slots before `until` are checked. An unfinished pass continues after `pause`.
    pub(crate) fn advance(&mut self, until: u32, slot_count: u32, now: Instant, pause: Duration) {
        let Some(pass) = self.pass else {
            return;
        };
        self.pass = if until < slot_count {
            Some(Pass {
                next: until,
                due: now + pause,
                ..pass
            })
        } else {
            self.has_new_plan = false;
            pass.is_outdated
                .then(|| Pass::new(pass.started_at, now + PASS_PAUSE_PER_SLOT * slot_count))
        };
    }
}
