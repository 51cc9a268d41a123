//! Tests when a commit is retried, and which outcome it then reports.

use std::pin::{Pin, pin};
use std::time::Duration;

use raft::{ProposeError, RaftTiming};
use raft_state::{ControlCommand, ControlOutcome};
use types::Revision;

use crate::disk_fixture::{DiskFixture, Topology};
use crate::memory::{A, B, MemoryCluster, W};

type ProposeResult = Result<ControlOutcome, ProposeError>;

fn config_commit(base: Revision, text: &str) -> ControlCommand {
    ControlCommand::SetConfig {
        base,
        text: text.to_owned(),
        author: "test".to_owned(),
        at_unix_ms: 1,
    }
}

/// Awaits `what` while polling the `first` commit, and panics if that commit completes earlier.
async fn await_while_commit_is_pending<T>(
    first: &mut Pin<&mut impl Future<Output = ProposeResult>>,
    what: impl Future<Output = T>,
) -> T {
    tokio::select! {
        biased;
        result = first => panic!("{result:?}"),
        done = what => done,
    }
}

/// Returns the result of a commit that a later one overtakes after a leader change. With `reconnect_leader`, the former
/// leader is reconnected.
async fn result_of_superseded_commit(rng_seed: u64, reconnect_leader: bool) -> ProposeResult {
    let mut fixture = DiskFixture::start_all(Topology::PairWithWitness, rng_seed).await;
    let (leader, other) = fixture.leader_and_follower().await;
    let proposer = fixture.cluster(other).clone();
    let base = fixture.revision(other);
    let before = fixture.last_stored_index(leader);
    fixture.block_sending(leader);
    let mut first = pin!(proposer.control.propose(config_commit(base, "first")));
    let is_written = fixture.eventually("it is on the disk", || {
        fixture.last_stored_index(leader) > before
    });
    await_while_commit_is_pending(&mut first, is_written).await;
    fixture.isolate(leader);
    let leads = || fixture.cluster(other).control.status().leader == Some(other);
    await_while_commit_is_pending(&mut first, fixture.eventually("the other one leads", leads))
        .await;
    let second = proposer.control.propose(config_commit(base, "second"));
    let second = await_while_commit_is_pending(&mut first, second).await;
    assert!(
        matches!(second, Ok(ControlOutcome::ConfigSet { .. })),
        "{second:?}"
    );
    if reconnect_leader {
        fixture.reconnect(leader);
    }
    first.await
}

/// A retried commit's outcome is unknown while the isolated former leader has the first attempt in its log, and could
/// commit it by forcing quorum.
#[tokio::test(start_paused = true)]
async fn retried_commit_has_an_unknown_outcome_while_the_old_leader_is_unreachable() {
    for number in 1..6 {
        let result = result_of_superseded_commit(number, false).await;
        assert!(
            matches!(result, Err(ProposeError::Unknown { .. })),
            "{result:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn retried_commit_is_reported_stale_once_both_nodes_follow_one_leader() {
    for number in 1..6 {
        let result = result_of_superseded_commit(number, true).await;
        assert!(
            matches!(result, Ok(ControlOutcome::ConfigStale { .. })),
            "{result:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn large_commit_that_replicates_slowly_is_appended_once() {
    let rtt = Duration::from_millis(1_200);
    let mut trio = MemoryCluster::new();
    trio.timing = RaftTiming::default().with_rtt(rtt);
    let trio = trio.start_and_wait_until_all_are_voters().await;
    let leader = trio.cluster(A).control.status().leader.unwrap();
    for member in [A, B, W].into_iter().filter(|it| *it != leader) {
        trio.network.set_latency(member, rtt / 2);
    }
    let control = &trio.cluster(leader).control;
    let before = control.status().last_log_index;
    let commit = config_commit(control.state().revision(), &"#".repeat(1_000_000));
    let result = control.propose(commit).await;
    assert!(
        matches!(result, Ok(ControlOutcome::ConfigSet { .. })),
        "{result:?}"
    );
    tokio::time::sleep(rtt).await;
    assert_eq!(control.status().last_log_index, before + 1);
}
