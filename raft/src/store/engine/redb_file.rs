//! The redb engine: one file of copy-on-write pages.
//!
//! A write is a non-durable transaction. A sync is an empty durable transaction, which persists all earlier ones.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use redb::{
    BackendError, Database, Durability, ReadableDatabase, ReadableTable, StorageBackend,
    TableDefinition,
};

use super::{Engine, EngineError, KeyValueChange, KeyValuePair};
use crate::store::files;

pub(super) const DATA_FILE: &str = "redb";
const CONTROL_TABLE: TableDefinition<'static, &[u8], &[u8]> = TableDefinition::new("control");
/// The page cache size. Only a few hundred kilobytes are live; redb's default is a gigabyte.
const CACHE_BYTES: usize = 64 << 20;

#[derive(Debug)]
pub(super) struct RedbEngine {
    db: Database,
}

impl RedbEngine {
    pub(super) fn open(directory: &Path) -> Result<Self, EngineError> {
        let mut db = Database::builder()
            .set_cache_size(CACHE_BYTES)
            .create_with_backend(DataFile::open(directory.join(DATA_FILE))?)
            .map_err(from_redb)?;
        // Reads every live page. The ledger checks later whether a repaired database is complete.
        let _sound_or_repaired = db.check_integrity().map_err(from_redb)?;
        let engine = Self { db };
        // Create the table now, so that reads can assume it exists.
        engine.commit(Durability::Immediate, &[])?;
        Ok(engine)
    }

    fn commit(
        &self,
        durability: Durability,
        changes: &[KeyValueChange],
    ) -> Result<(), EngineError> {
        let mut transaction = self.db.begin_write().map_err(from_redb)?;
        transaction.set_durability(durability).map_err(from_redb)?;
        {
            let mut table = transaction.open_table(CONTROL_TABLE).map_err(from_redb)?;
            for KeyValueChange { key, value } in changes {
                let replaced = match value {
                    Some(value) => table.insert(key.as_slice(), value.as_slice()),
                    None => table.remove(key.as_slice()),
                };
                drop(replaced.map_err(from_redb)?);
            }
        }
        transaction.commit().map_err(from_redb)
    }
}

impl Engine for RedbEngine {
    fn apply(&mut self, changes: &[KeyValueChange]) -> Result<(), EngineError> {
        self.commit(Durability::None, changes)
    }

    fn sync(&mut self) -> Result<(), EngineError> {
        self.commit(Durability::Immediate, &[])
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, EngineError> {
        let table = self.db.begin_read().map_err(from_redb)?;
        let table = table.open_table(CONTROL_TABLE).map_err(from_redb)?;
        let value = table.get(key).map_err(from_redb)?;
        Ok(value.map(|value| value.value().to_vec()))
    }

    fn scan(&self) -> Result<Vec<KeyValuePair>, EngineError> {
        let table = self.db.begin_read().map_err(from_redb)?;
        let table = table.open_table(CONTROL_TABLE).map_err(from_redb)?;
        let pairs = table.iter().map_err(from_redb)?;
        pairs
            .map(|pair| {
                let (key, value) = pair.map_err(from_redb)?;
                Ok((key.value().to_vec(), value.value().to_vec()))
            })
            .collect()
    }
}

/// redb's file backend, which syncs through `files` like the rest of the store. It takes no lock, because the store
/// directory has one.
#[derive(Debug)]
struct DataFile {
    file: File,
    path: PathBuf,
}

impl DataFile {
    fn open(path: PathBuf) -> io::Result<Self> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)?;
        Ok(Self { file, path })
    }
}

impl StorageBackend for DataFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.file.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.file.read_exact_at(out, offset)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.file.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(files::sync_data(&self.file, &self.path)?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.file.write_all_at(data, offset)?)
    }
}

fn from_redb(error: impl Into<redb::Error>) -> EngineError {
    let error = error.into();
    if let redb::Error::Io(source) = error {
        return source.into();
    }
    if matches!(error, redb::Error::PreviousIo) {
        return EngineError::Io(io::Error::other(error));
    }
    // Only one format version was ever written, so a different version byte means corruption.
    let of_another_format = matches!(error, redb::Error::UpgradeRequired(_))
        || matches!(&error, redb::Error::Corrupted(reason) if reason.contains("file format version"));
    if of_another_format {
        return EngineError::Damaged("its first page is corrupt".to_owned());
    }
    // All other errors describe invalid file content.
    EngineError::Damaged(error.to_string())
}
