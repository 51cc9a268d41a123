//! Tests quiet mode: idle Raft groups send heartbeats once per second, and return to the ordinary timers soon enough
//! after a fault. The tests measure virtual time.

use std::time::Duration;

use raft::test_support::are_groups_idle;
use raft::{GroupStatus, GroupTiming, Health, MAX_PEER_FAILURE_DETECTION_TIME};
use raft_state::ControlOutcome;
use runtime::Clock;
use tokio::time::sleep;
use types::NodeId;

use crate::memory::{A, B, MemoryCluster, W, eventually};
use crate::support::{self, LoopbackCluster, put_session, set_config_command};

const SECOND: Duration = Duration::from_secs(1);
/// The delays between a quiet Raft leader's last heartbeat and an injected fault, in milliseconds.
const HEARTBEAT_TO_FAULT_DELAYS_MS: [u64; 4] = [10, 330, 660, 990];

/// Starts a cluster whose Raft groups are led by `A` and are idle, with slow heartbeats. The function returns
/// `phase_ms` milliseconds after a heartbeat.
async fn idle_cluster(phase_ms: u64) -> MemoryCluster {
    let trio = MemoryCluster::new()
        .start_and_wait_until_all_are_voters()
        .await;
    for node in [A, B] {
        trio.cluster(node).set_peer_alive(true);
    }
    wait_until_groups_are_idle(&trio).await;
    sleep(2 * SECOND + Duration::from_millis(phase_ms)).await;
    assert_eq!(group_statuses(&trio, B).map(|it| it.leader), [Some(A); 2]);
    trio
}

async fn wait_until_groups_are_idle(trio: &MemoryCluster) {
    let all_quiet = || {
        [A, B, W]
            .iter()
            .all(|id| are_groups_idle(trio.cluster(*id)))
    };
    eventually("all members are quiet", all_quiet).await;
}

fn group_statuses(trio: &MemoryCluster, id: NodeId) -> [GroupStatus; 2] {
    let cluster = trio.cluster(id);
    [cluster.control.status(), cluster.state.status()]
}

/// Asserts that `members` see the same healthy leaders and terms for four seconds.
async fn assert_leaders_stay_unchanged(trio: &MemoryCluster, members: &[NodeId]) {
    let view = |id| group_statuses(trio, id).map(|it| (it.health, it.leader, it.term));
    let before = view(A);
    assert_eq!(before.clone().map(|it| it.1), [Some(A); 2]);
    for _ in 0..200 {
        sleep(Duration::from_millis(20)).await;
        for id in members {
            assert_eq!(view(*id), before, "member {id}");
        }
    }
}

/// The number of requests that `from` sends to `to` in four seconds.
async fn count_requests_sent(trio: &MemoryCluster, from: NodeId, to: NodeId) -> usize {
    trio.network.start_recording();
    trio.network.clear_recording();
    assert_leaders_stay_unchanged(trio, &[A, B, W]).await;
    let recorded = trio.network.recorded_messages().into_iter();
    recorded.filter(|it| (it.0, it.1) == (from, to)).count()
}

/// The longest time for an election with the ordinary timers, plus the test's polling delay.
fn max_election_time(timing: GroupTiming) -> Duration {
    2 * timing.election_max + Duration::from_millis(20)
}

#[tokio::test(start_paused = true)]
async fn idle_leader_sends_one_heartbeat_per_group_and_one_hello_a_second() {
    let trio = idle_cluster(10).await;
    let changes = trio.cluster(B).control.status_changes();
    for (from, to, most) in [(A, B, 12), (A, W, 12), (B, A, 4), (W, A, 4)] {
        let sent = count_requests_sent(&trio, from, to).await;
        assert!((3..=most).contains(&sent), "{from} to {to}: {sent}");
    }
    assert_eq!(changes.has_changed(), Ok(false));
}

#[tokio::test(start_paused = true)]
async fn raft_heartbeats_slow_down_only_if_both_nodes_have_a_failure_detector() {
    for node in [A, B] {
        let trio = MemoryCluster::new()
            .start_and_wait_until_all_are_voters()
            .await;
        trio.cluster(node).set_peer_alive(true);
        sleep(5 * SECOND).await;
        let sent = count_requests_sent(&trio, A, B).await;
        assert!(sent > 110, "only {node} has a detector: {sent}");
    }
}

#[tokio::test(start_paused = true)]
async fn failed_leader_of_an_idle_group_is_replaced_within_the_election_timeout() {
    for phase_ms in HEARTBEAT_TO_FAULT_DELAYS_MS {
        let mut trio = idle_cluster(phase_ms).await;
        let changes = trio.cluster(B).state.status_changes();
        let clock = Clock::start();
        let lost_at = clock.now();
        trio.kill(A).await;
        sleep(MAX_PEER_FAILURE_DETECTION_TIME).await;
        trio.cluster(B).set_peer_alive(false);
        for (group, timing) in [(1, trio.timing.state), (0, trio.timing.control)] {
            eventually("B leads", || {
                group_statuses(&trio, B)[group].leader == Some(B)
            })
            .await;
            let took = clock.now() - lost_at;
            assert!(took <= max_election_time(timing), "{phase_ms}: {took:?}");
        }
        assert_eq!(changes.has_changed(), Ok(true));
    }
}

#[tokio::test(start_paused = true)]
async fn leader_failure_missed_by_the_failure_detector_still_causes_an_election() {
    for phase_ms in HEARTBEAT_TO_FAULT_DELAYS_MS {
        let mut trio = idle_cluster(phase_ms).await;
        trio.kill(A).await;
        sleep(SECOND + max_election_time(trio.timing.control)).await;
        assert_eq!(group_statuses(&trio, B).map(|it| it.leader), [Some(B); 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn isolated_member_of_an_idle_group_reports_no_quorum_within_two_election_timeouts() {
    for phase_ms in HEARTBEAT_TO_FAULT_DELAYS_MS {
        let trio = idle_cluster(phase_ms).await;
        trio.network.partition(&[[A, B], [A, W], [B, W]]);
        sleep(MAX_PEER_FAILURE_DETECTION_TIME).await;
        for node in [A, B] {
            trio.cluster(node).set_peer_alive(false);
        }
        let mut waited = MAX_PEER_FAILURE_DETECTION_TIME;
        for (group, timing) in [(1, trio.timing.state), (0, trio.timing.control)] {
            sleep((2 * timing.election_max).saturating_sub(waited)).await;
            waited = 2 * timing.election_max;
            for node in [A, B] {
                assert_eq!(group_statuses(&trio, node)[group].health, Health::NoQuorum);
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn false_peer_failure_report_causes_no_election() {
    for phase_ms in HEARTBEAT_TO_FAULT_DELAYS_MS {
        for (node, recovers) in [(A, false), (A, true), (B, false), (B, true)] {
            let trio = idle_cluster(phase_ms).await;
            trio.cluster(node).set_peer_alive(false);
            trio.cluster(node).set_peer_alive(recovers);
            assert_leaders_stay_unchanged(&trio, &[A, B, W]).await;
            assert_eq!(are_groups_idle(trio.cluster(A)), recovers);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn idle_group_keeps_its_leader_when_the_ha_link_fails() {
    for phase_ms in HEARTBEAT_TO_FAULT_DELAYS_MS {
        let trio = idle_cluster(phase_ms).await;
        trio.network.partition(&[[A, B]]);
        sleep(MAX_PEER_FAILURE_DETECTION_TIME).await;
        for node in [A, B] {
            trio.cluster(node).set_peer_alive(false);
        }
        assert_leaders_stay_unchanged(&trio, &[A, W]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn witness_failure_restores_fast_raft_heartbeats_and_is_reported() {
    let mut trio = idle_cluster(10).await;
    let changes = trio.cluster(B).control.status_changes();
    trio.kill(W).await;
    sleep(Duration::from_millis(2_100)).await;
    assert_eq!(changes.has_changed(), Ok(true));
    assert_leaders_stay_unchanged(&trio, &[A, B]).await;
    assert!(!are_groups_idle(trio.cluster(A)) && !are_groups_idle(trio.cluster(B)));
}

#[tokio::test(start_paused = true)]
async fn write_to_an_idle_raft_group_succeeds_at_the_first_attempt() {
    for node in [A, B] {
        // The leases of both groups have expired.
        let trio = idle_cluster(900).await;
        let (cluster, clock) = (trio.cluster(node), Clock::start());
        let started = clock.now();
        let outcome = cluster
            .control
            .propose(set_config_command(0, "first"))
            .await;
        assert!(matches!(outcome, Ok(ControlOutcome::ConfigSet { .. })));
        // A second attempt would start 10 ms later.
        assert!(clock.now() - started < Duration::from_millis(10));
        let sessions = vec![put_session(1, 1)];
        cluster
            .state
            .queue_for_replication(sessions, vec![])
            .unwrap();
        sleep(trio.timing.session_batch_delay + Duration::from_millis(9)).await;
        assert_eq!(trio.cluster(B).state.state().session_count(), 1);
        assert_leaders_stay_unchanged(&trio, &[A, B, W]).await;
        wait_until_groups_are_idle(&trio).await;
    }
}

#[tokio::test(start_paused = true)]
async fn status_message_reaches_an_idle_peer_within_one_hello_interval() {
    let trio = idle_cluster(10).await;
    let mut changes = trio.cluster(B).state.status_changes();
    for number in 0..8 {
        changes.mark_unchanged();
        trio.cluster(A)
            .state
            .set_status_message_for_peer(vec![number]);
        sleep(Duration::from_millis(310)).await;
        let (message, _) = trio.cluster(B).state.last_status_message_from(A).unwrap();
        assert_eq!(
            (&*message, changes.has_changed()),
            (&[number][..], Ok(true))
        );
        sleep(Duration::from_millis(130) * u32::from(number)).await;
    }
    assert!(trio.cluster(W).state.last_status_message_from(A).is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_grpc_cluster_commits_before_and_after_a_node_stops() {
    let mut lab = LoopbackCluster::started_pair_with_witness().await;
    for node in [A, B] {
        lab.cluster(node).set_peer_alive(true);
    }
    support::eventually("B is quiet", || are_groups_idle(lab.cluster(B))).await;
    lab.commit(B, 0, "while quiet").await;
    support::eventually("B is quiet again", || are_groups_idle(lab.cluster(B))).await;
    lab.stop(A).await;
    lab.cluster(B).set_peer_alive(false);
    lab.commit(B, 1, "without A").await;
}
