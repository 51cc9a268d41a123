//! Parses the value of `--rows`.

use std::str::FromStr;

/// How many rows of a table to print.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RowLimit {
    /// Print every row of the table.
    All,
    /// Print at most this many rows; at least one.
    AtMost(u32),
}

impl RowLimit {
    /// The row limit for the API, in which 0 means that the client sets no limit.
    pub(crate) const fn row_count_for_api(self) -> u32 {
        match self {
            Self::All => 0,
            Self::AtMost(count) => count,
        }
    }
}

impl FromStr for RowLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.parse() {
            _ if text.eq_ignore_ascii_case("all") => Ok(Self::All),
            Ok(count) if count > 0 => Ok(Self::AtMost(count)),
            Ok(_) | Err(_) => Err("expected a positive number or 'all'".to_owned()),
        }
    }
}

impl core::fmt::Display for RowLimit {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::All => f.write_str("all"),
            Self::AtMost(count) => count.fmt(f),
        }
    }
}
