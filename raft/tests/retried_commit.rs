//! A commit's first attempt is in an isolated leader's log, and its retry is stale.

use std::pin::{Pin, pin};

use raft::ProposeError;
use raft_state::{ControlCommand, ControlOutcome};
use types::Revision;

use crate::disk_fixture::{DiskFixture, Topology};

type Told = Result<ControlOutcome, ProposeError>;

fn on(base: Revision, text: &str) -> ControlCommand {
    ControlCommand::SetConfig {
        base,
        text: text.to_owned(),
        author: "test".to_owned(),
        at_unix_ms: 1,
    }
}

/// Waits for `what` while the commit is under way.
async fn meanwhile<T>(
    first: &mut Pin<&mut impl Future<Output = Told>>,
    what: impl Future<Output = T>,
) -> T {
    tokio::select! {
        biased;
        told = first => panic!("{told:?}"),
        done = what => done,
    }
}

/// What is told about a commit that another one was quicker than; the former leader is there again if it `returns`.
async fn told(number: u64, returns: bool) -> Told {
    let mut room = DiskFixture::of(Topology::PairWitness, number).await;
    let (leader, other) = room.leader_and_other().await;
    let asker = room.cluster(other).clone();
    let base = room.revision(other);
    let before = room.last_on_disk(leader);
    room.mute(leader);
    let mut first = pin!(asker.control.propose(on(base, "first")));
    let is_written = room.eventually("it is on the disk", || room.last_on_disk(leader) > before);
    meanwhile(&mut first, is_written).await;
    room.cut(leader);
    let leads = || room.cluster(other).control.status().leader == Some(other);
    meanwhile(&mut first, room.eventually("the other one leads", leads)).await;
    let second = asker.control.propose(on(base, "second"));
    let second = meanwhile(&mut first, second).await;
    assert!(
        matches!(second, Ok(ControlOutcome::ConfigSet { .. })),
        "{second:?}"
    );
    if returns {
        room.mend(leader);
    }
    first.await
}

/// That node may go on alone, and then with it.
#[tokio::test(start_paused = true)]
async fn nobody_is_told_what_a_silent_node_may_undo() {
    for number in 1..6 {
        let told = told(number, false).await;
        assert!(
            matches!(told, Err(ProposeError::Unknown { .. })),
            "{told:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn once_both_nodes_follow_one_leader_it_is_certain() {
    for number in 1..6 {
        let told = told(number, true).await;
        assert!(
            matches!(told, Ok(ControlOutcome::ConfigStale { .. })),
            "{told:?}"
        );
    }
}
