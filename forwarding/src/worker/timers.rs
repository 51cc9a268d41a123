//! Deadlines of a worker's periodic tasks.

use std::time::Duration;

use types::Instant;

/// The interval between checks for expired sessions.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(50);

/// The next deadline of each periodic task.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    pub(crate) replicate: Instant,
    pub(crate) expire: Instant,
    pub(crate) kernel_drops: Instant,
    /// Until this time, receiving has priority over opening sessions.
    pub(crate) overrun_until: Instant,
    pub(crate) sample_traffic: Instant,
}

impl Timers {
    /// Schedules the next expiry run: at once if `more` sessions are due. Otherwise a worker that opens sessions faster
    /// than one run expires them would fill its table.
    pub(crate) fn schedule_expiry(&mut self, now: Instant, more: bool) {
        self.expire = if more { now } else { now + EXPIRY_INTERVAL };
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
        assert_eq!(timers.expire, now);
        timers.schedule_expiry(now, false);
        assert_eq!(timers.expire, now + EXPIRY_INTERVAL);
    }
}
