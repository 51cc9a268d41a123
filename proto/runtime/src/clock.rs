//! Reads the system clock; no other module does.
//!
//! State machines receive [`types::Instant`]s, which are converted to wall time only for display.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use types::Instant;

/// A smaller difference between the system clock and the monotonic one is a measurement error, and no step.
const MIN_STEP_NS: u64 = 1_000_000;

/// The node's clock: monotonic since [`Clock::start`]. Wall times follow the system clock, which may be stepped.
///
/// Monotonic time is tokio's, so a simulation can pause it.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    origin: tokio::time::Instant,
    origin_unix_ns: u64,
    /// The wall time of `origin` after the last known step of the system clock; `None` if wall time is simulated.
    corrected_origin_unix_ns: Option<&'static AtomicU64>,
}

impl Clock {
    /// Starts the clock. Call it once per process and share the result.
    pub fn start() -> Self {
        let clock = Self::start_at_fixed_unix_time(system_unix_nanos());
        // The clock is `Copy`, and its copies must agree.
        let shared = Box::leak(Box::new(AtomicU64::new(clock.origin_unix_ns)));
        Self {
            corrected_origin_unix_ns: Some(shared),
            ..clock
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
            corrected_origin_unix_ns: None,
        }
    }

    /// The current monotonic time, measured from the clock's start.
    pub fn now(&self) -> Instant {
        let nanos = self.origin.elapsed().as_nanos();
        Instant::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// Converts `at` to nanoseconds of Unix time, by the system clock as it is set now. Between two steps of that clock
    /// the result is constant, so the intervals between a node's records are exact.
    pub fn unix_nanos(&self, at: Instant) -> u64 {
        let origin = self
            .corrected_origin_unix_ns
            .map_or(self.origin_unix_ns, |shared| {
                let (before, wall, after) = (self.now(), system_unix_nanos(), self.now());
                let [earliest, latest] =
                    [after, before].map(|it| wall.saturating_sub(it.as_nanos()));
                let origin = follow_step(shared.load(Ordering::Relaxed), earliest, latest);
                shared.store(origin, Ordering::Relaxed);
                origin
            });
        origin.saturating_add(at.as_nanos())
    }

    /// What the system clock showed at the start, in Unix nanoseconds. It identifies this process, and may be a wrong date.
    pub const fn unix_nanos_at_start(&self) -> u64 {
        self.origin_unix_ns
    }

    /// The sum of the system clock's steps since the start, in microseconds.
    pub fn steps_since_start_us(&self) -> i64 {
        let [now, then] = [self.unix_nanos(Instant::START), self.origin_unix_ns];
        (now / 1_000).cast_signed() - (then / 1_000).cast_signed()
    }

    /// The current Unix time in milliseconds, including steps of the system clock.
    pub fn unix_millis(&self) -> u64 {
        let nanos = if self.corrected_origin_unix_ns.is_some() {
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

/// Returns `known` if it agrees with the measured range of the origin's wall time, and else the nearest time that does.
fn follow_step(known: u64, earliest: u64, latest: u64) -> u64 {
    let nearest = known.max(earliest).min(latest);
    if nearest.abs_diff(known) < MIN_STEP_NS {
        known
    } else {
        nearest
    }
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
    fn wall_times_follow_a_step_of_the_system_clock_and_are_stable_otherwise() {
        const HOUR_NS: u64 = 3_600_000_000_000;
        let clock = Clock::start();
        let (shared, right) = (
            clock.corrected_origin_unix_ns.unwrap(),
            clock.origin_unix_ns,
        );
        for wrong in [right - HOUR_NS, right + HOUR_NS] {
            shared.store(wrong, Ordering::Relaxed);
            assert!(clock.unix_nanos(Instant::START).abs_diff(right) < HOUR_NS / 3_600);
        }
        assert_eq!(follow_step(right, right + 900, right + 950), right);
        // The thread was preempted between its readings.
        assert_eq!(follow_step(right, right - HOUR_NS, right + 10), right);
    }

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
