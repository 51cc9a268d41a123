//! Raft storage. No other module uses the key-value engines.
//!
//! ```text
//!   openraft ── append, vote, purge ──► LogStore ── jobs ──► storage loop ────► KvStore
//!       │                               (in memory)            ▲ one flush per batch
//!       └───── apply, snapshot ───────► Machine ───────────────┘ (control group snapshots)
//!
//!   KvStore:  ReopeningStore ──► DiskStore ── ledger, watermark ──► engine (sled | redb)
//!             MemoryStore (tests)
//! ```

mod classify_error;
mod codec;
mod directory;
mod engine;
mod files;
mod health;
mod incarnation;
mod journal;
mod keyspace;
mod latest_cluster_generation;
mod layout;
mod ledger;
mod log;
mod machine;
#[cfg(test)]
mod memory;
mod number_file;
mod on_disk;
mod read_only;
mod recovery;
mod reopening;
mod reserve;
mod suspected_rollback;
mod sync_position;
#[cfg(test)]
mod tests;
mod version;
mod watermark;

pub(crate) use classify_error::{is_disk_fault, unwritable_error};
pub(crate) use codec::{decode, encode};
pub(crate) use directory::{check_disk_writable, lock_data_dir, make_stores_private};
pub use health::{BlockedWrite, StorageHealth};
pub(crate) use incarnation::{
    is_store_marked_outdated, last_incarnation, mark_store_outdated, next_incarnation,
    record_incarnation,
};
pub(crate) use journal::Journal;
pub use keyspace::{DiskSpace, KvStore, StoreChange, StoreKey};
pub use log::quarantined_configurations;
pub(crate) use log::{
    LogStore, QuarantinedGeneration, StoppedInstanceData, StoreContent, quarantine_record_change,
};
pub(crate) use machine::{AppliedState, RaftHandle, SharedSnapshot, StateMachine, StateObserver};
#[cfg(test)]
pub(crate) use memory::MemoryStore;
pub(crate) use on_disk::DiskStore;
pub(crate) use read_only::read_store_without_writing;
pub(crate) use recovery::{
    has_quarantined_store, open_or_replace_damaged_store, quarantine_if_outdated,
    quarantined_damaged_stores,
};
pub(crate) use reopening::ReopeningStore;
pub(crate) use reserve::{ensure_startup_space, reserve_space};
pub(crate) use suspected_rollback::SuspectedRollback;
#[cfg(test)]
pub(crate) use sync_position::SyncPositionPublisher;
pub(crate) use sync_position::SyncPositionWatcher;
pub(crate) use version::check_version_marker;
