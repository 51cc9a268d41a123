//! Records of forced quorums: node, time, reason and requester.

use core::fmt;
use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use types::Revision;

use super::cluster_generation::ClusterGeneration;

/// What triggered a forced quorum.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum ForcedQuorumReason {
    /// The node forced quorum automatically, on the evidence of peer failure that its policy requires.
    Automatic,
    /// An operator forced quorum.
    Operator,
    /// An operator confirmed that the peer is off, to resume commits that stopped when both nodes had forced quorum.
    Unfreeze,
}

impl ForcedQuorumReason {
    /// The reason as shown in command output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Automatic => "evidence",
            Self::Operator => "operator",
            Self::Unfreeze => "thaw",
        }
    }
}

impl fmt::Display for ForcedQuorumReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The record of one forced quorum, in which a node started a new cluster generation without its peer.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct ForcedQuorum {
    /// The new cluster generation, which includes the node that forced quorum.
    pub cluster_generation: ClusterGeneration,
    /// What triggered the forced quorum.
    pub reason: ForcedQuorumReason,
    /// The operator who requested the forced quorum, or the automatic trigger.
    pub requested_by: String,
    /// The time of the forced quorum, in Unix milliseconds.
    pub at_unix_ms: u64,
    /// The last revision known to be committed in the previous cluster generation. The new generation may start with a
    /// later revision that the previous one never committed.
    pub revision: Revision,
}

/// The most recent forced quorums, oldest first.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct ForcedQuorums {
    records: VecDeque<ForcedQuorum>,
}

impl ForcedQuorums {
    /// Maximum number of stored records.
    pub const MAX_RECORDS: usize = 64;

    /// The records, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &ForcedQuorum> + ExactSizeIterator {
        self.records.iter()
    }

    /// Whether the forced quorum that started `cluster_generation` is recorded.
    pub fn contains(&self, cluster_generation: ClusterGeneration) -> bool {
        self.iter()
            .any(|it| it.cluster_generation == cluster_generation)
    }

    /// Adds a record, unless its cluster generation already has one.
    pub(super) fn record(&mut self, forced_quorum: &ForcedQuorum) {
        if self.contains(forced_quorum.cluster_generation) {
            return;
        }
        if self.records.len() == Self::MAX_RECORDS {
            self.records.pop_front();
        }
        self.records.push_back(forced_quorum.clone());
    }
}
