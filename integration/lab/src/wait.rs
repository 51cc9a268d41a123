//! Polls for a condition until a deadline.

use std::time::Duration;

use anyhow::{Result, bail};
use nix::time::{ClockId, clock_gettime};

/// The shortest and the longest pause between two polls.
const POLL_INTERVAL_RANGE: (Duration, Duration) =
    (Duration::from_millis(5), Duration::from_millis(100));

/// The time limit of every wait in the tests, generous enough for a loaded machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Polls until `found` returns a value. On timeout, fails with `what` and the last error.
///
/// Errors from `found` are retried, because tests often wait for errors to stop.
pub fn until<T>(what: &str, mut found: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let started = monotonic_now();
    loop {
        let seen = match found() {
            Ok(Some(found)) => return Ok(found),
            Ok(None) => String::from("not yet"),
            Err(error) => format!("{error:#}"),
        };
        if monotonic_now().saturating_sub(started) > WAIT_TIMEOUT {
            bail!("still waiting after {WAIT_TIMEOUT:?} for {what}: {seen}");
        }
        sleep_between_polls(started);
    }
}

/// Polls until `condition` returns true.
pub fn until_true(what: &str, mut condition: impl FnMut() -> Result<bool>) -> Result<()> {
    until(what, || Ok(condition()?.then_some(())))
}

/// Calls `holds` repeatedly for the duration `span`, and fails at its first error. Used to check that something does
/// not happen.
pub fn check_repeatedly_for(span: Duration, mut holds: impl FnMut() -> Result<()>) -> Result<()> {
    let started = monotonic_now();
    while monotonic_now().saturating_sub(started) < span {
        holds()?;
        sleep_between_polls(started);
    }
    Ok(())
}

/// Sleeps for a tenth of the time since `started`, so that a short wait ends promptly and a long one uses little CPU.
pub(crate) fn sleep_between_polls(started: Duration) {
    std::thread::sleep(
        (monotonic_now().saturating_sub(started) / 10)
            .clamp(POLL_INTERVAL_RANGE.0, POLL_INTERVAL_RANGE.1),
    );
}

/// The monotonic time since boot, or zero if that clock is unavailable.
pub fn monotonic_now() -> Duration {
    clock_gettime(ClockId::CLOCK_MONOTONIC).map_or(Duration::ZERO, Duration::from)
}
