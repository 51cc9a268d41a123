//! The encoding of stored records and Raft RPCs: a version byte, then postcard.

use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

const VERSION: u8 = 1;

/// Encodes `value` as the version byte followed by postcard.
pub(crate) fn encode<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    postcard::to_extend(value, vec![VERSION]).map_err(io::Error::other)
}

/// Decodes the output of [`encode`]. Fails on an unknown version.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    match bytes.split_first() {
        Some((&VERSION, content)) => postcard::from_bytes(content)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error)),
        Some((version, _)) => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            crate::error::UnsupportedFormat {
                format: "record",
                found: (*version).into(),
                supported: VERSION.into(),
            },
        )),
        None => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}
