//! Retains purged configuration entries that no other node is known to have.
//!
//! A node and the witness can commit while the other node is unreachable. If that node forces quorum meanwhile, it
//! wins, and all those commits must be handed to it as candidates. So the entries stay until another node has them.
//! Their number is bounded, and further commits are rejected at the limit.

use std::collections::BTreeMap;
use std::io;

use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::vote::RaftLeaderIdExt;
use raft_state::{ConfigRecord, ControlCommand};
use types::Revision;

use super::{Log, StoreChange, StoreKey, encode_entry, entry_deletion_change};
use crate::group::{ControlGroup, Entry, Group, LogId, command_of};

/// Each configuration commit counts as at least this many bytes towards the size limit on unreplicated commits. That
/// also bounds the number of such commits, which matters because an operator must review each one.
const MIN_BYTES_COUNTED_PER_COMMIT: usize = 16 << 10;

/// The bytes that `entry` counts towards the limit on unreplicated commits; 0 unless it commits a configuration.
fn bytes_towards_unreplicated_limit<G: Group>(entry: &Entry<G>) -> usize {
    let text = command_of::<G>(entry).and_then(G::config_text_bytes);
    text.map_or(0, |bytes| bytes.max(MIN_BYTES_COUNTED_PER_COMMIT))
}

/// The purged configuration entries that no other node is known to have, and the log index from which entries count as
/// unreplicated.
#[derive(Clone, Debug, Default)]
pub(super) struct UnreplicatedCommits<G: Group> {
    entries: BTreeMap<u64, Entry<G>>,
    first_unreplicated: u64,
}

impl<G: Group> UnreplicatedCommits<G> {
    /// Retains a purged `entry` if it commits a configuration that no other node is known to have. Returns whether it
    /// was retained.
    pub(super) fn retain_if_unreplicated_config(&mut self, entry: Entry<G>) -> bool {
        #[cfg(feature = "mutants")]
        if crate::mutants::is_enabled(crate::mutants::Mutant::UnreplicatedCommitsPurged) {
            return false;
        }
        let stays = bytes_towards_unreplicated_limit::<G>(&entry) > 0
            && entry.index() >= self.first_unreplicated;
        if stays {
            self.entries.insert(entry.index(), entry);
        }
        stays
    }

    /// Marks all indexes after `last` as unreplicated, because a new cluster generation writes different entries there.
    pub(super) fn mark_unreplicated_after(&mut self, last: u64) {
        self.first_unreplicated = self.first_unreplicated.min(last.saturating_add(1));
    }

    /// Drops the retained entries that another node now has, and returns their indexes.
    fn drop_replicated(&mut self) -> impl Iterator<Item = u64> + use<G> {
        let kept = self.entries.split_off(&self.first_unreplicated);
        std::mem::replace(&mut self.entries, kept).into_keys()
    }
}

impl UnreplicatedCommits<ControlGroup> {
    /// Builds retained log entries, with indexes from 1, from restored quarantined configurations.
    pub(super) fn from_configs(earlier: &[ConfigRecord]) -> Self {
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
            first_unreplicated: 0,
        }
    }

    /// The store changes that write the retained entries.
    pub(super) fn store_changes(&self) -> io::Result<Vec<StoreChange>> {
        let entries = self.entries.iter();
        let put = |(index, entry): (&u64, _)| {
            let value = encode_entry::<ControlGroup>(entry)?;
            Ok(StoreChange::Put(StoreKey::Entry(*index), value))
        };
        entries.map(put).collect()
    }
}

impl<G: Group> Log<G> {
    /// All commands, oldest first: those of the retained purged entries, then those of the log.
    pub(super) fn commands(&self) -> impl Iterator<Item = &G::Command> {
        let retained = self.unreplicated.entries.values();
        let entries = retained.chain(self.entries.values());
        entries.filter_map(command_of::<G>)
    }

    /// The indexes of all stored entries: the retained purged ones, then those of the log.
    pub(super) fn indexes(&self) -> impl Iterator<Item = u64> {
        let entries = self.unreplicated.entries.keys().chain(self.entries.keys());
        entries.copied()
    }

    /// Purges the entries up to `index`, retaining unreplicated configurations, and returns the deletions for the
    /// store.
    pub(super) fn purge_up_to(&mut self, index: u64) -> Vec<StoreChange> {
        let kept = self.entries.split_off(&index.saturating_add(1));
        let removed = std::mem::replace(&mut self.entries, kept);
        let replicated = self.unreplicated.drop_replicated();
        let mut gone: Vec<_> = replicated.map(entry_deletion_change).collect();
        for (index, entry) in removed {
            if !self.unreplicated.retain_if_unreplicated_config(entry) {
                gone.push(entry_deletion_change(index));
            }
        }
        gone
    }
}

impl<G: Group> super::LogStore<G> {
    /// Records that another node has all entries up to `index`.
    pub(crate) fn mark_replicated(&self, index: u64) {
        let first_index = index.saturating_add(1);
        let known = self.log.read().unreplicated.first_unreplicated;
        // Usually nothing changes, so avoid the write lock, which would block readers.
        if first_index > known {
            self.log.write().unreplicated.first_unreplicated = first_index;
        }
    }

    /// Returns the number of configuration commits, purged or not, that no other node is known to have; `None` while
    /// they take less than `limit` bytes. The limit is needed because a node that gives up its Raft log saves all of
    /// them in one store record.
    pub(crate) fn unreplicated_commit_count_if_over_limit(&self, limit: usize) -> Option<u64> {
        let log = self.log.read();
        let first = log.unreplicated.first_unreplicated;
        let purged = log.unreplicated.entries.range(first..);
        let unreplicated = purged.chain(log.entries.range(first..));
        let weights = unreplicated.map(|(_, entry)| bytes_towards_unreplicated_limit::<G>(entry));
        let weights = weights.filter(|weight| *weight > 0);
        let (count, bytes) = weights.fold((0, 0_usize), |(count, bytes), weight| {
            (count + 1, bytes.saturating_add(weight))
        });
        (bytes >= limit).then_some(count)
    }
}

#[cfg(test)]
mod tests;
