//! The encoding of snapshots, commands and peer messages: a version byte, postcard, then extensions.
//!
//! Postcard encodes by position, so a released layout never changes. A new field is marked `#[serde(skip)]`
//! and travels as an extension.

use core::convert::Infallible;

use serde::Serialize;
use serde::de::DeserializeOwned;
use types::extensions::Extensions;

/// An error in encoding or decoding a versioned snapshot, command or peer message.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum SnapshotError {
    /// The input is empty, without even a version byte.
    #[error("the input is empty")]
    Empty,
    /// The input has a format version that this build does not support.
    #[error("version {found} is not supported; this build supports version {supported}")]
    UnsupportedVersion {
        /// The format version in the input.
        found: u8,
        /// The newest format version of this build.
        supported: u8,
    },
    /// The postcard content is corrupt.
    #[error("the content cannot be decoded")]
    Damaged(#[source] postcard::DeserializerError<postcard::UnexpectedEnd, Infallible>),
    /// The value has no postcard encoding.
    #[error("the content cannot be encoded")]
    Unencodable(#[source] postcard::SerializerError<Infallible, Infallible>),
    /// The input decodes, but violates an invariant of the type.
    #[error("the content is inconsistent: {0}")]
    Inconsistent(&'static str),
}

/// A value whose postcard encoding is prefixed with a format version byte.
pub trait VersionedEncoding: Serialize + DeserializeOwned {
    /// The newest format version.
    const VERSION: u8;

    /// Validates a decoded value and recomputes its derived fields, which are not stored.
    fn finish_decoding(self) -> Result<Self, SnapshotError> {
        Ok(self)
    }

    /// Decodes the `content` of an older format version. Returns `None` if that version is not supported.
    fn decode_older(_version: u8, _content: &[u8]) -> Option<Result<Self, SnapshotError>> {
        None
    }

    /// Appends the fields that postcard skips, with [`types::extensions::write_field`].
    fn write_extensions(&self, _out: &mut Vec<u8>) {}

    /// Reads the fields that [`VersionedEncoding::write_extensions`] wrote.
    fn read_extensions(&mut self, _extensions: Extensions<'_>) -> Result<(), SnapshotError> {
        Ok(())
    }

    /// Encodes the version byte, the value and then its extensions.
    fn encode(&self) -> Result<Vec<u8>, SnapshotError> {
        let mut bytes = vec![Self::VERSION];
        postcard::to_extend(self, &mut bytes).map_err(SnapshotError::Unencodable)?;
        self.write_extensions(&mut bytes);
        Ok(bytes)
    }

    /// Decodes the output of [`VersionedEncoding::encode`], in the current or a supported older format version.
    fn decode(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let (version, content) = bytes.split_first().ok_or(SnapshotError::Empty)?;
        if *version != Self::VERSION {
            if let Some(converted) = Self::decode_older(*version, content) {
                return converted?.finish_decoding();
            }
            return Err(SnapshotError::UnsupportedVersion {
                found: *version,
                supported: Self::VERSION,
            });
        }
        let (mut value, rest) =
            postcard::take_from_bytes::<Self>(content).map_err(SnapshotError::Damaged)?;
        let extensions =
            Extensions::parse(rest).ok_or(SnapshotError::Inconsistent("malformed extensions"))?;
        value.read_extensions(extensions)?;
        value.finish_decoding()
    }
}
