//! A node forces quorum again after a restore, creating two cluster generations with the same number and bootstrap
//! node.

use raft_state::ClusterGeneration;

use crate::support::backup::Backup;
use crate::support::{A, B, LoopbackCluster, eventually};

/// Makes node A force quorum twice from the same backup. All members join the first resulting cluster generation; only
/// A runs in the second. Returns both.
async fn force_quorum_twice_from_one_backup(
    mut lab: LoopbackCluster,
) -> (LoopbackCluster, [ClusterGeneration; 2]) {
    lab.start_all().await;
    let everybody = lab.member_ids();
    lab.wait_for_voters(&everybody).await;
    lab.commit(A, 0, "in the backup").await;
    lab.stop_all().await;
    let old = Backup::take(lab.data_dir(A));

    lab.start(A).await;
    let first = lab.force_quorum(A).await;
    start_all_except_node_a(&mut lab).await;
    lab.wait_for_voters(&everybody).await;
    lab.commit(A, 1, "acknowledged by everybody").await;
    lab.stop_all().await;

    old.restore();
    // Incarnation numbers follow the clock, but rapid restarts run ahead of it.
    lab.advance_incarnation(A, 100);
    lab.start(A).await;
    let second = lab.force_quorum(A).await;
    lab.commit(A, 1, "acknowledged by A alone").await;
    (lab, [first, second])
}

async fn start_all_except_node_a(lab: &mut LoopbackCluster) {
    for member in lab.member_ids().into_iter().filter(|member| *member != A) {
        lab.start(member).await;
    }
}

/// Waits until all members vote in `cluster_generation`, with `runs` as the running configuration and `kept` as the
/// only candidate.
async fn assert_generation_wins(
    lab: &LoopbackCluster,
    cluster_generation: ClusterGeneration,
    (runs, kept): (&str, &str),
) {
    let everybody = lab.member_ids();
    eventually("one cluster generation", || {
        everybody.iter().all(|member| {
            let control = &lab.cluster(*member).control;
            // A member that steps down rejoins on its own, and must not request a forced quorum.
            let awaits = control.reason_not_yet_joined().unwrap_or_default();
            assert!(!awaits.contains("force-quorum"), "{member}: {awaits}");
            let view = control.cluster_generation();
            view.cluster_generation == Some(cluster_generation) && view.discarded_log_count == 0
        })
    })
    .await;
    lab.wait_for_voters(&everybody).await;
    for node in [A, B] {
        let control = lab.cluster(node).control.clone();
        eventually("the running configuration and the candidate", || {
            let state = control.state();
            let candidates = state.candidates().iter();
            let texts: Vec<_> = candidates.map(|(_, kept)| &kept.record.text).collect();
            state.config().is_some_and(|config| config.text == runs) && texts == [kept]
        })
        .await;
    }
    lab.commit(B, 2, "together").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_forced_quorums_from_one_backup_the_higher_commit_index_wins() {
    let (mut lab, [first, second]) =
        force_quorum_twice_from_one_backup(LoopbackCluster::pair_with_witness()).await;
    assert_ne!(first, second);
    assert_eq!(
        (first.generation, first.bootstrap_node),
        (second.generation, second.bootstrap_node)
    );

    start_all_except_node_a(&mut lab).await;

    assert_generation_wins(
        &lab,
        first,
        ("acknowledged by everybody", "acknowledged by A alone"),
    )
    .await;
}

/// Node A forces quorum twice from one backup. Without a witness, B has no quorum in the first generation, so the
/// second wins.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_witness_the_later_of_two_forced_quorums_from_one_backup_wins() {
    let (mut lab, [_, second]) = force_quorum_twice_from_one_backup(LoopbackCluster::pair()).await;

    start_all_except_node_a(&mut lab).await;

    assert_generation_wins(
        &lab,
        second,
        ("acknowledged by A alone", "acknowledged by everybody"),
    )
    .await;
}
