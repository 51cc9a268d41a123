//! In a pair without a witness, one or both nodes force quorum and then reconnect.

use std::collections::BTreeSet;

use raft::{Cluster, ForceQuorumError, Health, ProposeError};
use raft_state::{ClusterGeneration, ControlCommand, ControlOutcome, ForcedQuorumReason};
use types::{Name, Revision};

use crate::support::{A, B, LoopbackCluster, W, eventually, put_session, set_config_command};

pub(crate) async fn commit_config(cluster: &Cluster, base: u64, text: &str) {
    let outcome = cluster
        .control
        .propose(set_config_command(base, text))
        .await;
    assert_eq!(
        outcome,
        Ok(ControlOutcome::ConfigSet {
            revision: Revision(base + 1)
        })
    );
}

pub(crate) async fn force_quorum_with_retry(cluster: &Cluster) -> ClusterGeneration {
    let request = || {
        cluster
            .control
            .force_quorum(ForcedQuorumReason::Automatic, "policy".to_owned())
    };
    // Loss of quorum takes a moment to detect.
    for _ in 0..200 {
        match request().await {
            Ok(cluster_generation) => return cluster_generation,
            Err(ForceQuorumError::HasQuorum) => {
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            }
            Err(error) => panic!("{error}"),
        }
    }
    panic!("the node still has a quorum");
}

pub(crate) fn config_text(cluster: &Cluster) -> String {
    let state = cluster.control.state();
    state.config().map_or_default(|config| config.text.clone())
}

/// Waits until both nodes are voters in the `expected` cluster generation and have equal state.
async fn wait_until_both_nodes_agree(lab: &LoopbackCluster, expected: ClusterGeneration) {
    lab.wait_for_voters(&[A, B]).await;
    eventually("one cluster generation", || {
        [A, B].iter().all(|node| {
            let view = lab.cluster(*node).control.cluster_generation();
            view.cluster_generation == Some(expected)
                && !view.is_frozen
                && view.discarded_log_count == 0
        })
    })
    .await;
    eventually("equal state", || {
        let checksum = |node| lab.cluster(node).control.state().checksum();
        checksum(A) == checksum(B)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_forces_quorum_after_peer_loss_and_the_returning_peer_joins_it() {
    let mut lab = LoopbackCluster::pair();
    lab.start_all().await;
    lab.wait_for_voters(&[A, B]).await;
    commit_config(lab.cluster(A), 0, "together").await;
    let refused = lab
        .cluster(A)
        .control
        .force_quorum(ForcedQuorumReason::Operator, "root".to_owned());
    assert_eq!(refused.await, Err(ForceQuorumError::HasQuorum));
    lab.stop(B).await;

    let left = lab.cluster(A).clone();
    // Without the peer there is no quorum, so commits are frozen.
    let frozen = left.control.propose(set_config_command(1, "frozen")).await;
    assert!(frozen.unwrap_err().is_retryable());
    let new_generation = force_quorum_with_retry(&left).await;
    assert_eq!(
        (new_generation.generation, new_generation.bootstrap_node),
        (2, A)
    );
    // The proposal made while frozen is in the log, and may be committed now.
    let base = left.control.state().revision().0;
    commit_config(&left, base, "alone").await;
    assert_eq!(left.control.status().health, Health::Ok);
    assert_eq!(
        (
            left.control.status().log_generation,
            left.control.status().bootstrap_node
        ),
        (2, Some(A))
    );

    lab.start(B).await;
    wait_until_both_nodes_agree(&lab, new_generation).await;
    let state = lab.cluster(B).control.state();
    assert_eq!(config_text(lab.cluster(B)), "alone");
    assert!(state.candidates().is_empty(), "{:?}", state.candidates());
    let forced_quorums: Vec<_> = state
        .forced_quorums()
        .iter()
        .map(|forced_quorum| {
            (
                forced_quorum.cluster_generation,
                forced_quorum.reason,
                forced_quorum.requested_by.as_str(),
            )
        })
        .collect();
    assert_eq!(
        forced_quorums,
        [(new_generation, ForcedQuorumReason::Automatic, "policy")]
    );
    let base = state.revision().0;
    commit_config(lab.cluster(B), base, "together again").await;
    eventually("it on A", || {
        config_text(lab.cluster(A)) == "together again"
    })
    .await;
}

/// After a forced quorum, commits are refused once those that the peer lacks reach their size limit. Each must be
/// retained for an operator's review, in case this node later gives up its Raft log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreplicated_commits_after_a_forced_quorum_are_limited_in_size() {
    let mut lab = LoopbackCluster::pair();
    lab.use_frequent_snapshots();
    lab.limit_unreplicated_bytes(1 << 20);
    lab.start_all().await;
    lab.wait_for_voters(&[A, B]).await;
    commit_config(lab.cluster(A), 0, "together").await;
    lab.stop(B).await;
    let left = lab.cluster(A).clone();
    let new_generation = force_quorum_with_retry(&left).await;
    let mut base = 1;
    let count = loop {
        match left
            .control
            .propose(set_config_command(base, "alone"))
            .await
        {
            Ok(ControlOutcome::ConfigSet { .. }) => base += 1,
            Ok(ControlOutcome::HistoryFull { count }) => break count,
            other => panic!("{other:?}"),
        }
    };
    assert!((64..80).contains(&count), "{count}");
    assert!(base > count);

    lab.start(B).await;
    wait_until_both_nodes_agree(&lab, new_generation).await;
    let other_has_all = async || {
        let outcome = lab
            .cluster(B)
            .control
            .propose(set_config_command(base, "together again"));
        matches!(outcome.await, Ok(ControlOutcome::ConfigSet { .. }))
    };
    while !other_has_all().await {}
}

/// If an isolated node forces quorum while its peer and the witness keep committing, each of their commits later
/// becomes a configuration candidate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_commit_discarded_by_a_forced_quorum_is_saved_once_as_a_candidate_config() {
    const COMMIT_COUNT: u64 = 200;
    let mut lab = LoopbackCluster::pair_with_witness();
    lab.use_frequent_snapshots();
    lab.start_all().await;
    lab.wait_for_voters(&[A, B, W]).await;
    commit_config(lab.cluster(A), 0, "together").await;
    eventually("it on B", || config_text(lab.cluster(B)) == "together").await;
    lab.stop(B).await;
    lab.stop(W).await;
    let new_generation = force_quorum_with_retry(lab.cluster(A)).await;
    lab.stop(A).await;
    lab.start(B).await;
    lab.start(W).await;
    let majority = lab.cluster(B).clone();
    for base in 1..=COMMIT_COUNT {
        commit_config(&majority, base, &format!("majority {base}")).await;
    }

    lab.start(A).await;
    let winner = lab.cluster(A).clone();
    let mut kept = BTreeSet::new();
    while kept.len() < usize::try_from(COMMIT_COUNT).unwrap() {
        let has_candidates = || !winner.control.state().candidates().is_empty();
        eventually("candidates", has_candidates).await;
        let state = winner.control.state();
        for (name, candidate) in state.candidates().iter() {
            assert!(kept.insert(candidate.record.text.clone()), "{name} again");
            let drop = ControlCommand::DropCandidate { name: name.clone() };
            let dropped = winner.control.propose(drop).await;
            assert_eq!(dropped, Ok(ControlOutcome::CandidateDropped));
        }
    }
    eventually("nothing left", || {
        let view = lab.cluster(B).control.cluster_generation();
        view.cluster_generation == Some(new_generation) && view.discarded_log_count == 0
    })
    .await;
    assert!(winner.control.state().candidates().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forced_quorum_persists_across_a_restart() {
    let mut lab = LoopbackCluster::pair();
    lab.start_all().await;
    lab.wait_for_voters(&[A, B]).await;
    commit_config(lab.cluster(A), 0, "together").await;
    eventually("it on B", || config_text(lab.cluster(B)) == "together").await;
    lab.stop(A).await;
    let new_generation = force_quorum_with_retry(lab.cluster(B)).await;
    commit_config(lab.cluster(B), 1, "alone").await;

    lab.stop(B).await;
    lab.start(B).await;

    let cluster = lab.cluster(B);
    assert!(
        !config_text(cluster).is_empty(),
        "the stored configuration is available at startup"
    );
    eventually("a quorum of one", || {
        cluster.control.status().health == Health::Ok
    })
    .await;
    commit_config(cluster, 2, "alone again").await;
    lab.start(A).await;
    wait_until_both_nodes_agree(&lab, new_generation).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_both_nodes_force_quorum_one_wins_and_keeps_the_losers_commits_as_candidates() {
    let mut lab = LoopbackCluster::pair().with_proxies().await;
    lab.start_all().await;
    lab.wait_for_voters(&[A, B]).await;
    commit_config(lab.cluster(A), 0, "together").await;
    eventually("it on B", || config_text(lab.cluster(B)) == "together").await;
    lab.partition();
    let of_a = force_quorum_with_retry(lab.cluster(A)).await;
    let of_b = force_quorum_with_retry(lab.cluster(B)).await;
    commit_config(lab.cluster(A), 1, "A 2").await;
    for base in 1..8 {
        commit_config(lab.cluster(B), base, &format!("B {}", base + 1)).await;
    }

    lab.heal_partition();

    wait_until_both_nodes_agree(&lab, of_b).await;
    for node in [A, B] {
        let state = lab.cluster(node).control.state();
        assert_eq!(config_text(lab.cluster(node)), "B 8");
        let candidates: Vec<_> = state
            .candidates()
            .iter()
            .map(|(name, candidate)| (name.as_str().to_owned(), candidate.record.text.clone()))
            .collect();
        assert_eq!(candidates, [("node-1-r2".to_owned(), "A 2".to_owned())]);
        assert_eq!(
            state
                .candidates()
                .get("node-1-r2")
                .unwrap()
                .cluster_generation,
            of_a
        );
    }
    let drop = ControlCommand::DropCandidate {
        name: Name::from("node-1-r2"),
    };
    let dropped = lab.cluster(A).control.propose(drop).await;
    assert_eq!(dropped, Ok(ControlOutcome::CandidateDropped));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_killed_while_stepping_down_completes_it_after_restart() {
    let mut lab = LoopbackCluster::pair().with_proxies().await;
    lab.start_all().await;
    lab.wait_for_voters(&[A, B]).await;
    commit_config(lab.cluster(A), 0, "both").await;
    eventually("B has it, too", || config_text(lab.cluster(B)) == "both").await;
    lab.partition();
    force_quorum_with_retry(lab.cluster(A)).await;
    let of_b = force_quorum_with_retry(lab.cluster(B)).await;
    commit_config(lab.cluster(A), 1, "A 2").await;
    for base in 1..7 {
        commit_config(lab.cluster(B), base, "B").await;
    }
    lab.heal_partition();
    eventually("A steps down", || {
        lab.cluster(A)
            .control
            .cluster_generation()
            .cluster_generation
            == Some(of_b)
    })
    .await;
    // This most likely interrupts A before it has transferred its commits; the test holds at any point.
    lab.partition();
    lab.stop(A).await;
    lab.start(A).await;
    assert!(
        !config_text(lab.cluster(A)).is_empty(),
        "A runs its own or the last common configuration"
    );
    lab.heal_partition();
    wait_until_both_nodes_agree(&lab, of_b).await;
    let state = lab.cluster(B).control.state();
    assert_eq!(
        state.candidates().get("node-1-r2").unwrap().record.text,
        "A 2"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn higher_cluster_generation_wins_regardless_of_commit_index() {
    let mut lab = LoopbackCluster::pair().with_proxies().await;
    lab.start_all().await;
    lab.wait_for_voters(&[A, B]).await;
    lab.partition();
    let new_generation = force_quorum_with_retry(lab.cluster(A)).await;
    for base in 0..5 {
        commit_config(lab.cluster(A), base, "A").await;
    }
    // B did not force quorum, so A wins by its generation number alone.
    let waiting = lab
        .cluster(B)
        .control
        .propose(set_config_command(0, "B waits"))
        .await;
    assert!(matches!(
        waiting,
        Err(ProposeError::NoLeader { .. } | ProposeError::Unknown { .. })
    ));
    lab.heal_partition();
    wait_until_both_nodes_agree(&lab, new_generation).await;
    assert_eq!(config_text(lab.cluster(B)), "A");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn witness_cannot_force_quorum_and_follows_the_node_that_does() {
    let mut lab = LoopbackCluster::pair_with_witness();
    lab.start_all().await;
    lab.wait_for_voters(&[A, B, W]).await;
    commit_config(lab.cluster(A), 0, "together").await;
    eventually("it on B", || config_text(lab.cluster(B)) == "together").await;
    lab.stop(A).await;
    lab.stop(B).await;
    let request = |cluster: &Cluster| {
        let control = cluster.control.clone();
        async move {
            let by = "root".to_owned();
            control.force_quorum(ForcedQuorumReason::Operator, by).await
        }
    };
    assert_eq!(
        request(lab.cluster(W)).await,
        Err(ForceQuorumError::IsWitness)
    );
    lab.stop(W).await;

    lab.start(B).await;
    let new_generation = force_quorum_with_retry(lab.cluster(B)).await;
    commit_config(lab.cluster(B), 1, "alone").await;
    lab.start(W).await;
    lab.start(A).await;

    lab.wait_for_voters(&[A, B, W]).await;
    eventually("one cluster generation", || {
        [A, B, W].iter().all(|node| {
            let view = lab.cluster(*node).control.cluster_generation();
            view.cluster_generation == Some(new_generation) && view.discarded_log_count == 0
        })
    })
    .await;
    assert_eq!(config_text(lab.cluster(A)), "alone");
    assert_eq!(
        config_text(lab.cluster(W)),
        "",
        "a witness holds no configuration"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_of_both_nodes_are_merged_after_a_split_brain_heals() {
    let mut lab = LoopbackCluster::pair().with_proxies().await;
    lab.start_all().await;
    lab.wait_for_voters(&[A, B]).await;
    lab.partition();
    force_quorum_with_retry(lab.cluster(A)).await;
    force_quorum_with_retry(lab.cluster(B)).await;
    let publish = |node, id| {
        let state = &lab.cluster(node).state;
        assert!(
            state
                .queue_for_replication(vec![put_session(id, 1)], vec![])
                .is_ok()
        );
    };
    publish(A, 1);
    publish(B, 2);
    let count = |node| lab.cluster(node).state.state().session_count();
    eventually("each its own", || [A, B].map(count) == [1, 1]).await;

    lab.heal_partition();

    eventually("both on both", || [A, B].map(count) == [2, 2]).await;
}
