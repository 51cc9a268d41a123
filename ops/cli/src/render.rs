//! Text formatting for tables, timestamps, durations and sizes.

mod block;
mod fit;
mod printable;
mod size;
mod table;
mod time;

pub(crate) use block::property_block;
pub(crate) use fit::fit_to_width;
pub(crate) use printable::escape_controls;
pub(crate) use size::format_size;
pub(crate) use table::{Table, TableBuilder, render_table};
pub use time::format_date;
pub(crate) use time::{
    format_duration_ms, format_elapsed, format_micros, format_timestamp, format_uptime,
    saturating_millis,
};

pub(crate) const UNKNOWN_CELL: &str = "--";

pub(crate) fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| UNKNOWN_CELL.to_owned(), |value| value.to_string())
}

pub(crate) const fn yes_no(value: bool) -> &'static str {
    if value { "yes" } else { "no" }
}
