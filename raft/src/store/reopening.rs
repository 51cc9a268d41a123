//! Closes the durable store when its disk fails, and reopens it when the disk accepts writes again.
//!
//! An engine is unusable after an I/O error. While it is closed, no write or sync succeeds, so the
//! member grants no vote and acknowledges no entry.
//!
//! ```text
//!   reopen   probe ─► open ─► verify the last sync ─► repeat later writes ─► rebuild
//! ```
//!
//! After a failed fsync, Linux may keep pages in its cache that never reach the disk. The rebuild
//! therefore writes every record to new files.

use std::io;
use std::path::PathBuf;

use raft_state::ClusterGeneration;

use super::classify_error::{damaged_error, io_error, unwritable_error};
use super::directory;
use super::keyspace::{DiskSpace, KvStore, StoreChange, StoreKey};
use super::ledger::SummaryRecord;
use super::on_disk::{DiskStore, MIN_FREE_BYTES, measure_disk_space};
use crate::error::StoreError;
use crate::plan::StoreKind;

type DeferredOpenFn = Box<dyn FnMut() -> Result<DiskStore, StoreError> + Send>;

enum OpenState {
    /// The store is not opened yet, because the disk was unwritable at startup. Holds the function that opens it and
    /// completes the start.
    Deferred(DeferredOpenFn),
    Open(Box<DiskStore>),
    Closed,
    /// The disk is writable again but has lost synced data; holds the reason. Only a restart can quarantine the store.
    DataLost(String),
}

/// A [`DiskStore`] that is closed on a disk error and reopened when the disk accepts writes again.
pub(crate) struct ReopeningStore {
    path: PathBuf,
    kind: StoreKind,
    state: OpenState,
    /// The write count and checksum at the last successful sync.
    synced_head: SummaryRecord,
    /// The batches accepted since the last successful sync, kept to be written again after a reopen. Each counts as one
    /// write.
    unsynced_batches: Vec<Vec<StoreChange>>,
}

impl ReopeningStore {
    /// Wraps an open store that has no unsynced writes.
    pub(crate) fn new(path: PathBuf, kind: StoreKind, store: DiskStore) -> Self {
        Self {
            path,
            kind,
            synced_head: store.summary_record(),
            state: OpenState::Open(Box::new(store)),
            unsynced_batches: Vec::new(),
        }
    }

    /// Creates a store that calls `open` on each use, until that returns a synced store.
    pub(crate) fn with_deferred_open(
        path: PathBuf,
        kind: StoreKind,
        open: impl FnMut() -> Result<DiskStore, StoreError> + Send + 'static,
    ) -> Self {
        Self {
            path,
            kind,
            state: OpenState::Deferred(Box::new(open)),
            synced_head: SummaryRecord::default(),
            unsynced_batches: Vec::new(),
        }
    }

    /// Returns the store, and first opens it if necessary.
    fn open_for_writing(&mut self) -> Result<&mut DiskStore, StoreError> {
        let opened = match &mut self.state {
            OpenState::Open(_) | OpenState::DataLost(_) => None,
            OpenState::Deferred(open) => Some(open()?),
            OpenState::Closed => Some(
                self.reopen()
                    .map_err(|error| self.handle_reopen_error(error))?,
            ),
        };
        if let Some(store) = opened {
            self.mark_synced(store.summary_record());
            self.state = OpenState::Open(Box::new(store));
        }
        match &mut self.state {
            OpenState::Open(store) => Ok(store),
            state @ (OpenState::Deferred(_) | OpenState::Closed | OpenState::DataLost(_)) => {
                Err(state.not_open_error(self.path.clone()))
            }
        }
    }

    fn store_if_open(&self) -> Result<&DiskStore, StoreError> {
        let OpenState::Open(store) = &self.state else {
            return Err(self.state.not_open_error(self.path.clone()));
        };
        Ok(store)
    }

    fn reopen(&self) -> Result<DiskStore, StoreError> {
        // The disk may be unmounted for repair. Opening would then create an empty store.
        if !directory::store_exists(&self.path) {
            let missing = io::Error::other("its directory is missing");
            return Err(io_error(&self.path, missing));
        }
        directory::check_disk_writable(&self.path)?;
        let mut store = DiskStore::open(&self.path, self.kind)?;
        let head = store.summary_record();
        let kept = head.write_count.checked_sub(self.synced_head.write_count);
        let missing = kept
            .filter(|kept| *kept > 0 || head == self.synced_head)
            .and_then(|kept| self.unsynced_batches.get(usize::try_from(kept).ok()?..))
            .ok_or_else(|| self.damaged_error("it differs from the last sync".to_owned()))?;
        for batch in missing {
            store.write(batch)?;
        }
        store.rebuild()?;
        Ok(store)
    }

    /// Converts the `error` of a failed attempt to reopen the store into a retryable one. Marks the store as lost if it
    /// is damaged on a working disk.
    fn handle_reopen_error(&mut self, error: StoreError) -> StoreError {
        if let StoreError::NoSpace { .. } = error {
            return error;
        }
        // An engine also reports damage if the disk fails again while it opens.
        if let StoreError::Damaged { reason, .. } = &error
            && directory::check_disk_writable(&self.path).is_ok()
        {
            tracing::error!(%error, "cannot reopen the store; restart this member");
            self.state = OpenState::DataLost(reason.clone());
            return self.state.not_open_error(self.path.clone());
        }
        unwritable_error(&self.path, &error)
    }

    fn close(&mut self, cause: &StoreError) -> StoreError {
        let error = unwritable_error(&self.path, cause);
        tracing::warn!(%error, "closing the store");
        self.state = OpenState::Closed;
        error
    }

    fn mark_synced(&mut self, head: SummaryRecord) {
        self.synced_head = head;
        self.unsynced_batches.clear();
    }
}

impl OpenState {
    fn not_open_error(&self, path: PathBuf) -> StoreError {
        let reason = if let Self::DataLost(reason) = self {
            format!("it is damaged ({reason}); restart this member to restore it from another node")
        } else {
            "it is closed".to_owned()
        };
        StoreError::Unwritable { path, reason }
    }
}

impl KvStore for ReopeningStore {
    fn write(&mut self, changes: &[StoreChange]) -> Result<(), StoreError> {
        match self.open_for_writing()?.write(changes) {
            Ok(()) => {}
            Err(full @ StoreError::NoSpace { .. }) => return Err(full),
            // The batch may have reached the disk, so it counts as accepted. The next sync reports the fault.
            Err(error) => drop(self.close(&error)),
        }
        self.unsynced_batches.push(changes.to_vec());
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        let store = self.open_for_writing()?;
        let head = store.summary_record();
        store.sync().map_err(|error| self.close(&error))?;
        self.mark_synced(head);
        Ok(())
    }

    fn check_writable(&mut self) -> Result<(), StoreError> {
        self.open_for_writing()?
            .check_writable()
            .map_err(|error| self.close(&error))
    }

    fn latest_cluster_generation(&self) -> Option<ClusterGeneration> {
        self.store_if_open().ok()?.latest_cluster_generation()
    }

    fn get(&self, key: StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        self.store_if_open()?.get(key)
    }

    fn log_entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        self.store_if_open()?.log_entries()
    }

    fn damaged_error(&self, reason: String) -> StoreError {
        damaged_error(&self.path, reason)
    }

    fn disk_space(&self) -> Result<DiskSpace, StoreError> {
        measure_disk_space(&self.path, MIN_FREE_BYTES)
    }

    fn compact_if_needed(&mut self) -> Result<bool, StoreError> {
        let OpenState::Open(store) = &mut self.state else {
            return Ok(false);
        };
        store.compact_if_needed()
    }
}
