//! Cluster formation, failure and recovery in one process, over real sockets.

use std::io::Write;
use std::time::Duration;

use raft::{CommittedUpdate, Health, MemberKind, MemberRole};
use raft_state::{ControlCommand, ControlOutcome};
use types::{Revision, SessionId};

use crate::support::{
    A, B, LoopbackCluster, STORE_KINDS, W, eventually, put_session, set_config_command,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_nodes_and_a_witness_form_a_cluster_commit_and_replicate() {
    let lab = LoopbackCluster::started_pair_with_witness().await;

    let outcome = lab
        .cluster(B)
        .control
        .propose(set_config_command(0, "one"))
        .await;
    assert_eq!(
        outcome,
        Ok(ControlOutcome::ConfigSet {
            revision: Revision(1)
        })
    );
    let stale = lab
        .cluster(A)
        .control
        .propose(set_config_command(0, "two"))
        .await;
    assert_eq!(
        stale,
        Ok(ControlOutcome::ConfigStale {
            current: Revision(1),
            oldest: Revision(1),
        })
    );

    let mut changes = lab.cluster(B).state.subscribe_changes();
    assert!(matches!(
        changes.next().await,
        Some(CommittedUpdate::Snapshot(_))
    ));
    lab.publish_sessions(A, vec![put_session(7, 1)]);
    loop {
        match changes.next().await.unwrap() {
            CommittedUpdate::Snapshot(all) if all.session(SessionId(7)).is_some() => break,
            CommittedUpdate::Snapshot(_) => {}
            CommittedUpdate::Batch(batch) => {
                assert!(!batch.is_local);
                let sent = raft_state::PackedChanges::from(vec![put_session(7, 1)]);
                assert!(batch.sessions().eq(sent.iter()));
                break;
            }
        }
    }
    eventually("equal checksums", || {
        lab.cluster(A).state.status().state_checksum == lab.cluster(B).state.status().state_checksum
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn committed_data_survives_leader_failure() {
    let mut lab = LoopbackCluster::started_pair_with_witness().await;
    for number in 0..20 {
        let command = set_config_command(number, &format!("configuration {number}"));
        lab.cluster(A).control.propose(command).await.unwrap();
    }
    let sessions: Vec<_> = (0..500).map(|id| put_session(id, 1)).collect();
    lab.publish_sessions(A, sessions);
    eventually("sessions on both", || {
        [A, B].map(|node| lab.cluster(node).state.state().session_count()) == [500, 500]
    })
    .await;

    let leader = lab.cluster(A).control.status().leader.unwrap();
    let other = if leader == A { B } else { A };
    lab.stop(leader).await;

    let outcome = lab
        .cluster(other)
        .control
        .propose(set_config_command(20, "after"))
        .await;
    assert_eq!(
        outcome,
        Ok(ControlOutcome::ConfigSet {
            revision: Revision(21)
        })
    );
    let survivor = lab.cluster(other).clone();
    survivor
        .state
        .queue_for_replication(vec![put_session(1000, 1)], vec![])
        .unwrap();
    eventually("the survivor's new session", || {
        survivor.state.state().session_count() == 501
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_node_receives_all_sessions_under_a_new_incarnation() {
    let mut lab = LoopbackCluster::started_pair_with_witness().await;
    let first_incarnation = lab.cluster(A).state.incarnation();
    lab.stop(A).await;
    let sessions: Vec<_> = (0..3_000).map(|id| put_session(id, 1)).collect();
    lab.publish_sessions(B, sessions);
    lab.commit(B, 0, "while away").await;

    lab.start(A).await;

    let returned = lab.cluster(A).clone();
    assert!(returned.state.incarnation() > first_incarnation);
    eventually("all sessions are back", || {
        returned.state.state().session_count() == 3_000
            && returned.state.status().state_checksum
                == lab.cluster(B).state.status().state_checksum
    })
    .await;
    eventually("the configuration is back", || {
        returned.control.state().revision() == Revision(1)
    })
    .await;
    eventually("the new incarnation is a voter", || {
        let status = lab.cluster(B).state.status();
        let member = status.member(A).unwrap();
        member.incarnation == Some(returned.state.incarnation()) && member.role == MemberRole::Voter
    })
    .await;

    // The reverse case: what was committed after A's return survives B's failure.
    lab.stop(B).await;
    returned
        .state
        .queue_for_replication(vec![put_session(9_999, 1)], vec![])
        .unwrap();
    eventually("A goes on alone with the witness", || {
        returned.state.state().session_count() == 3_001
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn witness_votes_but_stores_no_configuration_or_sessions() {
    let mut lab = LoopbackCluster::started_pair_with_witness().await;
    lab.commit(A, 0, "secret-of-the-nodes").await;
    lab.publish_sessions(A, vec![put_session(1, 1)]);
    let applied = |group: raft::GroupStatus| (group.applied_index, group.last_log_index);
    eventually("the witness has caught up", || {
        let (node, witness) = (lab.cluster(A), lab.cluster(W));
        node.state.state().session_count() == 1
            && applied(witness.control.status()) == applied(node.control.status())
            && applied(witness.state.status()) == applied(node.state.status())
    })
    .await;

    let witness = lab.cluster(W).clone();
    assert_eq!(witness.control.state().config(), None);
    assert_eq!(witness.state.state().session_count(), 0);
    lab.stop_all().await;
    let secret = b"secret-of-the-nodes";
    let holds = |bytes: Vec<u8>| bytes.windows(secret.len()).any(|window| window == secret);
    assert!(!holds(lab.data_dir_content(W)));
    assert!(holds(lab.data_dir_content(B)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_survive_when_the_state_group_loses_its_majority() {
    let mut lab = LoopbackCluster::started_pair_with_witness().await;
    lab.publish_sessions(A, vec![put_session(1, 1), put_session(2, 1)]);
    eventually("sessions on B", || {
        lab.cluster(B).state.state().session_count() == 2
    })
    .await;

    // Stop a node and the witness together, so that one of three voters keeps its state.
    lab.stop(A).await;
    lab.stop(W).await;
    lab.start(W).await;

    let survivor = lab.cluster(B).clone();
    survivor
        .state
        .queue_for_replication(vec![put_session(3, 1)], vec![])
        .unwrap();
    eventually("a new generation with all sessions", || {
        survivor.state.state().session_count() == 3 && survivor.state.status().health == Health::Ok
    })
    .await;
    lab.start(A).await;
    let returned = lab.cluster(A).clone();
    eventually("A has them too", || {
        returned.state.state().session_count() == 3
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_node_cluster_commits_and_keeps_its_config_across_restart() {
    for kind in STORE_KINDS {
        let mut lab = LoopbackCluster::single_node();
        lab.set_store_kind(kind);
        lab.start(A).await;
        lab.commit(A, 0, "one").await;
        lab.publish_sessions(A, vec![put_session(1, 1)]);
        eventually("the session", || {
            lab.cluster(A).state.state().session_count() == 1
        })
        .await;
        lab.stop(A).await;
        lab.start(A).await;
        let outcome = lab
            .cluster(A)
            .control
            .propose(set_config_command(1, "two"))
            .await;
        assert_eq!(
            outcome,
            Ok(ControlOutcome::ConfigSet {
                revision: Revision(2)
            })
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn garbage_bytes_and_foreign_cluster_members_do_not_disturb_the_cluster() {
    let lab = LoopbackCluster::started_pair_with_witness().await;
    for garbage in [
        &b"GET / HTTP/1.1\r\n\r\n"[..],
        &[0xff; 4096],
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00",
    ] {
        let mut socket = std::net::TcpStream::connect(lab.address(A)).unwrap();
        // The server may close the connection during the write.
        let _cut = socket.write_all(garbage);
    }
    let mut foreign = LoopbackCluster::other_cluster_at_same_addresses(&lab);
    foreign.start(B).await;

    lab.commit(B, 0, "undisturbed").await;
    assert_eq!(lab.cluster(A).control.status().health, Health::Ok);
    let refused = foreign
        .cluster(B)
        .control
        .propose(set_config_command(0, "other cluster"))
        .await;
    assert!(refused.unwrap_err().is_retryable());
    assert_eq!(
        foreign.cluster(B).control.status().member(A).unwrap().role,
        MemberRole::Absent
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lagging_node_catches_up_from_a_snapshot() {
    let mut lab = LoopbackCluster::pair_with_witness();
    lab.use_frequent_snapshots();
    lab.start_all().await;
    lab.wait_for_voters(&[A, B, W]).await;
    lab.stop(A).await;
    lab.stop(W).await;
    lab.start(W).await;
    let survivor = lab.cluster(B).clone();
    for number in 0..40 {
        let command = set_config_command(number, &format!("configuration {number}"));
        survivor.control.propose(command).await.unwrap();
        survivor
            .state
            .queue_for_replication(vec![put_session(number.into(), 1)], vec![])
            .unwrap();
        let count = usize::try_from(number).unwrap() + 1;
        eventually("the session", || {
            survivor.state.state().session_count() == count
        })
        .await;
    }

    lab.start(A).await;

    let returned = lab.cluster(A).clone();
    eventually("everything is back", || {
        returned.control.state().revision() == Revision(40)
            && returned.state.state().session_count() == 40
            && returned.state.status().state_checksum == survivor.state.status().state_checksum
    })
    .await;
    // Restart all members, which recover from the stored snapshot and the entries after it.
    lab.stop_all().await;
    lab.start_all().await;
    lab.wait_for_voters(&[A, B, W]).await;
    for node in [A, B] {
        let control = lab.cluster(node).control.clone();
        eventually("the configuration", || {
            control.state().revision() == Revision(40)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pair_without_a_witness_refuses_commits_until_the_peer_returns() {
    let mut lab = LoopbackCluster::pair();
    lab.start_all().await;
    lab.wait_for_voters(&[A, B]).await;
    lab.publish_sessions(A, vec![put_session(1, 1)]);
    eventually("the session on B", || {
        lab.cluster(B).state.state().session_count() == 1
    })
    .await;

    lab.stop(A).await;
    let left = lab.cluster(B).clone();
    let frozen = left.control.propose(set_config_command(0, "alone")).await;
    assert!(frozen.unwrap_err().is_retryable());
    left.state
        .queue_for_replication(vec![put_session(2, 1)], vec![])
        .unwrap();
    lab.start(A).await;

    eventually("both sessions on both", || {
        [A, B].map(|node| lab.cluster(node).state.state().session_count()) == [2, 2]
    })
    .await;
    eventually("agreement", || left.control.status().health == Health::Ok).await;
    // The proposal made without quorum may have been committed since, so any outcome is valid.
    let together = lab
        .cluster(A)
        .control
        .propose(set_config_command(0, "both"))
        .await;
    assert!(together.is_ok(), "{together:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_works_with_three_of_four_ha_links_down() {
    let mut lab = LoopbackCluster::pair_with_witness().with_unreachable_addresses(3);
    lab.start_all().await;
    lab.wait_for_voters(&[A, B, W]).await;
    lab.commit(A, 0, "over the link that is left").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pending_session_changes_coalesce_and_are_bounded_without_quorum() {
    let mut lab = LoopbackCluster::pair_with_witness();
    lab.limit_pending_session_changes(10);
    lab.start(A).await;
    let alone = lab.cluster(A).clone();
    for version in 1..=100 {
        alone
            .state
            .queue_for_replication(vec![put_session(1, version)], vec![])
            .unwrap();
    }
    let many: Vec<_> = (0..20).map(|id| put_session(id, 1)).collect();
    let refused = alone.state.queue_for_replication(many, vec![]).unwrap_err();
    assert!(refused.refused_count >= 9, "{refused}");
    assert_eq!(
        alone.state.refused_change_count(),
        u64::try_from(refused.refused_count).unwrap()
    );

    lab.start(B).await;
    lab.start(W).await;

    eventually("what was accepted is agreed on", || {
        alone.state.queued_change_count() == 0
            && lab
                .cluster(B)
                .state
                .state()
                .session(SessionId(1))
                .is_some_and(|session| session.version == 100)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn port_blocks_are_claimed_through_either_node_and_never_twice() {
    let lab = LoopbackCluster::started_pair_with_witness().await;
    let claim = |node| ControlCommand::ClaimPortBlocks {
        node,
        address: "198.51.100.1".parse().unwrap(),
        known_block_count: 0,
        count: 3,
    };
    let (a, b) = tokio::join!(
        lab.cluster(A).control.propose(claim(A)),
        lab.cluster(B).control.propose(claim(B)),
    );
    let blocks = |outcome| match outcome {
        Ok(ControlOutcome::PortBlocks { blocks, .. }) => blocks,
        other => panic!("{other:?}"),
    };
    let mut all = [blocks(a), blocks(b)].concat();
    all.sort_unstable();
    assert_eq!(all, [16, 17, 18, 19, 20, 21]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_lists_all_members_and_the_time_since_each_was_last_seen() {
    let mut lab = LoopbackCluster::started_pair_with_witness().await;
    let status = lab.cluster(B).control.status();
    let kinds: Vec<_> = status.members.iter().map(|member| member.kind).collect();
    assert_eq!(
        kinds,
        [MemberKind::Node, MemberKind::Node, MemberKind::Witness]
    );
    // This includes members that exchange no Raft messages with each other.
    for node in [A, B, W] {
        let cluster = lab.cluster(node).clone();
        eventually("every member has been seen", || {
            let received =
                |member: &raft::MemberStatus| member.id == node || member.last_seen_ago.is_some();
            cluster.control.status().members.iter().all(received)
        })
        .await;
    }
    lab.stop(A).await;
    let survivor = lab.cluster(B).clone();
    eventually("A has not been seen for 900 ms", || {
        survivor
            .state
            .status()
            .member(A)
            .and_then(|member| member.last_seen_ago)
            .is_some_and(|ago| ago > Duration::from_millis(900))
    })
    .await;
}
