//! The Raft log of both groups: held in memory and, for the control group, written through the
//! storage loop.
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
use openraft::{EntryPayload, OptionalSend, RaftTypeConfig};
use parking_lot::RwLock;

use super::codec::encode;
use super::journal::Journal;
use super::keyspace::{Change, Key};
use super::layout::{encode_entry, encode_log_id, encode_vote};
use super::sync_position::{SyncPosition, SyncReporter};
use crate::group::{
    Entry, Group, LogId, MAX_MESSAGE, Position, SnapshotMeta, Types, Vote, position,
};

mod recovered;
mod transition;
mod unshared;

pub(crate) use super::layout::encode_snapshot;
pub(crate) use recovered::Recovered;
use recovered::read;
pub use transition::kept_aside;
pub(crate) use transition::{Held, Quarantined, note_aside};
use unshared::Unshared;

/// Bytes of entries in one message: a quarter of what the transport takes, which others use meanwhile.
const MESSAGE: usize = MAX_MESSAGE / 4;
/// What an entry takes beside its command, generously.
const FRAME: usize = 128;

/// The log of one group; clones share it.
#[derive(Clone, Debug)]
pub(crate) struct LogStore<G: Group> {
    // One writer (the consensus), many readers (one for each peer), each for microseconds.
    log: Arc<RwLock<Log<G>>>,
    journal: Journal,
    keeping: SyncReporter,
}

#[derive(Clone, Debug)]
struct Log<G: Group> {
    entries: BTreeMap<u64, Entry<G>>,
    purged: Option<LogId<G>>,
    committed: Option<LogId<G>>,
    vote: Option<Vote<G>>,
    unshared: Unshared<G>,
}

impl<G: Group> Default for Log<G> {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            purged: None,
            committed: None,
            vote: None,
            unshared: Unshared::default(),
        }
    }
}

impl<G: Group> Log<G> {
    /// The last entry, or the last one that there was.
    fn last(&self) -> Option<LogId<G>> {
        let newest = self.entries.values().next_back();
        newest.map(RaftEntry::log_id).or(self.purged)
    }
}

/// A snapshot with its description.
pub(crate) type StoredSnapshot<G> = (SnapshotMeta<G>, <G as Group>::State);

/// The last guard before something that was agreed on is lost.
#[derive(Debug, thiserror::Error)]
#[error("refusing to truncate the log from index {from}: entries up to {agreed} are committed")]
struct Agreed {
    from: u64,
    agreed: u64,
}

impl<G: Group> LogStore<G> {
    /// An empty log in memory.
    pub(crate) fn in_memory() -> Self {
        Self {
            log: Arc::default(),
            journal: Journal::None,
            keeping: SyncReporter::from((0, 0)),
        }
    }

    /// Where the last entry is, on the disk or not yet.
    pub(crate) fn last(&self) -> Option<LogId<G>> {
        self.log.read().last()
    }

    /// The commands that the log holds, committed or not.
    pub(crate) fn commands(&self) -> Vec<G::Command> {
        self.log.read().commands().cloned().collect()
    }

    /// The log that was on the disk, going on there.
    pub(crate) fn durable(recovered: Recovered<G>, journal: Journal) -> Self {
        let log = recovered.log;
        Self {
            keeping: SyncReporter::from(log.last().as_ref().map_or((0, 0), position::<G>)),
            log: Arc::new(RwLock::new(log)),
            journal,
        }
    }

    /// How far the log is on the disk; `None` of one that is on none.
    pub(crate) fn kept(&self) -> Option<SyncPosition> {
        (!self.journal.is_none()).then(|| self.keeping.watch())
    }

    /// Term and index of the last entry that is on the disk with all before it.
    pub(crate) fn held(&self) -> Position {
        self.keeping.position()
    }

    /// Whether an entry is as safe here as this log can make it: on the disk, if it has one.
    pub(crate) fn is_kept(&self, id: &LogId<G>) -> bool {
        self.journal.is_none() || self.held() >= position::<G>(id)
    }
}

impl<G: Group> Default for LogStore<G> {
    fn default() -> Self {
        Self::in_memory()
    }
}

impl<G: Group> RaftLogReader<Types<G>> for LogStore<G> {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry<G>>, io::Error> {
        let log = self.log.read();
        Ok(log
            .entries
            .range(range)
            .map(|(_, entry)| entry.clone())
            .collect())
    }

    /// As many of them as one message takes, and one at least. How many entries that are follows from what is in them.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry<G>>, io::Error> {
        let mut room = MESSAGE;
        let log = self.log.read();
        let entries = log.entries.range(start..end).map(|(_, entry)| entry);
        let fitting = entries.take_while(|entry| {
            let is_first = room == MESSAGE;
            let left = room.checked_sub(size::<G>(entry));
            room = left.unwrap_or_default();
            is_first || left.is_some()
        });
        Ok(fitting.cloned().collect())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<G>>, io::Error> {
        Ok(self.log.read().vote)
    }
}

impl<G: Group> RaftLogStorage<Types<G>> for LogStore<G> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types<G>>, io::Error> {
        let log = self.log.read();
        Ok(LogState {
            last_purged_log_id: log.purged,
            last_log_id: log.last(),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<G>) -> Result<(), io::Error> {
        self.log.write().vote = Some(*vote);
        if self.journal.is_none() {
            return Ok(());
        }
        let change = Change::Put(Key::Vote, encode_vote(vote)?);
        #[cfg(feature = "mutants")]
        if crate::mutants::is(crate::mutants::Mutant::VoteBeforeSync) {
            return self.journal.note(vec![change]).await;
        }
        self.journal.write(vec![change]).await
    }

    async fn save_committed(&mut self, committed: Option<LogId<G>>) -> Result<(), io::Error> {
        self.log.write().committed = committed;
        if self.journal.is_none() {
            return Ok(());
        }
        let change = match committed {
            Some(committed) => Change::Put(Key::Committed, encode_log_id(committed)?),
            None => Change::Delete(Key::Committed),
        };
        self.journal.note(vec![change]).await
    }

    async fn read_committed(&mut self) -> Result<Option<LogId<G>>, io::Error> {
        Ok(self.log.read().committed)
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<Types<G>>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = <Types<G> as RaftTypeConfig>::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut changes = Vec::new();
        let mut last = (0, 0);
        {
            let durable = !self.journal.is_none();
            let mut log = self.log.write();
            for entry in entries {
                let index = entry.index();
                if durable {
                    changes.push(Change::Put(Key::Entry(index), encode_entry::<G>(&entry)?));
                }
                last = position::<G>(&entry.log_id());
                log.entries.insert(index, entry);
            }
        }
        let keeping = self.keeping.clone();
        #[cfg(feature = "mutants")]
        if crate::mutants::is(crate::mutants::Mutant::AppendBeforeSync) {
            keeping.reached(last);
            callback.io_completed(Ok(()));
            return self.journal.note(changes).await;
        }
        let done = Box::new(move |result: io::Result<()>| {
            if result.is_ok() {
                keeping.reached(last);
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
            if let Some(agreed) = log.committed.map(|committed| committed.index())
                && agreed >= from
            {
                return Err(io::Error::other(Agreed { from, agreed }));
            }
            log.entries.split_off(&from)
        };
        // From the end: a crash in the middle leaves no hole.
        let changes = removed.into_keys().rev().map(delete).collect();
        self.journal.write(changes).await
    }

    async fn purge(&mut self, upto: LogId<G>) -> Result<(), io::Error> {
        let gone = {
            let mut log = self.log.write();
            log.purged = Some(upto);
            log.forget(upto.index())
        };
        if self.journal.is_none() {
            return Ok(());
        }
        let mut changes = vec![Change::Put(Key::Purged, encode_log_id(upto)?)];
        changes.extend(gone);
        self.journal.write(changes).await?;
        // A snapshot that is on the disk has it; one that came from elsewhere has what never was an entry here.
        self.keeping.reached(position::<G>(&upto));
        Ok(())
    }
}

const fn delete(index: u64) -> Change {
    Change::Delete(Key::Entry(index))
}

/// About how many bytes an entry takes on its way to others.
fn size<G: Group>(entry: &Entry<G>) -> usize {
    FRAME
        + match &entry.payload {
            EntryPayload::Normal(command) => G::size(command),
            EntryPayload::Blank | EntryPayload::Membership(_) => 0,
        }
}

#[cfg(test)]
mod tests;
