//! A witness with 100 ms of latency works as a normal member.

use std::time::Duration;

use raft::{GroupStatus, Health, RaftTiming};
use runtime::Clock;
use types::{Instant, NodeId};

use crate::memory::{A, B, MemoryCluster, W, eventually, virtual_time_runtime};
use crate::support::{put_session, set_config_command};

const WITNESS_RTT: Duration = Duration::from_millis(100);
/// How long the cluster is watched for unnecessary elections.
const STABLE_LEADER_OBSERVATION_TIME: Duration = Duration::from_secs(30);

async fn cluster_with_distant_witness() -> MemoryCluster {
    let mut trio = MemoryCluster::new();
    trio.timing = RaftTiming::default().with_rtt(WITNESS_RTT);
    trio.network.set_latency(W, WITNESS_RTT / 2);
    trio.start_and_wait_until_all_are_voters().await
}

fn group_statuses(trio: &MemoryCluster, id: NodeId) -> [GroupStatus; 2] {
    let cluster = trio.cluster(id);
    [cluster.control.status(), cluster.state.status()]
}

/// Asserts that for 30 s all `members` stay healthy, `leader` keeps its term, and every proposal commits. Returns the
/// longest configuration commit latency.
async fn max_commit_latency_while_stable(
    trio: &MemoryCluster,
    leader: NodeId,
    members: &[NodeId],
) -> Duration {
    let terms = group_statuses(trio, leader).map(|status| status.term);
    let clock = Clock::start();
    let (mut slowest, mut number) = (Duration::ZERO, 0);
    while clock.now() < Instant::START + STABLE_LEADER_OBSERVATION_TIME {
        for id in members {
            for (status, term) in group_statuses(trio, *id).into_iter().zip(terms) {
                assert_eq!(status.health, Health::Ok, "{} on {id}", status.group);
                assert_eq!(status.term, term, "{} on {id}", status.group);
                assert_eq!(status.leader, Some(leader), "{} on {id}", status.group);
            }
        }
        // Poll in virtual time, and commit about once per second.
        tokio::time::sleep(Duration::from_millis(20)).await;
        number += 1;
        if number % 50 != 0 {
            continue;
        }
        let cluster = trio.cluster(leader);
        let asked = clock.now();
        let base = cluster.control.state().revision().0;
        let committed = cluster
            .control
            .propose(set_config_command(base, "text"))
            .await;
        assert!(committed.is_ok(), "{committed:?}");
        slowest = slowest.max(clock.now() - asked);
        let session = put_session(u128::from(base), 1);
        assert!(
            cluster
                .state
                .queue_for_replication(vec![session], vec![])
                .is_ok()
        );
        let state = &cluster.state;
        eventually("the session is agreed on", || {
            state.queued_change_count() == 0
        })
        .await;
    }
    slowest
}

#[test]
fn commits_do_not_wait_for_a_distant_witness_while_both_nodes_are_up() {
    virtual_time_runtime().block_on(async {
        let trio = cluster_with_distant_witness().await;
        let slowest = max_commit_latency_while_stable(&trio, A, &[A, B, W]).await;
        assert!(slowest < WITNESS_RTT, "{slowest:?}");
    });
}

#[test]
fn leader_keeps_quorum_with_a_distant_witness_when_the_follower_fails() {
    virtual_time_runtime().block_on(async {
        let mut trio = cluster_with_distant_witness().await;
        let terms = group_statuses(&trio, A).map(|status| status.term);
        trio.kill(B).await;
        let slowest = max_commit_latency_while_stable(&trio, A, &[A, W]).await;
        // The first commit waits for the failed node: three heartbeats of 100 ms, plus the round trip.
        assert!(slowest < 6 * WITNESS_RTT, "{slowest:?}");
        assert_eq!(group_statuses(&trio, A).map(|status| status.term), terms);
        trio.start(B).await;
        trio.wait_until_all_vote().await;
        max_commit_latency_while_stable(&trio, A, &[A, B, W]).await;
    });
}

#[test]
fn follower_is_elected_by_a_distant_witness_when_the_leader_fails() {
    virtual_time_runtime().block_on(async {
        let mut trio = cluster_with_distant_witness().await;
        trio.kill(A).await;
        let clock = Clock::start();
        eventually("the other node leads", || {
            group_statuses(&trio, B)
                .iter()
                .all(|status| status.leader == Some(B) && status.health == Health::Ok)
        })
        .await;
        let took = clock.now() - Instant::START;
        // The control group is slower: its leader lease and its election timeout take one second each.
        assert!(took < Duration::from_secs(3), "{took:?}");
        // The state generation is unchanged, because the witness voted in time.
        assert_eq!(trio.cluster(B).state.status().log_generation, 1);
        eventually("the witness follows the new leader", || {
            group_statuses(&trio, W)
                .iter()
                .all(|status| status.leader == Some(B))
        })
        .await;
        max_commit_latency_while_stable(&trio, B, &[B, W]).await;
        trio.start(A).await;
        trio.wait_until_all_vote().await;
        max_commit_latency_while_stable(&trio, B, &[A, B, W]).await;
    });
}
