//! An in-memory store that survives member restarts.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use raft::StoreError;
use raft::test_support::{KvStore, StoreChange, StoreKey};

/// An in-memory `KvStore` whose clones share their content, so that it survives a member's restart.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedStore(Arc<Mutex<BTreeMap<Vec<u8>, Vec<u8>>>>);

impl SharedStore {
    /// Returns an independent copy of the store.
    pub(crate) fn deep_copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.0.lock().clone())))
    }
}

impl KvStore for SharedStore {
    fn write(&mut self, changes: &[StoreChange]) -> Result<(), StoreError> {
        let mut kept = self.0.lock();
        for change in changes {
            match change {
                StoreChange::Put(key, value) => drop(kept.insert(key.to_bytes(), value.clone())),
                StoreChange::Delete(key) => drop(kept.remove(&key.to_bytes())),
            }
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    fn get(&self, key: StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.0.lock().get(&key.to_bytes()).cloned())
    }

    fn log_entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        let kept = self.0.lock();
        let entry =
            |(key, value): (&Vec<u8>, &Vec<u8>)| Some((StoreKey::entry_index(key)?, value.clone()));
        Ok(kept.iter().filter_map(entry).collect())
    }

    fn damaged_error(&self, reason: String) -> StoreError {
        StoreError::Damaged {
            path: "(in memory)".into(),
            reason,
        }
    }
}
