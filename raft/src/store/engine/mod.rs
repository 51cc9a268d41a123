//! The interface to the key-value engines, sled and redb.
//!
//! An engine only stores bytes by key. Integrity is checked above it, in the same way for both.

mod redb_file;
mod sled_directory;

use std::fmt::Debug;
use std::io;
use std::path::Path;

use redb_file::RedbEngine;
use sled_directory::SledEngine;

use crate::plan::StoreKind;

/// One change to an engine's content: stores `value` under `key`, or deletes the key if it is `None`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct KeyValueChange {
    pub(super) key: Vec<u8>,
    pub(super) value: Option<Vec<u8>>,
}

pub(super) type KeyValuePair = (Vec<u8>, Vec<u8>);

#[derive(Debug, thiserror::Error)]
pub(super) enum EngineError {
    #[error("{0}")]
    Damaged(String),
    #[error("its files are open elsewhere")]
    InUse,
    /// An I/O error that does not indicate corruption.
    #[error("I/O error")]
    Io(#[source] io::Error),
}

/// Classifies an I/O error. Truncated, invalid, missing or unreadable data counts as damage; other errors, such as a
/// full disk or missing permissions, do not.
impl From<io::Error> for EngineError {
    fn from(error: io::Error) -> Self {
        let unreadable = error.raw_os_error() == Some(nix::errno::Errno::EIO as i32);
        let is_invalid = matches!(
            error.kind(),
            io::ErrorKind::UnexpectedEof
                | io::ErrorKind::InvalidData
                | io::ErrorKind::InvalidInput
                | io::ErrorKind::NotFound
        );
        if unreadable || is_invalid {
            Self::Damaged(error.to_string())
        } else {
            Self::Io(error)
        }
    }
}

/// A key-value storage engine that keeps its files in its own directory.
pub(super) trait Engine: Debug + Send {
    /// Applies all `changes` atomically, without syncing. Values are never empty.
    fn apply(&mut self, changes: &[KeyValueChange]) -> Result<(), EngineError>;
    fn sync(&mut self) -> Result<(), EngineError>;
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, EngineError>;
    /// All records, in ascending key order.
    fn scan(&self) -> Result<Vec<KeyValuePair>, EngineError>;
}

impl StoreKind {
    const fn data_file_name(self) -> &'static str {
        match self {
            Self::Sled => sled_directory::DATA_FILE,
            Self::Redb => redb_file::DATA_FILE,
        }
    }

    /// Detects the engine that wrote `directory`, by its data file.
    pub(super) fn detect(directory: &Path) -> Result<Self, EngineError> {
        let exists = |kind: Self| directory.join(kind.data_file_name()).try_exists();
        match (exists(Self::Sled)?, exists(Self::Redb)?) {
            (true, false) => Ok(Self::Sled),
            (false, true) => Ok(Self::Redb),
            (false, false) => Err(EngineError::Damaged("its data file is missing".to_owned())),
            (true, true) => Err(EngineError::Damaged(
                "it holds the files of two stores".to_owned(),
            )),
        }
    }

    /// Opens or creates this engine's files in `directory`.
    pub(super) fn open(self, directory: &Path) -> Result<Box<dyn Engine>, EngineError> {
        Ok(match self {
            Self::Sled => Box::new(SledEngine::open(directory)?),
            Self::Redb => Box::new(RedbEngine::open(directory)?),
        })
    }
}
