//! Tracks the progress of the revalidation scan over a session table.

use core::ops::Range;
use std::time::Duration;

use session::table::Slot;
use types::Instant;

/// The number of table slots revalidated between two packet batches, which takes a few hundred microseconds.
const TABLE_SLOTS_PER_ITERATION: u32 = 256;

/// The pause, per table slot, between two revalidation passes caused by route changes. It limits revalidation to a
/// quarter of a CPU when a full routing table changes constantly.
const RESCAN_DELAY_PER_TABLE_SLOT: Duration = Duration::from_micros(1);

/// The age at which a standby that takes over discards a pending revalidation pass, assuming that the active node
/// completed it.
const MAX_PENDING_PASS_AGE_AT_TAKEOVER: Duration = Duration::from_mins(1);

/// Tracks which sessions have not been checked against the current configuration and routes.
#[derive(Debug, Default)]
pub(crate) struct Revalidation {
    current_pass: Option<RevalidationPass>,
    /// When the configuration or the routes last changed.
    changed_at: Option<Instant>,
    /// Whether the running pass applies a new configuration, which the other node may never have received.
    has_new_plan: bool,
}

/// One scan of the session table.
#[derive(Clone, Copy, Debug)]
struct RevalidationPass {
    /// The time of the configuration or route change that this pass applies.
    started_at: Instant,
    /// The first slot that has not been checked.
    next_slot: u32,
    resume_at: Instant,
    /// Whether routes changed during this pass, so that another pass must follow.
    is_outdated: bool,
}

impl RevalidationPass {
    const fn new(started_at: Instant, resume_at: Instant) -> Self {
        Self {
            started_at,
            next_slot: 0,
            resume_at,
            is_outdated: false,
        }
    }
}

impl Revalidation {
    /// Starts a revalidation pass from the first slot of the session table.
    pub(crate) const fn start(&mut self, now: Instant) {
        self.changed_at = Some(now);
        self.current_pass = Some(RevalidationPass::new(now, now));
    }

    /// Marks the running pass as caused by a configuration change, so that a takeover never discards it as old.
    pub(crate) const fn mark_config_changed(&mut self) {
        self.has_new_plan = true;
    }

    /// Whether some sessions have not been checked against the current configuration.
    pub(crate) const fn is_applying_new_plan(&self) -> bool {
        self.has_new_plan
    }

    /// Records a route change in the running pass. Returns `false` if no pass is running.
    pub(crate) const fn record_route_change_in_pass(&mut self, now: Instant) -> bool {
        let Some(pass) = &mut self.current_pass else {
            return false;
        };
        pass.started_at = now;
        pass.is_outdated = pass.next_slot > 0;
        self.changed_at = Some(now);
        true
    }

    /// Restarts the last revalidation pass, because it skipped the sessions of a redundancy group that has since become
    /// active on this node.
    pub(crate) fn repeat_last_pass(&mut self, now: Instant) {
        self.current_pass = self.changed_at.map(|at| RevalidationPass::new(at, now));
    }

    /// On a role change, discards a revalidation pass caused by route changes if the previously active node has had
    /// time to complete it.
    pub(crate) fn discard_pass_if_old(&mut self, now: Instant) {
        self.current_pass = self.current_pass.filter(|pass| {
            self.has_new_plan
                || now.saturating_since(pass.started_at) < MAX_PENDING_PASS_AGE_AT_TAKEOVER
        });
    }

    #[inline]
    pub(crate) fn needs_revalidation(&self, slot: Slot) -> bool {
        self.current_pass
            .is_some_and(|pass| slot.index() >= pass.next_slot)
    }

    pub(crate) fn unchecked_slots(&self, slot_count: u32) -> u32 {
        self.current_pass
            .map_or(0, |pass| slot_count.saturating_sub(pass.next_slot))
    }

    /// When the running revalidation pass resumes; `None` if there is no pass.
    pub(crate) fn resume_at(&self) -> Option<Instant> {
        self.current_pass.map(|pass| pass.resume_at)
    }

    /// The range of session table slots to revalidate in this loop iteration.
    pub(crate) fn next_slots(&self, slot_count: u32) -> Range<u32> {
        self.current_pass.map_or(0..0, |pass| {
            pass.next_slot..slot_count.min(pass.next_slot + TABLE_SLOTS_PER_ITERATION)
        })
    }

    /// Records that the slots before `until` are checked. An unfinished pass continues after `pause`.
    pub(crate) fn advance(&mut self, until: u32, slot_count: u32, now: Instant, pause: Duration) {
        let Some(pass) = self.current_pass else {
            return;
        };
        self.current_pass = if until < slot_count {
            Some(RevalidationPass {
                next_slot: until,
                resume_at: now + pause,
                ..pass
            })
        } else {
            self.has_new_plan = false;
            pass.is_outdated.then(|| {
                RevalidationPass::new(
                    pass.started_at,
                    now + RESCAN_DELAY_PER_TABLE_SLOT * slot_count,
                )
            })
        };
    }
}
