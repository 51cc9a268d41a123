//! The state checksum after each recent log entry.
//!
//! Two busy nodes are rarely at the same index, so each compares the peer's checksum with its own at the peer's index.

use std::collections::VecDeque;

use raft_state::Checksum;

/// The number of checksums kept: ten seconds of entries from two nodes that each propose every 5 ms, in 64 KiB.
const MAX_STORED_CHECKSUMS: usize = 4_096;

/// The state checksums after the most recent entries of one Raft log, in index order.
#[derive(Debug, Default)]
pub(crate) struct ChecksumHistory(VecDeque<(u64, Checksum)>);

impl ChecksumHistory {
    /// Records the state checksum after the entry at `index`, and evicts the oldest one if the history is full.
    pub(crate) fn push(&mut self, index: u64, checksum: Checksum) {
        if self.0.len() == MAX_STORED_CHECKSUMS {
            self.0.pop_front();
        }
        self.0.push_back((index, checksum));
    }

    /// The checksum after the entry at `index`; `None` if it was evicted or never recorded.
    pub(crate) fn checksum_at(&self, index: u64) -> Option<Checksum> {
        let position = self.0.binary_search_by_key(&index, |(at, _)| *at).ok()?;
        self.0.get(position).map(|(_, checksum)| *checksum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksum_history_returns_only_recent_recorded_indexes() {
        let mut history = ChecksumHistory::default();
        for index in (1..=5_000).filter(|index| *index != 4_000) {
            history.push(index, Checksum(10 * index));
        }
        assert_eq!(history.checksum_at(904), Some(Checksum(9_040)));
        assert_eq!(history.checksum_at(5_000), Some(Checksum(50_000)));
        assert_eq!(
            [903, 4_000, 5_001].map(|index| history.checksum_at(index)),
            [None; 3]
        );
    }
}
