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
mod engine;
mod files;
mod folder;
mod health;
mod incarnation;
mod journal;
mod keyspace;
mod latest_lineage;
mod layout;
mod ledger;
mod log;
mod machine;
#[cfg(test)]
mod memory;
mod number;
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

pub(crate) use classify_error::{is_disk_fault, unwritable};
pub(crate) use codec::{decode, encode};
pub(crate) use folder::{occupy, probe, restrict_stores};
pub use health::{NoRoom, StorageHealth};
pub(crate) use incarnation::{
    is_marked_outdated, last_incarnation, mark_outdated, next_incarnation, note_incarnation,
};
pub(crate) use journal::Journal;
pub use keyspace::{Change, Headroom, Key, KvStore};
pub use log::kept_aside;
pub(crate) use log::{Held, LogStore, Quarantined, Recovered, note_aside};
pub(crate) use machine::{Applied, Consensus, Machine, Observer, SharedSnapshot};
#[cfg(test)]
pub(crate) use memory::MemoryStore;
pub(crate) use on_disk::DiskStore;
pub(crate) use read_only::read_copy;
pub(crate) use recovery::{damaged_beside, is_beside, open_or_replace, put_away_if_older};
pub(crate) use reopening::ReopeningStore;
pub(crate) use reserve::{make_room, reserve_space};
pub(crate) use suspected_rollback::SuspectedRollback;
pub(crate) use sync_position::SyncPosition;
#[cfg(test)]
pub(crate) use sync_position::SyncReporter;
pub(crate) use version::check_marker;
