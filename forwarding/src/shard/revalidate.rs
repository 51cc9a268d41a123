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

use crate::decision::RevalidationResult;
use crate::shard::Shard;
use crate::state::outbox::Outbox;

/// How long revalidation pauses for each session that it modifies. This limits it to 50,000 modifications per second,
/// which leaves replication capacity for new sessions.
const PACING_DELAY_PER_MODIFIED_SESSION: Duration = Duration::from_micros(20);
/// How long revalidation pauses for each session that it moves to another SVR path. The pause is short because such a
/// session has no working path until then, but its peer must process the move too.
const PACING_DELAY_PER_SVR_PATH_MOVE: Duration = Duration::from_micros(8);

impl Shard {
    pub(crate) fn revalidate_all(&mut self) {
        self.state.sessions.revalidation.start(self.env.now);
        self.update_revalidation_gauge();
    }

    /// Loads the current routes and, if they have changed, schedules revalidation of the sessions. A running pass is
    /// not restarted, or it might never reach the last sessions.
    pub(crate) fn load_routes(&mut self) {
        let routing = self.env.shared.routing.load();
        if Arc::ptr_eq(&routing, &self.env.routing) {
            return;
        }
        let before = std::mem::replace(&mut self.env.routing, Arc::clone(&routing));
        if before.has_same_routes(&routing) {
            return;
        }
        self.revalidate_after_running_pass();
    }

    fn revalidate_after_running_pass(&mut self) {
        let revalidation = &mut self.state.sessions.revalidation;
        if !revalidation.record_route_change_in_pass(self.env.now) {
            self.revalidate_all();
        }
    }

    pub(super) fn update_revalidation_gauge(&self) {
        let table = &self.state.sessions.table;
        let left = if self.env.roles.is_any_forwarding() {
            self.state
                .sessions
                .revalidation
                .unchecked_slots(table.slot_count())
        } else {
            0
        };
        let sessions = u64::from(left).min(table.len() as u64);
        self.env
            .counters
            .sessions_pending_revalidation
            .set(sessions);
    }

    /// Whether this shard may still forward a session that the current configuration denies.
    pub fn has_sessions_of_former_plan(&self) -> bool {
        self.env.roles.is_any_forwarding()
            && self.state.sessions.revalidation.is_applying_new_plan()
    }

    /// When [`Shard::revalidate_next_batch`] should next be called.
    pub fn next_revalidation_at(&self) -> Option<Instant> {
        // Migrating sessions are revalidated by their new shard.
        let waits = !self.env.roles.is_any_forwarding() || self.env.shared.steering.is_migrating();
        let due = self
            .state
            .sessions
            .revalidation
            .resume_at()
            .filter(|_| !waits)?;
        let window = &self.state.svr.move_window;
        let closed = window.moves_paused_until(self.state.sessions.shard_count);
        closed.max(Some(due))
    }

    /// Revalidates the next batch of sessions. Returns whether more are due at once.
    pub fn revalidate_next_batch(&mut self, out: &mut impl Outbox) -> bool {
        let now = self.env.now;
        if self.next_revalidation_at().is_none_or(|due| due > now) {
            return false;
        }
        let slot_count = self.state.sessions.table.slot_count();
        let slots = self.state.sessions.revalidation.next_slots(slot_count);
        let until = slots.end;
        let mut pipeline = self.pipeline(out);
        let results = slots.filter_map(|index| pipeline.revalidate_session_at(index));
        let pause = |result| match result {
            RevalidationResult::Unchanged => Duration::ZERO,
            RevalidationResult::Rerouted(_)
            | RevalidationResult::Ended
            | RevalidationResult::Aborted(_) => PACING_DELAY_PER_MODIFIED_SESSION,
            RevalidationResult::WaypointsChanged => PACING_DELAY_PER_SVR_PATH_MOVE,
        };
        let pause: Duration = results.map(pause).sum();
        self.state.sessions.evict_pending_fast_path_flows(out);
        let revalidation = &mut self.state.sessions.revalidation;
        revalidation.advance(until, slot_count, now, pause);
        self.update_revalidation_gauge();
        self.update_session_gauges();
        until < slot_count && pause.is_zero()
    }
}
