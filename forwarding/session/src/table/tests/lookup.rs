//! Tests of key lookup and table limits.

use super::*;

#[test]
fn lookup_finds_both_directions_and_outgoing_keys_are_translated() {
    let mut table = active_table();
    let slot = table.open(new_udp_session(1), at_second(0)).unwrap();
    let session = table.get(slot).unwrap();
    assert_eq!(
        session.source_nat_mapping(),
        Some((endpoint(18, 1), endpoint(19, 1)))
    );
    for (direction, other) in [
        (Direction::Forward, Direction::Reverse),
        (Direction::Reverse, Direction::Forward),
    ] {
        assert_eq!(
            table.lookup(&session.key(direction)),
            Some(SessionMatch { slot, direction })
        );
        assert_eq!(
            session.translated_key(direction),
            session.key(other).reversed()
        );
    }
    assert_eq!(
        table.lookup(&session.key(Direction::Forward).reversed()),
        None
    );
    assert_eq!(table.find(session.id()), Some(slot));
}

#[test]
fn open_fails_on_duplicate_key_or_full_table() {
    let mut table = SessionTable::new(2, seeded_hasher());
    table.open(new_udp_session(1), at_second(0)).unwrap();
    let twice = NewSession {
        id: SessionId(99),
        ..new_udp_session(1)
    };
    assert_eq!(
        table.open(twice, at_second(0)),
        Err(DropReason::UnsolicitedInbound)
    );
    table.open(new_udp_session(2), at_second(0)).unwrap();
    assert_eq!(
        table.open(new_udp_session(3), at_second(0)),
        Err(DropReason::SessionTableFull)
    );
    assert_eq!((table.len(), table.max_sessions()), (2, 2));
}

/// Checks the size of a table entry, because a million sessions must fit into about 240 MB, indexes included.
#[test]
fn session_table_entry_takes_176_bytes() {
    assert_eq!(size_of::<Option<Session>>(), 176);
}

#[test]
fn per_service_counts_report_opened_and_ended_sessions_once() {
    let mut table = active_table();
    let of_mail = NewSession {
        service: Name::from("mail"),
        ..new_udp_session(3)
    };
    let [_, second, mail] = [new_udp_session(1), new_udp_session(2), of_mail]
        .map(|new| table.open(new, at_second(0)).unwrap());
    table.remove(second);
    table.remove(mail);
    let mut take = || {
        let shares = table.take_per_service_stats().into_iter();
        let mut shares: Vec<_> = shares
            .map(|it| {
                [
                    it.sessions,
                    it.opened_since_last_take,
                    it.ended_since_last_take,
                ]
            })
            .collect();
        shares.sort_unstable();
        shares
    };
    assert_eq!(take(), [[0, 1, 1], [1, 2, 1]]);
    assert_eq!(take(), [[1, 0, 0]]);
}
