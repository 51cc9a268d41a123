//! Tests of the content and order of published changes.

use super::*;

#[test]
fn changes_are_merged_by_session_and_stamped_in_order() {
    let mut table = active_table();
    let slot = table.open(tcp(1, Syn), at(0)).unwrap();
    table.touch(hit(slot, Direction::Reverse), Some(SynAck), 40, at(0));
    assert_eq!(table.pending_changes(), 1);
    let changes = take_changes(&mut table, STAMP_A);
    assert_eq!(ranks(&changes), [(STAMP_A.epoch, 1)]);
    let SessionChange::Put(record) = &changes[0] else {
        panic!("{changes:?}")
    };
    assert_eq!(
        (record.owner, record.tcp),
        (STAMP_A.owner, Some(TcpState::SynReceived))
    );
    assert_eq!(
        take_changes(&mut table, STAMP_A),
        [],
        "nothing happened since"
    );
    table.touch(hit(slot, Direction::Forward), None, 40, at(1));
    assert_eq!(
        take_changes(&mut table, STAMP_A),
        [],
        "a packet that changes no state is not published"
    );

    table.touch(hit(slot, Direction::Forward), Some(Ack), 40, at(1));
    assert_eq!(
        ranks(&take_changes(&mut table, STAMP_A)),
        [(STAMP_A.epoch, 2)]
    );
    table.touch(hit(slot, Direction::Forward), Some(Fin), 40, at(1));
    assert_eq!(
        ranks(&take_changes(&mut table, STAMP_B)),
        [(STAMP_B.epoch, 1)],
        "a new epoch restarts the version"
    );
    table.remove(slot);
    let end = SessionChange::Remove {
        id: SessionId(1),
        epoch: STAMP_B.epoch,
        version: 2,
    };
    assert_eq!(take_changes(&mut table, STAMP_B), [end]);
}

#[test]
fn reroute_is_published_only_if_the_next_hop_changes() {
    let mut table = active_table();
    let slot = table.open(udp(1), at(0)).unwrap();
    take_changes(&mut table, STAMP_A);
    let hops = table.get(slot).unwrap().hops();
    assert!(!table.reroute(slot, hops, at(1)));
    assert_eq!(table.pending_changes(), 0);
    let forward = Hop {
        interface: Giid(7),
        ..hops.forward
    };
    let elsewhere = Hops { forward, ..hops };
    assert!(table.reroute(slot, elsewhere, at(1)));
    assert_eq!(table.pending_changes(), 1);
    let session = table.get(slot).unwrap();
    assert_eq!(session.hops(), elsewhere);
    // Rerouting refreshes `last_seen`, because evicting the flow discards the fast path's timestamp.
    assert_eq!(session.last_seen(), at(1));
}

#[test]
fn session_opened_and_removed_between_batches_is_never_published() {
    let mut table = active_table();
    for number in 0..1000 {
        let slot = table.open(udp(number), at(0)).unwrap();
        table.remove(slot);
    }
    assert_eq!(table.pending_changes(), 0);
    assert_eq!(take_changes(&mut table, STAMP_A), []);
}

/// A new session may reuse the keys and NAT port of a removed one, so the peer node must release those first.
#[test]
fn removals_are_published_before_new_sessions() {
    let mut table = active_table();
    let slot = table.open(udp(1), at(0)).unwrap();
    take_changes(&mut table, STAMP_A);
    table.remove(slot);
    table
        .open(
            NewSession {
                id: SessionId(77),
                ..udp(1)
            },
            at(0),
        )
        .unwrap();
    let mut changes = Vec::new();
    assert_eq!(
        table.take_changes(&PerGroup::all(STAMP_A), 1, &mut changes),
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
        table.take_changes(&PerGroup::all(STAMP_A), 10, &mut changes),
        1
    );
    assert!(matches!(&changes[1], SessionChange::Put(record) if record.id == SessionId(77)));
}

#[test]
fn queue_of_unpublished_removals_is_bounded() {
    let mut table = SessionTable::new(10, hasher());
    table.activate(GroupId::First, at(0));
    for number in 0..25 {
        let installed = table.install(&put(number, STAMP_A, 1), at(0), &mut Vec::new());
        let InstallOutcome::Added(slot) = installed else {
            panic!("{installed:?}");
        };
        table.remove(slot);
    }
    assert_eq!((table.pending_changes(), table.lost_removals()), (10, 15));
}
