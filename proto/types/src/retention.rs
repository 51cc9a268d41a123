//! Retention time and resolution of stored metrics.

use core::time::Duration;

use serde::{Deserialize, Serialize};

/// The maximum number of metric series that a node stores for itself. Further series are rejected and counted; none is
/// evicted.
pub const MAX_METRIC_SERIES: usize = 20_000;

/// The maximum number of points per series in one tier.
pub const MAX_POINTS_PER_SERIES: u64 = 100_000;

/// A metric retention tier. Each is aggregated from the next finer one.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Tier {
    /// The raw samples.
    Short,
    /// Aggregates that cover minutes.
    Intermediate,
    /// Aggregates that cover hours.
    Long,
}

impl Tier {
    /// All tiers, the finest first.
    pub const ALL: [Self; 3] = [Self::Short, Self::Intermediate, Self::Long];

    /// Each tier with its keyword in the configuration and in output.
    pub const KEYWORDS: &[(&str, Self)] = &[
        (Self::Short.as_str(), Self::Short),
        (Self::Intermediate.as_str(), Self::Intermediate),
        (Self::Long.as_str(), Self::Long),
    ];

    /// The tier's keyword.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Short => "short",
            Self::Intermediate => "intermediate",
            Self::Long => "long",
        }
    }
}

/// The resolution and retention time of an enabled tier.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Retention {
    /// The tier that these settings apply to.
    pub tier: Tier,
    /// The time span of one data point; a whole number of seconds, at least one.
    pub interval: Duration,
    /// How long points are kept.
    pub keep_for: Duration,
}

impl Retention {
    /// The number of points that the tier keeps per series.
    pub fn points_per_series(self) -> u64 {
        self.keep_for.as_secs() / self.interval.as_secs().max(1)
    }
}

const DURATION_UNITS: [(char, u64); 4] = [('d', 86_400), ('h', 3_600), ('m', 60), ('s', 1)];

/// Parses a non-zero duration such as `5s`, `10m`, `24h` or `180d`.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let mut units = DURATION_UNITS.iter();
    let (digits, unit) = units.find_map(|(mark, unit)| Some((text.strip_suffix(*mark)?, unit)))?;
    let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit());
    let count: u32 = digits.parse().ok().filter(|it| is_plain && *it > 0)?;
    Some(Duration::from_secs(u64::from(count) * unit))
}

/// Formats whole seconds in the largest unit (`d`, `h`, `m` or `s`) that divides them exactly.
pub fn format_duration(span: Duration) -> String {
    let seconds = span.as_secs();
    let fits = |(_, unit): &(char, u64)| seconds >= *unit && seconds.is_multiple_of(*unit);
    let (mark, unit) = DURATION_UNITS.into_iter().find(fits).unwrap_or(('s', 1));
    format!("{}{mark}", seconds / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_text_round_trips_and_invalid_text_is_rejected() {
        for (text, seconds) in [
            ("5s", 5),
            ("90s", 90),
            ("5m", 300),
            ("1h", 3_600),
            ("180d", 15_552_000),
        ] {
            assert_eq!(parse_duration(text), Some(Duration::from_secs(seconds)));
            assert_eq!(format_duration(Duration::from_secs(seconds)), text);
        }
        for text in [
            "",
            "s",
            "5",
            "0s",
            "+5s",
            "5 s",
            "1.5h",
            "5é",
            "99999999999d",
        ] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
