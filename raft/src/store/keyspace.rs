//! The key-value store interface and its keys.
//!
//! A group uses one tree, with the record type in the first key byte, so any batch is one atomic write.

use raft_state::ClusterGeneration;

use super::codec::decode;
use crate::error::StoreError;

/// The key of a record in the Raft store. Indexes are encoded big-endian, so that key order is log order.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum StoreKey {
    /// The log entry with this index.
    Entry(u64),
    /// The persisted Raft vote.
    Vote,
    /// The last committed log ID. It is synced lazily, and may lag.
    Committed,
    /// The last log ID that was purged from the start of the log.
    Purged,
    /// The snapshot and its metadata.
    Snapshot,
    /// The incarnation (process run number) that initialized this store, which is part of the member's Raft node ID.
    OwnerIncarnation,
    /// Identifies the control group's Raft log that the store holds; each forced quorum starts a new log. Stores of old
    /// releases do not have this key.
    ClusterGeneration,
    /// The data kept from control group logs that this member gave up, until it is committed to the current log.
    Quarantine,
}

impl StoreKey {
    pub(crate) const ENTRY_PREFIX: u8 = b'l';

    /// The key's encoding in the store.
    pub fn to_bytes(self) -> Vec<u8> {
        match self {
            Self::Entry(index) => [[Self::ENTRY_PREFIX].as_slice(), &index.to_be_bytes()].concat(),
            Self::Vote => b"vote".to_vec(),
            Self::Committed => b"committed".to_vec(),
            Self::Purged => b"purged".to_vec(),
            Self::Snapshot => b"snapshot".to_vec(),
            Self::OwnerIncarnation => b"founded".to_vec(),
            // The key must not start with `l`, the prefix of log entries.
            Self::ClusterGeneration => b"generation".to_vec(),
            Self::Quarantine => b"aside".to_vec(),
        }
    }

    /// The log index in an encoded `key`; `None` if it is not a log entry's key.
    pub fn entry_index(key: &[u8]) -> Option<u64> {
        let (&Self::ENTRY_PREFIX, index) = key.split_first()? else {
            return None;
        };
        Some(u64::from_be_bytes(index.try_into().ok()?))
    }
}

/// One write or deletion in the store.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum StoreChange {
    /// Stores the value under the key, replacing any previous one.
    Put(StoreKey, Vec<u8>),
    /// Deletes the key.
    Delete(StoreKey),
}

impl StoreChange {
    /// The approximate disk space that the change needs.
    pub(crate) const fn size_on_disk(&self) -> usize {
        match self {
            Self::Put(_, value) => value.len() + 16,
            Self::Delete(_) => 16,
        }
    }

    /// Whether the change stores replicated data: a log entry or a snapshot.
    pub(super) const fn puts_log_entry_or_snapshot(&self) -> bool {
        matches!(self, Self::Put(StoreKey::Entry(_) | StoreKey::Snapshot, _))
    }

    /// The cluster generation that this change records, if it sets that key.
    pub(super) fn cluster_generation(&self) -> Option<ClusterGeneration> {
        let Self::Put(StoreKey::ClusterGeneration, value) = self else {
            return None;
        };
        decode(value).ok()
    }
}

/// The free, total and required space of the store's file system.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DiskSpace {
    /// The free space in bytes.
    pub free_bytes: u64,
    /// The size of the file system in bytes.
    pub total_bytes: u64,
    /// The free space in bytes below which even the smallest write is refused.
    pub min_free_bytes: u64,
}

impl DiskSpace {
    /// The free space needed for a write of `bytes` bytes, including the overhead of keys, checksums and rewritten
    /// pages.
    pub(crate) const fn bytes_needed_for(&self, bytes: u64) -> u64 {
        self.min_free_bytes.saturating_add(bytes.saturating_mul(4))
    }

    /// The free share of the file system, in whole percent.
    pub fn free_percent(&self) -> u8 {
        let percent = u128::from(self.free_bytes) * 100 / u128::from(self.total_bytes.max(1));
        u8::try_from(percent.min(100)).unwrap_or(100)
    }
}

/// A key-value store that one thread owns.
pub trait KvStore: Send + 'static {
    /// Applies all `changes` atomically, without syncing. After [`StoreError::NoSpace`] or [`StoreError::Unwritable`]
    /// nothing has changed, and the call may be repeated. Any other error is permanent.
    fn write(&mut self, changes: &[StoreChange]) -> Result<(), StoreError>;
    /// Applies the few `changes` that startup requires, atomically and without syncing. Unlike `write`, it may use the
    /// reserved disk space.
    fn write_using_reserved_space(&mut self, changes: &[StoreChange]) -> Result<(), StoreError> {
        self.write(changes)
    }
    /// Called before each sync, so that a simulated disk can add its latency. A real disk blocks in [`KvStore::sync`]
    /// instead, and keeps this default.
    fn simulate_sync_latency(&mut self) -> impl Future<Output = ()> + Send {
        std::future::ready(())
    }
    /// Syncs all earlier writes to disk.
    fn sync(&mut self) -> Result<(), StoreError>;
    /// Detects a disk that has stopped accepting writes, and reopens the store once it accepts them again.
    fn check_writable(&mut self) -> Result<(), StoreError> {
        Ok(())
    }
    /// The latest cluster generation (control group log) for which a store at this location has held data; `None` if
    /// there is no record. The record outlives the store, because commits made as the sole voter exist nowhere else.
    fn latest_cluster_generation(&self) -> Option<ClusterGeneration> {
        None
    }
    /// The value stored under `key`.
    fn get(&self, key: StoreKey) -> Result<Option<Vec<u8>>, StoreError>;
    /// All log entries with their indexes, in ascending order.
    fn log_entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError>;
    /// Builds the error that reports this store's content as damaged.
    fn damaged_error(&self, reason: String) -> StoreError;
    /// The free and required disk space. The default, for a store without a disk, is unlimited.
    fn disk_space(&self) -> Result<DiskSpace, StoreError> {
        Ok(DiskSpace {
            free_bytes: u64::MAX,
            total_bytes: u64::MAX,
            min_free_bytes: 0,
        })
    }
    /// Compacts the store if deleted values take too much space, and returns whether it did. This blocks all writes,
    /// and syncs the earlier ones. After an error the store stays usable, unless the next write fails.
    fn compact_if_needed(&mut self) -> Result<bool, StoreError> {
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_percent_rounds_down_and_handles_a_zero_size_disk() {
        let percent = |free_bytes, total_bytes| {
            let min_free_bytes = 0;
            DiskSpace {
                free_bytes,
                total_bytes,
                min_free_bytes,
            }
            .free_percent()
        };
        assert_eq!((percent(0, 100), percent(49, 1_000)), (0, 4));
        assert_eq!((percent(u64::MAX, u64::MAX), percent(0, 0)), (100, 0));
        assert_eq!(percent(7, 0), 100);
    }

    #[test]
    fn only_log_entry_keys_start_with_the_entry_prefix() {
        let others = [
            StoreKey::Vote,
            StoreKey::Committed,
            StoreKey::Purged,
            StoreKey::Snapshot,
            StoreKey::OwnerIncarnation,
            StoreKey::ClusterGeneration,
            StoreKey::Quarantine,
        ];
        for key in others {
            assert_ne!(
                key.to_bytes().first(),
                Some(&StoreKey::ENTRY_PREFIX),
                "{key:?}"
            );
        }
    }
}
