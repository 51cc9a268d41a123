//! `schedule`: the times at which a firewall rule applies.

use jiff::tz::TimeZone;
use types::{ClusterVersion, Name};

use super::ChangeImpact::Flow;
use super::authority::NAME;
use super::declare::leaf;
use super::{DESCRIPTION, Kind};
use crate::valid::{Moment, Period};

section! {
    /// The times at which the firewall rules that name it apply.
    #[non_exhaustive]
    pub struct Schedule(block);

    /// Times that firewall rules refer to by name.
    SCHEDULE = list("schedule").since(ClusterVersion::V18) {
        NAME => name: Name;
        DESCRIPTION;
        /// The zone of all times of the schedule. Daylight saving time applies.
        TIME_ZONE = leaf("time-zone", Kind::TimeZone).required().disturbs(Flow) => time_zone: TimeZone;
        /// Days of the week or as MONTH-DAY, and a range of times, which may end on the next day; repeat the line for
        /// several. By default the whole of every day.
        PERIOD = leaf("period", Kind::Period).repeatable().disturbs(Flow) => periods: Vec<Period>;
        /// The schedule does not apply before this time. A date stands for its start.
        SCHEDULE_START = leaf("starts", Kind::Moment).disturbs(Flow) => start: Option<Moment>;
        /// The schedule does not apply from this time on.
        SCHEDULE_END = leaf("ends", Kind::Moment).disturbs(Flow) => end: Option<Moment>;
    }
}
