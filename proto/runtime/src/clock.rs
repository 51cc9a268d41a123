//! Reads the system clock; no other module does.
//!
//! State machines receive [`types::Instant`]s, which are converted to wall time only for display.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use types::Instant;

/// The node's clock: monotonic since [`Clock::start`], and anchored to the wall time of that moment. The current time
/// for display and certificates comes from the system clock, which may be stepped later.
///
/// Monotonic time is tokio's, so a simulation can pause it.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: tokio::time::Instant,
    origin_unix_ns: u64,
    /// Whether the current wall time is read from the system clock, rather than simulated.
    uses_system_time: bool,
}

impl Clock {
    /// Starts the clock. Call it once per process and share the result.
    pub fn start() -> Self {
        Self {
            uses_system_time: true,
            ..Self::start_at_fixed_unix_time(system_unix_nanos())
        }
    }

    /// Starts a simulated clock whose wall time begins at `unix_ns` nanoseconds of Unix time, regardless of the system
    /// clock.
    #[expect(
        clippy::disallowed_methods,
        reason = "this is the one place that reads the clock"
    )]
    pub fn start_at_fixed_unix_time(unix_ns: u64) -> Self {
        Self {
            origin: tokio::time::Instant::now(),
            origin_unix_ns: unix_ns,
            uses_system_time: false,
        }
    }

    /// The current monotonic time, measured from the clock's start.
    pub fn now(&self) -> Instant {
        let nanos = self.origin.elapsed().as_nanos();
        Instant::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// Converts `at` to nanoseconds of Unix time. Later steps of the system clock are ignored, so the intervals between
    /// a node's records stay exact.
    pub const fn unix_nanos(&self, at: Instant) -> u64 {
        self.origin_unix_ns.saturating_add(at.as_nanos())
    }

    /// The current Unix time in milliseconds, including steps of the system clock.
    pub fn unix_millis(&self) -> u64 {
        let nanos = if self.uses_system_time {
            system_unix_nanos()
        } else {
            self.unix_nanos(self.now())
        };
        nanos / 1_000_000
    }

    /// Waits until `deadline`, or forever if it is `None`. Cancel safe.
    pub async fn wait_until(&self, deadline: Option<Instant>) {
        match deadline {
            None => std::future::pending().await,
            Some(deadline) => tokio::time::sleep(self.time_until(deadline)).await,
        }
    }

    /// Waits for the next multiple of `period` that is at least half a period away, so that polling tasks share their
    /// wake-ups.
    pub async fn wait_for_next_tick(&self, period: Duration) {
        self.wait_until(Some(self.next_tick(period))).await;
    }

    /// Returns the time at which [`Clock::wait_for_next_tick`] would return.
    pub fn next_tick(&self, period: Duration) -> Instant {
        next_tick(self.now(), period)
    }

    /// Time left until `deadline`; zero when it has passed.
    pub fn time_until(&self, deadline: Instant) -> Duration {
        deadline.saturating_since(self.now())
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "this is the one place that reads the clock"
)]
fn system_unix_nanos() -> u64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(since_epoch.unwrap_or_default().as_nanos()).unwrap_or(u64::MAX)
}

/// The first multiple of `period` that is at least half a period away.
fn next_tick(now: Instant, period: Duration) -> Instant {
    let earliest = (now + period / 2).as_nanos();
    let aligned = u64::try_from(period.as_nanos())
        .ok()
        .and_then(|period| earliest.checked_next_multiple_of(period));
    Instant::from_nanos(aligned.unwrap_or(earliest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_aligned_and_at_least_half_a_period_apart() {
        let at = |ms| Instant::START + Duration::from_millis(ms);
        for (now, period, next) in [
            (0, 100, 100),
            (101, 100, 200),
            (151, 50, 200),
            (199, 100, 300),
            (7, 0, 7),
        ] {
            assert_eq!(next_tick(at(now), Duration::from_millis(period)), at(next));
        }
    }
}
