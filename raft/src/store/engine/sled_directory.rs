//! The sled engine, with explicit durability.
//!
//! sled's flush only starts writeback, so the data file is then synced through a separate handle.
//! sled puts large values in extra files and references them before they are durable, so values are
//! split into parts well below that size.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use super::{Engine, EngineError, KeyValueChange, KeyValuePair};
use crate::store::files;

pub(super) const DATA_FILE: &str = "db";
const TREE_NAME: &[u8] = b"control";
/// The page cache size. The log and the snapshot are in memory anyway, so only writes use the cache.
const CACHE_BYTES: u64 = 1 << 20;
/// The size of the chunks into which values are split before they are stored in sled. A sled leaf has up to 17 values
/// and must stay below 128 KiB.
const MAX_VALUE_PART_BYTES: usize = 4 << 10;
/// The length of the suffix on each sled key that numbers the parts of a split value.
const PART_NUMBER_BYTES: usize = 2;
/// The number of attempts to open sled, which releases its file lock on a background thread some time after it is
/// dropped.
const OPEN_ATTEMPTS: u32 = 100;
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub(super) struct SledEngine {
    db: sled::Db,
    tree: sled::Tree,
    /// A second handle to sled's data file, used for syncing.
    data_file: File,
    path: PathBuf,
    /// The number of parts of each value that has more than one, by key.
    part_counts: BTreeMap<Vec<u8>, u16>,
}

impl SledEngine {
    pub(super) fn open(directory: &Path) -> Result<Self, EngineError> {
        let db = open_with_retries(directory)?;
        let tree = db.open_tree(TREE_NAME).map_err(from_sled)?;
        let path = directory.join(DATA_FILE);
        let mut engine = Self {
            db,
            tree,
            data_file: File::open(&path)?,
            path,
            part_counts: BTreeMap::new(),
        };
        engine.part_counts = engine.part_counts_of_split_values()?;
        // Besides the data file, sled writes its settings and replaces its snapshot file; sync those too.
        files::sync_directory_and_files(directory)?;
        Ok(engine)
    }

    fn part_counts_of_split_values(&self) -> Result<BTreeMap<Vec<u8>, u16>, EngineError> {
        let mut parts = BTreeMap::new();
        for key in self.tree.iter().keys() {
            let (key, number) = split_part_key(&key.map_err(from_sled)?)?;
            if number > 0 {
                parts.insert(key, number + 1);
            }
        }
        Ok(parts)
    }
}

fn open_with_retries(directory: &Path) -> Result<sled::Db, EngineError> {
    let config = sled::Config::new()
        .path(directory)
        .cache_capacity(CACHE_BYTES)
        .flush_every_ms(None);
    let mut tries = 1;
    loop {
        match config.open().map_err(from_sled) {
            Err(EngineError::InUse) if tries < OPEN_ATTEMPTS => {
                tries += 1;
                thread::sleep(LOCK_RETRY_INTERVAL);
            }
            result => return result,
        }
    }
}

impl Engine for SledEngine {
    fn apply(&mut self, changes: &[KeyValueChange]) -> Result<(), EngineError> {
        let mut batch = sled::Batch::default();
        for KeyValueChange { key, value } in changes {
            let mut count = 0;
            for part in value.iter().flat_map(|it| it.chunks(MAX_VALUE_PART_BYTES)) {
                batch.insert(value_part_key(key, count), part);
                count = count.checked_add(1).ok_or_else(value_too_large_error)?;
            }
            let before = self.part_counts.get(key).copied().unwrap_or(1);
            for stale in count..before {
                batch.remove(value_part_key(key, stale));
            }
            if count > 1 {
                self.part_counts.insert(key.clone(), count);
            } else {
                self.part_counts.remove(key);
            }
        }
        self.tree.apply_batch(batch).map_err(from_sled)
    }

    fn sync(&mut self) -> Result<(), EngineError> {
        self.db.flush().map_err(from_sled)?;
        Ok(files::sync_data(&self.data_file, &self.path)?)
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, EngineError> {
        let count = self.part_counts.get(key).copied().unwrap_or(1);
        let mut value = Vec::new();
        for number in 0..count {
            match self
                .tree
                .get(value_part_key(key, number))
                .map_err(from_sled)?
            {
                Some(part) => value.extend_from_slice(&part),
                None if count == 1 => return Ok(None),
                None => return Err(missing_part_error()),
            }
        }
        Ok(Some(value))
    }

    fn scan(&self) -> Result<Vec<KeyValuePair>, EngineError> {
        let mut records: Vec<KeyValuePair> = Vec::new();
        let mut next = 0;
        for pair in &self.tree {
            let (key, part) = pair.map_err(from_sled)?;
            let (key, number) = split_part_key(&key)?;
            match records.last_mut() {
                Some((last, value)) if *last == key && number == next => {
                    value.extend_from_slice(&part);
                }
                Some(_) | None if number == 0 => records.push((key, part.to_vec())),
                Some(_) | None => return Err(missing_part_error()),
            }
            next = number.checked_add(1).ok_or_else(value_too_large_error)?;
        }
        Ok(records)
    }
}

fn value_part_key(key: &[u8], number: u16) -> Vec<u8> {
    [key, number.to_be_bytes().as_slice()].concat()
}

fn split_part_key(key: &[u8]) -> Result<(Vec<u8>, u16), EngineError> {
    let Some((key, number)) = key.split_last_chunk::<PART_NUMBER_BYTES>() else {
        return Err(EngineError::Damaged(format!("invalid key {key:?}")));
    };
    Ok((key.to_vec(), u16::from_be_bytes(*number)))
}

fn missing_part_error() -> EngineError {
    EngineError::Damaged("a part of a value is missing".to_owned())
}

fn value_too_large_error() -> EngineError {
    let reason = "a value has too many parts";
    EngineError::Io(io::Error::new(io::ErrorKind::InvalidInput, reason))
}

fn from_sled(error: sled::Error) -> EngineError {
    match error {
        sled::Error::Io(source) if is_lock_error(&source) => EngineError::InUse,
        sled::Error::Io(source) => source.into(),
        // sled reports unreadable settings as written by another version. Only one version was ever used, so they are
        // corrupt.
        sled::Error::Unsupported(_) => EngineError::Damaged("its settings are corrupt".to_owned()),
        sled::Error::Corruption { .. } => EngineError::Damaged("its content is corrupt".to_owned()),
        sled::Error::CollectionNotFound(_) => {
            EngineError::Damaged("a part of its content is missing".to_owned())
        }
        // sled calls this an internal bug; like corruption, it is not an I/O failure.
        sled::Error::ReportableBug(reason) => {
            EngineError::Damaged(format!("its files are inconsistent: {reason}"))
        }
    }
}

/// Whether `error` means that sled's file lock is held. sled reports that without a specific error kind.
fn is_lock_error(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
        || error.to_string().contains("could not acquire lock")
}
