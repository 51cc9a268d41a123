//! Records the operations and results of all clients in order.

use std::ops::Range;
use std::time::Duration;

use history::{Commit, CommitReply, FinalVersion, History, Moment, Read, ReadSource, Version};
use parking_lot::Mutex;
use raft_state::Checksum;
use types::Instant;

use lab::operator::{CommitOutcome, RunningConfig};
use lab::topology::Side;

/// Records the clients' operations, for the linearizability check and the benchmark's own measurements.
#[derive(Debug, Default)]
pub(crate) struct Recorder(Mutex<Records>);

#[derive(Debug, Default)]
struct Records {
    commits: Vec<(Side, Commit)>,
    reads: Vec<Read>,
    reported: Vec<Version>,
    /// The times at which nodes were restarted.
    starts: Vec<(Side, Moment)>,
    /// The number of commits that certainly failed. They are counted, but are not part of the history.
    not_done: usize,
}

/// The times at which a request was sent and its reply was received.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestTimes {
    pub(crate) asked: Instant,
    pub(crate) answered: Instant,
}

impl Recorder {
    /// Records that the node `side` is about to be restarted.
    pub(crate) fn started(&self, side: Side, at: Instant) {
        self.0.lock().starts.push((side, moment(at)));
    }

    /// Records a read of the running configuration at the node `side`.
    pub(crate) fn read(&self, side: Side, span: RequestTimes, shown: &RunningConfig) {
        let read = read(side, span, version(shown));
        self.0.lock().reads.push(read);
    }

    /// Records a commit request at the node `side`, with its outcome.
    pub(crate) fn commit(
        &self,
        side: Side,
        span: RequestTimes,
        base: u64,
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
                    let read = read(side, span, Version { revision, digest });
                    records.reads.push(read);
                }
                CommitReply::Committed(*revision)
            }
            CommitOutcome::Stale { revision, since } => {
                let versions = since.iter().map(|(revision, digest)| Version {
                    revision: *revision,
                    digest: *digest,
                });
                records.reported.extend(versions);
                CommitReply::Stale(*revision)
            }
            CommitOutcome::Unknown => CommitReply::Unknown,
            CommitOutcome::Failed(_) => {
                records.not_done += 1;
                return;
            }
        };
        let commit = Commit {
            invoked_at: moment(span.asked),
            replied_at: moment(span.answered),
            base,
            digest,
            outcome: answer,
        };
        records.commits.push((side, commit));
    }

    /// The time of the first commit acknowledged by `side` that the old leader cannot have handled: sent after it
    /// `died`, or answered after the new one was `elected`.
    pub(crate) fn first_commit(
        &self,
        side: Side,
        died: Instant,
        elected: Instant,
    ) -> Option<Instant> {
        let records = self.0.lock();
        let acknowledged = records.commits.iter().filter(|(asked, commit)| {
            let new = commit.invoked_at >= moment(died) || commit.replied_at >= moment(elected);
            *asked == side && new && matches!(commit.outcome, CommitReply::Committed(_))
        });
        let first = acknowledged.map(|(_, commit)| commit.replied_at).min()?;
        Some(Instant::from_nanos(first.0))
    }

    /// The number of commits at `side` with a definite outcome, including those rejected as stale.
    pub(crate) fn answered(&self, side: Side) -> usize {
        let records = self.0.lock();
        let of_side = records.commits.iter().filter(|(asked, commit)| {
            *asked == side && !matches!(commit.outcome, CommitReply::Unknown)
        });
        of_side.count()
    }

    /// The longest duration of any commit that overlapped `during`.
    pub(crate) fn slowest(&self, during: &Range<Instant>) -> Option<Duration> {
        let records = self.0.lock();
        let commits = records.commits.iter().map(|(_, commit)| commit);
        commits
            .filter(|commit| {
                commit.replied_at >= moment(during.start) && commit.invoked_at < moment(during.end)
            })
            .map(|commit| Duration::from_nanos(commit.replied_at.0 - commit.invoked_at.0))
            .max()
    }

    /// The number of commits that certainly failed.
    pub(crate) fn not_done(&self) -> usize {
        self.0.lock().not_done
    }

    /// The complete history, from the configuration `first` to each node's configuration in `last`.
    pub(crate) fn history(&self, first: &RunningConfig, last: &[(Side, RunningConfig)]) -> History {
        let records = self.0.lock();
        History {
            initial: version(first),
            commits: records.commits.iter().map(|(_, commit)| *commit).collect(),
            reads: records
                .reads
                .iter()
                .map(|read| records.with_incarnation(*read))
                .collect(),
            observed_versions: records.reported.clone(),
            final_versions: last
                .iter()
                .map(|(side, shown)| FinalVersion {
                    node: side.number(),
                    version: version(shown),
                })
                .collect(),
        }
    }
}

impl Records {
    /// Assigns `read` to the node incarnation that started last before its reply, since the previous one had been
    /// killed by then.
    fn with_incarnation(&self, mut read: Read) -> Read {
        let began = |(side, at): &&(Side, Moment)| {
            side.number() == read.source.node && *at <= read.replied_at
        };
        let restarts = self.starts.iter().filter(began).count();
        read.source.incarnation = u16::try_from(restarts).unwrap_or(u16::MAX);
        read
    }
}

/// The checksum of a configuration text, as a node reports it for revisions whose text it omits.
pub(crate) fn digest(text: &str) -> u64 {
    Checksum::of_bytes(0, text.as_bytes()).0
}

fn version(shown: &RunningConfig) -> Version {
    Version {
        revision: shown.revision,
        digest: digest(&shown.text),
    }
}

fn read(side: Side, span: RequestTimes, version: Version) -> Read {
    Read {
        invoked_at: moment(span.asked),
        replied_at: moment(span.answered),
        source: ReadSource {
            node: side.number(),
            incarnation: 0,
        },
        version,
    }
}

fn moment(at: Instant) -> Moment {
    Moment(at.as_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(nanos: u64) -> Instant {
        Instant::from_nanos(nanos)
    }

    fn shown() -> RunningConfig {
        RunningConfig {
            revision: 1,
            text: String::new(),
        }
    }

    fn committed(recorder: &Recorder, side: Side, asked: u64, answered: u64, revision: u64) {
        let span = RequestTimes {
            asked: at(asked),
            answered: at(answered),
        };
        let outcome = CommitOutcome::Committed {
            revision,
            is_applied: true,
        };
        recorder.commit(side, span, revision - 1, revision, &outcome);
    }

    #[test]
    fn first_commit_ignores_acknowledgements_from_the_dead_leader() {
        let recorder = Recorder::default();
        // Sent before the kill at 100, and answered before the election at 200.
        committed(&recorder, Side::B, 90, 101, 2);
        assert_eq!(recorder.first_commit(Side::B, at(100), at(200)), None);
        // Handled by the new leader, for a client that waited throughout.
        committed(&recorder, Side::B, 95, 230, 4);
        // Handled by the new leader, before its election was observed.
        committed(&recorder, Side::B, 110, 190, 3);
        committed(&recorder, Side::A, 110, 150, 5);
        assert_eq!(
            recorder.first_commit(Side::B, at(100), at(200)),
            Some(at(190))
        );
    }

    #[test]
    fn read_is_attributed_to_the_node_incarnation_that_answered() {
        let recorder = Recorder::default();
        for (side, at_ns) in [(Side::A, 100), (Side::B, 150), (Side::A, 200)] {
            recorder.started(side, at(at_ns));
        }
        for (side, asked, answered) in [
            (Side::A, 90, 99),
            (Side::A, 90, 100),
            (Side::A, 210, 220),
            (Side::B, 1, 149),
        ] {
            committed(&recorder, side, asked, answered, 2);
        }
        let history = recorder.history(&shown(), &[]);
        let restarts: Vec<_> = history
            .reads
            .iter()
            .map(|read| read.source.incarnation)
            .collect();
        assert_eq!(restarts, [0, 1, 2, 0]);
    }

    #[test]
    fn definitely_failed_commit_is_excluded_from_the_history() {
        let recorder = Recorder::default();
        committed(&recorder, Side::A, 1, 2, 2);
        let span = RequestTimes {
            asked: at(3),
            answered: at(4),
        };
        recorder.commit(Side::B, span, 2, 7, &CommitOutcome::Failed(String::new()));
        let history = recorder.history(&shown(), &[]);
        assert_eq!((history.commits.len(), recorder.not_done()), (1, 1));
        assert_eq!(history.reads.len(), 1);
    }
}
