//! A node is restored from a backup taken while it was the sole voter.

use crate::support::backup::Backup;
use crate::support::{A, B, LoopbackCluster, W, eventually, set_config_command};

/// Restores the subdirectory `part` of node A's data from a backup taken while A was the sole voter. Only node B keeps
/// the later commit.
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

/// Waits until node A has quarantined its outdated store. A missing quorum does not show this, because A also has none
/// until it elects itself.
async fn wait_until_store_is_quarantined(lab: &LoopbackCluster) {
    let control = lab.cluster(A).control.clone();
    eventually("A's store is quarantined", || {
        control.cluster_generation().discarded_log_count > 0
    })
    .await;
}

/// Forces quorum on node B, which has the latest committed configuration, and waits until node A has joined it.
async fn force_quorum_on_b(lab: &LoopbackCluster, candidates: &[&str]) {
    lab.force_quorum(B).await;
    wait_until_both_nodes_agree(lab, candidates).await;
}

/// Waits until all members vote, and both nodes run the configuration that they committed together, with exactly the
/// given `candidates`.
async fn wait_until_both_nodes_agree(lab: &LoopbackCluster, candidates: &[&str]) {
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
        force_quorum_on_b(&lab, &[]).await;
    }
}

/// A node can force quorum from its quarantined store, which is the only data left if the peer fails before the node
/// has caught up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operator_can_force_quorum_on_a_quarantined_store_when_the_peer_is_gone() {
    let mut lab = restore_sole_voter_backup(LoopbackCluster::pair(), "").await;
    lab.start(B).await;
    lab.start(A).await;
    wait_until_store_is_quarantined(&lab).await;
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
    let alone = lab
        .cluster(A)
        .control
        .propose(set_config_command(1, "alone"));
    assert!(alone.await.unwrap_err().is_retryable());
    lab.start(B).await;
    force_quorum_on_b(&lab, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sole_voter_detects_its_restored_store_without_contacting_a_peer() {
    let mut lab = restore_sole_voter_backup(LoopbackCluster::pair(), "control").await;
    lab.start(A).await;
    let alone = lab
        .cluster(A)
        .control
        .propose(set_config_command(1, "alone"));
    assert!(alone.await.unwrap_err().is_retryable());
    lab.start(B).await;
    force_quorum_on_b(&lab, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commits_of_an_isolated_sole_voter_restored_from_backup_become_candidate_configs() {
    let mut lab = restore_sole_voter_backup(LoopbackCluster::pair(), "").await;
    lab.start(A).await;
    lab.commit(A, 1, "decided in silence").await;
    lab.start(B).await;
    force_quorum_on_b(&lab, &["decided in silence"]).await;
}

/// If node A is restored to a time when it was the sole voter, node B and the witness keep their quorum and send A the
/// missing entries.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peer_and_witness_recover_from_a_restored_sole_voter_without_an_operator() {
    let mut lab = restore_sole_voter_backup(LoopbackCluster::pair_with_witness(), "").await;
    lab.start(A).await;
    lab.commit(A, 1, "decided in silence").await;
    lab.start(B).await;
    lab.start(W).await;
    wait_until_both_nodes_agree(&lab, &["decided in silence"]).await;
    lab.commit(A, 2, "by everybody").await;
}

/// A node quarantines a store that the witness reports as outdated. The witness has no data, so an operator may force
/// quorum with that store.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_reported_outdated_by_the_witness_is_quarantined_until_quorum_is_forced() {
    let mut lab = restore_sole_voter_backup(LoopbackCluster::pair_with_witness(), "").await;
    lab.start(W).await;
    lab.start(A).await;
    wait_until_store_is_quarantined(&lab).await;
    lab.force_quorum(A).await;
    let revision = lab.cluster(A).control.state().revision().0;
    lab.commit(A, revision, "it goes on from there").await;
    lab.wait_for_voters(&[A, W]).await;
}
