//! Tests of the content and order of published changes.

use super::*;

#[test]
fn published_changes_are_merged_by_session_and_get_ascending_versions() {
    let mut table = active_table();
    let slot = table.open(new_tcp_session(1, Syn), at_second(0)).unwrap();
    let reverse = session_match(slot, Direction::Reverse);
    table.record_packet(reverse, Some(SynAck), 40, at_second(0));
    assert_eq!(table.unpublished_change_count(), 1);
    let changes = take_changes(&mut table, NODE_A_AND_EPOCH);
    assert_eq!(epochs_and_versions(&changes), [(NODE_A_AND_EPOCH.epoch, 1)]);
    let SessionChange::Put(record) = &changes[0] else {
        panic!("{changes:?}")
    };
    assert_eq!(
        (record.owner, record.tcp),
        (NODE_A_AND_EPOCH.owner, Some(TcpState::SynReceived))
    );
    assert_eq!(
        take_changes(&mut table, NODE_A_AND_EPOCH),
        [],
        "nothing happened since"
    );
    let forward = session_match(slot, Direction::Forward);
    table.record_packet(forward, None, 40, at_second(1));
    assert_eq!(
        take_changes(&mut table, NODE_A_AND_EPOCH),
        [],
        "a packet that changes no state is not published"
    );

    table.record_packet(
        session_match(slot, Direction::Forward),
        Some(Ack),
        40,
        at_second(1),
    );
    assert_eq!(
        epochs_and_versions(&take_changes(&mut table, NODE_A_AND_EPOCH)),
        [(NODE_A_AND_EPOCH.epoch, 2)]
    );
    table.record_packet(
        session_match(slot, Direction::Forward),
        Some(Fin),
        40,
        at_second(1),
    );
    assert_eq!(
        epochs_and_versions(&take_changes(&mut table, NODE_B_AND_EPOCH)),
        [(NODE_B_AND_EPOCH.epoch, 1)],
        "a new epoch restarts the version"
    );
    table.remove(slot);
    let end = SessionChange::Remove {
        id: SessionId(1),
        epoch: NODE_B_AND_EPOCH.epoch,
        version: 2,
    };
    assert_eq!(take_changes(&mut table, NODE_B_AND_EPOCH), [end]);
}

#[test]
fn reroute_is_published_only_if_the_next_hop_changes() {
    let mut table = active_table();
    let slot = table.open(new_udp_session(1), at_second(0)).unwrap();
    take_changes(&mut table, NODE_A_AND_EPOCH);
    let hops = table.get(slot).unwrap().hops();
    assert!(!table.reroute(slot, hops, at_second(1)));
    assert_eq!(table.unpublished_change_count(), 0);
    let forward = Hop {
        interface: Giid(7),
        ..hops.forward
    };
    let elsewhere = Hops { forward, ..hops };
    assert!(table.reroute(slot, elsewhere, at_second(1)));
    assert_eq!(table.unpublished_change_count(), 1);
    let session = table.get(slot).unwrap();
    assert_eq!(session.hops(), elsewhere);
    // Rerouting refreshes `last_seen`, because evicting the flow discards the fast path's timestamp.
    assert_eq!(session.last_seen(), at_second(1));
}

#[test]
fn session_opened_and_removed_between_batches_is_never_published() {
    let mut table = active_table();
    for number in 0..1000 {
        let slot = table.open(new_udp_session(number), at_second(0)).unwrap();
        table.remove(slot);
    }
    assert_eq!(table.unpublished_change_count(), 0);
    assert_eq!(take_changes(&mut table, NODE_A_AND_EPOCH), []);
}

/// Checks that removals are published first: a new session may reuse the keys and NAT port of a removed one, which the
/// peer node must release before.
#[test]
fn removals_are_published_before_new_sessions() {
    let mut table = active_table();
    let slot = table.open(new_udp_session(1), at_second(0)).unwrap();
    take_changes(&mut table, NODE_A_AND_EPOCH);
    table.remove(slot);
    table
        .open(
            NewSession {
                id: SessionId(77),
                ..new_udp_session(1)
            },
            at_second(0),
        )
        .unwrap();
    let mut changes = Vec::new();
    assert_eq!(
        table.take_changes(&PerGroup::filled_with(NODE_A_AND_EPOCH), 1, &mut changes),
        1
    );
    assert!(matches!(
        changes[0],
        SessionChange::Remove {
            id: SessionId(1),
            ..
        }
    ));
    assert_eq!(
        table.take_changes(&PerGroup::filled_with(NODE_A_AND_EPOCH), 10, &mut changes),
        1
    );
    assert!(matches!(&changes[1], SessionChange::Put(record) if record.id == SessionId(77)));
}

#[test]
fn queue_of_unpublished_removals_is_bounded() {
    let mut table = SessionTable::new(10, seeded_hasher());
    table.take_group_ownership(GroupId::First, at_second(0));
    for number in 0..25 {
        let installed = table.apply_replicated_change(
            &replicated_session_put(number, NODE_A_AND_EPOCH, 1),
            at_second(0),
            &mut Vec::new(),
        );
        let InstallOutcome::Added(slot) = installed else {
            panic!("{installed:?}");
        };
        table.remove(slot);
    }
    assert_eq!(
        (
            table.unpublished_change_count(),
            table.discarded_removal_count()
        ),
        (10, 15)
    );
}
