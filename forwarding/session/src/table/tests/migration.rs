//! Tests that migration between tables preserves sessions.

use super::*;

/// Removes all sessions from `from` and returns them for migration.
fn drain_sessions(mut from: SessionTable) -> Vec<MigratingSession> {
    let places = 0..from.slot_count();
    let moving = places
        .filter_map(|place| from.remove_slot_for_migration(place))
        .collect();
    assert!(from.is_empty());
    assert_eq!(from.digest(), &SessionTableDigest::default());
    moving
}

#[test]
fn migration_preserves_counters_digest_and_pending_changes() {
    let mut table = active_table();
    let known = table.open(new_udp_session(1), at_second(0)).unwrap();
    table.record_packet(
        session_match(known, Direction::Forward),
        None,
        100,
        at_second(1),
    );
    assert_eq!(take_changes(&mut table, NODE_A_AND_EPOCH).len(), 1);
    let new = table.open(new_udp_session(2), at_second(2)).unwrap();
    table.record_packet(
        session_match(new, Direction::Forward),
        None,
        100,
        at_second(2),
    );
    let over = table.open(new_udp_session(3), at_second(2)).unwrap();
    take_changes(&mut table, NODE_A_AND_EPOCH);
    table.remove(over);
    table.record_packet(
        session_match(new, Direction::Reverse),
        None,
        50,
        at_second(3),
    );
    let digest = table.digest().clone();

    let former = table.replace_with_empty(
        500,
        PerGroup::filled_with(Some(NODE_A_AND_EPOCH.epoch)),
        at_second(3),
    );
    assert_eq!((table.len(), table.max_sessions()), (0, 500));
    let mut gone = Vec::new();
    for moving in drain_sessions(former) {
        table
            .insert_migrated(moving, at_second(4), &mut gone)
            .unwrap();
    }
    assert!(gone.is_empty());
    assert_eq!(table.digest(), &digest);
    let found = table.lookup(&new_udp_session(2).reverse).unwrap();
    let session = table.get(found.slot).unwrap();
    assert_eq!(session.traffic_counts(Direction::Reverse).packets, 1);
    assert_eq!(session.traffic_counts(Direction::Forward).bytes, 100);
    let changes = take_changes(&mut table, NODE_A_AND_EPOCH);
    assert!(
        matches!(
            &changes[..],
            [SessionChange::Remove { id: SessionId(3), .. }, SessionChange::Put(put)] if put.established
        ),
        "{changes:?}"
    );
}

#[test]
fn migrated_session_keeps_its_expiry_time() {
    let mut table = active_table();
    let slot = table.open(new_udp_session(1), at_second(0)).unwrap();
    let timeout = table.get(slot).unwrap().idle_timeout();
    let mut former = table.replace_with_empty(500, PerGroup::filled_with(None), at_second(9));
    let moving = former
        .remove_for_migration(&new_udp_session(1).forward)
        .unwrap();
    table.insert_migrated(moving, at_second(9), &mut Vec::new());

    let almost = at_second(0) + timeout * 99 / 100;
    assert_eq!(expire_all_due(&mut table, almost), []);
    let since = at_second(0) + timeout + Duration::from_millis(200);
    assert_eq!(expire_all_due(&mut table, since).len(), 1);
}

#[test]
fn migration_removes_sessions_over_capacity_and_publishes_the_removals() {
    let mut table = active_table();
    for number in 0..20 {
        table.open(new_udp_session(number), at_second(0)).unwrap();
    }
    take_changes(&mut table, NODE_A_AND_EPOCH);
    let former = table.replace_with_empty(
        16,
        PerGroup::filled_with(Some(NODE_A_AND_EPOCH.epoch)),
        at_second(0),
    );
    let mut gone = Vec::new();
    for moving in drain_sessions(former) {
        table.insert_migrated(moving, at_second(0), &mut gone);
    }
    assert_eq!((table.len(), gone.len()), (18, 2));
    let changes = take_changes(&mut table, NODE_A_AND_EPOCH);
    assert!(
        changes
            .iter()
            .all(|change| matches!(change, SessionChange::Remove { .. }))
    );
    assert_eq!(changes.len(), 2);
}

/// Checks that when another session processor has published and then removed a session, its record returning from the
/// Raft log does not recreate it.
#[test]
fn own_record_is_ignored_after_its_session_moved_to_another_worker() {
    let mut one = active_table();
    let slot = one.open(new_udp_session(1), at_second(0)).unwrap();
    let published = take_changes(&mut one, NODE_A_AND_EPOCH);
    one.remove(slot);

    let mut other = active_table();
    drop(other.replace_with_empty(
        500,
        PerGroup::filled_with(Some(NODE_A_AND_EPOCH.epoch)),
        at_second(1),
    ));
    let installed = other.apply_replicated_change(&published[0], at_second(1), &mut Vec::new());
    assert_eq!(installed, InstallOutcome::Stale);
    assert!(other.is_empty());
}

#[test]
fn standby_publishes_no_removals_for_sessions_over_capacity() {
    let mut table = active_table();
    for number in 0..3 {
        table.open(new_udp_session(number), at_second(0)).unwrap();
    }
    take_changes(&mut table, NODE_A_AND_EPOCH);
    table.give_up_group_ownership(GroupId::First);
    let former = table.replace_with_empty(1, PerGroup::filled_with(None), at_second(1));
    let mut gone = Vec::new();
    for moving in drain_sessions(former) {
        table.insert_migrated(moving, at_second(1), &mut gone);
    }
    assert_eq!((table.len(), gone.len()), (1, 2));
    assert_eq!(take_changes(&mut table, NODE_A_AND_EPOCH), []);
}
