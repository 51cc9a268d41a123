//! A streaming parser for lists with one address, prefix or range on each line.

use std::net::IpAddr;

use ipnet::IpNet;

use crate::text_file::decode;

/// The maximum size of a downloaded address list, including its comments.
pub const MAX_LIST_BYTES: u64 = 64 << 20;
/// The maximum number of entries in a downloaded address list.
pub const MAX_LIST_ENTRIES: u64 = 1_000_000;
/// The maximum length of a line in an address list, excluding its comment; a longer line is invalid.
const MAX_LINE_BYTES: usize = 256;

/// Why a downloaded address list is rejected.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ListError {
    /// The list is larger than [`MAX_LIST_BYTES`].
    #[error("the list is larger than {} MiB", MAX_LIST_BYTES >> 20)]
    TooLarge,
    /// The list has more than [`MAX_LIST_ENTRIES`] entries.
    #[error("the list has more than {MAX_LIST_ENTRIES} entries")]
    TooManyEntries,
    /// The download starts with an HTML or XML tag.
    #[error("the server sent an HTML or XML page instead of a list")]
    Markup,
    /// The list has neither an entry nor a comment.
    #[error("the list is blank")]
    Blank,
    /// The list's last line is unterminated, and the transport has not shown that the download is complete.
    #[error("the list ends in the middle of a line")]
    Truncated,
    /// At least half of the list's lines are invalid.
    #[error(
        "{invalid} of {lines} lines are no address, prefix or range; the first is line {first}"
    )]
    Invalid {
        /// The number of invalid lines.
        invalid: u64,
        /// The number of lines, without blank ones and comments.
        lines: u64,
        /// The number of the first invalid line, counted from 1.
        first: u64,
    },
}

/// Parses a list in pieces of any size, and passes the first and last address of each entry to a callback.
#[derive(Debug)]
pub struct ListParser<F> {
    on_entry: F,
    /// The current line, up to its comment.
    line: Vec<u8>,
    is_in_comment: bool,
    has_comment: bool,
    bytes_read: u64,
    ended_lines: u64,
    entries: u64,
    invalid_lines: u64,
    first_invalid: Option<u64>,
}

impl<F: FnMut(IpAddr, IpAddr)> ListParser<F> {
    /// Creates a parser that passes each entry to a callback. The entries are valid only if [`Self::finish`] succeeds.
    pub const fn new(on_entry: F) -> Self {
        Self {
            on_entry,
            line: Vec::new(),
            is_in_comment: false,
            has_comment: false,
            bytes_read: 0,
            ended_lines: 0,
            entries: 0,
            invalid_lines: 0,
            first_invalid: None,
        }
    }

    /// Parses the next chunk of the address list.
    pub fn feed(&mut self, piece: &[u8]) -> Result<(), ListError> {
        self.bytes_read += piece.len() as u64;
        if self.bytes_read > MAX_LIST_BYTES {
            return Err(ListError::TooLarge);
        }
        for &byte in piece {
            match byte {
                b'\n' | b'\r' => {
                    self.end_line()?;
                    self.ended_lines += u64::from(byte == b'\n');
                }
                b'#' | b';' => (self.is_in_comment, self.has_comment) = (true, true),
                _ if self.is_in_comment || self.line.len() > MAX_LINE_BYTES => {}
                // Columns may be padded to any width.
                b' ' | b'\t' if self.line.last() == Some(&b' ') => {}
                b'\t' => self.line.push(b' '),
                _ => self.line.push(byte),
            }
        }
        Ok(())
    }

    /// Ends the list, and returns the number of invalid lines that it skipped.
    ///
    /// The last line needs no line end if the transport has shown that the list `is_complete`.
    pub fn finish(mut self, is_complete: bool) -> Result<u64, ListError> {
        let is_in_line = self.is_in_comment || !self.line.is_empty();
        self.end_line()?;
        match self.first_invalid {
            Some(first) if self.invalid_lines >= self.entries => Err(ListError::Invalid {
                invalid: self.invalid_lines,
                lines: self.invalid_lines + self.entries,
                first,
            }),
            _ if is_in_line && !is_complete => Err(ListError::Truncated),
            _ if self.entries == 0 && !self.has_comment => Err(ListError::Blank),
            _ => Ok(self.invalid_lines),
        }
    }

    fn end_line(&mut self) -> Result<(), ListError> {
        let line = decode(&self.line);
        let line = line.trim_ascii();
        if self.entries == 0 && line.starts_with('<') {
            return Err(ListError::Markup);
        }
        let text = (self.line.len() <= MAX_LINE_BYTES).then_some(line);
        if let Some((first, last)) = text.and_then(parse_entry) {
            self.entries += 1;
            if self.entries > MAX_LIST_ENTRIES {
                return Err(ListError::TooManyEntries);
            }
            (self.on_entry)(first, last);
        } else if !line.is_empty() {
            self.invalid_lines += 1;
            self.first_invalid.get_or_insert(self.ended_lines + 1);
        }
        self.line.clear();
        self.is_in_comment = false;
        Ok(())
    }
}

/// Parses an address, prefix or range into its first and last address. IPv4-mapped addresses count as IPv4.
fn parse_entry(text: &str) -> Option<(IpAddr, IpAddr)> {
    let address = |text: &str| text.trim_ascii().parse::<IpAddr>().ok();
    let (first, last) = if let Some((ip, length)) = text.split_once('/') {
        let prefix = IpNet::new(address(ip)?, length.parse().ok()?).ok()?;
        (prefix.network(), prefix.broadcast())
    } else if let Some((first, last)) = text.split_once('-') {
        (address(first)?, address(last)?)
    } else {
        address(text).map(|it| (it, it))?
    };
    let canonical = (first.to_canonical(), last.to_canonical());
    let (first, last) = if canonical.0.is_ipv4() && canonical.1.is_ipv4() {
        canonical
    } else {
        (first, last)
    };
    (first.is_ipv4() == last.is_ipv4() && first <= last).then_some((first, last))
}
