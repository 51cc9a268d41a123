//! A partitioned member rejoins a cluster that continued without it.
//!
//! Members run on one thread with simulated time, disks and network.

use std::time::Duration;

use raft::Health;
use types::{Giid, MacAddr, NeighborRecord, NodeId};

use crate::disk_fixture::{DiskFixture, Topology};
use crate::support::{put_session, set_config_command};

/// The state generation of `node`, or `None` if its state group has no quorum.
fn state_generation(fixture: &DiskFixture, node: NodeId) -> Option<u64> {
    let status = fixture.cluster(node).state.status();
    (status.health == Health::Ok).then_some(status.log_generation)
}

#[tokio::test(start_paused = true)]
#[ignore = "full tier"]
async fn state_generation_is_unchanged_by_the_isolation_of_one_node() {
    for number in 0..10 {
        let mut fixture = DiskFixture::start_all(Topology::PairWithWitness, number).await;
        let (leader, other) = fixture.leader_and_follower().await;
        fixture
            .eventually("the state group", || {
                state_generation(&fixture, leader).is_some()
            })
            .await;
        let before = state_generation(&fixture, leader);
        for _ in 0..3 {
            fixture.isolate(other);
            tokio::time::sleep(Duration::from_secs(4 + number)).await;
            assert_eq!(state_generation(&fixture, other), None);
            fixture.reconnect(other);
            fixture
                .eventually("it is back", || state_generation(&fixture, other).is_some())
                .await;
            tokio::time::sleep(Duration::from_secs(3)).await;
            let now = [leader, other].map(|node| state_generation(&fixture, node));
            assert_eq!(now, [before, before], "{number}");
        }
    }
}

/// A node whose log lacks committed entries gets no vote from the witness, and reports which member has the newer log.
#[tokio::test(start_paused = true)]
async fn node_lacking_committed_entries_reports_the_member_that_is_ahead() {
    let mut fixture = DiskFixture::start_all(Topology::PairWithWitness, 1).await;
    let (leader, other) = fixture.leader_and_follower().await;
    fixture.crash(other);
    let control = fixture.cluster(leader).control.clone();
    let before = control.state().revision().0;
    let committed = control.propose(set_config_command(before, "without the other one"));
    committed.await.unwrap();

    fixture.crash(leader);
    fixture.restart(other).await;
    fixture
        .eventually("the witness to refuse it", || {
            fixture.cluster(other).control.member_with_newer_log() == Some(NodeId(3))
        })
        .await;
    assert_eq!(
        fixture.cluster(other).control.status().health,
        Health::NoQuorum
    );
    fixture.restart(leader).await;
    fixture
        .eventually("a quorum", || {
            let control = &fixture.cluster(other).control;
            control.status().health == Health::Ok && control.member_with_newer_log().is_none()
        })
        .await;
}

/// A partitioned pair has no quorum, but loses no state, so it needs no new state generation.
#[tokio::test(start_paused = true)]
async fn state_generation_of_a_pair_is_unchanged_by_a_partition() {
    for number in 0..10 {
        let mut fixture = DiskFixture::start_all(Topology::Pair, number).await;
        let both = [NodeId(1), NodeId(2)];
        fixture
            .eventually("the state group", || {
                both.iter()
                    .all(|node| state_generation(&fixture, *node).is_some())
            })
            .await;
        let before = state_generation(&fixture, NodeId(1));
        fixture.isolate(NodeId(2));
        tokio::time::sleep(Duration::from_secs(4 + number)).await;
        assert_eq!(
            both.map(|node| state_generation(&fixture, node)),
            [None, None]
        );
        fixture.reconnect(NodeId(2));
        tokio::time::sleep(Duration::from_secs(5)).await;
        let now = both.map(|node| state_generation(&fixture, node));
        assert_eq!(now, [before, before], "{number}");
    }
}

/// A node that kept its state republishes sessions and neighbours to a new state generation. Without the neighbours,
/// packets would wait for address resolution after a takeover.
#[tokio::test(start_paused = true)]
async fn sessions_and_neighbors_are_republished_to_a_new_state_generation() {
    let mut fixture = DiskFixture::start_all(Topology::Pair, 1).await;
    let [a, b] = [1, 2].map(NodeId);
    let known = |fixture: &DiskFixture, node| {
        let state = fixture.cluster(node).state.state();
        (state.session_count(), state.neighbors().collect::<Vec<_>>())
    };
    let neighbor = NeighborRecord {
        interface: Giid(1),
        ip: [192, 0, 2, 9].into(),
        mac: MacAddr([2, 0, 0, 0, 0, 9]),
    };
    let everything = (1, vec![neighbor]);
    let publishing = &fixture.cluster(a).state;
    publishing
        .queue_for_replication(vec![put_session(7, 1)], vec![neighbor])
        .unwrap();
    fixture
        .eventually("both know", || {
            [a, b]
                .iter()
                .all(|node| known(&fixture, *node) == everything)
        })
        .await;
    let before = state_generation(&fixture, a);
    fixture.crash(b);
    fixture.restart(b).await;
    fixture
        .eventually("a new state generation", || {
            state_generation(&fixture, b).is_some() && state_generation(&fixture, b) > before
        })
        .await;
    fixture
        .eventually("the restarted node has the state", || {
            known(&fixture, b) == everything
        })
        .await;
}
