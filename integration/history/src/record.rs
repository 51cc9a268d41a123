//! The recorded history and the entry point of the check.

use std::collections::BTreeMap;

use crate::linearize::{Call, linearize};
use crate::local_reads;
use crate::register::{CasRegister, Operation};
use crate::violation::Violation;

/// A timestamp in any unit. All timestamps of a history come from the same clock.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub struct Timestamp(pub u64);

/// A configuration revision and the digest of its text.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Version {
    /// The revision number.
    pub revision: u64,
    /// A digest of the configuration text, assumed to be collision-free within one history.
    pub digest: u64,
}

/// The reply that a client received for a commit.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum CommitReply {
    /// The commit succeeded and created this revision.
    Committed(u64),
    /// The commit was refused because its base is outdated. Holds the newest revision.
    Stale(u64),
    /// The commit's outcome is unknown: it may have been applied, may be applied later, or never. Commits that
    /// certainly failed for other reasons are not recorded.
    Unknown,
}

/// A recorded configuration commit, which succeeds only if its `base` is still the newest revision.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Commit {
    /// When the client sent the commit.
    pub invoked_at: Timestamp,
    /// When the client received the reply. Meaningless if the outcome is unknown.
    pub replied_at: Timestamp,
    /// The revision that the commit is based on.
    pub base_revision: u64,
    /// The digest of the committed text, unique within a history.
    pub digest: u64,
    /// The reply that the client received.
    pub outcome: CommitReply,
}

/// The node incarnation (process run) that served a read. A restarted node keeps its log but relearns the commit index
/// from the other members, so its first reads may be older than those before the restart.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct ReadSource {
    /// The node's ID.
    pub node: u8,
    /// The number of the node's incarnation (process run).
    pub incarnation: u16,
}

/// A read of the running configuration version from one node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Read {
    /// When the client sent the request.
    pub invoked_at: Timestamp,
    /// When the client received the reply.
    pub replied_at: Timestamp,
    /// The node and its incarnation (process run) that served the read.
    pub source: ReadSource,
    /// The version that the node returned.
    pub version: Version,
}

/// The version that a node reports after all calls have ended and the cluster has converged.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct FinalVersion {
    /// The node's ID.
    pub node: u8,
    /// The node's running configuration version.
    pub version: Version,
}

/// All commits and reads that the clients observed in one run.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct History {
    /// The running version before the first commit.
    pub initial_version: Version,
    /// All commits that may have been applied, in any order.
    pub commits: Vec<Commit>,
    /// All reads of a node's running version, in any order.
    pub reads: Vec<Read>,
    /// Versions that clients observed outside of reads and successful commits, such as the newer revisions listed in
    /// the refusal of a commit with an outdated base.
    pub other_observed_versions: Vec<Version>,
    /// The final version of each node; at least one entry.
    pub final_versions: Vec<FinalVersion>,
}

/// Statistics of a history that passed the check.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct HistorySummary {
    /// The number of commits that were acknowledged.
    pub acknowledged_commits: usize,
    /// The number of commits that were refused as stale.
    pub commits_refused_as_stale: usize,
    /// The number of commits whose outcome the client never learned.
    pub unknown_outcome_commits: usize,
    /// The number of commits with an unknown outcome that were later observed to be applied.
    pub applied_unacknowledged_commits: usize,
    /// The number of reads of a node's running configuration.
    pub read_count: usize,
    /// The newest revision observed.
    pub last_revision: u64,
}

impl History {
    /// Checks the history against a compare-and-set register: commits are linearizable, no acknowledged commit is lost,
    /// and reads return only proposed versions and are monotonic within each node incarnation.
    pub fn check(&self) -> Result<HistorySummary, Violation> {
        let known = self.digests_by_revision()?;
        local_reads::check_local_reads(self)?;
        self.check_no_lost_commits(&known)?;
        let register = CasRegister::new(known);
        let calls: Vec<_> = self.commits.iter().copied().map(Commit::to_call).collect();
        linearize(&register, self.initial_version.revision, &calls).map_err(|stuck| {
            Violation::NotLinearizable {
                linearized_count: stuck.linearized_count,
                completed_count: stuck.replied_call_count,
                revision: stuck.state_after_longest_prefix,
                commit: stuck
                    .unlinearizable_call_index
                    .and_then(|at| self.commits.get(at))
                    .copied(),
            }
        })?;
        Ok(self.summary(register.digests_by_revision()))
    }

    /// The digest of each observed revision. Fails if one revision was observed with two digests.
    fn digests_by_revision(&self) -> Result<BTreeMap<u64, u64>, Violation> {
        let acknowledged = self.commits.iter().filter_map(Commit::created_version);
        let read = self.reads.iter().map(|read| read.version);
        let reported = self.other_observed_versions.iter().copied();
        let last = self.final_versions.iter().map(|end| end.version);
        let mut known =
            BTreeMap::from([(self.initial_version.revision, self.initial_version.digest)]);
        for version in acknowledged.chain(read).chain(reported).chain(last) {
            let digest = *known.entry(version.revision).or_insert(version.digest);
            if digest != version.digest {
                return Err(Violation::ConflictingTexts {
                    revision: version.revision,
                    digests: [digest, version.digest],
                });
            }
        }
        Ok(known)
    }

    /// Checks that every node ends with the newest revision that any client observed.
    fn check_no_lost_commits(&self, known: &BTreeMap<u64, u64>) -> Result<(), Violation> {
        let Some((newest, _)) = known.last_key_value() else {
            return Ok(());
        };
        for end in &self.final_versions {
            if end.version.revision < *newest {
                return Err(Violation::LostRevision {
                    revision: *newest,
                    node: end.node,
                    final_revision: end.version.revision,
                });
            }
        }
        Ok(())
    }

    fn summary(&self, known: &BTreeMap<u64, u64>) -> HistorySummary {
        let mut summary = HistorySummary {
            read_count: self.reads.len(),
            last_revision: known.last_key_value().map_or(0, |(last, _)| *last),
            ..HistorySummary::default()
        };
        for commit in &self.commits {
            match commit.outcome {
                CommitReply::Committed(_) => summary.acknowledged_commits += 1,
                CommitReply::Stale(_) => summary.commits_refused_as_stale += 1,
                CommitReply::Unknown => {
                    summary.unknown_outcome_commits += 1;
                    let seen = known.get(&commit.base_revision.saturating_add(1));
                    summary.applied_unacknowledged_commits +=
                        usize::from(seen == Some(&commit.digest));
                }
            }
        }
        summary
    }
}

impl Commit {
    /// The version that this commit created, if it was acknowledged.
    pub(crate) const fn created_version(&self) -> Option<Version> {
        match self.outcome {
            CommitReply::Committed(revision) => Some(Version {
                revision,
                digest: self.digest,
            }),
            CommitReply::Stale(_) | CommitReply::Unknown => None,
        }
    }

    fn to_call(self) -> Call<Operation> {
        Call {
            invoked_at: self.invoked_at,
            replied_at: match self.outcome {
                CommitReply::Committed(_) | CommitReply::Stale(_) => Some(self.replied_at),
                CommitReply::Unknown => None,
            },
            operation: Operation {
                base_revision: self.base_revision,
                digest: self.digest,
                outcome: self.outcome,
            },
        }
    }
}
