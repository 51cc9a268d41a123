//! A witness has log entries that the nodes lost when they were restored from backups.

use raft::Health;
use types::NodeId;

use crate::restored_store::cluster_with_backup_of_b;
use crate::support::{A, B, LoopbackCluster, W, eventually};

/// After a restore loses entries that only the witness still has, the nodes continue without the witness and report why
/// it does not vote.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_replicate_sessions_although_the_witness_log_is_ahead() {
    let (mut lab, old) = cluster_with_backup_of_b(LoopbackCluster::pair_with_witness(), "").await;
    lab.stop(A).await;
    for _ in 0..2 {
        lab.stop(B).await;
        lab.start(B).await;
        lab.wait_for_voters(&[B, W]).await;
    }
    lab.stop(B).await;
    lab.stop(W).await;
    old.restore();
    lab.start(A).await;
    lab.start(B).await;
    lab.commit(A, 0, "by both nodes").await;
    lab.start(W).await;
    for node in [A, B] {
        lab.stop(node).await;
    }
    for node in [A, B] {
        lab.start(node).await;
    }

    let is_well = |node: &NodeId| lab.cluster(*node).state.status().health == Health::Ok;
    eventually("both nodes to agree on sessions", || {
        [A, B].iter().all(is_well)
    })
    .await;
    eventually("both to know why the witness does not vote", || {
        [A, B].iter().all(|node| {
            let status = lab.cluster(*node).control.status();
            let fault = status
                .member(W)
                .and_then(|member| member.reported_fault.clone());
            fault.is_some_and(|why| why.contains("remove it"))
        })
    })
    .await;
}
