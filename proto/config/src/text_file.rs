//! Reads text with a size limit, so that a device or a wrong file cannot exhaust memory.

use std::io::{self, Read};

use crate::text::strip_bom;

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
    /// The line with this number is not valid UTF-8.
    #[error("line {0} is not text in UTF-8: save the file in that encoding")]
    NotText(usize),
    /// Reading the file failed with an I/O error.
    #[error(transparent)]
    Failed(#[from] io::Error),
}

/// Reads all of `from` as text. Fails after reading one byte more than `limit`.
pub fn read_text(from: impl Read, limit: usize) -> Result<String, ReadError> {
    let mut bytes = Vec::new();
    let reading = u64::try_from(limit).unwrap_or(u64::MAX).saturating_add(1);
    from.take(reading).read_to_end(&mut bytes)?;
    if bytes.len() > limit {
        return Err(ReadError::TooLong { limit });
    }
    if let Some(text) = decode_utf16(&bytes) {
        return Ok(text);
    }
    String::from_utf8(bytes).map_err(|error| {
        let (valid, _) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
        ReadError::NotText(valid.split(|it| *it == b'\n').count())
    })
}

/// Decodes UTF-16 text that starts with a byte order mark. Redirecting a command's output to a file on Windows can
/// produce this encoding.
fn decode_utf16(bytes: &[u8]) -> Option<String> {
    let (pairs, []) = bytes.as_chunks::<2>() else {
        return None;
    };
    let decode = match pairs.first()? {
        [0xff, 0xfe] => u16::from_le_bytes,
        [0xfe, 0xff] => u16::from_be_bytes,
        _ => return None,
    };
    let text: String = char::decode_utf16(pairs.iter().copied().map(decode))
        .collect::<Result<_, _>>()
        .ok()?;
    Some(strip_bom(&text).to_owned())
}
