//! A node is restored from a backup taken while it was the sole voter.

use crate::support::backup::Backup;
use crate::support::{A, B, LoopbackCluster, W, eventually, set_config};

/// Restores `part` of A's data directory from a backup taken while A was the sole voter. Only B has the later commit of
/// both nodes.
async fn restore_sole_voter_backup(mut lab: LoopbackCluster, part: &str) -> LoopbackCluster {
    lab.start_all().await;
    let everybody = lab.member_ids();
    lab.wait_for_voters(&everybody).await;
    for other in everybody.iter().filter(|member| **member != A) {
        lab.stop(*other).await;
    }
    lab.force_quorum(A).await;
    lab.commit(A, 0, "in the backup").await;
    lab.stop(A).await;
    let old = Backup::take(lab.data_dir(A).join(part));
    lab.start_all().await;
    lab.wait_for_voters(&everybody).await;
    lab.commit(A, 1, "agreed on by both").await;
    lab.stop_all().await;
    old.restore();
    if part.is_empty() {
        // Incarnation numbers follow the clock, but rapid restarts run ahead of it.
        lab.advance_incarnation(A, 100);
    }
    lab
}

/// Waits until A has written its store to the quarantine. A lack of quorum does not show that: A also has none
/// until it has elected itself.
async fn wait_for_quarantine(lab: &LoopbackCluster) {
    let control = lab.cluster(A).control.clone();
    eventually("A's store is quarantined", || {
        control.cluster_generation().quarantined_generations > 0
    })
    .await;
}

/// Forces quorum on B, which has the commit of both nodes, and waits until A has joined it.
async fn recover_from_b(lab: &LoopbackCluster, candidates: &[&str]) {
    lab.force_quorum(B).await;
    wait_until_reunited(lab, candidates).await;
}

/// Waits until all members vote and run the commit of both nodes, with A's own commits as `candidates`.
async fn wait_until_reunited(lab: &LoopbackCluster, candidates: &[&str]) {
    lab.wait_for_voters(&lab.member_ids()).await;
    for node in [A, B] {
        let control = lab.cluster(node).control.clone();
        eventually("what both agreed on", || {
            let state = control.state();
            let kept = state.candidates().iter();
            let kept: Vec<_> = kept.map(|(_, kept)| &kept.record.text).collect();
            kept == candidates
                && state
                    .config()
                    .is_some_and(|config| config.text == "agreed on by both")
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_sole_voter_store_does_not_override_the_peer() {
    for part in ["", "control"] {
        let mut lab = restore_sole_voter_backup(LoopbackCluster::pair(), part).await;
        lab.start(B).await;
        lab.start(A).await;
        recover_from_b(&lab, &[]).await;
    }
}

/// The quarantined store is kept, because it is the only data left if the peer fails before A has caught up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operator_can_force_quorum_on_a_quarantined_store_when_the_peer_is_gone() {
    let mut lab = restore_sole_voter_backup(LoopbackCluster::pair(), "").await;
    lab.start(B).await;
    lab.start(A).await;
    wait_for_quarantine(&lab).await;
    for member in [B, A] {
        lab.stop(member).await;
    }
    lab.start(A).await;
    let runs_config = |lab: &LoopbackCluster, text: &str| {
        let state = lab.cluster(A).control.state();
        state.config().is_some_and(|config| config.text == text)
    };
    eventually("it starts with it", || runs_config(&lab, "in the backup")).await;
    lab.force_quorum(A).await;
    lab.commit(A, 1, "without the other node").await;
    assert!(runs_config(&lab, "without the other node"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outdated_store_is_quarantined_although_the_first_start_was_interrupted() {
    let mut lab = restore_sole_voter_backup(LoopbackCluster::pair(), "control").await;
    let database = Backup::take(lab.data_dir(A).join("control"));
    lab.start(A).await;
    lab.stop(A).await;
    // The start has written its small files, but nothing to the database.
    database.restore_except(&["incarnation"]);
    lab.start(A).await;
    let alone = lab.cluster(A).control.propose(set_config(1, "alone"));
    assert!(alone.await.unwrap_err().is_retryable());
    lab.start(B).await;
    recover_from_b(&lab, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_sole_voter_store_is_detected_from_the_data_directory_without_a_peer() {
    let mut lab = restore_sole_voter_backup(LoopbackCluster::pair(), "control").await;
    lab.start(A).await;
    let alone = lab.cluster(A).control.propose(set_config(1, "alone"));
    assert!(alone.await.unwrap_err().is_retryable());
    lab.start(B).await;
    recover_from_b(&lab, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commits_of_an_isolated_restored_sole_voter_become_candidates() {
    let mut lab = restore_sole_voter_backup(LoopbackCluster::pair(), "").await;
    lab.start(A).await;
    lab.commit(A, 1, "decided in silence").await;
    lab.start(B).await;
    recover_from_b(&lab, &["decided in silence"]).await;
}

/// B and the witness have a quorum, and A receives from them the entries that its store lacks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_and_witness_recover_from_a_restored_sole_voter_without_an_operator() {
    let mut lab = restore_sole_voter_backup(LoopbackCluster::pair_with_witness(), "").await;
    lab.start(A).await;
    lab.commit(A, 1, "decided in silence").await;
    lab.start(B).await;
    lab.start(W).await;
    wait_until_reunited(&lab, &["decided in silence"]).await;
    lab.commit(A, 2, "by everybody").await;
}

/// The witness cannot restore the lost data, so an operator may force quorum with the restored store.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_reported_outdated_by_the_witness_is_quarantined_until_quorum_is_forced() {
    let mut lab = restore_sole_voter_backup(LoopbackCluster::pair_with_witness(), "").await;
    lab.start(W).await;
    lab.start(A).await;
    wait_for_quarantine(&lab).await;
    lab.force_quorum(A).await;
    let revision = lab.cluster(A).control.state().revision().0;
    lab.commit(A, revision, "it goes on from there").await;
    lab.wait_for_voters(&[A, W]).await;
}
