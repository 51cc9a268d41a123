//! The encoding of stored records and Raft RPCs: a version byte, then postcard.

use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

const FORMAT_VERSION: u8 = 1;

/// Encodes `value` as the version byte followed by postcard.
pub(crate) fn encode<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    let mut bytes = vec![FORMAT_VERSION];
    postcard::to_extend(value, &mut bytes).map_err(io::Error::other)?;
    Ok(bytes)
}

/// Decodes the output of [`encode`]. Fails on an unknown version.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    match bytes.split_first() {
        Some((&FORMAT_VERSION, content)) => postcard::from_bytes(content).map_err(|error| {
            let reason = format!("the record cannot be decoded: {error}");
            io::Error::new(io::ErrorKind::InvalidData, reason)
        }),
        Some((version, _)) => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            crate::error::UnsupportedFormat {
                format: "record",
                found: (*version).into(),
                supported: FORMAT_VERSION.into(),
            },
        )),
        None => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}
