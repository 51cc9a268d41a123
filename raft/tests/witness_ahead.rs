//! A witness has log entries that the nodes lost when they were restored from backups.

use raft::Health;
use types::NodeId;

use crate::restored_store::after_a_backup;
use crate::support::{A, B, Lab, W, eventually};

/// What it and B agreed on is lost. It follows nobody, the two nodes do without it, and they know that they do.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_nodes_agree_on_sessions_whatever_a_witness_remembers() {
    let (mut lab, old) = after_a_backup(Lab::pair_with_witness(), "").await;
    lab.stop(A).await;
    for _ in 0..2 {
        lab.stop(B).await;
        lab.start(B).await;
        lab.all_voters(&[B, W]).await;
    }
    lab.stop(B).await;
    lab.stop(W).await;
    old.put_back();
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
            let trouble = status.member(W).and_then(|member| member.trouble.clone());
            trouble.is_some_and(|why| why.contains("remove it"))
        })
    })
    .await;
}
