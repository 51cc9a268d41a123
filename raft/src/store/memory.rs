//! An in-memory store for tests.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::keyspace::{KvStore, StoreChange, StoreKey};
use crate::error::StoreError;

/// A key-value store in a shared map. Clones see the same content, so that a test can reopen it.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemoryStore(Arc<Mutex<BTreeMap<StoreKey, Vec<u8>>>>);

impl KvStore for MemoryStore {
    fn write(&mut self, changes: &[StoreChange]) -> Result<(), StoreError> {
        let mut map = self.0.lock();
        for change in changes {
            match change {
                StoreChange::Put(key, value) => drop(map.insert(*key, value.clone())),
                StoreChange::Delete(key) => drop(map.remove(key)),
            }
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    fn get(&self, key: StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        Ok(self.0.lock().get(&key).cloned())
    }

    fn log_entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        let entry = |(key, value): (&StoreKey, &Vec<u8>)| {
            let StoreKey::Entry(index) = key else {
                return None;
            };
            Some((*index, value.clone()))
        };
        Ok(self.0.lock().iter().filter_map(entry).collect())
    }

    fn damaged_error(&self, reason: String) -> StoreError {
        StoreError::Damaged {
            path: "(memory)".into(),
            reason,
        }
    }
}
