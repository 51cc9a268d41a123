//! A partitioned member rejoins a cluster that continued without it.
//!
//! Members run on one thread with simulated time, disks and network.

use std::time::Duration;

use raft::Health;
use types::{Giid, MacAddr, NeighborRecord, NodeId};

use crate::disk_fixture::{DiskFixture, Topology};
use crate::support::{put, set_config};

/// Generation of the state group, where it has a quorum.
fn generation(room: &DiskFixture, node: NodeId) -> Option<u64> {
    let status = room.cluster(node).state.status();
    (status.health == Health::Ok).then_some(status.generation)
}

#[tokio::test(start_paused = true)]
async fn the_state_group_outlives_a_member_that_was_cut_off() {
    for number in 0..10 {
        let mut room = DiskFixture::of(Topology::PairWitness, number).await;
        let (leader, other) = room.leader_and_other().await;
        room.eventually("the state group", || generation(&room, leader).is_some())
            .await;
        let before = generation(&room, leader);
        for _ in 0..3 {
            room.cut(other);
            tokio::time::sleep(Duration::from_secs(4 + number)).await;
            assert_eq!(generation(&room, other), None);
            room.mend(other);
            room.eventually("it is back", || generation(&room, other).is_some())
                .await;
            tokio::time::sleep(Duration::from_secs(3)).await;
            let now = [leader, other].map(|node| generation(&room, node));
            assert_eq!(now, [before, before], "{number}");
        }
    }
}

/// It has enough votes with the witness and gets none: operators have to be told why.
#[tokio::test(start_paused = true)]
async fn who_lacks_what_was_agreed_on_knows_who_knows_of_it() {
    let mut room = DiskFixture::of(Topology::PairWitness, 1).await;
    let (leader, other) = room.leader_and_other().await;
    room.crash(other);
    let control = room.cluster(leader).control.clone();
    let before = control.state().revision().0;
    let committed = control.propose(set_config(before, "without the other one"));
    committed.await.unwrap();

    room.crash(leader);
    room.restart(other).await;
    room.eventually("the witness to refuse it", || {
        room.cluster(other).control.knows_more() == Some(NodeId(3))
    })
    .await;
    assert_eq!(
        room.cluster(other).control.status().health,
        Health::NoQuorum
    );
    room.restart(leader).await;
    room.eventually("a quorum", || {
        let control = &room.cluster(other).control;
        control.status().health == Health::Ok && control.knows_more().is_none()
    })
    .await;
}

/// A pair has no quorum while it is cut in two. Nothing was lost, so nothing begins anew.
#[tokio::test(start_paused = true)]
async fn the_state_group_of_a_pair_outlives_a_cut() {
    for number in 0..10 {
        let mut room = DiskFixture::of(Topology::Pair, number).await;
        let both = [NodeId(1), NodeId(2)];
        room.eventually("the state group", || {
            both.iter().all(|node| generation(&room, *node).is_some())
        })
        .await;
        let before = generation(&room, NodeId(1));
        room.cut(NodeId(2));
        tokio::time::sleep(Duration::from_secs(4 + number)).await;
        assert_eq!(both.map(|node| generation(&room, node)), [None, None]);
        room.mend(NodeId(2));
        tokio::time::sleep(Duration::from_secs(5)).await;
        let now = both.map(|node| generation(&room, node));
        assert_eq!(now, [before, before], "{number}");
    }
}

/// The group in memory begins anew when too few remember it. Who does tells the others everything: an address that is not
/// known after a takeover is asked for while packets wait.
#[tokio::test(start_paused = true)]
async fn a_new_generation_is_told_sessions_and_neighbors() {
    let mut room = DiskFixture::of(Topology::Pair, 1).await;
    let [a, b] = [1, 2].map(NodeId);
    let known = |room: &DiskFixture, node| {
        let state = room.cluster(node).state.state();
        (state.session_count(), state.neighbors().collect::<Vec<_>>())
    };
    let neighbor = NeighborRecord {
        interface: Giid(1),
        ip: [192, 0, 2, 9].into(),
        mac: MacAddr([2, 0, 0, 0, 0, 9]),
    };
    let everything = (1, vec![neighbor]);
    let publishing = &room.cluster(a).state;
    publishing.publish(vec![put(7, 1)], vec![neighbor]).unwrap();
    room.eventually("both know", || {
        [a, b].iter().all(|node| known(&room, *node) == everything)
    })
    .await;
    let before = generation(&room, a);
    room.crash(b);
    room.restart(b).await;
    room.eventually("it begins anew", || {
        generation(&room, b).is_some() && generation(&room, b) > before
    })
    .await;
    room.eventually("it is told", || known(&room, b) == everything)
        .await;
}
