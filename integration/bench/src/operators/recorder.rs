//! Records the operations and results of all clients in order.

use std::ops::Range;
use std::time::Duration;

use history::{Commit, CommitReply, FinalVersion, History, Read, ReadSource, Timestamp, Version};
use parking_lot::Mutex;
use raft_state::Checksum;
use types::Instant;

use lab::operator::{CommitOutcome, RunningConfig};
use lab::topology::Side;

/// Records the clients' operations, for the linearizability check and the benchmark's own measurements.
#[derive(Debug, Default)]
pub(crate) struct HistoryRecorder(Mutex<RecordedOperations>);

#[derive(Debug, Default)]
struct RecordedOperations {
    commits: Vec<(Side, Commit)>,
    reads: Vec<Read>,
    observed_versions: Vec<Version>,
    /// The times at which nodes were restarted.
    restarts: Vec<(Side, Timestamp)>,
    /// The number of commits that certainly failed. They are counted, but are not part of the history.
    failed_commits: usize,
}

/// The times at which a request was sent and its reply was received.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestTimes {
    pub(crate) sent_at: Instant,
    pub(crate) replied_at: Instant,
}

impl HistoryRecorder {
    /// Records that the node `side` is about to be restarted.
    pub(crate) fn record_restart(&self, side: Side, at: Instant) {
        self.0.lock().restarts.push((side, to_timestamp(at)));
    }

    /// Records a read of the running configuration at the node `side`.
    pub(crate) fn record_read(&self, side: Side, span: RequestTimes, shown: &RunningConfig) {
        let read = config_read_record(side, span, version_of(shown));
        self.0.lock().reads.push(read);
    }

    /// Records a commit request at the node `side`, with its outcome.
    pub(crate) fn record_commit(
        &self,
        side: Side,
        span: RequestTimes,
        base_revision: u64,
        digest: u64,
        outcome: &CommitOutcome,
    ) {
        let mut records = self.0.lock();
        let answer = match outcome {
            CommitOutcome::Committed {
                revision,
                is_applied,
            } => {
                if *is_applied {
                    // The node runs this revision or an unnamed later one. Record a read of this one, which later reads
                    // at this node must not go behind.
                    let revision = *revision;
                    let read = config_read_record(side, span, Version { revision, digest });
                    records.reads.push(read);
                }
                CommitReply::Committed(*revision)
            }
            CommitOutcome::Stale {
                revision,
                newer_revisions,
            } => {
                let versions = newer_revisions.iter().map(|(revision, digest)| Version {
                    revision: *revision,
                    digest: *digest,
                });
                records.observed_versions.extend(versions);
                CommitReply::Stale(*revision)
            }
            CommitOutcome::Unknown => CommitReply::Unknown,
            CommitOutcome::Failed(_) => {
                records.failed_commits += 1;
                return;
            }
        };
        let commit = Commit {
            invoked_at: to_timestamp(span.sent_at),
            replied_at: to_timestamp(span.replied_at),
            base_revision,
            digest,
            outcome: answer,
        };
        records.commits.push((side, commit));
    }

    /// The time of the first commit that the node `side` acknowledged and that the old leader cannot have handled. Such
    /// a commit was sent after the old leader's failure at `died`, or answered after the new leader's election at
    /// `elected`.
    pub(crate) fn first_commit_after_election(
        &self,
        side: Side,
        died: Instant,
        elected: Instant,
    ) -> Option<Instant> {
        let records = self.0.lock();
        let acknowledged = records.commits.iter().filter(|(asked, commit)| {
            let new = commit.invoked_at >= to_timestamp(died)
                || commit.replied_at >= to_timestamp(elected);
            *asked == side && new && matches!(commit.outcome, CommitReply::Committed(_))
        });
        let first = acknowledged.map(|(_, commit)| commit.replied_at).min()?;
        Some(Instant::from_nanos(first.0))
    }

    /// The number of commits at `side` with a definite outcome, including those rejected as stale.
    pub(crate) fn known_outcome_commit_count(&self, side: Side) -> usize {
        let records = self.0.lock();
        let of_side = records.commits.iter().filter(|(asked, commit)| {
            *asked == side && !matches!(commit.outcome, CommitReply::Unknown)
        });
        of_side.count()
    }

    /// The longest duration of any commit that overlapped `during`.
    pub(crate) fn longest_commit_duration(&self, during: &Range<Instant>) -> Option<Duration> {
        let records = self.0.lock();
        let commits = records.commits.iter().map(|(_, commit)| commit);
        commits
            .filter(|commit| {
                commit.replied_at >= to_timestamp(during.start)
                    && commit.invoked_at < to_timestamp(during.end)
            })
            .map(|commit| Duration::from_nanos(commit.replied_at.0 - commit.invoked_at.0))
            .max()
    }

    /// The number of commits that certainly failed.
    pub(crate) fn failed_commit_count(&self) -> usize {
        self.0.lock().failed_commits
    }

    /// The complete history, from the configuration `first` to each node's configuration in `last`.
    pub(crate) fn history(&self, first: &RunningConfig, last: &[(Side, RunningConfig)]) -> History {
        let records = self.0.lock();
        History {
            initial_version: version_of(first),
            commits: records.commits.iter().map(|(_, commit)| *commit).collect(),
            reads: records
                .reads
                .iter()
                .map(|read| records.attribute_read_to_process_run(*read))
                .collect(),
            other_observed_versions: records.observed_versions.clone(),
            final_versions: last
                .iter()
                .map(|(side, shown)| FinalVersion {
                    node: side.member_id(),
                    version: version_of(shown),
                })
                .collect(),
        }
    }
}

impl RecordedOperations {
    /// Assigns `read` to the node incarnation (process run) that started last before its reply, since the previous one
    /// had been killed by then.
    fn attribute_read_to_process_run(&self, mut read: Read) -> Read {
        let began = |(side, at): &&(Side, Timestamp)| {
            side.member_id() == read.source.node && *at <= read.replied_at
        };
        let restarts = self.restarts.iter().filter(began).count();
        read.source.incarnation = u16::try_from(restarts).unwrap_or(u16::MAX);
        read
    }
}

/// The checksum of a configuration text, as a node reports it for revisions whose text it omits.
pub(crate) fn config_digest(text: &str) -> u64 {
    Checksum::of_bytes(0, text.as_bytes()).0
}

fn version_of(shown: &RunningConfig) -> Version {
    Version {
        revision: shown.revision,
        digest: config_digest(&shown.text),
    }
}

fn config_read_record(side: Side, span: RequestTimes, version: Version) -> Read {
    Read {
        invoked_at: to_timestamp(span.sent_at),
        replied_at: to_timestamp(span.replied_at),
        source: ReadSource {
            node: side.member_id(),
            incarnation: 0,
        },
        version,
    }
}

fn to_timestamp(at: Instant) -> Timestamp {
    Timestamp(at.as_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at_nanos(nanos: u64) -> Instant {
        Instant::from_nanos(nanos)
    }

    fn empty_running_config() -> RunningConfig {
        RunningConfig {
            revision: 1,
            text: String::new(),
        }
    }

    fn record_committed(
        recorder: &HistoryRecorder,
        side: Side,
        asked: u64,
        answered: u64,
        revision: u64,
    ) {
        let span = RequestTimes {
            sent_at: at_nanos(asked),
            replied_at: at_nanos(answered),
        };
        let outcome = CommitOutcome::Committed {
            revision,
            is_applied: true,
        };
        recorder.record_commit(side, span, revision - 1, revision, &outcome);
    }

    #[test]
    fn first_commit_ignores_acknowledgements_from_the_dead_leader() {
        let recorder = HistoryRecorder::default();
        // Sent before the kill at 100, and answered before the election at 200.
        record_committed(&recorder, Side::B, 90, 101, 2);
        assert_eq!(
            recorder.first_commit_after_election(Side::B, at_nanos(100), at_nanos(200)),
            None
        );
        // Handled by the new leader, for a client that waited throughout.
        record_committed(&recorder, Side::B, 95, 230, 4);
        // Handled by the new leader, before its election was observed.
        record_committed(&recorder, Side::B, 110, 190, 3);
        record_committed(&recorder, Side::A, 110, 150, 5);
        assert_eq!(
            recorder.first_commit_after_election(Side::B, at_nanos(100), at_nanos(200)),
            Some(at_nanos(190))
        );
    }

    #[test]
    fn read_is_attributed_to_the_node_incarnation_that_answered() {
        let recorder = HistoryRecorder::default();
        for (side, at_ns) in [(Side::A, 100), (Side::B, 150), (Side::A, 200)] {
            recorder.record_restart(side, at_nanos(at_ns));
        }
        for (side, asked, answered) in [
            (Side::A, 90, 99),
            (Side::A, 90, 100),
            (Side::A, 210, 220),
            (Side::B, 1, 149),
        ] {
            record_committed(&recorder, side, asked, answered, 2);
        }
        let history = recorder.history(&empty_running_config(), &[]);
        let restarts: Vec<_> = history
            .reads
            .iter()
            .map(|read| read.source.incarnation)
            .collect();
        assert_eq!(restarts, [0, 1, 2, 0]);
    }

    #[test]
    fn definitely_failed_commit_is_excluded_from_the_history() {
        let recorder = HistoryRecorder::default();
        record_committed(&recorder, Side::A, 1, 2, 2);
        let span = RequestTimes {
            sent_at: at_nanos(3),
            replied_at: at_nanos(4),
        };
        recorder.record_commit(Side::B, span, 2, 7, &CommitOutcome::Failed(String::new()));
        let history = recorder.history(&empty_running_config(), &[]);
        assert_eq!(
            (history.commits.len(), recorder.failed_commit_count()),
            (1, 1)
        );
        assert_eq!(history.reads.len(), 1);
    }
}
