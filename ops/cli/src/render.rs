//! Text formatting for tables, timestamps, durations and sizes.

mod block;
mod fit;
mod printable;
mod size;
mod table;
mod time;

pub(crate) use block::property_block;
pub(crate) use fit::fit_to_width;
pub(crate) use printable::printable;
pub(crate) use size::size;
pub(crate) use table::{Columns, Table, render};
pub use time::date_line;
pub(crate) use time::{elapsed_ns, format_duration_ms, format_timestamp, micros, millis, uptime};

/// Placeholder for an unknown value in a table cell.
pub(crate) const UNKNOWN: &str = "--";

/// Formats `value`, or returns `UNKNOWN` for `None`.
pub(crate) fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| UNKNOWN.to_owned(), |value| value.to_string())
}

pub(crate) const fn yes_no(value: bool) -> &'static str {
    if value { "yes" } else { "no" }
}
