//! The state checksum after each recent log entry.
//!
//! Two busy nodes are rarely at the same index, so each compares the peer's checksum with its own
//! at the peer's index.

use std::collections::VecDeque;

use raft_state::Checksum;

/// Entries that are remembered, the oldest is forgotten: ten seconds of two nodes that each propose every 5 ms, in 64 KiB.
const LENGTH: usize = 4_096;

/// The checksums of one log, by ascending index.
#[derive(Debug, Default)]
pub(crate) struct ChecksumHistory(VecDeque<(u64, Checksum)>);

impl ChecksumHistory {
    /// The next entry was applied.
    pub(crate) fn push(&mut self, index: u64, checksum: Checksum) {
        if self.0.len() == LENGTH {
            self.0.pop_front();
        }
        self.0.push_back((index, checksum));
    }

    /// `None` of an entry that is forgotten, or was not seen.
    pub(crate) fn at(&self, index: u64) -> Option<Checksum> {
        let place = self
            .0
            .binary_search_by_key(&index, |(index, _)| *index)
            .ok()?;
        self.0.get(place).map(|(_, checksum)| *checksum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_entries_are_remembered_and_no_other_is_guessed() {
        let mut trail = ChecksumHistory::default();
        for index in (1..=5_000).filter(|index| *index != 4_000) {
            trail.push(index, Checksum(10 * index));
        }
        assert_eq!(trail.at(904), Some(Checksum(9_040)));
        assert_eq!(trail.at(5_000), Some(Checksum(50_000)));
        assert_eq!([903, 4_000, 5_001].map(|index| trail.at(index)), [None; 3]);
    }
}
