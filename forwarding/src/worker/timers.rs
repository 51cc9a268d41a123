//! Deadlines of a worker's periodic tasks.

use std::time::Duration;

use types::Instant;

/// The minimum interval between checks for expired sessions.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(50);
/// The minimum interval between reads of the kernel's drop counters.
pub(super) const KERNEL_DROP_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A task that runs periodically while the worker is busy, and once more after its last work.
#[derive(Debug, Default)]
pub(crate) struct PeriodicTask {
    not_before: Instant,
    has_work: bool,
}

impl PeriodicTask {
    /// Whether the task should run at `now`. If `was_busy`, also records that there is work for its next run.
    pub(crate) fn is_due(&mut self, now: Instant, was_busy: bool) -> bool {
        self.has_work |= was_busy;
        now >= self.not_before
    }

    pub(crate) const fn mark_has_work(&mut self) {
        self.has_work = true;
    }

    /// Records that the task has run, and must not run again before `not_before`.
    pub(crate) const fn schedule(&mut self, not_before: Instant) {
        (self.not_before, self.has_work) = (not_before, false);
    }

    /// When an idle worker must wake to run the task: as soon as allowed if it has work, otherwise not before `wanted`,
    /// if given.
    pub(crate) fn deadline(&self, wanted: Option<Instant>) -> Option<Instant> {
        let wanted = self.has_work.then_some(self.not_before).or(wanted);
        wanted.map(|at| at.max(self.not_before))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Timers {
    pub(crate) next_replication: Instant,
    pub(crate) session_expiry: PeriodicTask,
    pub(crate) kernel_drop_poll: PeriodicTask,
    /// Until this time, receiving has priority over opening sessions.
    pub(crate) throttle_new_sessions_until: Instant,
    pub(crate) next_traffic_sample: Instant,
}

impl Timers {
    /// Schedules the next expiry run: at once if `more` sessions are due. Otherwise a worker that opens sessions faster
    /// than one run expires them would fill its table.
    pub(crate) fn schedule_expiry(&mut self, now: Instant, more: bool) {
        self.session_expiry
            .schedule(if more { now } else { now + EXPIRY_INTERVAL });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_runs_again_at_once_while_more_sessions_are_due() {
        let now = Instant::START + Duration::from_secs(1);
        let mut timers = Timers::default();
        timers.schedule_expiry(now, true);
        assert_eq!(timers.session_expiry.not_before, now);
        timers.schedule_expiry(now, false);
        assert_eq!(timers.session_expiry.not_before, now + EXPIRY_INTERVAL);
    }

    #[test]
    fn periodic_task_has_a_deadline_only_after_work_or_on_request() {
        let [start, soon, late] = [1, 2, 3].map(|it| Instant::START + Duration::from_secs(it));
        let mut task = PeriodicTask::default();
        task.schedule(soon);
        assert!(!task.is_due(start, false));
        let deadlines =
            |task: &PeriodicTask| [None, Some(start), Some(late)].map(|it| task.deadline(it));
        assert_eq!(deadlines(&task), [None, Some(soon), Some(late)]);
        assert!(!task.is_due(start, true));
        assert_eq!(deadlines(&task), [Some(soon); 3]);
        assert!(task.is_due(soon, false));
        task.schedule(late);
        assert_eq!(task.deadline(None), None);
    }
}
