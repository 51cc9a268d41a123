//! Formats timestamps and durations. Timestamps are always UTC so that output from both nodes is comparable.

use std::time::{Duration, UNIX_EPOCH};

/// The end of the year 9999. `humantime` cannot format later times.
const MAX_UNIX_MS: u64 = 253_402_300_799_999;

const DAY_MS: u64 = 86_400_000;

const WEEKDAYS: [&str; 7] = ["Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun"];

/// Formats a Unix time with its weekday and time zone: `Sat 2026-11-21 10:40:12 UTC`.
pub fn format_date(unix_ms: u64) -> String {
    // Day 0 of Unix time was a Thursday.
    let weekday = usize::try_from((unix_ms.min(MAX_UNIX_MS) / DAY_MS + 3) % 7).unwrap_or_default();
    let weekday = WEEKDAYS.get(weekday).copied().unwrap_or_default();
    format!("{weekday} {} UTC", format_timestamp(unix_ms))
}

/// Formats a Unix time as `2026-11-21 10:40:12`. Times after the year 9999 are clamped.
pub(crate) fn format_timestamp(unix_ms: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(unix_ms.min(MAX_UNIX_MS));
    let text = humantime::format_rfc3339_seconds(time).to_string();
    text.trim_end_matches('Z').replace('T', " ")
}

/// Converts a duration to milliseconds, the API's unit, saturating at `u64::MAX`.
pub(crate) fn saturating_millis(span: Duration) -> u64 {
    span.as_millis().try_into().unwrap_or(u64::MAX)
}

/// Formats milliseconds as days, hours, minutes and seconds: `1 days 1:01:01`.
pub(crate) fn format_uptime(ms: u64) -> String {
    let seconds = ms / 1_000;
    let (days, hours) = (seconds / 86_400, seconds / 3_600 % 24);
    let (minutes, seconds) = (seconds / 60 % 60, seconds % 60);
    format!("{days} days {hours}:{minutes:02}:{seconds:02}")
}

/// Formats a duration in a unit that suits its length: `12 ms`, `90.0 s`, `1 days 1:01:01`.
pub(crate) fn format_duration_ms(ms: u64) -> String {
    match ms {
        0..10_000 => format!("{ms} ms"),
        10_000..600_000 => format!("{}.{} s", ms / 1_000, ms % 1_000 / 100),
        600_000.. => format_uptime(ms),
    }
}

/// Formats the time between two Unix timestamps, given as decimal nanoseconds: `30.125 ms`. Returns `None` if either is
/// not a number.
pub(crate) fn format_elapsed(from: &str, to: &str) -> Option<String> {
    let (from, to): (u64, u64) = (from.parse().ok()?, to.parse().ok()?);
    // The difference can be negative: a frame may be forwarded before the deciding thread records its timestamp.
    let (sign, span) = if to < from {
        ("-", from - to)
    } else {
        ("", to - from)
    };
    Some(format!("{sign}{}", format_micros(span / 1_000)))
}

/// Formats microseconds as milliseconds with three decimals: `30.125 ms`.
pub(crate) fn format_micros(us: u64) -> String {
    format!("{}.{:03} ms", us / 1_000, us % 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_follow_the_calendar_across_leap_days_and_centuries() {
        for (unix_s, expected) in [
            (0, "Thu 1970-01-01 00:00:00 UTC"),
            (951_782_399, "Mon 2000-02-28 23:59:59 UTC"),
            (951_782_400, "Tue 2000-02-29 00:00:00 UTC"),
            (1_709_251_199, "Thu 2024-02-29 23:59:59 UTC"),
            (1_709_251_200, "Fri 2024-03-01 00:00:00 UTC"),
            (1_795_257_612, "Sat 2026-11-21 10:40:12 UTC"),
            (4_107_542_400, "Mon 2100-03-01 00:00:00 UTC"),
            (u64::MAX / 1_000, "Fri 9999-12-31 23:59:59 UTC"),
        ] {
            assert_eq!(format_date(unix_s * 1_000), expected);
        }
    }

    #[test]
    fn duration_unit_depends_on_magnitude() {
        let spans = [0, 9_999, 10_000, 599_999, 600_000].map(format_duration_ms);
        assert_eq!(
            spans,
            ["0 ms", "9999 ms", "10.0 s", "599.9 s", "0 days 0:10:00"]
        );
        assert_eq!(format_uptime(90_061_000), "1 days 1:01:01");
    }

    #[test]
    fn elapsed_time_is_formatted_in_ms_with_three_decimals() {
        assert_eq!(
            format_elapsed("1000000", "31125000").as_deref(),
            Some("30.125 ms")
        );
        assert_eq!(
            format_elapsed("31125000", "31120000").as_deref(),
            Some("-0.005 ms")
        );
        assert_eq!(format_elapsed("", "1"), None);
    }
}
