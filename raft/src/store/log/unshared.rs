//! Retains purged configuration entries that no other node is known to have.
//!
//! A node and the witness can commit while the other node is unreachable. If that node forces
//! quorum meanwhile, it wins, and all those commits must be handed to it as candidates. So the
//! entries stay until another node has them. Their number is bounded, and further commits are
//! rejected at the limit.

use std::collections::BTreeMap;
use std::io;

use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::vote::RaftLeaderIdExt;
use raft_state::{ConfigRecord, ControlCommand};
use types::Revision;

use super::{Change, Key, Log, delete, encode_entry};
use crate::group::{ControlGroup, Entry, Group, LogId};

/// What the shortest commit counts for: somebody will have to look at each.
const LEAST_BYTES: usize = 16 << 10;

/// What an entry counts for; nothing if it commits nothing.
fn weight<G: Group>(entry: &Entry<G>) -> usize {
    let text = match &entry.payload {
        EntryPayload::Normal(command) => G::commits(command),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    };
    text.map_or(0, |bytes| bytes.max(LEAST_BYTES))
}

/// Entries that are kept, by index, and the first index that no other node is known to have.
#[derive(Clone, Debug)]
pub(super) struct Unshared<G: Group> {
    entries: BTreeMap<u64, Entry<G>>,
    begin: u64,
}

impl<G: Group> Default for Unshared<G> {
    fn default() -> Self {
        Self {
            entries: BTreeMap::new(),
            begin: 0,
        }
    }
}

impl<G: Group> Unshared<G> {
    /// Takes over an entry that was purged. Returns whether it has to stay.
    pub(super) fn take(&mut self, entry: Entry<G>) -> bool {
        #[cfg(feature = "mutants")]
        if crate::mutants::is(crate::mutants::Mutant::UnsharedForgotten) {
            return false;
        }
        let stays = weight::<G>(&entry) > 0 && entry.index() >= self.begin;
        if stays {
            self.entries.insert(entry.index(), entry);
        }
        stays
    }

    /// Another lineage begins behind `last`: what comes there is not what anybody has in those places.
    pub(super) fn goes_on_after(&mut self, last: u64) {
        self.begin = self.begin.min(last.saturating_add(1));
    }

    /// Forgets what another node has, and returns where that was.
    fn settle(&mut self) -> impl Iterator<Item = u64> + use<G> {
        let kept = self.entries.split_off(&self.begin);
        std::mem::replace(&mut self.entries, kept).into_keys()
    }
}

impl Unshared<ControlGroup> {
    /// What was kept aside of `earlier` configurations, in the places from 1 on.
    pub(super) fn of(earlier: &[ConfigRecord]) -> Self {
        let leader = LeaderId::<u64, u64>::new_committed(0, 0);
        let commits = earlier.iter().zip(1..).map(|(record, index)| {
            let command = ControlCommand::SetConfig {
                base: Revision(record.revision.0.saturating_sub(1)),
                text: record.text.clone(),
                author: record.author.clone(),
                at_unix_ms: record.at_unix_ms,
            };
            let mut entry =
                Entry::<ControlGroup>::new_blank(LogId::<ControlGroup>::new(leader, index));
            entry.payload = EntryPayload::Normal(command);
            (index, entry)
        });
        Self {
            entries: commits.collect(),
            begin: 0,
        }
    }

    /// What makes a disk hold it.
    pub(super) fn changes(&self) -> io::Result<Vec<Change>> {
        let entries = self.entries.iter();
        let put = |(index, entry): (&u64, _)| {
            Ok(Change::Put(
                Key::Entry(*index),
                encode_entry::<ControlGroup>(entry)?,
            ))
        };
        entries.map(put).collect()
    }
}

impl<G: Group> Log<G> {
    /// Everything that is known of commits, oldest first: what was purged and had to stay, and the log.
    pub(super) fn commands(&self) -> impl Iterator<Item = &G::Command> {
        let entries = self.unshared.entries.values().chain(self.entries.values());
        entries.filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(command) => Some(command),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        })
    }

    /// Where there are entries, in the log and behind its beginning.
    pub(super) fn indexes(&self) -> impl Iterator<Item = u64> {
        let entries = self.unshared.entries.keys().chain(self.entries.keys());
        entries.copied()
    }

    /// Removes everything up to `index`, and returns what the disk must forget for it.
    pub(super) fn forget(&mut self, index: u64) -> Vec<Change> {
        let kept = self.entries.split_off(&index.saturating_add(1));
        let removed = std::mem::replace(&mut self.entries, kept);
        let mut gone: Vec<Change> = self.unshared.settle().map(delete).collect();
        for (index, entry) in removed {
            if !self.unshared.take(entry) {
                gone.push(delete(index));
            }
        }
        gone
    }
}

impl<G: Group> super::LogStore<G> {
    /// Another node has everything up to `index`.
    pub(crate) fn is_shared(&self, index: u64) {
        let begin = index.saturating_add(1);
        let known = self.log.read().unshared.begin;
        // Mostly it is no news, and readers need not wait for that.
        if begin > known {
            self.log.write().unshared.begin = begin;
        }
    }

    /// How many commits no other node is known to have, in the log and behind it, if they take up `limit` bytes or more. All of
    /// them are one value on the disk, once their lineage has lost.
    pub(crate) fn is_full_beyond(&self, limit: usize) -> Option<u64> {
        let log = self.log.read();
        let Unshared { entries, begin } = &log.unshared;
        let unshared = entries.range(begin..).chain(log.entries.range(begin..));
        let weights = unshared.map(|(_, entry)| weight::<G>(entry));
        let weights = weights.filter(|weight| *weight > 0);
        let (count, bytes) = weights.fold((0, 0_usize), |(count, bytes), weight| {
            (count + 1, bytes.saturating_add(weight))
        });
        (bytes >= limit).then_some(count)
    }
}

#[cfg(test)]
mod tests;
