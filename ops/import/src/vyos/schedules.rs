//! Converts the `time` condition of a firewall rule to a schedule.

use super::Reader;
use crate::source::Node;
use crate::statement::Statement;

/// In the order of their numbers in VyOS.
const WEEKDAYS: [&str; 7] = ["sun", "mon", "tue", "wed", "thu", "fri", "sat"];
const MINUTES_PER_DAY: u16 = 24 * 60;

impl Reader<'_> {
    /// Adds the schedule for `time`, and returns its name. `None` if a value has an unknown form.
    pub(super) fn add_schedule(&mut self, time: &Node) -> Option<String> {
        let name = format!("time-{}", self.site.schedules.len() + 1);
        let mut schedule = Statement::block("schedule", &[&name]);
        let zone = self
            .root
            .value("system time-zone")
            .filter(|_| !time.has("utc"));
        schedule.set("time-zone", zone.unwrap_or("UTC"));
        let (mut start, mut stop) = (0, MINUTES_PER_DAY);
        // With a date, the time of day belongs to that date, and does not recur.
        for (end, leaf, minute) in [("start", "starts", &mut start), ("stop", "ends", &mut stop)] {
            match [format!("{end}date"), format!("{end}time")].map(|it| time.value(&it)) {
                [Some(date), Some(clock)] if !date.contains('T') => {
                    schedule.set(leaf, &format!("{date}T{clock}"));
                }
                [Some(date), _] => schedule.set(leaf, date),
                [None, Some(clock)] => *minute = parse_minute(clock)?,
                [None, None] => {}
            }
        }
        // The weekday is that of the packet, also after midnight.
        let ranges = if start <= stop {
            vec![(start, stop)]
        } else {
            vec![(0, stop), (start, MINUTES_PER_DAY)]
        };
        let days = weekdays(time.value("weekdays"))?;
        for (first, last) in ranges.into_iter().filter(|it| it.0 < it.1) {
            let [first, last] = [first, last].map(|it| format!("{:02}:{:02}", it / 60, it % 60));
            schedule.add_leaf("period", &format!("{days} {first}-{last}"));
        }
        schedule.child("period")?;
        self.site.schedules.push(schedule);
        Some(name)
    }
}

/// The minute of the day, rounded to the nearest.
fn parse_minute(clock: &str) -> Option<u16> {
    let parts: Vec<_> = clock
        .split(':')
        .map(|it| it.parse::<u8>().ok().map(u16::from))
        .collect::<Option<_>>()?;
    let (&[hour, minute], second) = parts.split_first_chunk()?;
    Some(hour * 60 + minute + u16::from(second.first().is_some_and(|it| *it >= 30)))
        .filter(|it| *it <= MINUTES_PER_DAY)
}

fn weekdays(list: Option<&str>) -> Option<String> {
    let Some(list) = list.map(str::to_lowercase) else {
        return Some("mon-sun".to_owned());
    };
    let day = |text: &str| {
        text.parse().map_or_else(
            |_| WEEKDAYS.into_iter().find(|it| text.starts_with(it)),
            |it: usize| WEEKDAYS.get(it).copied(),
        )
    };
    let listed: Vec<_> = list
        .trim_start_matches('!')
        .split(',')
        .map(|it| day(it.trim()))
        .collect::<Option<_>>()?;
    let days: Vec<_> = WEEKDAYS
        .into_iter()
        .filter(|it| listed.contains(it) != list.starts_with('!'))
        .collect();
    (!days.is_empty()).then(|| days.join(","))
}
