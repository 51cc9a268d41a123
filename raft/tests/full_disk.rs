//! A member with a full disk does not block a quorum of the others, and resumes automatically.
//!
//! Members run on one thread with simulated time, disks and network.

use std::time::Duration;

use raft::test_support::StoreKey;
use raft::{ForceQuorumError, Health, ProposeError, ReplicationLimits};
use raft_state::{ControlCommand, ControlOutcome, ForcedQuorumReason};
use runtime::Clock;
use types::{NodeId, Revision};

use crate::disk_fixture::{DiskFixture, Topology};

/// The time limit for a commit while the control group has a working quorum.
const COMMIT_TIMEOUT: Duration = Duration::from_millis(500);
/// Upper bound for a change of leader: the longest election timeout plus the longest election.
const MAX_ELECTION_TIME: Duration = Duration::from_millis(2_500);
/// A delay long enough for every Raft timeout in the test cluster to expire.
const TIME_FOR_ALL_TIMEOUTS_TO_EXPIRE: Duration = Duration::from_secs(20);

/// Commits a configuration through `node`, based on its current revision. Returns the new revision.
async fn commit_config(fixture: &DiskFixture, node: NodeId) -> Result<Revision, ProposeError> {
    let control = &fixture.cluster(node).control;
    let command = ControlCommand::SetConfig {
        base: control.state().revision(),
        text: "router r {}".to_owned(),
        author: "test".to_owned(),
        at_unix_ms: 1,
    };
    let outcome = control.propose(command).await?;
    let ControlOutcome::ConfigSet { revision } = outcome else {
        panic!("{outcome:?}");
    };
    Ok(revision)
}

/// Makes `count` commits through `node`, and asserts that each completes promptly with a higher revision.
async fn assert_commits_succeed(fixture: &DiskFixture, node: NodeId, count: u64) {
    for _ in 0..count {
        let newest = fixture.newest_revision();
        fixture
            .eventually("the node has the newest revision", || {
                fixture.revision(node) == newest
            })
            .await;
        let before = fixture.revision(node);
        let committed = tokio::time::timeout(COMMIT_TIMEOUT, commit_config(fixture, node)).await;
        assert!(committed.unwrap().unwrap() > before);
    }
}

#[tokio::test(start_paused = true)]
async fn follower_with_a_full_disk_does_not_block_commits_and_catches_up() {
    let fixture = DiskFixture::start_all(Topology::PairWithWitness, 1).await;
    let (leader, full) = fixture.leader_and_follower().await;
    assert_commits_succeed(&fixture, full, 3).await;
    fixture.fill_disk(full);
    assert_commits_succeed(&fixture, leader, 5).await;
    // The follower still applies the entries it receives, so it can propose.
    assert_commits_succeed(&fixture, full, 1).await;
    assert_commits_succeed(&fixture, leader, 30).await;

    tokio::time::sleep(TIME_FOR_ALL_TIMEOUTS_TO_EXPIRE).await;
    let of_leader = fixture.cluster(leader).control.status();
    assert_eq!(
        (of_leader.health, of_leader.leader),
        (Health::Ok, Some(leader))
    );
    // Entries that are not on its disk do not count as replicated.
    let held = fixture.last_stored_index(full);
    assert!(held + 36 <= of_leader.last_log_index, "{held}");
    let matched = |node| {
        let of_leader = fixture.cluster(leader).control.status();
        of_leader.member(node).unwrap().match_index
    };
    assert!(matched(full).unwrap() <= held);
    let storage = fixture.cluster(full).control.storage_health();
    assert!(storage.blocked_write.unwrap().error.contains("no room"));
    // It cannot acknowledge entries, but sees that the others commit without it.
    let of_full = fixture.cluster(full).control.status();
    assert_eq!((of_full.health, of_full.leader), (Health::Ok, Some(leader)));
    assert_eq!(
        of_full.last_log_index, of_leader.applied_index,
        "the follower reports the leader's last index"
    );
    assert!(
        of_full.applied_index < of_full.last_log_index,
        "{}",
        of_full.applied_index
    );

    fixture.restore_free_space(full);
    fixture
        .eventually("everything is on the disk", || {
            let last = fixture.cluster(leader).control.status().last_log_index;
            fixture.last_stored_index(full) == last && matched(full) == Some(last)
        })
        .await;
    assert_eq!(fixture.revision(leader), Revision(39));
    assert_eq!(
        fixture.cluster(full).control.storage_health().blocked_write,
        None
    );
    assert_commits_succeed(&fixture, full, 3).await;
    assert_commits_succeed(&fixture, leader, 3).await;
}

#[tokio::test(start_paused = true)]
async fn leader_with_a_full_disk_is_replaced_once_its_write_queue_fills() {
    let fixture = DiskFixture::start_all(Topology::PairWithWitness, 2).await;
    let (full, other) = fixture.leader_and_follower().await;
    fixture.fill_disk(full);
    assert_commits_succeed(&fixture, full, 50).await;
    assert_commits_succeed(&fixture, other, 50).await;
    assert_eq!(fixture.cluster(full).control.status().leader, Some(full));

    // The leader's write queue fills. Proposers get accurate results and no commit is lost: each is based on the
    // previous one.
    let mut acknowledged = fixture.revision(other);
    let mut longest = Duration::ZERO;
    for _ in 0..1_000 {
        // A follower applies its commit shortly after the leader has replied.
        fixture
            .eventually("the node has applied the acknowledged revision", || {
                fixture.revision(other) >= acknowledged
            })
            .await;
        let clock = Clock::start();
        match commit_config(&fixture, other).await {
            Ok(revision) => {
                assert!(revision > acknowledged);
                acknowledged = revision;
                longest = longest.max(clock.now() - types::Instant::START);
            }
            Err(ProposeError::Unknown { .. } | ProposeError::NoLeader { .. }) => {}
            Err(error) => panic!("{error}"),
        }
    }
    let status = fixture.cluster(other).control.status();
    assert_eq!((status.health, status.leader), (Health::Ok, Some(other)));
    assert!(fixture.revision(other) >= acknowledged);
    println!("the longest commit took {longest:?}, revision {acknowledged}");
    assert!(acknowledged >= Revision(1_050), "{acknowledged}");
    assert!(longest <= MAX_ELECTION_TIME, "{longest:?}");
    // The former leader is blocked on writing a vote or an entry, and has no leader.
    let status = fixture.cluster(full).control.status();
    assert_eq!(status.health, Health::NoQuorum);

    fixture.restore_free_space(full);
    fixture
        .eventually("it has caught up", || {
            fixture.revision(full) == fixture.revision(other)
                && fixture.cluster(full).control.status().health == Health::Ok
        })
        .await;
    assert_commits_succeed(&fixture, full, 3).await;
    assert_commits_succeed(&fixture, other, 3).await;
}

#[tokio::test(start_paused = true)]
async fn no_vote_is_granted_before_it_is_written_to_disk() {
    let mut fixture = DiskFixture::start_all(Topology::PairWithWitness, 3).await;
    let (leader, full) = fixture.leader_and_follower().await;
    assert_commits_succeed(&fixture, full, 5).await;
    let before = fixture.stored_value(full, StoreKey::Vote);
    fixture.fill_disk(full);
    fixture.crash(leader);

    // With only the witness left, the quorum needs this node's own vote.
    fixture
        .eventually("the leader is given up", || {
            let ids = [full, DiskFixture::WITNESS];
            let leaders = ids.map(|id| fixture.cluster(id).control.status().leader);
            leaders == [None, None]
        })
        .await;
    for _ in 0..20 {
        tokio::time::sleep(TIME_FOR_ALL_TIMEOUTS_TO_EXPIRE / 20).await;
        let status = fixture.cluster(full).control.status();
        assert_eq!(status.leader, None);
        let witness = fixture.cluster(DiskFixture::WITNESS).control.status();
        assert_eq!(witness.leader, None);
    }
    assert_eq!(fixture.stored_value(full, StoreKey::Vote), before);
    let refused = commit_config(&fixture, full).await.unwrap_err();
    assert!(matches!(
        refused,
        ProposeError::NoLeader { .. } | ProposeError::Unknown { .. }
    ));
    assert_eq!(fixture.revision(full), Revision(5));

    fixture.restore_free_space(full);
    fixture
        .eventually("it leads", || {
            fixture.cluster(full).control.status().leader == Some(full)
        })
        .await;
    assert_ne!(fixture.stored_value(full, StoreKey::Vote), before);
    assert_commits_succeed(&fixture, full, 3).await;
}

#[tokio::test(start_paused = true)]
async fn witness_with_a_full_disk_matters_only_when_its_vote_is_needed() {
    let mut fixture = DiskFixture::start_all(Topology::PairWithWitness, 4).await;
    let (leader, other) = fixture.leader_and_follower().await;
    fixture.fill_disk(DiskFixture::WITNESS);
    assert_commits_succeed(&fixture, leader, 5).await;
    assert_commits_succeed(&fixture, other, 5).await;
    fixture.crash(leader);
    tokio::time::sleep(TIME_FOR_ALL_TIMEOUTS_TO_EXPIRE).await;
    assert_eq!(fixture.cluster(other).control.status().leader, None);
    fixture.restore_free_space(DiskFixture::WITNESS);
    fixture
        .eventually("the other node leads", || {
            fixture.cluster(other).control.status().leader == Some(other)
        })
        .await;
    assert_eq!(fixture.revision(other), Revision(10));
    assert_commits_succeed(&fixture, other, 3).await;
}

#[tokio::test(start_paused = true)]
async fn pair_without_a_witness_stalls_on_one_full_disk_and_resumes_when_space_is_freed() {
    for leads in [true, false] {
        let fixture = DiskFixture::start_all(Topology::Pair, 5).await;
        let (leader, other) = fixture.leader_and_follower().await;
        let full = if leads { leader } else { other };
        assert_commits_succeed(&fixture, leader, 3).await;
        fixture.fill_disk(full);
        for node in [leader, other] {
            let error = commit_config(&fixture, node).await.unwrap_err();
            assert!(matches!(
                error,
                ProposeError::Unknown { .. } | ProposeError::NoLeader { .. }
            ));
            assert_eq!(fixture.revision(node), Revision(3));
        }
        tokio::time::sleep(TIME_FOR_ALL_TIMEOUTS_TO_EXPIRE).await;
        let health = |node| fixture.cluster(node).control.status().health;
        assert_eq!(
            [leader, other].map(health),
            [Health::NoQuorum, Health::NoQuorum]
        );
        fixture.restore_free_space(full);
        // A proposal with an unknown outcome may commit now, but only once.
        fixture
            .eventually("both agree", || {
                let both = [leader, other].map(|node| fixture.revision(node));
                let status = fixture.cluster(other).control.status();
                both[0] == both[1]
                    && status.health == Health::Ok
                    && status.applied_index == status.last_log_index
            })
            .await;
        assert!(fixture.revision(other) <= Revision(4));
        tokio::time::sleep(TIME_FOR_ALL_TIMEOUTS_TO_EXPIRE).await;
        assert_commits_succeed(&fixture, leader, 3).await;
        assert_commits_succeed(&fixture, other, 3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn force_quorum_is_refused_on_a_full_disk() {
    let mut fixture = DiskFixture::start_all(Topology::Pair, 6).await;
    let (leader, full) = fixture.leader_and_follower().await;
    assert_commits_succeed(&fixture, leader, 3).await;
    fixture.fill_disk(full);
    fixture.crash(leader);
    tokio::time::sleep(TIME_FOR_ALL_TIMEOUTS_TO_EXPIRE).await;
    let control = &fixture.cluster(full).control;
    let force_quorum = || control.force_quorum(ForcedQuorumReason::Operator, "test".to_owned());
    // No write has failed yet, because none is needed before an election.
    let refused = tokio::time::timeout(COMMIT_TIMEOUT, force_quorum())
        .await
        .unwrap();
    assert!(
        matches!(&refused, Err(ForceQuorumError::Stopped(why)) if why.contains("no room")),
        "{refused:?}"
    );
    fixture.restore_free_space(full);
    fixture
        .eventually("there is room", || {
            control
                .storage_health()
                .fault(types::Instant::START)
                .is_none()
        })
        .await;
    force_quorum().await.unwrap();
    fixture
        .eventually("it leads", || control.status().leader == Some(full))
        .await;
    assert_eq!(control.state().revision(), Revision(3));
    assert_commits_succeed(&fixture, full, 3).await;
}

/// A forced quorum is refused if the disk cannot hold the whole state. If it waited for space, it could run long after
/// the peer has returned.
#[tokio::test(start_paused = true)]
async fn force_quorum_is_refused_without_space_for_the_whole_state() {
    let mut fixture = DiskFixture::start_all(Topology::Pair, 7).await;
    let (leader, full) = fixture.leader_and_follower().await;
    assert_commits_succeed(&fixture, leader, 3).await;
    fixture.crash(leader);
    fixture.set_free_bytes(full, 100);
    tokio::time::sleep(TIME_FOR_ALL_TIMEOUTS_TO_EXPIRE).await;
    let control = &fixture.cluster(full).control;
    let force_quorum = || control.force_quorum(ForcedQuorumReason::Operator, "test".to_owned());
    let refused = tokio::time::timeout(COMMIT_TIMEOUT, force_quorum())
        .await
        .unwrap();
    assert!(
        matches!(&refused, Err(ForceQuorumError::Stopped(why)) if why.contains("no room")),
        "{refused:?}"
    );
    assert_eq!(control.status().health, Health::NoQuorum, "it runs on");
}

/// Entries that commit while the leader's disk is full are missing on that node after a power loss. If the node then
/// forces quorum, those commits are saved as candidate configurations for an operator's review.
#[tokio::test(start_paused = true)]
async fn commits_a_leader_missed_on_a_full_disk_become_candidate_configs_if_it_forces_quorum() {
    let limits = ReplicationLimits {
        log_entries_between_snapshots: 8,
        ..ReplicationLimits::default()
    };
    let mut fixture =
        DiskFixture::start_all_with_limits(Topology::PairWithWitness, limits, 8).await;
    let (full, other) = fixture.leader_and_follower().await;
    assert_commits_succeed(&fixture, full, 3).await;
    tokio::time::sleep(TIME_FOR_ALL_TIMEOUTS_TO_EXPIRE).await;
    fixture.fill_disk(full);
    assert_commits_succeed(&fixture, full, 4).await;
    fixture
        .eventually("the other node knows", || {
            fixture.revision(other) == Revision(7)
        })
        .await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    fixture.crash(full);
    fixture
        .eventually("the other node leads", || {
            fixture.cluster(other).control.status().leader == Some(other)
        })
        .await;
    assert_commits_succeed(&fixture, other, 100).await;

    fixture.crash(other);
    fixture.crash(DiskFixture::WITNESS);
    fixture.restart(full).await;
    let control = &fixture.cluster(full).control;
    fixture
        .eventually("the node has no quorum", || {
            control.status().health == Health::NoQuorum
        })
        .await;
    assert_eq!(fixture.revision(full), Revision(3));
    let force_quorum = control.force_quorum(ForcedQuorumReason::Operator, "test".to_owned());
    force_quorum.await.unwrap();
    fixture.restart(other).await;
    let kept = || {
        let state = fixture.cluster(full).control.state();
        let candidates = state.candidates().iter();
        let revisions = candidates.map(|(_, candidate)| candidate.record.revision.0);
        revisions.collect::<std::collections::BTreeSet<_>>()
    };
    // The number of candidates is limited, and the oldest are transferred first.
    fixture
        .eventually("candidates", || kept().is_superset(&(4..8).collect()))
        .await;
}
