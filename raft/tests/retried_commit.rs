//! Tests a retried commit whose first attempt is in an isolated leader's log, and whose base revision is outdated by
//! the time of the retry.

use std::pin::{Pin, pin};

use raft::ProposeError;
use raft_state::{ControlCommand, ControlOutcome};
use types::Revision;

use crate::disk_fixture::{DiskFixture, Topology};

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
