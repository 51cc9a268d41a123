//! Tests of key lookup and table limits.

use super::*;

#[test]
fn both_directions_lead_to_the_session_and_leave_translated() {
    let mut table = active();
    let slot = table.open(udp(1), at(0)).unwrap();
    let session = table.get(slot).unwrap();
    assert_eq!(session.mapping(), Some((endpoint(18, 1), endpoint(19, 1))));
    for (direction, other) in [
        (Direction::Forward, Direction::Reverse),
        (Direction::Reverse, Direction::Forward),
    ] {
        assert_eq!(
            table.lookup(&session.key(direction)),
            Some(Hit { slot, direction })
        );
        assert_eq!(session.outgoing(direction), session.key(other).reversed());
    }
    assert_eq!(
        table.lookup(&session.key(Direction::Forward).reversed()),
        None
    );
    assert_eq!(table.find(session.id()), Some(slot));
}

#[test]
fn a_table_takes_no_more_than_its_limit_and_no_key_twice() {
    let mut table = Table::new(2, hasher());
    table.open(udp(1), at(0)).unwrap();
    let twice = NewSession {
        id: SessionId(99),
        ..udp(1)
    };
    assert_eq!(
        table.open(twice, at(0)),
        Err(DropReason::UnsolicitedInbound)
    );
    table.open(udp(2), at(0)).unwrap();
    assert_eq!(table.open(udp(3), at(0)), Err(DropReason::SessionTableFull));
    assert_eq!((table.len(), table.limit()), (2, 2));
}

/// A million sessions are to fit into some 240 MB, indexes included.
#[test]
fn a_session_takes_176_bytes() {
    assert_eq!(size_of::<Option<Session>>(), 176);
}

#[test]
fn shares_count_what_is_there_and_tell_once_what_came_and_went() {
    let mut table = active();
    let of_mail = NewSession {
        service: Name::from("mail"),
        ..udp(3)
    };
    let [_, second, mail] = [udp(1), udp(2), of_mail].map(|new| table.open(new, at(0)).unwrap());
    table.remove(second);
    table.remove(mail);
    let mut take = || {
        let shares = table.take_shares().into_iter();
        let mut shares: Vec<_> = shares
            .map(|it| [it.sessions, it.opened, it.ended])
            .collect();
        shares.sort_unstable();
        shares
    };
    assert_eq!(take(), [[0, 1, 1], [1, 2, 1]]);
    assert_eq!(take(), [[1, 0, 0]]);
}
