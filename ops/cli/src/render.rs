//! Text formatting for tables, timestamps, durations and sizes.

mod block;
mod fit;
mod printable;
mod size;
mod table;
mod time;

pub(crate) use block::block;
pub(crate) use fit::fit;
pub(crate) use printable::printable;
pub(crate) use size::size;
pub(crate) use table::{Table, render};
pub use time::date_line;
pub(crate) use time::{elapsed_ns, micros, millis, moment, span, uptime};

/// What stands in a cell whose value is not known.
pub(crate) const UNKNOWN: &str = "--";

/// The value, or the mark for a value that is not known.
pub(crate) fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| UNKNOWN.to_owned(), |value| value.to_string())
}
