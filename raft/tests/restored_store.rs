//! A member starts from an outdated store: a backup, a machine snapshot or a running clone.

use raft::{Health, StoreKind};
use raft_state::{ForcedQuorumReason, Incarnation};
use types::{NodeId, Revision};

use crate::support::backup::Backup;
use crate::support::{LoopbackCluster, eventually, wait_until_clock_passes};

const A: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const W: NodeId = NodeId(3);

/// Returns a running cluster, and a backup of the subdirectory `part` of node B's data, taken before B's latest start.
pub(crate) async fn cluster_with_backup_of_b(
    mut lab: LoopbackCluster,
    part: &str,
) -> (LoopbackCluster, Backup) {
    lab.start_all().await;
    let everybody = lab.member_ids();
    lab.wait_for_voters(&everybody).await;
    lab.stop(B).await;
    let backup = Backup::take(lab.data_dir(B).join(part));
    lab.start(B).await;
    lab.wait_for_voters(&everybody).await;
    (lab, backup)
}

/// Waits until all members vote and B has `revision`, and then commits through B.
async fn assert_b_catches_up_and_commits(lab: &LoopbackCluster, revision: u64) {
    lab.wait_for_voters(&[A, B, W]).await;
    let control = lab.cluster(B).control.clone();
    eventually("the newest configuration", || {
        control.state().revision() == Revision(revision)
    })
    .await;
    lab.commit(B, revision, "by B").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outdated_store_is_quarantined_and_resynced_from_the_peer() {
    for kind in [StoreKind::Sled, StoreKind::Redb] {
        let mut lab = LoopbackCluster::pair_with_witness();
        lab.set_store_kind(kind);
        let (mut lab, old) = cluster_with_backup_of_b(lab, "control").await;
        lab.commit(A, 0, "not in the old store").await;
        lab.stop(B).await;

        old.restore();
        lab.start(B).await;

        assert_b_catches_up_and_commits(&lab, 1).await;
        assert!(lab.data_dir(B).join("control.older").exists());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_copied_during_the_latest_incarnation_catches_up_without_quarantine() {
    let (mut lab, old) =
        cluster_with_backup_of_b(LoopbackCluster::pair_with_witness(), "control").await;
    for revision in 0..5 {
        lab.commit(A, revision, "not in the copy").await;
    }
    lab.stop(B).await;
    old.restore();
    // Make the backup look as if it was taken after the last start.
    let noted = lab.data_dir(B).join("incarnation");
    std::fs::copy(noted, lab.data_dir(B).join("control/incarnation")).unwrap();

    lab.start(B).await;

    assert_b_catches_up_and_commits(&lab, 5).await;
    assert!(!lab.data_dir(B).join("control.older").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn store_from_before_a_disk_replacement_is_quarantined() {
    let mut lab = LoopbackCluster::started_pair_with_witness().await;
    lab.stop(B).await;
    let old = Backup::take(lab.data_dir(B).join("control"));
    std::fs::remove_dir_all(lab.data_dir(B).join("control")).unwrap();
    lab.start(B).await;
    lab.wait_for_voters(&[A, B, W]).await;
    lab.stop(B).await;

    old.restore();
    lab.start(B).await;

    assert_b_catches_up_and_commits(&lab, 0).await;
    assert!(lab.data_dir(B).join("control.older").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn machine_rollback_is_detected_from_the_peers_reply() {
    let (mut lab, old) = cluster_with_backup_of_b(LoopbackCluster::pair_with_witness(), "").await;
    lab.commit(A, 0, "after the snapshot of the machine").await;
    lab.stop(B).await;

    old.restore();
    lab.start(B).await;

    assert_b_catches_up_and_commits(&lab, 1).await;
    assert!(lab.data_dir(B).join("control.older").exists());
}

/// A rollback is detected from the peer's own record of the last incarnation, since a new state generation has no
/// record of earlier members.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn machine_rollback_is_detected_when_only_the_peer_has_seen_the_last_incarnation() {
    let (lab, before) = roll_back_node_b((0, 1), async |lab| {
        let started = lab.cluster(A).state.status().log_generation;
        lab.stop(W).await;
        lab.start(W).await;
        eventually("a new state generation", || {
            let state = lab.cluster(A).state.status();
            state.health == Health::Ok && state.log_generation > started
        })
        .await;
    })
    .await;
    assert_rejoined_as_new_member(&lab, before).await;
}

/// Starts node B from a backup while it is partitioned, then reconnects it. `skipped_incarnations` is added to B's
/// incarnation number after the backup.
async fn roll_back_while_isolated(
    skipped_incarnations: u32,
) -> (LoopbackCluster, Option<Incarnation>) {
    roll_back_node_b((skipped_incarnations, 1), async |_| ()).await
}

/// Restores node B from a backup and starts it `starts` times while partitioned; `meanwhile` runs before the restore.
/// Returns the cluster and B's earlier incarnation.
async fn roll_back_node_b(
    (skipped_incarnations, starts): (u32, usize),
    meanwhile: impl AsyncFnOnce(&mut LoopbackCluster),
) -> (LoopbackCluster, Option<Incarnation>) {
    let mut lab = LoopbackCluster::pair_with_witness().with_proxies().await;
    lab.start_all().await;
    lab.wait_for_voters(&[A, B, W]).await;
    lab.stop(B).await;
    let old = Backup::take(lab.data_dir(B));
    lab.advance_incarnation(B, skipped_incarnations);
    lab.start(B).await;
    lab.wait_for_voters(&[A, B, W]).await;
    lab.commit(A, 0, "after the snapshot of the machine").await;
    lab.stop(B).await;

    let status = lab.cluster(A).control.status();
    let member = status.member(B).and_then(|member| member.incarnation);

    meanwhile(&mut lab).await;
    wait_until_clock_passes(lab.stored_incarnation(B) - skipped_incarnations).await;
    old.restore();
    lab.partition();
    lab.start(B).await;
    for _ in 1..starts {
        lab.stop(B).await;
        lab.start(B).await;
    }
    lab.heal_partition();
    (lab, member)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn machine_rolled_back_while_isolated_rejoins_as_a_new_member() {
    let (lab, before) = roll_back_while_isolated(0).await;
    assert_rejoined_as_new_member(&lab, before).await;
}

/// A suspected rollback stays unresolved across restarts while no peer replies, although each start writes its
/// incarnation to the store.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_is_still_detected_after_repeated_starts_while_isolated() {
    let (lab, before) = roll_back_node_b((0, 3), async |_| ()).await;
    assert_rejoined_as_new_member(&lab, before).await;
    let marker = lab.data_dir(B).join("control.doubt");
    eventually("the suspected rollback is resolved", || !marker.exists()).await;
}

async fn assert_rejoined_as_new_member(lab: &LoopbackCluster, before: Option<Incarnation>) {
    eventually("it is a new member", || {
        let status = lab.cluster(A).control.status();
        status.member(B).unwrap().incarnation > before
    })
    .await;
    assert_b_catches_up_and_commits(lab, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rolled_back_node_with_an_outdated_incarnation_stops_and_recovers_on_restart() {
    // Skip more incarnations than the clock can make up.
    let (mut lab, _) = roll_back_while_isolated(1_000).await;

    eventually("B detects its outdated incarnation", || {
        matches!(lab.cluster(B).control.status().health, Health::Stopped(why)
            if why.contains("knows a later incarnation of this member"))
    })
    .await;
    let control = lab.cluster(B).control.clone();
    let alone = control.force_quorum(ForcedQuorumReason::Operator, "uid 0".to_owned());
    let refused = alone.await.unwrap_err();
    assert!(
        refused.to_string().contains("a later incarnation"),
        "{refused}"
    );
    lab.stop(B).await;
    lab.start(B).await;
    assert_b_catches_up_and_commits(&lab, 1).await;
    assert!(lab.data_dir(B).join("control.older").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn outdated_store_is_resynced_in_place_in_a_pair_without_a_witness() {
    let (mut lab, old) = cluster_with_backup_of_b(LoopbackCluster::pair(), "").await;
    lab.commit(B, 0, "not in the old store").await;
    lab.stop(B).await;

    old.restore();
    lab.start(B).await;

    lab.wait_for_voters(&[A, B]).await;
    let control = lab.cluster(B).control.clone();
    eventually("the newest configuration", || {
        control.state().revision() == Revision(1)
    })
    .await;
    lab.commit(B, 1, "by B").await;
    assert!(!lab.data_dir(B).join("control.older").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreachable_clone_does_not_displace_the_original_member() {
    let (mut lab, copy) = cluster_with_backup_of_b(LoopbackCluster::pair_with_witness(), "").await;
    let member = |lab: &LoopbackCluster| {
        let status = lab.cluster(A).control.status();
        status.member(B).unwrap().incarnation
    };
    let (before, log) = (member(&lab), lab.cluster(A).control.status().last_log_index);

    let cloned = lab.start_clone(B, &copy).await;

    eventually("the clone is recorded in the log", || {
        lab.cluster(A).control.status().last_log_index > log
    })
    .await;
    lab.commit(B, 0, "by the first machine").await;
    lab.wait_for_voters(&[A, B, W]).await;
    cloned.stop().await;
    lab.stop(B).await;
    lab.start(B).await;
    lab.wait_for_voters(&[A, B, W]).await;
    lab.commit(B, 1, "by the first machine, once more").await;
    assert_eq!(member(&lab), before);
    assert!(!lab.data_dir(B).join("control.older").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreachable_clone_does_not_displace_the_original_in_a_pair_without_a_witness() {
    let (mut lab, copy) = cluster_with_backup_of_b(LoopbackCluster::pair(), "").await;

    let cloned = lab.start_clone(B, &copy).await;

    for revision in 0..20 {
        lab.commit(B, revision, "by the first machine").await;
    }
    cloned.stop().await;
    lab.stop(B).await;
    lab.start(B).await;
    lab.wait_for_voters(&[A, B]).await;
    lab.commit(B, 20, "once more").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_node_accepts_a_restored_store() {
    let mut lab = LoopbackCluster::single_node();
    lab.start(A).await;
    lab.commit(A, 0, "in the backup").await;
    lab.stop(A).await;
    let old = Backup::take(lab.data_dir(A).join("control"));
    lab.start(A).await;
    lab.commit(A, 1, "after it").await;
    lab.stop(A).await;

    old.restore();
    lab.start(A).await;

    let control = lab.cluster(A).control.clone();
    eventually("the configuration of the backup", || {
        control
            .state()
            .config()
            .is_some_and(|config| config.text == "in the backup")
    })
    .await;
    lab.commit(A, 1, "it goes on from there").await;
    assert!(!lab.data_dir(A).join("control.older").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn witness_refuses_to_vote_for_a_restored_node_until_quorum_is_forced() {
    let mut lab = LoopbackCluster::node_and_witness();
    lab.start_all().await;
    lab.wait_for_voters(&[A, W]).await;
    lab.commit(A, 0, "in the backup").await;
    lab.stop(A).await;
    let old = Backup::take(lab.data_dir(A).join("control"));
    lab.start(A).await;
    lab.wait_for_voters(&[A, W]).await;
    lab.commit(A, 1, "after it").await;
    lab.stop(A).await;

    old.restore();
    lab.start(A).await;

    lab.force_quorum(A).await;
    lab.commit(A, 1, "it goes on from there").await;
    lab.wait_for_voters(&[A, W]).await;
}

/// A restored node that leads with the witness's vote must not overwrite a committed entry that only its offline peer
/// still has.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn committed_entries_are_not_overwritten_by_a_restored_leader_that_lost_them() {
    let (mut lab, old) = cluster_with_backup_of_b(LoopbackCluster::pair_with_witness(), "").await;
    lab.stop(W).await;
    lab.commit(A, 0, "acknowledged by A and B").await;
    lab.stop(A).await;
    lab.stop(B).await;
    old.restore();
    lab.start(W).await;
    lab.start(B).await;
    eventually("B and the witness agree", || {
        lab.cluster(B).control.status().leader.is_some()
    })
    .await;
    lab.commit(B, 0, "by a B that has forgotten it").await;

    lab.start(A).await;

    let term = lab.cluster(B).control.status().term;
    eventually("A has received B's term", || {
        lab.cluster(A).control.status().term >= term
    })
    .await;
    let text = |lab: &LoopbackCluster, node| {
        let state = lab.cluster(node).control.state();
        state.config().map(|config| config.text.clone())
    };
    assert_eq!(text(&lab, A).as_deref(), Some("acknowledged by A and B"));

    lab.wait_for_log_conflict(A).await;
    // Force quorum on A, as its log message recommends.
    lab.force_quorum(A).await;
    lab.wait_for_voters(&[A, B, W]).await;
    eventually("what was acknowledged is there", || {
        text(&lab, B).as_deref() == Some("acknowledged by A and B")
    })
    .await;
    eventually("the other one is a candidate", || {
        lab.cluster(A).control.state().candidates().iter().count() == 1
    })
    .await;
}

/// A leader that lost a committed entry in a restore and is elected again must not overwrite that entry on its peer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn committed_entries_are_not_overwritten_by_their_own_leader_after_its_restore() {
    let mut lab = LoopbackCluster::started_pair_with_witness().await;
    lab.stop_all().await;
    let backups = [A, B].map(|node| Backup::take(lab.data_dir(node)));
    let leader = |lab: &LoopbackCluster, node| lab.cluster(node).control.status().leader;
    lab.start(A).await;
    lab.start(B).await;
    eventually("A and B agree", || leader(&lab, A).is_some()).await;
    lab.commit(A, 0, "acknowledged by A and B").await;
    // A follower protects only the entries that it knows to be committed.
    eventually("B has applied the commit", || {
        lab.cluster(B).control.state().config().is_some()
    })
    .await;
    let led = leader(&lab, A).unwrap();
    lab.stop_all().await;
    let (old, other) = if led == A {
        (&backups[0], B)
    } else {
        (&backups[1], A)
    };
    old.restore();
    // Incarnation numbers follow the clock, but rapid restarts run ahead of it.
    lab.advance_incarnation(led, 100);
    lab.start(W).await;
    lab.start(led).await;
    eventually("it leads again", || leader(&lab, led) == Some(led)).await;
    lab.commit(led, 0, "acknowledged by it and the witness")
        .await;

    lab.start(other).await;
    // The other node detects the conflict when it receives an entry. It then refuses to follow and cannot commit.
    lab.wait_for_log_conflict(other).await;
    lab.force_quorum(other).await;

    lab.wait_for_voters(&[A, B, W]).await;
    for node in [A, B] {
        let control = lab.cluster(node).control.clone();
        eventually("nothing is lost", || {
            let state = control.state();
            let config = state.config().map(|config| config.text.as_str());
            let kept = state.candidates().iter();
            let kept: Vec<_> = kept.map(|(_, kept)| kept.record.text.as_str()).collect();
            config == Some("acknowledged by A and B")
                && kept == ["acknowledged by it and the witness"]
        })
        .await;
    }
}
