//! Two tables that are both active, each for a redundancy group of its own.

use super::*;

const OF_B: GroupId = GroupId::Second;

fn both() -> (Table, Table) {
    let mut b = Table::new(1000, hasher());
    b.adopt(OF_B, at(0));
    (active(), b)
}

/// As node b opens it. An id that differed in its group alone would be that of a session which has moved.
fn of_b(new: NewSession) -> NewSession {
    NewSession {
        id: SessionId(new.id.0 | crate::SessionIds::new(B.owner, 0, 7).make(OF_B).0),
        ..new
    }
}

fn hear(table: &mut Table, changes: &[SessionChange]) {
    for change in changes {
        table.install(change, at(1), &mut Vec::new());
    }
}

#[test]
fn a_group_that_comes_gives_its_own_sessions_their_time_again_and_no_others() {
    let (mut a, mut b) = both();
    let own = a.open(udp(1), at(0)).unwrap();
    let timeout = a.get(own).unwrap().idle_timeout();
    b.open(of_b(udp(2)), at(0)).unwrap();
    hear(&mut a, &take(&mut b, B));

    let taken_over = at(0) + timeout / 2;
    a.adopt(OF_B, taken_over);
    let groups = |gone: Vec<SessionRecord>| gone.iter().map(|it| it.id.group()).collect::<Vec<_>>();
    let second = Duration::from_secs(1);
    assert_eq!(
        groups(expire(&mut a, at(0) + timeout + second)),
        [GroupId::First]
    );
    assert_eq!(
        groups(expire(&mut a, taken_over + timeout + second)),
        [OF_B]
    );
}

/// Both ends of a conversation begin it at once, each at the node that owns what leaves towards the other.
#[test]
fn of_two_sessions_with_the_same_keys_that_of_the_first_group_stays_everywhere() {
    let (mut a, mut b) = both();
    a.open(udp(1), at(0)).unwrap();
    b.open(of_b(udp(1)), at(0)).unwrap();
    let mut log = [take(&mut b, B), take(&mut a, A)].concat();
    hear(&mut a, &log);
    hear(&mut b, &log);
    log = [take(&mut a, A), take(&mut b, B)].concat();
    let ended = of_b(udp(1)).id;
    assert!(
        matches!(log[..], [SessionChange::Remove { id, .. }] if id == ended),
        "{log:?}"
    );
    assert_eq!((a.len(), a.digest()), (1, b.digest()));
    assert!(b.find(udp(1).id).is_some());
}
