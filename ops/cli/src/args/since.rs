//! Parses the value of `--since`: a period, a UTC time or `launch`.

use core::str::FromStr;
use std::time::{Duration, UNIX_EPOCH};

use crate::render::saturating_millis;

/// The value of `--since`: the start of the period to show.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Since {
    /// The period starts this long before now.
    Ago(Duration),
    /// The period starts at this Unix time, in milliseconds.
    At(u64),
    /// The period starts when the node started.
    Launch,
}

impl Since {
    /// How many milliseconds ago this time is, for a node with the clock `unix_ms` and the uptime `uptime_ms`; at least
    /// one second.
    pub(crate) fn ago_ms(self, unix_ms: u64, uptime_ms: u64) -> u64 {
        match self {
            Self::Ago(time) => saturating_millis(time),
            Self::At(then) => unix_ms.saturating_sub(then).max(1_000),
            Self::Launch => uptime_ms.max(1_000),
        }
    }
}

impl FromStr for Since {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let at = || {
            let time = humantime::parse_rfc3339_weak(text).ok()?;
            time.duration_since(UNIX_EPOCH).ok()
        };
        let ago = types::retention::parse_duration(text).map(Self::Ago);
        ago.or_else(|| at().map(|time| Self::At(saturating_millis(time))))
            .or_else(|| text.eq_ignore_ascii_case("launch").then_some(Self::Launch))
            .ok_or("expected a number with s, m, h or d, such as 45m; a time in UTC, such as 2026-11-21T10:40:00; or launch")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn since_values_are_relative_to_the_clock_of_the_node() {
        // 2026-11-21 10:40:12
        let ago = |text: &str| {
            text.parse()
                .map(|it: Since| it.ago_ms(1_795_257_612_000, 77_000))
                .ok()
        };
        assert_eq!(ago("2m"), Some(120_000));
        assert_eq!(ago("2026-11-21T10:40:00"), Some(12_000));
        assert_eq!(ago("2026-11-21 10:40:00"), Some(12_000));
        assert_eq!(ago("launch"), Some(77_000));
        assert_eq!(ago("2026-11-31T10:40:00"), None);
    }
}
