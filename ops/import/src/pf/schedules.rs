//! Reads the schedules of firewall rules.

use super::{Reader, description};
use crate::site::names::UniqueNames;
use crate::source::Node;
use crate::statement::Statement;

const WEEKDAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
/// Keeps a period within the length of a value.
const MAX_DAYS_PER_PERIOD: usize = 31;

impl Reader<'_> {
    pub(super) fn read_schedules(&mut self) {
        let mut names = UniqueNames::default();
        for node in self.root.blocks("schedules schedule") {
            let periods = node.blocks("timerange").into_iter().map(periods_of);
            let Some(periods) = periods.collect::<Option<Vec<_>>>() else {
                self.site
                    .notes
                    .drop_node(node, "a range of it has no valid days or times");
                continue;
            };
            let name = names.allocate(node.text("name"));
            let mut schedule = Statement::block("schedule", &[&name]);
            schedule.describe(description(node));
            schedule.set(
                "time-zone",
                self.root.value("system timezone").unwrap_or("UTC"),
            );
            for period in periods.concat() {
                schedule.add_leaf("period", &period);
            }
            node.ignore("schedlabel");
            self.site.schedules.push(schedule);
            self.schedules.insert(node.text("name").to_owned(), name);
        }
    }
}

fn periods_of(range: &Node) -> Option<Vec<String>> {
    let time = |text: &str| {
        let (hour, minute) = text.split_once(':')?;
        Some(format!(
            "{:02}:{:02}",
            hour.parse::<u8>().ok()?,
            minute.parse::<u8>().ok()?
        ))
    };
    let (start, end) = range
        .value("hour")
        .unwrap_or("0:00-23:59")
        .split_once('-')?;
    // The forms of both products offer 23:59 as the end of the day.
    let (start, end) = (time(start)?, time(end)?.replace("23:59", "24:00"));
    let weekday =
        |it: &&str| Some((*WEEKDAYS.get(it.parse::<usize>().ok()?.checked_sub(1)?)?).to_owned());
    let mut days = range
        .list("position")
        .iter()
        .map(weekday)
        .collect::<Option<Vec<_>>>()?;
    if days.is_empty() {
        let dates = range.list("month").into_iter().zip(range.list("day"));
        days.extend(dates.map(|(month, day)| format!("{month:0>2}-{day:0>2}")));
    }
    range.ignore("rangedescr");
    let periods = days
        .chunks(MAX_DAYS_PER_PERIOD)
        .map(|it| format!("{} {start}-{end}", it.join(",")));
    (start < end && !days.is_empty()).then(|| periods.collect())
}
