//! Cluster behaviour when a store is replaced, damaged or written by another engine.

use raft::{Health, MemberRole, StoreKind};
use raft_state::{ControlLineage, SurvivalReason};
use types::Revision;

use crate::force_quorum::{commit, survive, text};
use crate::support::backup::Backup;
use crate::support::{A, B, Lab, STORES, W, eventually, next_second, put};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everybody_may_restart_and_the_configuration_is_there() {
    for kind in STORES {
        let mut lab = Lab::pair_with_witness();
        lab.keep_in(kind);
        lab.start_all().await;
        lab.all_voters(&[A, B, W]).await;
        lab.commit(A, 0, "durable").await;
        let generation = lab.cluster(A).state.status().generation;

        lab.stop_all().await;
        lab.start_all().await;

        lab.all_voters(&[A, B, W]).await;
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
        assert!(lab.cluster(A).state.status().generation > generation);
        lab.publish(B, vec![put(1, 1)]);
        eventually("sessions again", || {
            lab.cluster(A).state.state().session_count() == 1
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_disk_was_replaced_joins_as_a_new_member() {
    let mut lab = Lab::formed().await;
    lab.commit(A, 0, "kept by B").await;
    let before = lab
        .cluster(B)
        .control
        .status()
        .member(A)
        .unwrap()
        .incarnation;

    lab.stop(A).await;
    lab.wipe(A).await;
    lab.start(A).await;

    let returned = lab.cluster(A).clone();
    eventually("the configuration is back", || {
        returned.control.state().revision() == Revision(1)
    })
    .await;
    eventually("its new life is a voter", || {
        let status = lab.cluster(B).control.status();
        let member = status.member(A).unwrap();
        member.incarnation > before && member.role == MemberRole::Voter
    })
    .await;
}

/// Its old vote was half of the quorum, and nobody can give it any more: the other node, which has everything that was
/// agreed on, needs nobody to tell it to go on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pair_takes_a_node_back_whose_disk_was_lost_or_damaged() {
    let mut lab = Lab::pair();
    lab.start_all().await;
    lab.all_voters(&[A, B]).await;
    lab.commit(A, 0, "kept by the other one").await;
    for (node, other, revision) in [(B, A, 1), (A, B, 2)] {
        // Only who has met the old member goes on: they greet each other a few times a second.
        next_second().await;
        next_second().await;
        lab.stop(node).await;
        if node == A {
            lab.wipe(node).await;
        } else {
            lab.damage(node);
        }
        lab.start(node).await;
        lab.all_voters(&[A, B]).await;
        let returned = lab.cluster(node).control.clone();
        eventually("the configuration is back", || {
            returned.state().revision() == Revision(revision)
        })
        .await;
        lab.commit(other, revision, "both agree again").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_store_is_moved_aside_and_restored_by_the_others() {
    for kind in STORES {
        let mut lab = Lab::pair_with_witness();
        lab.keep_in(kind);
        lab.start_all().await;
        lab.all_voters(&[A, B, W]).await;
        lab.commit(A, 0, "kept by B").await;
        lab.stop(A).await;
        lab.damage(A);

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
async fn a_node_whom_nobody_could_restore_refuses_to_start_on_a_damaged_store_and_touches_nothing()
{
    for kind in STORES {
        for mut lab in [Lab::alone(), Lab::node_and_witness()] {
            lab.keep_in(kind);
            lab.start_all().await;
            lab.all_voters(&lab.everybody()).await;
            lab.commit(A, 0, "only here").await;
            lab.stop(A).await;
            lab.damage(A);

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
async fn a_node_refuses_to_start_on_a_store_of_the_other_library() {
    let mut lab = Lab::alone();
    lab.start(A).await;
    lab.stop(A).await;
    lab.keep_in(StoreKind::Redb);

    let error = lab.try_start(A).await.unwrap_err();

    let raft::StartError::Store(refused) = &error else {
        panic!("{error}");
    };
    let text = refused.to_string();
    assert!(
        text.contains("written by sled, but redb is configured"),
        "{text}"
    );
    lab.keep_in(StoreKind::Sled);
    lab.start(A).await;
}

/// What was agreed on is not given up because nobody has it any more: an empty cluster would pass for a whole one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn where_every_node_has_lost_its_store_nothing_begins_before_a_backup_is_back() {
    for mut lab in [Lab::pair(), Lab::pair_with_witness()] {
        lab.start_all().await;
        lab.all_voters(&lab.everybody()).await;
        lab.commit(A, 0, "on both nodes").await;
        lab.stop_all().await;
        let backup = Backup::of(lab.data_dir(A));
        lab.damage(A);
        lab.damage(B);

        lab.start_all().await;

        for _ in 0..3 {
            next_second().await;
        }
        for node in [A, B] {
            let status = lab.cluster(node).control.status();
            assert_ne!(status.health, Health::Ok, "{node}");
            assert_eq!(status.leader, None, "{node}");
            assert!(lab.data_dir(node).join("control.damaged").exists());
        }

        lab.stop_all().await;
        backup.put_back();
        lab.start_all().await;
        if !lab.everybody().contains(&W) {
            // The other node's vote is gone, and it has not been met: an operator has to say so.
            lab.go_on_alone(A).await;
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

/// What a node has agreed on alone is only on its disk. If that is damaged, the other one's older configuration must not take its place
/// without a word: neither does this one join it, nor does the other one go on by itself, as it does where nothing can be lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_that_lost_its_store_joins_what_is_older_only_by_an_order() {
    for lab in [Lab::pair(), Lab::pair_with_witness()] {
        let mut lab = lab.on_cables().await;
        lab.start_all().await;
        lab.all_voters(&lab.everybody()).await;
        lab.commit(A, 0, "together").await;
        // The nodes greet each other a few times a second: B has met A as it was.
        next_second().await;
        next_second().await;
        lab.cut();
        let alone = survive(lab.cluster(A)).await;
        commit(lab.cluster(A), 1, "alone").await;
        lab.stop(A).await;
        lab.damage(A);
        lab.mend();

        lab.start(A).await;

        assert!(lab.data_dir(A).join("control.damaged").exists());
        let begun = joins_only_by_an_order(&lab, alone).await;
        assert!(begun.generation < alone.generation, "{begun}");
    }
}

/// A, which lost what it had agreed on in the lineage `alone`, waits for an order at B. Returns the lineage that B was in.
async fn joins_only_by_an_order(lab: &Lab, alone: ControlLineage) -> ControlLineage {
    let (a, b) = (lab.cluster(A).clone(), lab.cluster(B).clone());
    eventually("A to say why it waits", || {
        let why = a.control.awaits();
        why.is_some_and(|why| why.contains("lacks commits made here"))
    })
    .await;
    eventually("B to hear of it", || b.control.is_outdone()).await;
    for _ in 0..3 {
        next_second().await;
    }
    assert_eq!(text(&a), "");
    let begun = b.control.lineage().lineage.unwrap();

    // With a witness B has a quorum, and the order is no mistake for all that.
    let order = b.control.survive(SurvivalReason::Operator, "root".into());
    assert!(order.await.unwrap().generation > alone.generation);
    lab.all_voters(&lab.everybody()).await;
    eventually("A to hold what B does", || text(&a) == "together").await;
    begun
}

/// Both have gone on alone: the one that still has its store begins no later generation than the other one did, and lacks what that
/// one had agreed on all the same.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_survivors_the_one_that_lost_its_store_does_not_join_the_other_without_a_word() {
    let mut lab = Lab::pair().on_cables().await;
    lab.start_all().await;
    lab.all_voters(&[A, B]).await;
    lab.commit(A, 0, "together").await;
    lab.cut();
    let founded = [survive(lab.cluster(A)).await, survive(lab.cluster(B)).await];
    assert_eq!(founded[0].generation, founded[1].generation);
    commit(lab.cluster(A), 1, "alone").await;
    lab.stop(A).await;
    lab.damage(A);
    lab.mend();

    lab.start(A).await;

    assert_eq!(joins_only_by_an_order(&lab, founded[0]).await, founded[1]);
}

/// As docs/operate/cluster.md says: with the number of the last life it passes for the newest store, which it is.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_was_moved_aside_can_be_put_back() {
    for mut lab in [Lab::pair(), Lab::pair_with_witness()] {
        lab.start_all().await;
        lab.all_voters(&lab.everybody()).await;
        lab.commit(A, 0, "on both nodes").await;
        lab.stop_all().await;
        let data = lab.data_dir(A);
        // Its disk was unwell for a while.
        std::fs::rename(data.join("control"), data.join("control.damaged")).unwrap();
        lab.damage(B);
        lab.start_all().await;
        next_second().await;
        assert_eq!(text(lab.cluster(A)), "");
        lab.stop_all().await;

        std::fs::rename(data.join("control"), data.join("control.empty")).unwrap();
        std::fs::rename(data.join("control.damaged"), data.join("control")).unwrap();
        std::fs::copy(data.join("incarnation"), data.join("control/incarnation")).unwrap();
        lab.start_all().await;

        if !lab.everybody().contains(&W) {
            lab.go_on_alone(A).await;
        }
        for node in [A, B] {
            let cluster = lab.cluster(node).clone();
            eventually("the configuration is back", || {
                text(&cluster) == "on both nodes"
            })
            .await;
        }
    }
}
