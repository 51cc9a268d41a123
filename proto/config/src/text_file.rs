//! Reads text with a size limit, so that a device or a wrong file cannot exhaust memory.

use std::borrow::Cow;
use std::io::{self, Read};

use encoding_rs::UTF_8;

/// Maximum size of `node.toml`, in bytes; ten times the largest meaningful file.
pub const MAX_BOOTSTRAP_BYTES: usize = 64 << 10;

/// Why a text file could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The input exceeds the size limit.
    #[error("it has more than {limit} bytes, which is the limit: is it the right file?")]
    TooLong {
        /// The size limit, in bytes.
        limit: usize,
    },
    /// The path is not a regular file; the string names its type.
    #[error(
        "it is {0}, not a file: name the file that holds the text, or save the text to one first"
    )]
    NotAFile(&'static str),
    /// The line with this number is not valid UTF-8, or has a NUL, as UTF-16 without a byte order mark does.
    #[error("line {0} is not text in UTF-8: save the file in that encoding")]
    NotText(usize),
    /// Reading the file failed with an I/O error.
    #[error(transparent)]
    Failed(#[from] io::Error),
}

/// Reads all of `from` as UTF-8, or in the encoding of its byte order mark. Fails after reading one byte more than `limit`.
pub fn read_text(from: impl Read, limit: usize) -> Result<String, ReadError> {
    let mut bytes = Vec::new();
    let reading = u64::try_from(limit).unwrap_or(u64::MAX).saturating_add(1);
    from.take(reading).read_to_end(&mut bytes)?;
    if bytes.len() > limit {
        return Err(ReadError::TooLong { limit });
    }
    let (text, _, is_malformed) = UTF_8.decode(&bytes);
    if is_malformed || text.contains('\0') {
        let valid = text
            .chars()
            .take_while(|it| !matches!(*it, char::REPLACEMENT_CHARACTER | '\0'));
        return Err(ReadError::NotText(
            1 + valid.filter(|it| *it == '\n').count(),
        ));
    }
    Ok(text.into_owned())
}

/// Decodes text that [`read_text`] has not read, such as a request, a stored configuration or one line of a stream. A
/// byte order mark selects the encoding and is removed. Malformed bytes become U+FFFD.
pub fn decode(bytes: &(impl AsRef<[u8]> + ?Sized)) -> Cow<'_, str> {
    UTF_8.decode(bytes.as_ref()).0
}
