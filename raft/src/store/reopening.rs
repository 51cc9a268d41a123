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

use super::classify_error::{damaged, io_error, unwritable};
use super::directory;
use super::keyspace::{Change, Headroom, Key, KvStore};
use super::ledger::Head;
use super::on_disk::{DiskStore, RESERVE_BYTES, measure_headroom};
use crate::error::StoreError;
use crate::plan::StoreKind;

type FirstOpen = Box<dyn FnMut() -> Result<DiskStore, StoreError> + Send>;

enum State {
    /// The disk was unwritable at startup. The function completes the start.
    Deferred(FirstOpen),
    Open(Box<DiskStore>),
    Closed,
    /// The disk returned without synced data. Only a restart can quarantine the store.
    Lost(String),
}

/// A [`DiskStore`] whose disk errors are transient.
pub(crate) struct ReopeningStore {
    path: PathBuf,
    kind: StoreKind,
    state: State,
    /// The write count and checksum at the last successful sync.
    synced: Head,
    /// The batches accepted since the last successful sync. Each counts as one write in the head.
    unsynced: Vec<Vec<Change>>,
}

impl ReopeningStore {
    /// Wraps an open store that has no unsynced writes.
    pub(crate) fn new(path: PathBuf, kind: StoreKind, store: DiskStore) -> Self {
        Self {
            path,
            kind,
            synced: store.head(),
            state: State::Open(Box::new(store)),
            unsynced: Vec::new(),
        }
    }

    /// Creates a store that calls `open` on each use, until that returns a synced store.
    pub(crate) fn deferred(
        path: PathBuf,
        kind: StoreKind,
        open: impl FnMut() -> Result<DiskStore, StoreError> + Send + 'static,
    ) -> Self {
        Self {
            path,
            kind,
            state: State::Deferred(Box::new(open)),
            synced: Head::default(),
            unsynced: Vec::new(),
        }
    }

    /// Returns the store, and first opens it if necessary.
    fn writable(&mut self) -> Result<&mut DiskStore, StoreError> {
        let opened = match &mut self.state {
            State::Open(_) | State::Lost(_) => None,
            State::Deferred(open) => Some(open()?),
            State::Closed => Some(self.reopen().map_err(|error| self.stay_closed(error))?),
        };
        if let Some(store) = opened {
            self.mark_synced(store.head());
            self.state = State::Open(Box::new(store));
        }
        match &mut self.state {
            State::Open(store) => Ok(store),
            state @ (State::Deferred(_) | State::Closed | State::Lost(_)) => {
                Err(state.error(self.path.clone()))
            }
        }
    }

    fn readable(&self) -> Result<&DiskStore, StoreError> {
        let State::Open(store) = &self.state else {
            return Err(self.state.error(self.path.clone()));
        };
        Ok(store)
    }

    fn reopen(&self) -> Result<DiskStore, StoreError> {
        // The disk may be unmounted for repair. Opening would then create an empty store.
        if !directory::exists(&self.path) {
            let missing = io::Error::other("its directory is missing");
            return Err(io_error(&self.path, missing));
        }
        directory::probe(&self.path)?;
        let mut store = DiskStore::open(&self.path, self.kind)?;
        let head = store.head();
        let kept = head.writes.checked_sub(self.synced.writes);
        let missing = kept
            .filter(|kept| *kept > 0 || head == self.synced)
            .and_then(|kept| self.unsynced.get(usize::try_from(kept).ok()?..))
            .ok_or_else(|| self.damaged("it differs from the last sync".to_owned()))?;
        for batch in missing {
            store.write(batch)?;
        }
        store.rebuild()?;
        Ok(store)
    }

    /// Converts the error of a failed reopening into a transient one.
    fn stay_closed(&mut self, error: StoreError) -> StoreError {
        if let StoreError::NoSpace { .. } = error {
            return error;
        }
        // An engine also reports damage if the disk fails again while it opens.
        if let StoreError::Damaged { reason, .. } = &error
            && directory::probe(&self.path).is_ok()
        {
            tracing::error!(%error, "cannot reopen the store; restart this member");
            self.state = State::Lost(reason.clone());
            return self.state.error(self.path.clone());
        }
        unwritable(&self.path, &error)
    }

    fn close(&mut self, cause: &StoreError) -> StoreError {
        let error = unwritable(&self.path, cause);
        tracing::warn!(%error, "closing the store");
        self.state = State::Closed;
        error
    }

    fn mark_synced(&mut self, head: Head) {
        self.synced = head;
        self.unsynced.clear();
    }
}

impl State {
    fn error(&self, path: PathBuf) -> StoreError {
        let reason = if let Self::Lost(reason) = self {
            format!("it is damaged ({reason}); restart this member to restore it from another node")
        } else {
            "it is closed".to_owned()
        };
        StoreError::Unwritable { path, reason }
    }
}

impl KvStore for ReopeningStore {
    fn write(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        match self.writable()?.write(changes) {
            Ok(()) => {}
            Err(full @ StoreError::NoSpace { .. }) => return Err(full),
            // The batch may have reached the disk, so it counts as accepted. The next sync reports the fault.
            Err(error) => drop(self.close(&error)),
        }
        self.unsynced.push(changes.to_vec());
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        let store = self.writable()?;
        let head = store.head();
        store.sync().map_err(|error| self.close(&error))?;
        self.mark_synced(head);
        Ok(())
    }

    fn check_writable(&mut self) -> Result<(), StoreError> {
        self.writable()?
            .check_writable()
            .map_err(|error| self.close(&error))
    }

    fn latest_cluster_generation(&self) -> Option<ClusterGeneration> {
        self.readable().ok()?.latest_cluster_generation()
    }

    fn get(&self, key: Key) -> Result<Option<Vec<u8>>, StoreError> {
        self.readable()?.get(key)
    }

    fn entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        self.readable()?.entries()
    }

    fn damaged(&self, reason: String) -> StoreError {
        damaged(&self.path, reason)
    }

    fn headroom(&self) -> Result<Headroom, StoreError> {
        measure_headroom(&self.path, RESERVE_BYTES)
    }

    fn rebuild_if_wasteful(&mut self) -> Result<bool, StoreError> {
        let State::Open(store) = &mut self.state else {
            return Ok(false);
        };
        store.rebuild_if_wasteful()
    }
}
