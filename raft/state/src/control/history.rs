//! The bounded history of committed configurations.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use types::Revision;

use super::hashed::Hashed;
use super::state::ConfigRecord;
use crate::checksum::Checksum;

/// Committed configurations, oldest first; the last one is the running one.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct ConfigHistory {
    records: VecDeque<Hashed<ConfigRecord>>,
}

impl ConfigHistory {
    /// Maximum number of configurations in the history.
    pub const MAX_RECORDS: usize = 64;
    /// Maximum total size of the texts, in bytes. The running configuration is kept regardless of its size.
    pub const MAX_BYTES: usize = 16 << 20;

    /// The running configuration.
    pub fn newest(&self) -> Option<&ConfigRecord> {
        self.records.back().map(|record| &**record)
    }

    /// All configurations in the history, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &ConfigRecord> + ExactSizeIterator {
        self.records.iter().map(|record| &**record)
    }

    /// The record of a revision, if it is still kept.
    pub fn get(&self, revision: Revision) -> Option<&ConfigRecord> {
        self.iter().find(|record| record.revision == revision)
    }

    /// Appends `record`, and evicts the oldest records as the limits require.
    pub(super) fn push(&mut self, record: ConfigRecord) {
        for _ in 0..self.count_evicted_by_adding(record.text.len()) {
            self.records.pop_front();
        }
        self.records.push_back(Hashed::new(record));
    }

    /// The newest revision that adding a configuration of `bytes` bytes would evict.
    pub(super) fn newest_revision_evicted_by_adding(&self, bytes: usize) -> Option<Revision> {
        let last = self.count_evicted_by_adding(bytes).checked_sub(1)?;
        self.iter().nth(last).map(|record| record.revision)
    }

    /// The number of old records that adding a configuration of `bytes` bytes would evict.
    fn count_evicted_by_adding(&self, bytes: usize) -> usize {
        let mut left = bytes;
        let fits = |record: &&ConfigRecord| {
            left = left.saturating_add(record.text.len());
            left <= Self::MAX_BYTES
        };
        let kept = self.iter().rev().take(Self::MAX_RECORDS - 1);
        self.records.len() - kept.take_while(fits).count()
    }

    /// A checksum of all records, computed from their cached hashes.
    pub(super) fn digest(&self) -> Checksum {
        let digests: Vec<_> = self.records.iter().map(Hashed::digest).collect();
        Checksum::of(&digests)
    }
}
