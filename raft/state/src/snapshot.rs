//! The encoding of snapshots, commands and peer messages: a version byte, postcard, then extensions.
//!
//! Postcard encodes by position, so a released layout never changes. A new field is marked `#[serde(skip)]`
//! and travels as an extension.

use serde::Serialize;
use serde::de::DeserializeOwned;
use types::extensions::Extensions;

/// Why bytes are not a snapshot or a command that this version understands.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum SnapshotError {
    /// There is not even a version.
    #[error("the input is empty")]
    Empty,
    /// Written by another version of the software.
    #[error("version {found} is not supported; this build supports version {known}")]
    Version {
        /// What the bytes say.
        found: u8,
        /// What this process writes.
        known: u8,
    },
    /// The bytes are damaged.
    #[error("the content cannot be decoded")]
    Damaged(#[source] postcard::Error),
    /// The bytes decode to something that never was a state.
    #[error("the content is inconsistent: {0}")]
    Inconsistent(&'static str),
}

/// A value with a version in front of its encoding.
pub trait Versioned: Serialize + DeserializeOwned {
    /// The newest version.
    const VERSION: u8;

    /// Checks and completes a decoded value: what is derived is not stored.
    fn completed(self) -> Result<Self, SnapshotError> {
        Ok(self)
    }

    /// Reads the `content` of an older version and makes a value of this one of it; `None` for a
    /// version that nobody remembers.
    fn convert(_version: u8, _content: &[u8]) -> Option<Result<Self, SnapshotError>> {
        None
    }

    /// The version byte of this value: an older one while members of an older build must read it.
    fn format_version(&self) -> u8 {
        Self::VERSION
    }

    /// Appends the fields that postcard skips, with [`types::extensions::put`].
    fn write_extensions(&self, _out: &mut Vec<u8>) {}

    /// Reads the fields that [`Versioned::write_extensions`] wrote.
    fn read_extensions(&mut self, _extensions: Extensions<'_>) -> Result<(), SnapshotError> {
        Ok(())
    }

    /// The version, the value, then its extensions.
    fn encode(&self) -> Result<Vec<u8>, SnapshotError> {
        let mut bytes = postcard::to_extend(self, vec![self.format_version()])
            .map_err(SnapshotError::Damaged)?;
        self.write_extensions(&mut bytes);
        Ok(bytes)
    }

    /// Reads what [`Versioned::encode`] wrote, now or in an older version.
    fn decode(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let Some((version, content)) = bytes.split_first() else {
            return Err(SnapshotError::Empty);
        };
        if *version != Self::VERSION {
            if let Some(converted) = Self::convert(*version, content) {
                return converted?.completed();
            }
            return Err(SnapshotError::Version {
                found: *version,
                known: Self::VERSION,
            });
        }
        let (mut value, rest) =
            postcard::take_from_bytes::<Self>(content).map_err(SnapshotError::Damaged)?;
        let extensions =
            Extensions::parse(rest).ok_or(SnapshotError::Inconsistent("malformed extensions"))?;
        value.read_extensions(extensions)?;
        value.completed()
    }
}
