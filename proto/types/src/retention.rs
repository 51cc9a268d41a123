//! Retention time and resolution of stored metrics.

use core::time::Duration;

use serde::{Deserialize, Serialize};

/// Most series that a node keeps of its own. More are refused and counted; none is given up for them.
pub const MAX_SERIES: usize = 20_000;

/// Most points that a tier may have of one series.
pub const MAX_POINTS: u64 = 100_000;

/// One of three resolutions; each is made from the one before it.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Tier {
    /// The samples themselves.
    Short,
    /// Minutes.
    Intermediate,
    /// Hours.
    Long,
}

impl Tier {
    /// The finest first.
    pub const ALL: [Self; 3] = [Self::Short, Self::Intermediate, Self::Long];

    /// Each with the word that operators type and read.
    pub const WORDS: &[(&str, Self)] = &[
        (Self::Short.as_str(), Self::Short),
        (Self::Intermediate.as_str(), Self::Intermediate),
        (Self::Long.as_str(), Self::Long),
    ];

    /// That word.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Short => "short",
            Self::Intermediate => "intermediate",
            Self::Long => "long",
        }
    }
}

/// A tier that is enabled.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Retention {
    /// Which.
    pub tier: Tier,
    /// What one point stands for; whole seconds, at least one.
    pub interval: Duration,
    /// How long it is kept.
    pub duration: Duration,
}

impl Retention {
    /// How many points of a series that makes.
    pub fn points(self) -> u64 {
        self.duration.as_secs() / self.interval.as_secs().max(1)
    }
}

const UNITS: [(char, u64); 4] = [('d', 86_400), ('h', 3_600), ('m', 60), ('s', 1)];

/// The time that `5s`, `10m`, `24h` or `180d` stands for; never none at all.
pub fn parse_span(text: &str) -> Option<Duration> {
    let mut units = UNITS.iter();
    let (digits, unit) = units.find_map(|(mark, unit)| Some((text.strip_suffix(*mark)?, unit)))?;
    let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit());
    let count = digits
        .parse::<u32>()
        .ok()
        .filter(|it| is_plain && *it > 0)?;
    Some(Duration::from_secs(u64::from(count) * unit))
}

/// Whole seconds, in the largest of those units that leaves no rest.
pub fn span_words(span: Duration) -> String {
    let seconds = span.as_secs();
    let fits = |(_, unit): &(char, u64)| seconds >= *unit && seconds.is_multiple_of(*unit);
    let (mark, unit) = UNITS.into_iter().find(fits).unwrap_or(('s', 1));
    format!("{}{mark}", seconds / unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_is_written_as_it_is_read() {
        for (text, seconds) in [
            ("5s", 5),
            ("90s", 90),
            ("5m", 300),
            ("1h", 3_600),
            ("180d", 15_552_000),
        ] {
            assert_eq!(parse_span(text), Some(Duration::from_secs(seconds)));
            assert_eq!(span_words(Duration::from_secs(seconds)), text);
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
            assert_eq!(parse_span(text), None, "{text}");
        }
    }
}
