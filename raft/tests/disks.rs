//! Cluster behaviour when a store is replaced, damaged or written by another engine.

use raft::{Health, MemberRole, StoreKind};
use raft_state::{ClusterGeneration, ForcedQuorumReason};
use types::Revision;

use crate::force_quorum::{commit_config, config_text, force_quorum_with_retry};
use crate::support::backup::Backup;
use crate::support::{
    A, B, LoopbackCluster, STORE_KINDS, W, eventually, put_session, wait_for_next_second,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn configuration_survives_a_restart_of_all_members() {
    for kind in STORE_KINDS {
        let mut lab = LoopbackCluster::pair_with_witness();
        lab.set_store_kind(kind);
        lab.start_all().await;
        lab.wait_for_voters(&[A, B, W]).await;
        lab.commit(A, 0, "durable").await;
        let generation = lab.cluster(A).state.status().log_generation;

        lab.stop_all().await;
        lab.start_all().await;

        lab.wait_for_voters(&[A, B, W]).await;
        for node in [A, B] {
            let control = lab.cluster(node).control.clone();
            eventually("the configuration", || {
                control
                    .state()
                    .config()
                    .is_some_and(|config| config.text == "durable")
            })
            .await;
        }
        assert!(lab.cluster(A).state.status().log_generation > generation);
        lab.publish_sessions(B, vec![put_session(1, 1)]);
        eventually("sessions again", || {
            lab.cluster(A).state.state().session_count() == 1
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_disk_was_replaced_joins_as_a_new_member() {
    let mut lab = LoopbackCluster::started_pair_with_witness().await;
    lab.commit(A, 0, "kept by B").await;
    let before = lab
        .cluster(B)
        .control
        .status()
        .member(A)
        .unwrap()
        .incarnation;

    lab.stop(A).await;
    lab.wipe_data_dir(A).await;
    lab.start(A).await;

    let returned = lab.cluster(A).clone();
    eventually("the configuration is back", || {
        returned.control.state().revision() == Revision(1)
    })
    .await;
    eventually("the new incarnation is a voter", || {
        let status = lab.cluster(B).control.status();
        let member = status.member(A).unwrap();
        member.incarnation > before && member.role == MemberRole::Voter
    })
    .await;
}

/// In a pair without a witness, a node that lost its store rejoins without an operator, because its peer has all
/// committed entries.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_a_lost_or_damaged_disk_rejoins_a_pair_without_a_witness() {
    let mut lab = LoopbackCluster::pair();
    lab.start_all().await;
    lab.wait_for_voters(&[A, B]).await;
    lab.commit(A, 0, "kept by the other one").await;
    for (node, other, revision) in [(B, A, 1), (A, B, 2)] {
        // A node continues automatically only if it has seen the old incarnation. Hellos are sent several times per
        // second.
        wait_for_next_second().await;
        wait_for_next_second().await;
        lab.stop(node).await;
        if node == A {
            lab.wipe_data_dir(node).await;
        } else {
            lab.corrupt_store(node);
        }
        lab.start(node).await;
        lab.wait_for_voters(&[A, B]).await;
        let returned = lab.cluster(node).control.clone();
        eventually("the configuration is back", || {
            returned.state().revision() == Revision(revision)
        })
        .await;
        lab.commit(other, revision, "both agree again").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_store_is_quarantined_and_restored_from_the_peer() {
    for kind in STORE_KINDS {
        let mut lab = LoopbackCluster::pair_with_witness();
        lab.set_store_kind(kind);
        lab.start_all().await;
        lab.wait_for_voters(&[A, B, W]).await;
        lab.commit(A, 0, "kept by B").await;
        lab.stop(A).await;
        lab.corrupt_store(A);

        lab.start(A).await;

        let returned = lab.cluster(A).clone();
        eventually("the configuration is back", || {
            returned.control.state().revision() == Revision(1)
        })
        .await;
        assert!(lab.data_dir(A).join("control.damaged").exists());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sole_node_refuses_to_start_on_a_damaged_store_and_leaves_it_in_place() {
    for kind in STORE_KINDS {
        for mut lab in [
            LoopbackCluster::single_node(),
            LoopbackCluster::node_and_witness(),
        ] {
            lab.set_store_kind(kind);
            lab.start_all().await;
            lab.wait_for_voters(&lab.member_ids()).await;
            lab.commit(A, 0, "only here").await;
            lab.stop(A).await;
            lab.corrupt_store(A);

            let error = lab.try_start(A).await.unwrap_err();

            let raft::StartError::OnlyStoreDamaged { path, .. } = &error else {
                panic!("{error}");
            };
            assert_eq!(*path, lab.data_dir(A).join("control"));
            assert!(!lab.data_dir(A).join("control.damaged").exists());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_refuses_to_start_on_a_store_of_another_engine() {
    let mut lab = LoopbackCluster::single_node();
    lab.start(A).await;
    lab.stop(A).await;
    lab.set_store_kind(StoreKind::Redb);

    let error = lab.try_start(A).await.unwrap_err();

    let raft::StartError::Store(refused) = &error else {
        panic!("{error}");
    };
    let text = refused.to_string();
    assert!(
        text.contains("written by sled, but redb is configured"),
        "{text}"
    );
    lab.set_store_kind(StoreKind::Sled);
    lab.start(A).await;
}

/// After both nodes lose their stores, the cluster waits for a backup instead of restarting empty, which would look
/// healthy.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_that_lost_all_node_stores_waits_for_a_restored_backup() {
    for mut lab in [
        LoopbackCluster::pair(),
        LoopbackCluster::pair_with_witness(),
    ] {
        lab.start_all().await;
        lab.wait_for_voters(&lab.member_ids()).await;
        lab.commit(A, 0, "on both nodes").await;
        lab.stop_all().await;
        let backup = Backup::take(lab.data_dir(A));
        lab.corrupt_store(A);
        lab.corrupt_store(B);

        lab.start_all().await;

        for _ in 0..3 {
            wait_for_next_second().await;
        }
        for node in [A, B] {
            let status = lab.cluster(node).control.status();
            assert_ne!(status.health, Health::Ok, "{node}");
            assert_eq!(status.leader, None, "{node}");
            assert!(lab.data_dir(node).join("control.damaged").exists());
        }

        lab.stop_all().await;
        backup.restore();
        lab.start_all().await;
        if !lab.member_ids().contains(&W) {
            // The peer's vote is lost and its old incarnation was not seen, so an operator must force quorum.
            lab.force_quorum(A).await;
        }
        for node in [A, B] {
            let control = lab.cluster(node).control.clone();
            eventually("the configuration is back", || {
                control.state().revision() == Revision(1)
            })
            .await;
        }
    }
}

/// A node that committed alone after a forced quorum and then lost its store does not rejoin automatically, because the
/// peer's older configuration would silently replace those commits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_that_lost_its_store_after_forced_quorum_needs_an_operator_to_rejoin() {
    for lab in [
        LoopbackCluster::pair(),
        LoopbackCluster::pair_with_witness(),
    ] {
        let mut lab = lab.with_proxies().await;
        lab.start_all().await;
        lab.wait_for_voters(&lab.member_ids()).await;
        lab.commit(A, 0, "together").await;
        // Wait for hellos, which are sent several times per second, so that B has seen A's incarnation.
        wait_for_next_second().await;
        wait_for_next_second().await;
        lab.partition();
        let alone = force_quorum_with_retry(lab.cluster(A)).await;
        commit_config(lab.cluster(A), 1, "alone").await;
        lab.stop(A).await;
        lab.corrupt_store(A);
        lab.heal_partition();

        lab.start(A).await;

        assert!(lab.data_dir(A).join("control.damaged").exists());
        let generation_of_b = assert_rejoin_needs_forced_quorum(&lab, alone).await;
        assert!(
            generation_of_b.generation < alone.generation,
            "{generation_of_b}"
        );
    }
}

/// Asserts that A, which lost its commits of cluster generation `alone`, rejoins only after an operator forces quorum
/// on B. Returns B's generation before that.
async fn assert_rejoin_needs_forced_quorum(
    lab: &LoopbackCluster,
    alone: ClusterGeneration,
) -> ClusterGeneration {
    let (a, b) = (lab.cluster(A).clone(), lab.cluster(B).clone());
    eventually("A to report why it waits", || {
        let why = a.control.reason_not_yet_joined();
        why.is_some_and(|why| why.contains("lacks commits made here"))
    })
    .await;
    eventually("B to detect A's higher generation", || {
        b.control.has_peer_lost_newer_commits()
    })
    .await;
    for _ in 0..3 {
        wait_for_next_second().await;
    }
    assert_eq!(config_text(&a), "");
    let generation_of_b = b.control.cluster_generation().cluster_generation.unwrap();

    // Forcing quorum is allowed here even if B has a quorum with the witness.
    let order = b
        .control
        .force_quorum(ForcedQuorumReason::Operator, "root".into());
    assert!(order.await.unwrap().generation > alone.generation);
    lab.wait_for_voters(&lab.member_ids()).await;
    eventually("A to hold what B does", || config_text(&a) == "together").await;
    generation_of_b
}

/// If both nodes forced quorum into the same generation number and one loses its store, it does not rejoin
/// automatically: its peer lacks the lost commits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_both_nodes_forced_quorum_a_lost_store_needs_an_operator_to_rejoin() {
    let mut lab = LoopbackCluster::pair().with_proxies().await;
    lab.start_all().await;
    lab.wait_for_voters(&[A, B]).await;
    lab.commit(A, 0, "together").await;
    lab.partition();
    let founded = [
        force_quorum_with_retry(lab.cluster(A)).await,
        force_quorum_with_retry(lab.cluster(B)).await,
    ];
    assert_eq!(founded[0].generation, founded[1].generation);
    commit_config(lab.cluster(A), 1, "alone").await;
    lab.stop(A).await;
    lab.corrupt_store(A);
    lab.heal_partition();

    lab.start(A).await;

    assert_eq!(
        assert_rejoin_needs_forced_quorum(&lab, founded[0]).await,
        founded[1]
    );
}

/// Tests the manual restore of docs/operate/cluster.md: a quarantined store is accepted once the latest incarnation
/// number is copied into it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quarantined_store_can_be_restored_manually() {
    for mut lab in [
        LoopbackCluster::pair(),
        LoopbackCluster::pair_with_witness(),
    ] {
        lab.start_all().await;
        lab.wait_for_voters(&lab.member_ids()).await;
        lab.commit(A, 0, "on both nodes").await;
        lab.stop_all().await;
        let data = lab.data_dir(A);
        // Simulate a quarantine after a transient disk fault.
        std::fs::rename(data.join("control"), data.join("control.damaged")).unwrap();
        lab.corrupt_store(B);
        lab.start_all().await;
        wait_for_next_second().await;
        assert_eq!(config_text(lab.cluster(A)), "");
        lab.stop_all().await;

        std::fs::rename(data.join("control"), data.join("control.empty")).unwrap();
        std::fs::rename(data.join("control.damaged"), data.join("control")).unwrap();
        std::fs::copy(data.join("incarnation"), data.join("control/incarnation")).unwrap();
        lab.start_all().await;

        if !lab.member_ids().contains(&W) {
            lab.force_quorum(A).await;
        }
        for node in [A, B] {
            let cluster = lab.cluster(node).clone();
            eventually("the configuration is back", || {
                config_text(&cluster) == "on both nodes"
            })
            .await;
        }
    }
}
