//! A streaming parser for lists with one address, prefix or range on each line.

use std::net::IpAddr;

use ipnet::IpNet;

/// The limit for the size of a list, with its comments.
pub const MAX_BYTES: u64 = 64 << 20;
/// The limit for the entries of a list.
pub const MAX_ENTRIES: u64 = 1_000_000;
/// A line with more than this before its comment is invalid.
const MAX_LINE_BYTES: usize = 256;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Why a download is not a usable list.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ListError {
    /// It exceeds [`MAX_BYTES`].
    #[error("the list is larger than {} MiB", MAX_BYTES >> 20)]
    TooLarge,
    /// It exceeds [`MAX_ENTRIES`].
    #[error("the list has more than {MAX_ENTRIES} entries")]
    TooManyEntries,
    /// It starts with a tag.
    #[error("the server sent an HTML or XML page instead of a list")]
    Markup,
    /// It has neither an entry nor a comment.
    #[error("the list is blank")]
    Blank,
    /// Its length is unknown and its last line has no end.
    #[error("the list ends in the middle of a line")]
    Truncated,
    /// At least half of its lines are invalid.
    #[error(
        "{invalid} of {lines} lines are no address, prefix or range; the first is line {first}"
    )]
    Invalid {
        /// The number of invalid lines.
        invalid: u64,
        /// The number of lines, without blank ones and comments.
        lines: u64,
        /// The first invalid line, counted from 1.
        first: u64,
    },
}

/// Parses a list in pieces of any size, and passes the first and last address of each entry to a callback.
#[derive(Debug)]
pub struct ListParser<F> {
    each: F,
    /// The current line, up to its comment.
    line: Vec<u8>,
    is_in_comment: bool,
    has_comment: bool,
    bytes: u64,
    ended_lines: u64,
    entries: u64,
    invalid: u64,
    first_invalid: Option<u64>,
}

impl<F: FnMut(IpAddr, IpAddr)> ListParser<F> {
    /// Creates a parser. The entries count only if [`Self::finish`] succeeds.
    pub const fn new(each: F) -> Self {
        Self {
            each,
            line: Vec::new(),
            is_in_comment: false,
            has_comment: false,
            bytes: 0,
            ended_lines: 0,
            entries: 0,
            invalid: 0,
            first_invalid: None,
        }
    }

    /// Parses the next piece.
    pub fn feed(&mut self, piece: &[u8]) -> Result<(), ListError> {
        self.bytes += piece.len() as u64;
        if self.bytes > MAX_BYTES {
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
            Some(first) if self.invalid >= self.entries => Err(ListError::Invalid {
                invalid: self.invalid,
                lines: self.invalid + self.entries,
                first,
            }),
            _ if is_in_line && !is_complete => Err(ListError::Truncated),
            _ if self.entries == 0 && !self.has_comment => Err(ListError::Blank),
            _ => Ok(self.invalid),
        }
    }

    fn end_line(&mut self) -> Result<(), ListError> {
        let line = self.line.strip_prefix(BYTE_ORDER_MARK);
        let line = line.unwrap_or(&self.line).trim_ascii();
        if self.entries == 0 && line.starts_with(b"<") {
            return Err(ListError::Markup);
        }
        let text = std::str::from_utf8(line).ok();
        let text = text.filter(|_| self.line.len() <= MAX_LINE_BYTES);
        if let Some((first, last)) = text.and_then(entry) {
            self.entries += 1;
            if self.entries > MAX_ENTRIES {
                return Err(ListError::TooManyEntries);
            }
            (self.each)(first, last);
        } else if !line.is_empty() {
            self.invalid += 1;
            self.first_invalid.get_or_insert(self.ended_lines + 1);
        }
        self.line.clear();
        self.is_in_comment = false;
        Ok(())
    }
}

/// The first and last address of an entry. IPv4-mapped addresses count as IPv4.
fn entry(text: &str) -> Option<(IpAddr, IpAddr)> {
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
