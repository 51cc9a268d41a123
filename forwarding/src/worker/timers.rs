//! Deadlines of a worker's periodic tasks.

use std::time::Duration;

use types::Instant;

/// Between two looks at the sessions' timers.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(50);

/// When the periodic work is due.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    pub(crate) replicate: Instant,
    pub(crate) expire: Instant,
    pub(crate) missed: Instant,
    /// Until when receiving goes before opening sessions.
    pub(crate) overrun_until: Instant,
    pub(crate) survey: Instant,
}

impl Timers {
    /// Some timers of sessions were looked at, and `more` are due already. Those come between the next packets: a processor
    /// that opens more sessions than one look ends would be full one day.
    pub(crate) fn expired(&mut self, now: Instant, more: bool) {
        self.expire = if more { now } else { now + EXPIRY_INTERVAL };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_that_are_due_already_do_not_wait_for_the_next_look() {
        let now = Instant::START + Duration::from_secs(1);
        let mut timers = Timers::default();
        timers.expired(now, true);
        assert_eq!(timers.expire, now);
        timers.expired(now, false);
        assert_eq!(timers.expire, now + EXPIRY_INTERVAL);
    }
}
