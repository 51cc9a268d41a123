//! The event timeline of a run. The harness shows it when a case fails or times out.

use std::fmt::Display;
use std::sync::LazyLock;
use std::time::{Duration, UNIX_EPOCH};

use integration::wait;
use lab::traffic::unix_nanos;

static FIRST_EVENT_TIME: LazyLock<Duration> = LazyLock::new(wait::monotonic_now);

/// Prints an event with the time of day, as in the nodes' logs, and the seconds since the first event.
pub(crate) fn log_event(event: impl Display) {
    let date = UNIX_EPOCH + Duration::from_nanos(unix_nanos());
    let date = humantime::format_rfc3339_millis(date).to_string();
    let time = date.split('T').next_back().unwrap_or_default();
    println!(
        "{time} {:6.1} {event}",
        elapsed_since(*FIRST_EVENT_TIME).as_secs_f64()
    );
}

/// The time that has passed since `moment`, a value of [`wait::monotonic_now`].
pub(crate) fn elapsed_since(moment: Duration) -> Duration {
    wait::monotonic_now().saturating_sub(moment)
}
