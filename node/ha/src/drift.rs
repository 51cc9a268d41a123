//! Detects and classifies differences between two session tables.
//!
//! ```text
//! each second: simultaneous digests of both tables ─► SessionTableDriftMonitor ─► shards to list
//! listed: compare ─► Suspects ─► those unchanged at a later sample are drift, and are repaired
//! ```
//!
//! Under load, tables always differ by the changes in transit. On the standby the comparison is exact: only the log
//! changes its tables, and both digests are taken at the same index. The active table runs ahead of the log and the
//! peer samples at a different time, so there only persistent differences count.

use core::time::Duration;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{DIGEST_SHARD_COUNT, Epoch, Instant, SessionId, SessionTableDigest, ShardDigest};

/// The number of consecutive samples in which a shard must differ before its sessions are compared one by one. It
/// applies while changes may be in flight.
const MISMATCHES_BEFORE_FULL_COMPARE: u8 = 3;
/// Maximum number of shards whose sessions are listed and compared in one audit: a quarter of the table.
const MAX_SHARDS_COMPARED_PER_AUDIT: usize = 256;

/// The (epoch, version) of a session record. Of two records, the one with the higher rank wins.
pub type EpochAndVersion = (Epoch, u32);

/// Whether the digests of two session tables describe the same instant.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum DigestTiming {
    /// Both digests were taken at the same log position, with no changes in flight.
    Exact,
    /// Changes may be in flight from one table to the other.
    InFlight,
}

/// The result of comparing two session tables, shard by shard. A shard is a hash partition with its own checksum.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct TableEquality {
    /// The number of equal shards.
    pub equal: u32,
    /// The number of shards whose difference may be due to changes in flight.
    pub moving: u32,
    /// The number of shards that differ although no changes are in flight.
    pub different: u32,
    /// The time since the least recently verified shard was found equal; `None` if some shard never was.
    pub verified_ago: Option<Duration>,
}

/// Compares the digests of two session tables across successive samples.
#[derive(Clone, Debug)]
pub struct SessionTableDriftMonitor {
    shards: Vec<ShardState>,
}

#[derive(Clone, Copy, Debug, Default)]
struct ShardState {
    local: ShardDigest,
    other: ShardDigest,
    /// The number of consecutive samples in which the shard differed.
    mismatches: u8,
    /// How many of the latest mismatches occurred with both digests unchanged.
    unchanged_mismatches: u8,
    verified_at: Option<Instant>,
}

impl Default for SessionTableDriftMonitor {
    fn default() -> Self {
        Self {
            shards: vec![ShardState::default(); DIGEST_SHARD_COUNT],
        }
    }
}

impl SessionTableDriftMonitor {
    /// Compares the next pair of digests, and updates the state of each shard.
    pub fn compare_digests(
        &mut self,
        here: &SessionTableDigest,
        there: &SessionTableDigest,
        precision: DigestTiming,
        now: Instant,
    ) -> TableEquality {
        let mut equality = TableEquality::default();
        let mut verified_at = Some(now);
        let pairs = here.shards().zip(there.shards());
        for (shard, (here, there)) in self.shards.iter_mut().zip(pairs) {
            let still = (shard.local, shard.other) == (here, there);
            (shard.local, shard.other) = (here, there);
            if here == there {
                (shard.mismatches, shard.unchanged_mismatches) = (0, 0);
                shard.verified_at = Some(now);
                equality.equal += 1;
            } else {
                shard.mismatches = shard.mismatches.saturating_add(1);
                shard.unchanged_mismatches = if still {
                    shard.unchanged_mismatches.saturating_add(1)
                } else {
                    0
                };
                match precision {
                    DigestTiming::InFlight
                        if shard.unchanged_mismatches < MISMATCHES_BEFORE_FULL_COMPARE =>
                    {
                        equality.moving += 1;
                    }
                    DigestTiming::InFlight | DigestTiming::Exact => {
                        equality.different += 1;
                    }
                }
            }
            verified_at = verified_at.min(shard.verified_at);
        }
        equality.verified_ago = verified_at.map(|at| now.saturating_since(at));
        equality
    }

    /// The shards whose sessions should be listed and compared, least recently verified first.
    pub fn shards_to_compare(&self, precision: DigestTiming) -> Vec<usize> {
        let least = match precision {
            DigestTiming::Exact => 1,
            DigestTiming::InFlight => MISMATCHES_BEFORE_FULL_COMPARE,
        };
        let shards = self.shards.iter().enumerate();
        let mut shards: Vec<_> = shards
            .filter(|(_, shard)| shard.mismatches >= least)
            .map(|(number, shard)| (shard.verified_at, number))
            .collect();
        shards.sort_unstable();
        shards.truncate(MAX_SHARDS_COMPARED_PER_AUDIT);
        shards.into_iter().map(|(_, number)| number).collect()
    }

    /// Marks `shard` as equal at `at`, after a comparison of its sessions showed only changes in flight.
    pub fn mark_verified(&mut self, shard: usize, at: Instant) {
        if let Some(shard) = self.shards.get_mut(shard) {
            shard.verified_at = shard.verified_at.max(Some(at));
            (shard.mismatches, shard.unchanged_mismatches) = (0, 0);
        }
    }
}

/// A session whose installed record differs from the committed one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DifferingSession {
    /// The ID of the session.
    pub id: SessionId,
    /// The (epoch, version) of the record in the session processors; `None` if they have none.
    pub data_plane_version: Option<EpochAndVersion>,
    /// The (epoch, version) of the committed record; `None` if there is none.
    pub committed_version: Option<EpochAndVersion>,
}

/// How a session's installed record differs from the committed one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Difference {
    /// The session is committed but not installed.
    Missing,
    /// The installed record is older than the committed one.
    Older,
    /// The installed record is newer than the committed one.
    Newer,
    /// The session is installed but not committed.
    Uncommitted,
}

impl DifferingSession {
    /// Classifies how the installed record differs from the committed one; `None` for equal epoch and version.
    pub fn difference(&self) -> Option<Difference> {
        match (self.data_plane_version, self.committed_version) {
            (None, Some(_)) => Some(Difference::Missing),
            (Some(_), None) => Some(Difference::Uncommitted),
            (Some(held), Some(committed)) if held < committed => Some(Difference::Older),
            (Some(held), Some(committed)) if held > committed => Some(Difference::Newer),
            (None, None) | (Some(_), Some(_)) => None,
        }
    }
}

/// Counts of differing sessions, by kind of difference.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct DifferenceCounts {
    /// Sessions that were committed but not installed.
    pub missing: u64,
    /// Sessions whose installed record was older than the committed one.
    pub older: u64,
    /// Sessions whose installed record was newer than the committed one.
    pub newer: u64,
    /// Sessions that were installed but not committed.
    pub unknown: u64,
}

impl DifferenceCounts {
    /// Increments the counter for `difference`.
    pub const fn increment(&mut self, difference: Difference) {
        match difference {
            Difference::Missing => self.missing += 1,
            Difference::Older => self.older += 1,
            Difference::Newer => self.newer += 1,
            Difference::Uncommitted => self.unknown += 1,
        }
    }
}

/// Returns the sessions whose epoch or version differs between `installed` and `committed`, ordered by ID.
pub fn find_differing_sessions(
    data_plane_version: impl IntoIterator<Item = (SessionId, EpochAndVersion)>,
    committed_version: impl IntoIterator<Item = (SessionId, EpochAndVersion)>,
) -> Vec<DifferingSession> {
    let mut sessions: BTreeMap<SessionId, (Option<EpochAndVersion>, Option<EpochAndVersion>)> =
        BTreeMap::new();
    for (id, rank) in data_plane_version {
        sessions.entry(id).or_default().0 = Some(rank);
    }
    for (id, rank) in committed_version {
        sessions.entry(id).or_default().1 = Some(rank);
    }
    sessions
        .into_iter()
        .map(
            |(id, (data_plane_version, committed_version))| DifferingSession {
                id,
                data_plane_version,
                committed_version,
            },
        )
        .filter(|suspect| suspect.difference().is_some())
        .collect()
}

/// Whether sessions that differed at `since` can be rechecked at `now`, because all changes then in flight have
/// arrived. `oldest` is the age of the oldest change still in flight.
pub fn have_in_flight_changes_arrived(
    since: Instant,
    now: Instant,
    oldest: Duration,
    precision: DigestTiming,
) -> bool {
    /// Upper bound on the time that a change takes from a session processor to the Raft proposer.
    const MAX_DELAY_TO_RAFT_PROPOSER: Duration = Duration::from_secs(2);
    match precision {
        DigestTiming::Exact => true,
        DigestTiming::InFlight => {
            let waited = now.saturating_since(since);
            waited >= MAX_DELAY_TO_RAFT_PROPOSER && oldest < waited
        }
    }
}

#[cfg(test)]
mod tests;
