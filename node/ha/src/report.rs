//! The status report that a node sends its peer once a second, outside Raft.
//!
//! The HA verdict needs the state of both nodes. A report may be a second old and delivery is best effort: a
//! missing report is itself an input to the verdict.

use core::time::Duration;

use serde::{Deserialize, Serialize};
use types::{SessionTableDigest, ShardDigest};

use crate::drift::{DifferenceCounts, TableEquality};
use crate::drill::PacketCounts;
use crate::lag::Lag;
use crate::verdict::NodeFacts;

/// A status report older than this is ignored.
pub const MAX_REPORT_AGE: Duration = Duration::from_secs(5);

/// The status report that a node sends to its peer.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct StatusReport {
    /// The sender's inputs to the HA verdict.
    pub facts: NodeFacts,
    /// The log position and checksums of the sender's committed session table.
    pub committed: CommittedTable,
    /// The digest of the sessions installed in the sender's session processors.
    pub installed: SessionTableDigest,
    /// The sender's comparison of its installed and committed tables, with its repairs.
    pub drift: DriftStats,
    /// Replication statistics from the sender's session processors to the state group.
    pub outbound: DirectionStats,
    /// Replication statistics from the state group to the sender's session processors.
    pub inbound: DirectionStats,
    /// The packets that the sender has accepted on each interface, for measuring loss in trial switchovers (drills).
    pub packet_counts: PacketCounts,
}

/// A summary of the committed session table at one log index.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct CommittedTable {
    /// The ID of the state Raft group's generation, which changes whenever the group starts with an empty log.
    pub generation: u64,
    /// The index of the last applied log entry.
    pub applied: u64,
    /// The session count and digest of the whole committed session table.
    pub total: ShardDigest,
    /// The checksum of the entire state, including session contents and neighbours.
    pub content: u64,
}

impl CommittedTable {
    /// Whether the peer's table summary `other` matches this node's table. `content_then` is this node's checksum at
    /// the log index of `other`. `None` if they cannot be compared.
    pub fn matches_peer_table(&self, other: &Self, content_then: Option<u64>) -> Option<bool> {
        if self.applied == 0 || self.generation != other.generation {
            None
        } else if self.applied == other.applied {
            Some(self == other)
        } else {
            content_then.map(|content| content == other.content)
        }
    }
}

/// A node's comparison of its processors' tables with the committed table.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct DriftStats {
    /// The shard-by-shard result of the last comparison.
    pub comparison: TableEquality,
    /// The number of sessions that differed in the last session-by-session comparison and have not been repaired since.
    pub sessions_differing: u64,
    /// The differences found since the node started, by kind.
    pub found: DifferenceCounts,
    /// The repairs made since the node started.
    pub repaired: RepairCounts,
    /// Whether the committed table failed to match its own checksums, which indicates memory corruption. Checked when
    /// the peer's table differs.
    pub is_corrupt: bool,
}

/// Counts of session repairs since the node started.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct RepairCounts {
    /// Committed sessions that were installed in the session processors' tables.
    pub installed: u64,
    /// Uncommitted sessions that were removed from a standby.
    pub removed: u64,
    /// Sessions that the active node published again.
    pub republished: u64,
    /// Session removals that the active node published again.
    pub removals_republished: u64,
    /// Committed sessions that could not be installed because the session table was full.
    pub full: u64,
}

/// Session replication statistics for one direction: to or from the state group.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct DirectionStats {
    /// The replication lag.
    pub lag: Lag,
    /// The number of changes waiting to be committed or installed.
    pub pending: u64,
    /// The number of dropped changes, which the drift audit later repairs.
    pub refused: u64,
    /// The number of full resyncs.
    pub resyncs: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn committed_tables_are_compared_by_checksum_at_the_same_log_index() {
        let table = CommittedTable {
            generation: 2,
            applied: 7,
            total: ShardDigest::default(),
            content: 1,
        };
        assert_eq!(table.matches_peer_table(&table, None), Some(true));
        let other = CommittedTable {
            content: 2,
            ..table
        };
        assert_eq!(table.matches_peer_table(&other, None), Some(false));
        for elsewhere in [
            CommittedTable {
                applied: 8,
                ..other
            },
            CommittedTable {
                generation: 3,
                ..other
            },
        ] {
            assert_eq!(table.matches_peer_table(&elsewhere, None), None);
        }
        let later = CommittedTable {
            applied: 9,
            content: 5,
            ..table
        };
        assert_eq!(later.matches_peer_table(&table, Some(1)), Some(true));
        assert_eq!(later.matches_peer_table(&other, Some(1)), Some(false));
        let restarted = CommittedTable {
            generation: 3,
            ..later
        };
        assert_eq!(restarted.matches_peer_table(&other, Some(1)), None);
        let unknown = CommittedTable::default();
        assert_eq!(unknown.matches_peer_table(&unknown, None), None);
    }
}
