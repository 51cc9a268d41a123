//! Tests that migration between tables preserves sessions.

use super::*;

/// All sessions of `from`.
fn emptied(mut from: Table) -> Vec<Moving> {
    let places = 0..from.places();
    let moving = places.filter_map(|place| from.give_place(place)).collect();
    assert!(from.is_empty());
    assert_eq!(from.digest(), &Digest::default());
    moving
}

#[test]
fn a_session_goes_on_where_it_stood() {
    let mut table = active();
    let known = table.open(udp(1), at(0)).unwrap();
    table.touch(hit(known, Direction::Forward), None, 100, at(1));
    assert_eq!(take(&mut table, A).len(), 1);
    let new = table.open(udp(2), at(2)).unwrap();
    table.touch(hit(new, Direction::Forward), None, 100, at(2));
    let over = table.open(udp(3), at(2)).unwrap();
    take(&mut table, A);
    table.remove(over);
    table.touch(hit(new, Direction::Reverse), None, 50, at(3));
    let digest = table.digest().clone();

    let former = table.replace_with_empty(500, PerGroup::all(Some(A.epoch)), at(3));
    assert_eq!((table.len(), table.limit()), (0, 500));
    let mut gone = Vec::new();
    for moving in emptied(former) {
        table.take_over(moving, at(4), &mut gone).unwrap();
    }
    assert!(gone.is_empty());
    assert_eq!(table.digest(), &digest);
    let found = table.lookup(&udp(2).reverse).unwrap();
    let session = table.get(found.slot).unwrap();
    assert_eq!(session.volume(Direction::Reverse).packets, 1);
    assert_eq!(session.volume(Direction::Forward).bytes, 100);
    let changes = take(&mut table, A);
    assert!(
        matches!(
            &changes[..],
            [SessionChange::Remove { id: SessionId(3), .. }, SessionChange::Put(put)] if put.established
        ),
        "{changes:?}"
    );
}

#[test]
fn it_ages_as_before() {
    let mut table = active();
    let slot = table.open(udp(1), at(0)).unwrap();
    let timeout = table.get(slot).unwrap().idle_timeout();
    let mut former = table.replace_with_empty(500, PerGroup::all(None), at(9));
    let moving = former.give(&udp(1).forward).unwrap();
    table.take_over(moving, at(9), &mut Vec::new());

    let almost = at(0) + timeout * 99 / 100;
    assert_eq!(expire(&mut table, almost), []);
    let since = at(0) + timeout + Duration::from_millis(200);
    assert_eq!(expire(&mut table, since).len(), 1);
}

#[test]
fn what_finds_no_room_ends_and_the_cluster_hears_of_it() {
    let mut table = active();
    for number in 0..20 {
        table.open(udp(number), at(0)).unwrap();
    }
    take(&mut table, A);
    let former = table.replace_with_empty(16, PerGroup::all(Some(A.epoch)), at(0));
    let mut gone = Vec::new();
    for moving in emptied(former) {
        table.take_over(moving, at(0), &mut gone);
    }
    assert_eq!((table.len(), gone.len()), (18, 2));
    let changes = take(&mut table, A);
    assert!(
        changes
            .iter()
            .all(|change| matches!(change, SessionChange::Remove { .. }))
    );
    assert_eq!(changes.len(), 2);
}

/// Whoever had the session told the cluster of it, and of its end; what comes back must not raise it from the dead.
#[test]
fn words_of_other_processors_are_known_as_this_node_s() {
    let mut one = active();
    let slot = one.open(udp(1), at(0)).unwrap();
    let told = take(&mut one, A);
    one.remove(slot);

    let mut other = active();
    drop(other.replace_with_empty(500, PerGroup::all(Some(A.epoch)), at(1)));
    let installed = other.install(&told[0], at(1), &mut Vec::new());
    assert_eq!(installed, Installed::Stale);
    assert!(other.is_empty());
}

#[test]
fn a_standby_does_not_end_what_it_has_no_room_for() {
    let mut table = active();
    for number in 0..3 {
        table.open(udp(number), at(0)).unwrap();
    }
    take(&mut table, A);
    table.pause(GroupId::First);
    let former = table.replace_with_empty(1, PerGroup::all(None), at(1));
    let mut gone = Vec::new();
    for moving in emptied(former) {
        table.take_over(moving, at(1), &mut gone);
    }
    assert_eq!((table.len(), gone.len()), (1, 2));
    assert_eq!(take(&mut table, A), []);
}
