//! The Raft log of both groups: held in memory and, for the control group, written through the storage loop.
//!
//! Appended entries are readable at once, and openraft is notified when they are durable. Votes and
//! entries share one queue, so they reach the disk in order. Frequent, cheap snapshots keep the log
//! short, and reads never access the disk.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;

use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{OptionalSend, RaftTypeConfig};
use parking_lot::RwLock;

use super::codec::encode;
use super::journal::Journal;
use super::keyspace::{StoreChange, StoreKey};
use super::layout::{encode_entry, encode_log_id, encode_vote};
use super::sync_position::{SyncPositionPublisher, SyncPositionWatcher};
use crate::group::{
    Entry, Group, LogId, LogPosition, MAX_MESSAGE_BYTES, SnapshotMeta, TypeConfig, Vote,
    command_of, log_position,
};

mod recovered;
mod transition;
mod unreplicated;

pub(crate) use super::layout::encode_snapshot;
pub(crate) use recovered::StoreContent;
use recovered::read_record;
pub use transition::quarantined_configurations;
pub(crate) use transition::{QuarantinedGeneration, StoppedInstanceData, quarantine_record_change};
use unreplicated::UnreplicatedCommits;

/// The size limit of the entries in one append request: a quarter of the transport's message limit, leaving capacity
/// for other traffic.
const MAX_APPEND_REQUEST_BYTES: usize = MAX_MESSAGE_BYTES / 4;
/// A generous estimate of an entry's encoded size without its command.
const ENTRY_OVERHEAD_BYTES: usize = 128;

/// The log of one group; clones share it.
#[derive(Clone, Debug)]
pub(crate) struct LogStore<G: Group> {
    // One writer (openraft) and one reader per peer, each holding the lock for microseconds.
    log: Arc<RwLock<Log<G>>>,
    journal: Journal,
    sync_reporter: SyncPositionPublisher,
}

#[derive(Clone, Debug, Default)]
struct Log<G: Group> {
    entries: BTreeMap<u64, Entry<G>>,
    purged: Option<LogId<G>>,
    committed: Option<LogId<G>>,
    vote: Option<Vote<G>>,
    unreplicated: UnreplicatedCommits<G>,
}

impl<G: Group> Log<G> {
    /// The ID of the last entry, or of the last purged one if the log is empty.
    fn last_log_id(&self) -> Option<LogId<G>> {
        let newest = self.entries.values().next_back();
        newest.map(RaftEntry::log_id).or(self.purged)
    }
}

pub(crate) type StoredSnapshot<G> = (SnapshotMeta<G>, <G as Group>::State);

pub(super) fn snapshot_last_log_id<G: Group>(
    snapshot: Option<&StoredSnapshot<G>>,
) -> Option<LogId<G>> {
    snapshot.and_then(|(meta, _)| meta.last_log_id)
}

#[derive(Debug, thiserror::Error)]
#[error("refusing to truncate the log from index {from}: entries up to {committed} are committed")]
struct TruncateCommittedEntriesError {
    from: u64,
    committed: u64,
}

impl<G: Group> LogStore<G> {
    pub(crate) fn in_memory() -> Self {
        Self {
            log: Arc::default(),
            journal: Journal::Discard,
            sync_reporter: SyncPositionPublisher::from((0, 0)),
        }
    }

    /// The ID of the last entry, synced or not.
    pub(crate) fn last_log_id(&self) -> Option<LogId<G>> {
        self.log.read().last_log_id()
    }

    /// The commands that the log holds, committed or not.
    pub(crate) fn commands(&self) -> Vec<G::Command> {
        self.log.read().commands().cloned().collect()
    }

    /// A durable log that starts with the `recovered` content and writes through `journal`.
    pub(crate) fn new_durable(recovered: StoreContent<G>, journal: Journal) -> Self {
        let log = recovered.log;
        let synced = log.last_log_id().as_ref().map_or((0, 0), log_position::<G>);
        Self {
            sync_reporter: SyncPositionPublisher::from(synced),
            log: Arc::new(RwLock::new(log)),
            journal,
        }
    }

    pub(crate) fn watch_synced_position(&self) -> Option<SyncPositionWatcher> {
        (!self.journal.discards_writes()).then(|| self.sync_reporter.watch())
    }

    /// The term and index up to which the log is synced to disk.
    pub(crate) fn synced_position(&self) -> LogPosition {
        self.sync_reporter.position()
    }

    /// Whether the entry `id` is synced to disk. Always `true` for an in-memory log.
    pub(crate) fn is_synced(&self, id: &LogId<G>) -> bool {
        self.journal.discards_writes() || self.synced_position() >= log_position::<G>(id)
    }
}

impl<G: Group> Default for LogStore<G> {
    fn default() -> Self {
        Self::in_memory()
    }
}

impl<G: Group> RaftLogReader<TypeConfig<G>> for LogStore<G> {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry<G>>, io::Error> {
        let log = self.log.read();
        let entries = log.entries.range(range);
        Ok(entries.map(|(_, entry)| entry.clone()).collect())
    }

    /// Returns the entries from `start` that fit in `MAX_APPEND_REQUEST_BYTES`, and at least one.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry<G>>, io::Error> {
        let mut remaining = MAX_APPEND_REQUEST_BYTES;
        let log = self.log.read();
        let entries = log.entries.range(start..end).map(|(_, entry)| entry);
        let fitting = entries.take_while(|entry| {
            let is_first = remaining == MAX_APPEND_REQUEST_BYTES;
            let left = remaining.checked_sub(entry_size::<G>(entry));
            remaining = left.unwrap_or_default();
            is_first || left.is_some()
        });
        Ok(fitting.cloned().collect())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<G>>, io::Error> {
        Ok(self.log.read().vote)
    }
}

impl<G: Group> RaftLogStorage<TypeConfig<G>> for LogStore<G> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig<G>>, io::Error> {
        let log = self.log.read();
        Ok(LogState {
            last_purged_log_id: log.purged,
            last_log_id: log.last_log_id(),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<G>) -> Result<(), io::Error> {
        self.log.write().vote = Some(*vote);
        if self.journal.discards_writes() {
            return Ok(());
        }
        let change = StoreChange::Put(StoreKey::Vote, encode_vote(vote)?);
        #[cfg(feature = "mutants")]
        if crate::mutants::is_enabled(crate::mutants::Mutant::VoteBeforeSync) {
            return self.journal.write_unsynced(vec![change]).await;
        }
        self.journal.write(vec![change]).await
    }

    async fn save_committed(&mut self, committed: Option<LogId<G>>) -> Result<(), io::Error> {
        self.log.write().committed = committed;
        if self.journal.discards_writes() {
            return Ok(());
        }
        let change = match committed {
            Some(committed) => StoreChange::Put(StoreKey::Committed, encode_log_id(committed)?),
            None => StoreChange::Delete(StoreKey::Committed),
        };
        self.journal.write_unsynced(vec![change]).await
    }

    async fn read_committed(&mut self) -> Result<Option<LogId<G>>, io::Error> {
        Ok(self.log.read().committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig<G>>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = <TypeConfig<G> as RaftTypeConfig>::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut changes = Vec::new();
        let mut last = (0, 0);
        {
            let durable = !self.journal.discards_writes();
            let mut log = self.log.write();
            for entry in entries {
                let index = entry.index();
                if durable {
                    let value = encode_entry::<G>(&entry)?;
                    changes.push(StoreChange::Put(StoreKey::Entry(index), value));
                }
                last = log_position::<G>(&entry.log_id());
                log.entries.insert(index, entry);
            }
        }
        let sync_reporter = self.sync_reporter.clone();
        #[cfg(feature = "mutants")]
        if crate::mutants::is_enabled(crate::mutants::Mutant::AppendBeforeSync) {
            sync_reporter.advance_to(last);
            callback.io_completed(Ok(()));
            return self.journal.write_unsynced(changes).await;
        }
        let done = Box::new(move |result: io::Result<()>| {
            if result.is_ok() {
                sync_reporter.advance_to(last);
            }
            callback.io_completed(result);
        });
        self.journal.submit(changes, done).await;
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId<G>>) -> Result<(), io::Error> {
        let removed = {
            let mut log = self.log.write();
            let from = last.map_or(0, |last| last.index() + 1);
            if let Some(committed) = log.committed.map(|id| id.index())
                && committed >= from
            {
                return Err(io::Error::other(TruncateCommittedEntriesError {
                    from,
                    committed,
                }));
            }
            log.entries.split_off(&from)
        };
        // Delete from the end, so that a crash midway leaves no gap.
        let changes = removed
            .into_keys()
            .rev()
            .map(entry_deletion_change)
            .collect();
        self.journal.write(changes).await
    }

    async fn purge(&mut self, upto: LogId<G>) -> Result<(), io::Error> {
        let gone = {
            let mut log = self.log.write();
            log.purged = Some(upto);
            log.purge_up_to(upto.index())
        };
        if self.journal.discards_writes() {
            return Ok(());
        }
        let mut changes = vec![StoreChange::Put(StoreKey::Purged, encode_log_id(upto)?)];
        changes.extend(gone);
        self.journal.write(changes).await?;
        // A synced snapshot covers this position. One installed from the leader may include entries that were never in
        // this log.
        self.sync_reporter.advance_to(log_position::<G>(&upto));
        Ok(())
    }
}

const fn entry_deletion_change(index: u64) -> StoreChange {
    StoreChange::Delete(StoreKey::Entry(index))
}

/// The approximate encoded size of `entry` in bytes.
fn entry_size<G: Group>(entry: &Entry<G>) -> usize {
    ENTRY_OVERHEAD_BYTES + command_of::<G>(entry).map_or(0, G::command_size)
}

#[cfg(test)]
mod tests;
