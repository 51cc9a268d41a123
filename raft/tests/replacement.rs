//! Member removal and replacement, on loopback with TLS.

use std::time::Duration;

use raft::{JoinError, MemberKind, MembersError};
use raft_state::{ControlCommand, ControlOutcome, ForcedQuorumReason};
use runtime::Clock;
use types::{NodeId, Revision};

use crate::machines::{
    A, B, Machine, W, init_cluster, join_new_machine, make_leader, pair_with_witness,
};
use crate::support::backup::Backup;
use crate::support::{eventually, put_session, set_config_command};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_member_is_rejected_and_its_name_can_be_reused() {
    let [a, mut b, _w] = pair_with_witness().await;
    let nobody = a
        .membership()
        .remove_member("nobody", "uid 0")
        .await
        .unwrap_err();
    assert!(
        matches!(nobody, MembersError::NoSuchMember { .. }),
        "{nobody}"
    );
    let itself = a
        .membership()
        .remove_member("a", "uid 0")
        .await
        .unwrap_err();
    assert!(matches!(itself, MembersError::LocalMember(_)), "{itself}");

    assert_eq!(a.membership().remove_member("b", "uid 0").await.unwrap(), B);

    a.wait_for_voters(&[A, W]).await;
    let outcome = a
        .cluster()
        .control
        .propose(set_config_command(0, "without B"))
        .await;
    assert!(outcome.is_ok(), "{outcome:?}");
    // The removed member is notified of the reason, also after a restart. It cannot rejoin and receives no further
    // entries.
    let proposal = b
        .cluster()
        .control
        .propose(set_config_command(0, "by B"))
        .await;
    assert!(proposal.is_err(), "{proposal:?}");
    assert_eq!(
        b.wait_for_removal().await.removed_by.as_deref(),
        Some("uid 0 on a")
    );
    b.stop().await;
    b.start().await;
    assert_eq!(
        b.wait_for_removal().await.removed_by.as_deref(),
        Some("uid 0 on a")
    );
    let proposal = b
        .cluster()
        .control
        .propose(set_config_command(0, "by B"))
        .await;
    assert!(proposal.is_err(), "{proposal:?}");
    assert_eq!(b.cluster().control.state().revision(), Revision(0));
    a.wait_for_voters(&[A, W]).await;

    let mut again = join_new_machine(&a.create_join_token(MemberKind::Node).await, "b")
        .await
        .unwrap();
    again.start().await;
    a.wait_for_voters(&[A, W, NodeId(4)]).await;
}

/// A member ignores a removal notice from the witness, whose certificate may be easier to steal, because the notice
/// stops a machine permanently.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removal_reported_only_by_a_witness_is_ignored() {
    let [mut a, mut b, _w] = pair_with_witness().await;
    b.stop().await;
    a.membership().remove_member("b", "uid 0").await.unwrap();
    a.wait_for_voters(&[A, W]).await;
    a.stop().await;

    b.start().await;
    let removed = b.cluster().control.watch_own_removal();
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(removed.get().is_none());

    a.start().await;
    assert_eq!(
        b.wait_for_removal().await.removed_by.as_deref(),
        Some("uid 0 on a")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn port_blocks_of_a_removed_node_are_free_for_the_others() {
    let [a, b, _w] = pair_with_witness().await;
    let claim = |node, known_block_count, count| ControlCommand::ClaimPortBlocks {
        node,
        address: "198.51.100.1".parse().unwrap(),
        known_block_count,
        count,
    };
    let granted = async |machine: &Machine, command| {
        let outcome = machine.cluster().control.propose(command).await.unwrap();
        let ControlOutcome::PortBlocks { blocks, .. } = outcome else {
            panic!("{outcome}");
        };
        blocks.len()
    };
    assert_eq!(granted(&b, claim(B, 0, 110)).await, 110);
    assert_eq!(granted(&a, claim(A, 0, 4)).await, 0, "none is left");

    a.membership().remove_member("b", "uid 0").await.unwrap();

    eventually("the blocks of the removed node are free", || {
        a.cluster().control.state().port_blocks().is_empty()
    })
    .await;
    assert_eq!(granted(&a, claim(A, 0, 4)).await, 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replacement_machine_takes_over_the_member_name_and_id() {
    let [a, mut b, _w] = pair_with_witness().await;
    a.cluster()
        .control
        .propose(set_config_command(0, "kept"))
        .await
        .unwrap();
    b.stop().await;
    let ttl = Duration::from_mins(10);
    let invitation = a
        .membership()
        .create_replacement_token("b", ttl)
        .await
        .unwrap();
    let other_name = join_new_machine(&invitation.token, "c")
        .await
        .err()
        .unwrap();
    assert!(
        matches!(other_name, JoinError::NameMismatch { .. }),
        "{other_name}"
    );

    let mut new = join_new_machine(&invitation.token, "b").await.unwrap();
    assert_eq!(new.id, B);
    new.start().await;
    new.wait_for_voters(&[A, B, W]).await;
    eventually("the configuration on the new machine", || {
        new.cluster().control.state().revision() == Revision(1)
    })
    .await;

    // The old machine comes back with its old certificate and its old disk.
    b.start().await;
    assert_eq!(
        b.wait_for_removal().await.removed_by,
        None,
        "the machine was replaced"
    );
    let proposal = b
        .cluster()
        .control
        .propose(set_config_command(1, "from the grave"))
        .await;
    assert!(proposal.is_err(), "{proposal:?}");
    for machine in [&a, &new] {
        machine.wait_for_voters(&[A, B, W]).await;
        assert_eq!(machine.cluster().control.state().revision(), Revision(1));
    }
}

/// Any failed member can be replaced by a new machine, whichever node leads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_member_can_be_replaced_under_either_leader() {
    for (lost, leader) in [(A, B), (B, A), (W, A), (W, B)] {
        let mut machines = pair_with_witness().await;
        make_leader(&mut machines, leader).await;
        let [a, b, w] = machines;
        let (mut rest, mut old): (Vec<_>, Vec<_>) = [a, b, w]
            .into_iter()
            .partition(|machine| machine.id != lost);
        old.first_mut().unwrap().stop().await;
        let at_leader = rest.iter().find(|machine| machine.id == leader).unwrap();
        let name = if lost == A {
            "a"
        } else if lost == B {
            "b"
        } else {
            "w"
        };
        let ttl = Duration::from_mins(10);
        let invited = at_leader
            .membership()
            .create_replacement_token(name, ttl)
            .await
            .unwrap();
        let mut new = join_new_machine(&invited.token, name).await.unwrap();
        assert_eq!(new.id, lost);
        new.start().await;
        rest.push(new);
        for machine in &rest {
            machine.wait_for_voters(&[A, B, W]).await;
        }
    }
}

/// A replacement machine gets a higher incarnation number than its predecessor, even if its clock, which the numbers
/// follow, is behind.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replacement_with_an_earlier_clock_still_gets_a_higher_incarnation() {
    let [a, mut b, _w] = pair_with_witness().await;
    b.stop().await;
    let ahead = u32::try_from(Clock::start().unix_millis() / 1_000).unwrap() + 100_000;
    for noted in ["data/incarnation", "data/control/incarnation"] {
        std::fs::write(b.file_path(noted), format!("{ahead}\n")).unwrap();
    }
    b.start().await;
    let before = b.cluster().state.incarnation();
    assert!(before.0 > ahead);
    eventually("this incarnation among the members", || {
        let members = a.cluster().state.status().members;
        members.iter().any(|b| b.incarnation == Some(before))
    })
    .await;
    b.stop().await;
    let ttl = Duration::from_mins(10);
    let invited = a
        .membership()
        .create_replacement_token("b", ttl)
        .await
        .unwrap();
    let mut new = join_new_machine(&invited.token, "b").await.unwrap();
    new.start().await;
    assert!(new.cluster().state.incarnation() > before);
    a.wait_for_voters(&[A, B, W]).await;
    // Batches are ordered by incarnation, so those of a lower one would be ignored.
    new.cluster()
        .state
        .queue_for_replication(vec![put_session(7, 1)], vec![])
        .unwrap();
    eventually("its session on A", || {
        a.cluster().state.state().session_count() == 1
    })
    .await;
}

/// A failed member whose vote the quorum needs can be removed after a forced quorum.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_voter_can_be_removed_after_forcing_quorum() {
    let mut a = init_cluster("west", "a");
    a.start().await;
    let never = join_new_machine(&a.create_join_token(MemberKind::Node).await, "never").await;
    assert_eq!(never.unwrap().id, B);
    // This member never became a voter, so the quorum does not need it.
    a.membership()
        .remove_member("never", "uid 0")
        .await
        .unwrap();
    a.wait_for_voters(&[A]).await;

    let mut b = join_new_machine(&a.create_join_token(MemberKind::Node).await, "b")
        .await
        .unwrap();
    b.start().await;
    a.wait_for_voters(&[A, b.id]).await;
    b.stop().await;
    let stuck = a
        .membership()
        .remove_member("b", "uid 0")
        .await
        .unwrap_err();
    let stuck = stuck.to_string();
    assert!(stuck.contains("request cluster force-quorum"), "{stuck}");
    let by = "uid 0".to_owned();
    let alone = a
        .cluster()
        .control
        .force_quorum(ForcedQuorumReason::Operator, by)
        .await;
    assert!(alone.is_ok(), "{alone:?}");
    a.membership().remove_member("b", "uid 0").await.unwrap();
    a.wait_for_voters(&[A]).await;
}

/// A node that started alone retains its configuration history for the peer once a second node has joined.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn former_single_node_retains_commits_that_its_new_peer_lacks() {
    let mut a = init_cluster("west", "a");
    a.limits.log_entries_between_snapshots = 8;
    a.limits.max_unreplicated_config_bytes = 1 << 20;
    a.start().await;
    a.wait_for_member_list().await;
    for base in 0..100 {
        let committed = a
            .cluster()
            .control
            .propose(set_config_command(base, "alone"))
            .await;
        let revision = Revision(base + 1);
        assert_eq!(committed, Ok(ControlOutcome::ConfigSet { revision }));
    }
    let mut b = join_new_machine(&a.create_join_token(MemberKind::Node).await, "b")
        .await
        .unwrap();
    b.start().await;
    a.wait_for_voters(&[A, B]).await;
    let mut w = join_new_machine(&a.create_join_token(MemberKind::Witness).await, "w")
        .await
        .unwrap();
    w.start().await;
    a.wait_for_voters(&[A, B, W]).await;

    b.stop().await;
    let mut alone = 100..300;
    let count = loop {
        let base = alone.next().expect("there is a bound");
        match a
            .cluster()
            .control
            .propose(set_config_command(base, "without B"))
            .await
        {
            Ok(ControlOutcome::ConfigSet { .. }) => {}
            Ok(ControlOutcome::HistoryFull { count }) => break count,
            other => panic!("{other:?}"),
        }
    };
    assert!((64..80).contains(&count), "{count}");
}

/// A removal completes while another node restarts, although the state group then lacks the vote of that node's old
/// incarnation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_removal_completes_while_another_member_restarts() {
    let mut machines = pair_with_witness().await;
    make_leader(&mut machines, A).await;
    let [a, mut b, _w] = machines;
    b.stop().await;
    let restart = async {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        b.start().await;
    };
    let (removed, ()) = tokio::join!(a.membership().remove_member("w", "uid 0"), restart);
    assert_eq!(removed.unwrap(), W);
    for machine in [&a, &b] {
        machine.wait_for_voters(&[A, B]).await;
    }
}

/// Members can be removed and added after all data directories are restored from backups that are older than the member
/// list in `node.toml`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn membership_can_change_after_all_members_are_restored_from_backup() {
    let mut machines = pair_with_witness().await;
    for machine in &mut machines {
        machine.stop().await;
    }
    let backups = machines
        .each_ref()
        .map(|machine| Backup::take(machine.file_path("data")));
    for machine in &mut machines {
        machine.start().await;
    }
    let [a, b, w] = &mut machines;
    a.wait_for_voters(&[A, B, W]).await;
    for revision in 0..30 {
        let commit = a
            .cluster()
            .control
            .propose(set_config_command(revision, "later"));
        commit.await.unwrap();
    }
    a.membership().remove_member("w", "uid 0").await.unwrap();
    a.wait_for_voters(&[A, B]).await;
    eventually("both nodes know", || {
        [&*a, &*b]
            .iter()
            .all(|node| node.membership().member_records().len() == 2)
    })
    .await;
    for node in [&mut *a, &mut *b] {
        node.save_member_list();
        node.stop().await;
    }
    w.stop().await;

    for backup in &backups {
        backup.restore();
    }
    for machine in &mut machines {
        machine.start().await;
    }

    let [a, b, _w] = &machines;
    a.wait_for_voters(&[A, B, W]).await;
    // The restore undid the removal, which can be requested again on either node.
    b.membership().remove_member("w", "uid 0").await.unwrap();
    a.wait_for_voters(&[A, B]).await;
    let new_witness = join_new_machine(&a.create_join_token(MemberKind::Witness).await, "v").await;
    let mut new_witness = new_witness.unwrap();
    new_witness.start().await;
    a.wait_for_voters(&[A, B, new_witness.id]).await;
}
