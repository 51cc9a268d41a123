//! Histories that the checker must accept or reject.

use super::*;

#[test]
fn sequential_history_is_accepted() {
    let mut history = empty_history();
    history.commits = vec![
        commit_call(10, 20, 1, committed_reply(2)),
        commit_call(30, 40, 1, CommitReply::Stale(2)),
        commit_call(50, 60, 2, committed_reply(3)),
    ];
    history.reads = vec![
        read_call(25, 26, 0, 2),
        read_call(70, 71, 0, 3),
        read_call(70, 71, 1, 2),
    ];
    history.final_versions = final_versions_at(3);
    let summary = history.check().unwrap();
    assert_eq!(
        summary,
        HistorySummary {
            acknowledged_commits: 2,
            commits_refused_as_stale: 1,
            read_count: 3,
            last_revision: 3,
            ..HistorySummary::default()
        }
    );
}

#[test]
fn overlapping_commits_may_be_linearized_in_either_order() {
    let mut history = empty_history();
    // The commit invoked first takes effect second: both are in flight from 10 to 20.
    history.commits = vec![
        commit_call(0, 20, 2, committed_reply(3)),
        commit_call(10, 30, 1, committed_reply(2)),
    ];
    history.final_versions = final_versions_at(3);
    history.check().unwrap();
    // Without overlap, the real-time order is binding.
    history.commits = vec![
        commit_call(0, 9, 2, committed_reply(3)),
        commit_call(10, 30, 1, committed_reply(2)),
    ];
    assert!(matches!(
        history.check(),
        Err(Violation::NotLinearizable {
            linearized_count: 0,
            completed_count: 2,
            ..
        })
    ));
}

#[test]
fn lost_acknowledged_commit_is_detected() {
    // The commit is missing from the final state.
    let mut gone = empty_history();
    gone.commits = vec![commit_call(10, 20, 1, committed_reply(2))];
    gone.final_versions = final_versions_at(1);
    assert!(
        matches!(
            gone.check(),
            Err(Violation::LostRevision {
                revision: 2,
                final_revision: 1,
                ..
            })
        ),
        "{:?}",
        gone.check()
    );
    // Another commit replaced it, which only an observed version reveals.
    let mut replaced = empty_history();
    let other = Commit {
        digest: 777,
        ..commit_call(15, 0, 1, CommitReply::Unknown)
    };
    replaced.commits = vec![commit_call(10, 20, 1, committed_reply(2)), other];
    replaced.final_versions = final_versions_at(2);
    replaced.check().unwrap();
    replaced.other_observed_versions.push(Version {
        revision: 2,
        digest: 777,
    });
    assert!(matches!(
        replaced.check(),
        Err(Violation::ConflictingTexts { revision: 2, .. })
    ));
    // A later reply shows that the register went back to an older revision.
    let mut older = empty_history();
    older.commits = vec![
        commit_call(10, 20, 1, committed_reply(2)),
        commit_call(30, 40, 5, CommitReply::Stale(1)),
    ];
    older.final_versions = final_versions_at(2);
    assert!(matches!(
        older.check(),
        Err(Violation::NotLinearizable { .. })
    ));
}

#[test]
fn two_acknowledged_commits_on_the_same_base_are_rejected() {
    let mut history = empty_history();
    history.commits = vec![
        commit_call(10, 20, 1, committed_reply(2)),
        Commit {
            digest: 777,
            ..commit_call(11, 21, 1, committed_reply(2))
        },
    ];
    assert!(matches!(
        history.check(),
        Err(Violation::ConflictingTexts { revision: 2, .. })
    ));
    // Also rejected if both have the same digest.
    for commit in &mut history.commits {
        commit.digest = digest_for(2);
    }
    history.final_versions = final_versions_at(2);
    assert!(matches!(
        history.check(),
        Err(Violation::NotLinearizable {
            linearized_count: 1,
            completed_count: 2,
            revision: 2,
            ..
        })
    ));
}

#[test]
fn commit_that_skips_a_revision_is_rejected() {
    let mut history = empty_history();
    history.commits = vec![Commit {
        digest: digest_for(3),
        ..commit_call(10, 20, 1, committed_reply(3))
    }];
    history.final_versions = final_versions_at(3);
    assert!(matches!(
        history.check(),
        Err(Violation::NotLinearizable { .. })
    ));
}

#[test]
fn stale_reply_without_an_earlier_conflicting_commit_is_rejected() {
    let mut history = empty_history();
    // There was no other commit, so base 1 was the newest revision.
    history.commits = vec![commit_call(10, 20, 1, CommitReply::Stale(1))];
    assert!(matches!(
        history.check(),
        Err(Violation::NotLinearizable { .. })
    ));
    // The reply names a revision that was created only later.
    history.commits = vec![
        commit_call(10, 20, 0, CommitReply::Stale(2)),
        commit_call(30, 40, 1, committed_reply(2)),
    ];
    history.final_versions = final_versions_at(2);
    assert!(matches!(
        history.check(),
        Err(Violation::NotLinearizable { .. })
    ));
}

#[test]
fn commit_with_unknown_outcome_may_apply_late_or_never() {
    let mut history = empty_history();
    history.commits = vec![commit_call(10, 0, 1, CommitReply::Unknown)];
    history.check().unwrap();

    // The commit takes effect long after the client gave up, between two other replies.
    history
        .commits
        .push(commit_call(50, 60, 0, CommitReply::Stale(1)));
    history
        .commits
        .push(commit_call(70, 80, 0, CommitReply::Stale(2)));
    history.reads = vec![read_call(55, 56, 0, 1), read_call(75, 76, 0, 2)];
    history.final_versions = final_versions_at(2);
    let summary = history.check().unwrap();
    assert_eq!(
        (
            summary.unknown_outcome_commits,
            summary.applied_unacknowledged_commits
        ),
        (1, 1)
    );

    // It cannot take effect before it was sent.
    history.commits = vec![
        commit_call(10, 0, 1, CommitReply::Unknown),
        commit_call(1, 5, 0, CommitReply::Stale(2)),
    ];
    history.reads.clear();
    assert!(matches!(
        history.check(),
        Err(Violation::NotLinearizable { .. })
    ));
    // It cannot take effect twice.
    history.commits = vec![
        commit_call(10, 0, 1, CommitReply::Unknown),
        commit_call(20, 30, 0, CommitReply::Stale(2)),
        commit_call(40, 50, 0, CommitReply::Stale(3)),
    ];
    history.final_versions = final_versions_at(3);
    assert!(matches!(
        history.check(),
        Err(Violation::NotLinearizable { .. })
    ));
}

#[test]
fn observed_digest_decides_which_unknown_commit_was_applied() {
    let mut history = empty_history();
    let other = Commit {
        digest: 777,
        ..commit_call(35, 0, 1, CommitReply::Unknown)
    };
    history.commits = vec![
        commit_call(10, 0, 1, CommitReply::Unknown),
        other,
        commit_call(20, 30, 0, CommitReply::Stale(2)),
    ];
    history.final_versions = final_versions_at(2);
    assert_eq!(history.check().unwrap().applied_unacknowledged_commits, 1);
    // The commit sent after revision 2 was observed cannot have created it.
    for end in &mut history.final_versions {
        end.version.digest = 777;
    }
    assert!(matches!(
        history.check(),
        Err(Violation::NotLinearizable { .. })
    ));
}

#[test]
fn node_reads_may_be_stale_but_must_be_monotonic() {
    let mut history = empty_history();
    history.commits = vec![commit_call(10, 20, 1, committed_reply(2))];
    history.final_versions = final_versions_at(2);
    // Nodes may lag independently.
    history.reads = vec![read_call(30, 31, 0, 2), read_call(40, 41, 1, 1)];
    history.check().unwrap();
    // Overlapping reads may be answered in any order.
    history.reads = vec![read_call(30, 41, 0, 2), read_call(40, 50, 0, 1)];
    history.check().unwrap();
    history.reads = vec![
        read_call(30, 39, 0, 2),
        read_call(32, 50, 1, 1),
        read_call(40, 50, 0, 1),
    ];
    assert!(matches!(
        history.check(),
        Err(Violation::NonMonotonicRead { .. })
    ));
    // A new incarnation may start from an older committed revision.
    for read in &mut history.reads {
        read.source.incarnation = u16::from(read.invoked_at > Timestamp(39));
    }
    history.check().unwrap();
}

#[test]
fn read_of_an_unproposed_version_is_rejected() {
    let mut history = empty_history();
    history.commits = vec![commit_call(10, 20, 1, committed_reply(2))];
    history.final_versions = final_versions_at(2);
    history.reads = vec![read_call(5, 11, 0, 2)];
    history.check().unwrap();
    history.reads = vec![read_call(5, 9, 0, 2)];
    assert!(matches!(
        history.check(),
        Err(Violation::ReadBeforeProposal { .. })
    ));
    // A refused commit must never be read.
    history
        .commits
        .push(commit_call(30, 40, 1, CommitReply::Stale(2)));
    history.reads = vec![read_call(50, 60, 0, 3)];
    history.final_versions = final_versions_at(3);
    assert!(matches!(
        history.check(),
        Err(Violation::ReadNeverProposed { .. })
    ));
}

#[test]
fn nodes_with_different_final_revisions_are_rejected() {
    let mut history = empty_history();
    history.commits = vec![commit_call(10, 20, 1, committed_reply(2))];
    history.final_versions = vec![final_version(0, 2), final_version(1, 1)];
    assert!(matches!(
        history.check(),
        Err(Violation::LostRevision { node: 1, .. })
    ));
}

/// Checks that the search stays short, linearizable or not, when each revision has eight commits without a reply, as
/// after a leader crash.
#[test]
fn search_stays_fast_with_many_commits_of_unknown_outcome() {
    let mut history = empty_history();
    let mut now = 0;
    for revision in 1..=400 {
        for client in 0..8 {
            now += 1;
            history.commits.push(Commit {
                digest: 1_000_000 + now,
                ..commit_call(now, 0, revision, CommitReply::Unknown)
            });
            let met = commit_call(now, now + 8, 0, CommitReply::Stale(revision));
            history.commits.extend((client > 0).then_some(met));
        }
        // Exactly one of the eight was applied; the history does not show which.
        now += 10;
    }
    let newest = Version {
        revision: 401,
        digest: 1_000_000 + now - 10,
    };
    history.final_versions = vec![FinalVersion {
        node: 0,
        version: newest,
    }];
    history.check().unwrap();
    history
        .commits
        .push(commit_call(now, now + 1, 0, CommitReply::Stale(7)));
    assert!(matches!(
        history.check(),
        Err(Violation::NotLinearizable { .. })
    ));
}

/// An empty history that starts and ends at revision 1.
fn empty_history() -> History {
    History {
        initial_version: version_at(1),
        commits: Vec::new(),
        reads: Vec::new(),
        other_observed_versions: Vec::new(),
        final_versions: final_versions_at(1),
    }
}

fn committed_reply(revision: u64) -> CommitReply {
    CommitReply::Committed(revision)
}

/// Builds a commit whose digest is that of revision `base + 1`.
fn commit_call(
    invoked_at: u64,
    replied_at: u64,
    base_revision: u64,
    outcome: CommitReply,
) -> Commit {
    Commit {
        invoked_at: Timestamp(invoked_at),
        replied_at: Timestamp(replied_at),
        base_revision,
        digest: digest_for(base_revision + 1),
        outcome,
    }
}

fn read_call(invoked_at: u64, replied_at: u64, node: u8, revision: u64) -> Read {
    Read {
        invoked_at: Timestamp(invoked_at),
        replied_at: Timestamp(replied_at),
        source: ReadSource {
            node,
            incarnation: 0,
        },
        version: version_at(revision),
    }
}

fn final_versions_at(revision: u64) -> Vec<FinalVersion> {
    vec![final_version(0, revision), final_version(1, revision)]
}

fn final_version(node: u8, revision: u64) -> FinalVersion {
    FinalVersion {
        node,
        version: version_at(revision),
    }
}

fn version_at(revision: u64) -> Version {
    Version {
        revision,
        digest: digest_for(revision),
    }
}

fn digest_for(revision: u64) -> u64 {
    revision * 100
}
