//! Decides when an address hook runs, and with which values.

use std::time::Duration;

use types::Instant;

/// The delay between a change and the run. It combines the changes of one reconnection, and gives the other node time
/// to end its own hook.
const START_DELAY: Duration = Duration::from_secs(1);
/// The delay after the first failure. It doubles with each further one.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(5);

/// The schedule of one hook, which must succeed once with the newest values `V`.
#[derive(Default)]
pub(super) struct HookSchedule<V> {
    /// The newest values; `None` while there is nothing to report.
    newest: Option<V>,
    /// The values of the current or last run, unless it has failed or must be repeated.
    reported: Option<V>,
    due_at: Option<Instant>,
    retry_delay: Duration,
}

impl<V: Clone + PartialEq> HookSchedule<V> {
    pub(super) const fn due_at(&self) -> Option<Instant> {
        self.due_at
    }

    pub(super) fn set_values(&mut self, values: Option<V>, now: Instant) {
        if values != self.newest {
            self.newest = values;
            self.retry_delay = Duration::ZERO;
            self.schedule_by(now + START_DELAY);
        }
    }

    /// Schedules a run even if the values have not changed.
    pub(super) fn repeat(&mut self, now: Instant) {
        self.reported = None;
        self.retry_delay = Duration::ZERO;
        self.schedule_by(now + START_DELAY);
    }

    /// Records the start of a run, and returns its values.
    pub(super) fn start_run(&mut self) -> Option<V> {
        self.due_at = None;
        self.reported.clone_from(&self.newest);
        self.newest.clone()
    }

    pub(super) fn record_failure(&mut self, now: Instant) {
        self.reported = None;
        self.retry_delay = (self.retry_delay * 2).clamp(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        self.schedule_by(now + self.retry_delay);
    }

    fn schedule_by(&mut self, latest: Instant) {
        let is_needed = self.newest.is_some() && self.newest != self.reported;
        self.due_at = is_needed.then(|| self.due_at.map_or(latest, |at| at.min(latest)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::START;

    fn schedule_after_run_with(value: u8) -> HookSchedule<u8> {
        let mut schedule = HookSchedule::default();
        schedule.set_values(Some(value), NOW);
        assert_eq!(schedule.start_run(), Some(value));
        schedule
    }

    #[test]
    fn retry_delay_doubles_up_to_its_limit_and_new_values_reset_it() {
        let mut schedule = schedule_after_run_with(1);
        for delay_s in [2, 4, 8, 16, 32, 64, 128, 256, 300, 300] {
            schedule.start_run();
            schedule.record_failure(NOW);
            schedule.set_values(Some(1), NOW);
            assert_eq!(schedule.due_at(), Some(NOW + Duration::from_secs(delay_s)));
        }
        schedule.set_values(Some(2), NOW);
        schedule.set_values(Some(3), NOW + START_DELAY);
        assert_eq!(schedule.due_at(), Some(NOW + START_DELAY));
        assert_eq!(schedule.start_run(), Some(3));
    }

    #[test]
    fn same_address_after_an_outage_runs_the_hook_only_if_a_repeat_was_requested() {
        for must_repeat in [false, true] {
            let mut schedule = schedule_after_run_with(1);
            schedule.set_values(None, NOW);
            if must_repeat {
                schedule.repeat(NOW);
            }
            assert_eq!(schedule.due_at(), None);
            schedule.set_values(Some(1), NOW);
            assert_eq!(schedule.due_at().is_some(), must_repeat);
        }
    }

    #[test]
    fn former_address_is_reported_again_after_a_failed_run_with_another() {
        let mut schedule = schedule_after_run_with(1);
        schedule.set_values(Some(2), NOW);
        schedule.start_run();
        schedule.record_failure(NOW);
        schedule.set_values(Some(1), NOW);
        assert_eq!(schedule.due_at(), Some(NOW + START_DELAY));
    }
}
