//! The record of a run. The harness shows it when a case fails or times out.

use std::fmt::Display;
use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use integration::wait;
use lab::traffic::unix_nanos;

static START: LazyLock<Duration> = LazyLock::new(wait::now);

/// Prints an event with the time of day, as in the nodes' logs, and the seconds since the first event.
pub(super) fn note(event: impl Display) {
    let date = UNIX_EPOCH + Duration::from_nanos(unix_nanos());
    let date = humantime::format_rfc3339_millis(date).to_string();
    let time = date.split('T').next_back().unwrap_or_default();
    println!("{time} {:6.1} {event}", since(*START).as_secs_f64());
}

/// The time that has passed since `moment`, a value of [`wait::now`].
pub(super) fn since(moment: Duration) -> Duration {
    wait::now().saturating_sub(moment)
}
