//! Tests that migration between tables preserves sessions.

use super::*;

/// Removes all sessions from `from` and returns them for migration.
fn drain_sessions(mut from: SessionTable) -> Vec<MigratingSession> {
    let places = 0..from.slot_count();
    let moving = places.filter_map(|place| from.extract_at(place)).collect();
    assert!(from.is_empty());
    assert_eq!(from.digest(), &Digest::default());
    moving
}

#[test]
fn migration_preserves_counters_digest_and_pending_changes() {
    let mut table = active_table();
    let known = table.open(udp(1), at(0)).unwrap();
    table.touch(hit(known, Direction::Forward), None, 100, at(1));
    assert_eq!(take_changes(&mut table, STAMP_A).len(), 1);
    let new = table.open(udp(2), at(2)).unwrap();
    table.touch(hit(new, Direction::Forward), None, 100, at(2));
    let over = table.open(udp(3), at(2)).unwrap();
    take_changes(&mut table, STAMP_A);
    table.remove(over);
    table.touch(hit(new, Direction::Reverse), None, 50, at(3));
    let digest = table.digest().clone();

    let former = table.replace_with_empty(500, PerGroup::all(Some(STAMP_A.epoch)), at(3));
    assert_eq!((table.len(), table.limit()), (0, 500));
    let mut gone = Vec::new();
    for moving in drain_sessions(former) {
        table.insert_migrated(moving, at(4), &mut gone).unwrap();
    }
    assert!(gone.is_empty());
    assert_eq!(table.digest(), &digest);
    let found = table.lookup(&udp(2).reverse).unwrap();
    let session = table.get(found.slot).unwrap();
    assert_eq!(session.volume(Direction::Reverse).packets, 1);
    assert_eq!(session.volume(Direction::Forward).bytes, 100);
    let changes = take_changes(&mut table, STAMP_A);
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
    let slot = table.open(udp(1), at(0)).unwrap();
    let timeout = table.get(slot).unwrap().idle_timeout();
    let mut former = table.replace_with_empty(500, PerGroup::all(None), at(9));
    let moving = former.extract(&udp(1).forward).unwrap();
    table.insert_migrated(moving, at(9), &mut Vec::new());

    let almost = at(0) + timeout * 99 / 100;
    assert_eq!(expire(&mut table, almost), []);
    let since = at(0) + timeout + Duration::from_millis(200);
    assert_eq!(expire(&mut table, since).len(), 1);
}

#[test]
fn migration_removes_sessions_over_capacity_and_publishes_the_removals() {
    let mut table = active_table();
    for number in 0..20 {
        table.open(udp(number), at(0)).unwrap();
    }
    take_changes(&mut table, STAMP_A);
    let former = table.replace_with_empty(16, PerGroup::all(Some(STAMP_A.epoch)), at(0));
    let mut gone = Vec::new();
    for moving in drain_sessions(former) {
        table.insert_migrated(moving, at(0), &mut gone);
    }
    assert_eq!((table.len(), gone.len()), (18, 2));
    let changes = take_changes(&mut table, STAMP_A);
    assert!(
        changes
            .iter()
            .all(|change| matches!(change, SessionChange::Remove { .. }))
    );
    assert_eq!(changes.len(), 2);
}

/// Another session processor published the session and then removed it. The echo of its record must not recreate the
/// session.
#[test]
fn echo_from_another_local_processor_is_stale_after_migration() {
    let mut one = active_table();
    let slot = one.open(udp(1), at(0)).unwrap();
    let published = take_changes(&mut one, STAMP_A);
    one.remove(slot);

    let mut other = active_table();
    drop(other.replace_with_empty(500, PerGroup::all(Some(STAMP_A.epoch)), at(1)));
    let installed = other.install(&published[0], at(1), &mut Vec::new());
    assert_eq!(installed, InstallOutcome::Stale);
    assert!(other.is_empty());
}

#[test]
fn standby_publishes_no_removals_for_sessions_over_capacity() {
    let mut table = active_table();
    for number in 0..3 {
        table.open(udp(number), at(0)).unwrap();
    }
    take_changes(&mut table, STAMP_A);
    table.deactivate(GroupId::First);
    let former = table.replace_with_empty(1, PerGroup::all(None), at(1));
    let mut gone = Vec::new();
    for moving in drain_sessions(former) {
        table.insert_migrated(moving, at(1), &mut gone);
    }
    assert_eq!((table.len(), gone.len()), (1, 2));
    assert_eq!(take_changes(&mut table, STAMP_A), []);
}
