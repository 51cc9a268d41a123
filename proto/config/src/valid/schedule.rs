//! Decides whether a schedule applies at a given time.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;

use super::Schedule;

/// A point in time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Moment {
    /// A time with an offset from UTC.
    Fixed(Timestamp),
    /// A time in the zone of its schedule, or else in UTC.
    Local(DateTime),
}

/// A range of times that starts on each of some days.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Period {
    pub(crate) days: Vec<Day>,
    pub(crate) start_minute: u16,
    /// The first minute that is outside. It is on the next day if it is below the start.
    pub(crate) end_minute: u16,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Day {
    /// The days since Monday.
    OfWeek(i8),
    /// A month and a day.
    OfYear(i8, i8),
}

fn timestamp(unix_ms: u64) -> Timestamp {
    Timestamp::from_millisecond(unix_ms.cast_signed()).unwrap_or(Timestamp::MAX)
}

impl Moment {
    pub(crate) fn in_zone(self, zone: &TimeZone) -> Timestamp {
        match self {
            Self::Fixed(at) => at,
            Self::Local(at) => zone.to_timestamp(at).unwrap_or(Timestamp::MAX),
        }
    }

    /// Whether this time, which is in UTC unless it has an offset, has come.
    pub fn has_passed(self, unix_ms: u64) -> bool {
        self.in_zone(&TimeZone::UTC) <= timestamp(unix_ms)
    }
}

impl Period {
    fn starts_on(&self, date: Date) -> bool {
        let names = [
            Day::OfWeek(date.weekday().to_monday_zero_offset()),
            Day::OfYear(date.month(), date.day()),
        ];
        self.days.iter().any(|it| names.contains(it))
    }

    fn contains(&self, time: DateTime) -> bool {
        let minute =
            u16::from(time.hour().cast_unsigned()) * 60 + u16::from(time.minute().cast_unsigned());
        let has_started = minute >= self.start_minute && self.starts_on(time.date());
        if self.start_minute < self.end_minute {
            return has_started && minute < self.end_minute;
        }
        has_started
            || minute < self.end_minute
                && time.date().yesterday().is_ok_and(|it| self.starts_on(it))
    }
}

impl Schedule {
    /// Whether the schedule includes this time.
    pub fn applies_at(&self, unix_ms: u64) -> bool {
        let (now, zone) = (timestamp(unix_ms), &self.time_zone);
        self.start.is_none_or(|it| it.in_zone(zone) <= now)
            && self.end.is_none_or(|it| now < it.in_zone(zone))
            && (self.periods.is_empty()
                || self
                    .periods
                    .iter()
                    .any(|it| it.contains(zone.to_datetime(now))))
    }
}
