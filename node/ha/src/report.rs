//! The status report that a node sends its peer once a second, outside Raft.
//!
//! The HA verdict needs the state of both nodes. A report may be a second old and delivery is best effort: a
//! missing report is itself an input to the verdict.

use core::time::Duration;

use serde::{Deserialize, Serialize};
use types::{Digest, ShardDigest};

use crate::drift::{Equality, Found};
use crate::drill::Tally;
use crate::lag::Lag;
use crate::verdict::NodeFacts;

/// A report older than this tells nothing any more.
pub const REPORT_HOLDS: Duration = Duration::from_secs(5);

/// One node's status report.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// What the verdict needs.
    pub facts: NodeFacts,
    /// What it knows to be agreed on.
    pub agreed: Agreed,
    /// What its session processors hold.
    pub programmed: Digest,
    /// Its own comparison of the two, and what came of it.
    pub drift: DriftStats,
    /// From its processors to agreement, and from there to its processors.
    pub outbound: Direction,
    /// From agreement to its processors.
    pub inbound: Direction,
    /// What has come in.
    pub tally: Tally,
}

/// The committed session table at one log index.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Agreed {
    /// Foundation of the state group, by the number that no other one has.
    pub generation: u64,
    /// Index of the last entry in it.
    pub applied: u64,
    /// What it sums up to.
    pub total: ShardDigest,
    /// Checksum of everything in it: what sessions say, and neighbours.
    pub content: u64,
}

impl Agreed {
    /// Whether another node's table is what this one is, or was at the other one's place of the log; `content_then` is its
    /// checksum there. `None` where that is not known.
    pub fn is_that_of(&self, other: &Self, content_then: Option<u64>) -> Option<bool> {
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
    /// Shards.
    pub equality: Equality,
    /// Sessions that were found to differ at the last listing, and have not been mended since.
    pub sessions_differing: u64,
    /// Sessions that were found to differ since the start, by kind.
    pub found: Found,
    /// What became of them.
    pub repaired: Repairs,
    /// What is agreed on does not add up to what was counted: this machine's memory was wrong. Looked at when the other node
    /// agrees on something else.
    pub miscounted: bool,
}

/// Repairs since the node's start.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Repairs {
    /// Agreed sessions that were put into the processors' tables.
    pub installed: u64,
    /// Sessions that nobody else knew, removed from a standby.
    pub removed: u64,
    /// Sessions that the active node told the cluster again.
    pub told_again: u64,
    /// Ends of sessions that it told again.
    pub ended_again: u64,
    /// Agreed sessions for which the table had no room.
    pub full: u64,
}

impl Repairs {
    /// All that succeeded.
    pub const fn sum(&self) -> u64 {
        self.installed + self.removed + self.told_again + self.ended_again
    }
}

/// Replication statistics for one direction.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Direction {
    /// How late changes are.
    pub lag: Lag,
    /// Changes that wait.
    pub pending: u64,
    /// Changes that were given up, to be found as drift.
    pub refused: u64,
    /// Times that everything was taken over at once instead of what had changed.
    pub resyncs: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_are_compared_at_one_place_of_the_log_and_by_all_that_is_in_them() {
        let table = Agreed {
            generation: 2,
            applied: 7,
            total: ShardDigest::default(),
            content: 1,
        };
        assert_eq!(table.is_that_of(&table, None), Some(true));
        let other = Agreed {
            content: 2,
            ..table
        };
        assert_eq!(table.is_that_of(&other, None), Some(false));
        for elsewhere in [
            Agreed {
                applied: 8,
                ..other
            },
            Agreed {
                generation: 3,
                ..other
            },
        ] {
            assert_eq!(table.is_that_of(&elsewhere, None), None);
        }
        let later = Agreed {
            applied: 9,
            content: 5,
            ..table
        };
        assert_eq!(later.is_that_of(&table, Some(1)), Some(true));
        assert_eq!(later.is_that_of(&other, Some(1)), Some(false));
        let anew = Agreed {
            generation: 3,
            ..later
        };
        assert_eq!(anew.is_that_of(&other, Some(1)), None);
        let unknown = Agreed::default();
        assert_eq!(unknown.is_that_of(&unknown, None), None);
    }
}
