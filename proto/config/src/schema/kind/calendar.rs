//! Value types of schedules: time zones, dates and recurring periods.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::{TimeZone, TimeZoneDatabase};

use super::{InvalidValue, require};
use crate::valid::{Day, Moment, Period};
use crate::value::Value;

const WEEKDAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
const MINUTES_PER_DAY: u16 = 24 * 60;
const LEAP_YEAR: i16 = 2028;

impl Value for TimeZone {
    fn read(text: &str) -> Option<Self> {
        let zone = TimeZoneDatabase::bundled().get(text).ok();
        zone.filter(|it| !it.is_unknown())
    }
}

impl Value for Moment {
    fn read(text: &str) -> Option<Self> {
        // A zone in brackets would be ignored.
        let text = Some(text).filter(|it| !it.contains('['))?;
        let fixed = text.parse::<Timestamp>().map(Self::Fixed);
        fixed
            .or_else(|_| text.parse::<DateTime>().map(Self::Local))
            .ok()
    }
}

impl Value for Period {
    fn read(text: &str) -> Option<Self> {
        let text = text.to_ascii_lowercase();
        let (days, times) = text
            .trim()
            .rsplit_once(' ')
            .unwrap_or(("mon-sun", text.trim()));
        let (start, end) = times.split_once('-')?;
        let days = days.split(',').map(|it| read_days(it.trim()));
        let period = Self {
            days: days.collect::<Option<Vec<_>>>()?.concat(),
            start_minute: read_minute(start).filter(|it| *it < MINUTES_PER_DAY)?,
            end_minute: read_minute(end)?,
        };
        (period.start_minute != period.end_minute).then_some(period)
    }
}

/// Reads `mon`, `fri-mon` or `12-24`.
fn read_days(text: &str) -> Option<Vec<Day>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    if let (Ok(month), Ok(day)) = (first.parse(), last.parse()) {
        let is_date = text.len() == "12-24".len() && Date::new(LEAP_YEAR, month, day).is_ok();
        return is_date.then(|| vec![Day::OfYear(month, day)]);
    }
    let number = |name| {
        (0_i8..)
            .zip(WEEKDAYS)
            .find(|it| it.1 == name)
            .map(|it| it.0)
    };
    let (first, last) = (number(first)?, number(last)?);
    let offsets = 0..=(last - first).rem_euclid(7);
    Some(offsets.map(|it| Day::OfWeek((first + it) % 7)).collect())
}

fn read_minute(text: &str) -> Option<u16> {
    let (hour, minute) = text.split_once(':').filter(|it| it.1.len() == 2)?;
    let (hour, minute) = (hour.parse::<u8>().ok()?, minute.parse::<u8>().ok()?);
    Some(u16::from(hour) * 60 + u16::from(minute))
        .filter(|it| minute < 60 && *it <= MINUTES_PER_DAY)
}

pub(super) fn check_time_zone(text: &str) -> Result<(), InvalidValue> {
    let next_step =
        "type one that 'timedatectl list-timezones' prints, such as Europe/Berlin or UTC";
    require(
        TimeZone::read(text).is_some(),
        "it is not a time zone",
        next_step,
    )
}

pub(super) fn check_moment(text: &str) -> Result<(), InvalidValue> {
    let next_step = "type one such as 2027-03-31, or 2027-03-31T18:00+02:00";
    require(Moment::read(text).is_some(), "it is not a date", next_step)
}

pub(super) fn check_period(text: &str) -> Result<(), InvalidValue> {
    require(
        Period::read(text).is_some(),
        "it is not a list of days with two different times",
        "type one such as \"mon-fri 08:00-17:30\", \"fri,sat 22:00-06:00\" or \"12-24 00:00-24:00\"",
    )
}
