//! Tests of session timeouts by protocol and state.

use super::*;

#[test]
fn udp_session_is_established_by_the_first_reply() {
    let mut table = active_table();
    let slot = table.open(new_udp_session(1), at_second(0)).unwrap();
    assert_eq!(
        table.record_packet(
            session_match(slot, Direction::Forward),
            None,
            100,
            at_second(1)
        ),
        SessionTransitions::default()
    );
    let touched = table.record_packet(
        session_match(slot, Direction::Reverse),
        None,
        60,
        at_second(2),
    );
    assert_eq!(
        touched,
        SessionTransitions {
            became_established: true,
            closed: false
        }
    );
    assert_eq!(
        table.record_packet(
            session_match(slot, Direction::Reverse),
            None,
            60,
            at_second(3)
        ),
        SessionTransitions::default()
    );
    let session = table.get(slot).unwrap();
    assert_eq!(
        (
            session.traffic_counts(Direction::Forward).packets,
            session.traffic_counts(Direction::Forward).bytes
        ),
        (1, 100)
    );
    assert_eq!(
        (
            session.traffic_counts(Direction::Reverse).packets,
            session.traffic_counts(Direction::Reverse).bytes
        ),
        (2, 120)
    );
    assert_eq!(session.last_seen(), at_second(3));
}

/// Checks the idle timeout in each TCP state. A step lists a direction, a segment, the expected transitions and the
/// resulting timeout in seconds.
#[test]
fn tcp_idle_timeout_depends_on_connection_state() {
    let (forward, reverse) = (Direction::Forward, Direction::Reverse);
    let established = SessionTransitions {
        became_established: true,
        closed: false,
    };
    let closed = SessionTransitions {
        became_established: false,
        closed: true,
    };
    let none = SessionTransitions::default();
    for steps in [
        vec![
            (forward, Syn, none, 10),
            (reverse, SynAck, none, 10),
            (forward, Ack, established, 1900),
            (reverse, Fin, none, 1900),
            (forward, Ack, none, 1900),
            (forward, Fin, none, 240),
            (reverse, Ack, closed, 240),
            (forward, Syn, none, 10),
        ],
        // A refused connection keeps the short initial timeout.
        vec![(reverse, Rst, closed, 10), (forward, Syn, none, 10)],
        // A reset that may be forged shortens the idle time and closes nothing.
        vec![
            (reverse, SynAck, none, 10),
            (forward, Ack, established, 1900),
            (reverse, Rst, closed, 240),
            (forward, Ack, none, 1900),
        ],
    ] {
        let mut table = active_table();
        let slot = table.open(new_tcp_session(1, Syn), at_second(0)).unwrap();
        for (direction, segment, touched, idle) in steps {
            let context = format!("{direction:?} {segment:?}");
            let found = table.record_packet(
                session_match(slot, direction),
                Some(segment),
                40,
                at_second(1),
            );
            assert_eq!(found, touched, "{context}");
            let timeout = table.get(slot).unwrap().idle_timeout();
            assert_eq!(timeout, Duration::from_secs(idle), "{context}");
        }
    }
}

#[test]
fn midstream_tcp_session_is_established_by_the_first_reply() {
    let mut table = active_table();
    let slot = table.open(new_tcp_session(1, Ack), at_second(0)).unwrap();
    assert_eq!(
        table.get(slot).unwrap().to_record().tcp,
        Some(TcpState::Established)
    );
    assert_eq!(
        table.record_packet(
            session_match(slot, Direction::Forward),
            Some(Ack),
            40,
            at_second(0)
        ),
        SessionTransitions::default()
    );
    assert_eq!(
        table.get(slot).unwrap().idle_timeout(),
        Duration::from_secs(10)
    );
    let touched = table.record_packet(
        session_match(slot, Direction::Reverse),
        Some(Ack),
        40,
        at_second(0),
    );
    assert!(touched.became_established);
    assert_eq!(
        table.get(slot).unwrap().idle_timeout(),
        Duration::from_secs(1900)
    );
}

#[test]
fn shorter_configured_timeout_also_applies_to_closing_connections() {
    let mut table = active_table();
    let timeouts = Timeouts {
        until_established_ms: 2_000,
        established_ms: 5_000,
    };
    let slot = table
        .open(
            NewSession {
                timeouts,
                ..new_tcp_session(1, Syn)
            },
            at_second(0),
        )
        .unwrap();
    for (direction, segment) in [
        (Direction::Reverse, SynAck),
        (Direction::Forward, Ack),
        (Direction::Forward, Fin),
    ] {
        table.record_packet(
            session_match(slot, direction),
            Some(segment),
            40,
            at_second(0),
        );
    }
    assert_eq!(
        table.get(slot).unwrap().idle_timeout(),
        Duration::from_secs(5)
    );
}

/// RFC 4787 REQ-5: a mapping with only outbound traffic keeps its timeout on the node that takes over.
#[test]
fn replicated_unreplied_session_keeps_its_initial_timeout() {
    let timeouts = Timeouts {
        until_established_ms: 120_000,
        established_ms: 180_000,
    };
    let mut owner = active_table();
    let new = NewSession {
        timeouts,
        ..new_udp_session(1)
    };
    owner.open(new, at_second(0)).unwrap();
    let changes = take_changes(&mut owner, NODE_A_AND_EPOCH);

    let mut other = SessionTable::new(10, seeded_hasher());
    let installed = other.apply_replicated_change(&changes[0], at_second(0), &mut Vec::new());
    let InstallOutcome::Added(slot) = installed else {
        panic!("{installed:?}");
    };
    let session = other.get(slot).unwrap();
    assert!(!session.to_record().established);
    assert_eq!(session.idle_timeout(), Duration::from_mins(2));
}

#[test]
fn idle_sessions_expire_and_busy_ones_stay() {
    let mut table = active_table();
    let idle = table.open(new_udp_session(1), at_second(0)).unwrap();
    let busy = table.open(new_udp_session(2), at_second(0)).unwrap();
    for second in 1..=30 {
        table.record_packet(
            session_match(busy, Direction::Forward),
            None,
            60,
            at_second(second),
        );
        let gone = expire_all_due(&mut table, at_second(second));
        assert_eq!(gone.len(), usize::from(second == 10), "at {second} s");
    }
    assert!(table.get(idle).is_none() && table.get(busy).is_some());
}

/// Checks that a reset shortens the idle timeout at once, although the timer of the longer established timeout is still
/// armed.
#[test]
fn tcp_reset_shortens_the_idle_timeout_at_once() {
    let mut table = active_table();
    let slot = table.open(new_tcp_session(1, Syn), at_second(0)).unwrap();
    table.record_packet(
        session_match(slot, Direction::Reverse),
        Some(SynAck),
        40,
        at_second(0),
    );
    table.record_packet(
        session_match(slot, Direction::Forward),
        Some(Ack),
        40,
        at_second(0),
    );
    table.record_packet(
        session_match(slot, Direction::Forward),
        Some(Rst),
        40,
        at_second(1),
    );
    assert_eq!(expire_all_due(&mut table, at_second(240)).len(), 0);
    assert_eq!(expire_all_due(&mut table, at_second(242)).len(), 1);
}

/// Checks that sessions do not expire on a standby, and that their idle time counts from the takeover. The takeover
/// copies and modifies no session (invariant 4 of the design).
#[test]
fn standby_expires_no_sessions_and_takeover_restarts_idle_timers() {
    let mut table = SessionTable::new(200_000, seeded_hasher());
    let mut gone = Vec::new();
    for number in 0..100_000 {
        table.apply_replicated_change(
            &replicated_session_put(number, NODE_A_AND_EPOCH, 1),
            at_second(0),
            &mut gone,
        );
    }
    assert!(
        !table.expire_idle_sessions(at_second(10_000), usize::MAX, &mut gone, |_| None),
        "timers stand still on standby"
    );
    table.take_group_ownership(GroupId::First, at_second(10_000));
    assert!(
        !table.expire_idle_sessions(at_second(10_000), 1000, &mut gone, |_| None),
        "nothing is due at the takeover"
    );
    let mut expiry_batches = 0;
    for tick in 0..1000 {
        while table.expire_idle_sessions(
            at_second(10_000) + Duration::from_millis(tick * 100),
            100,
            &mut gone,
            |_| None,
        ) {
            expiry_batches += 1;
        }
    }
    assert_eq!(
        (gone.len(), table.len()),
        (0, 100_000),
        "100 s are less than UDP's 180 s"
    );
    assert!(
        expiry_batches < 1000,
        "timer checks are spread over the timeout: {expiry_batches} hundreds"
    );
    while table.expire_idle_sessions(at_second(10_181), 1000, &mut gone, |_| None) {}
    assert_eq!((gone.len(), table.len()), (100_000, 0));
}

#[test]
fn repeated_takeovers_do_not_keep_a_closed_connection() {
    let mut table = SessionTable::new(10, seeded_hasher());
    let mut gone = Vec::new();
    for (number, state) in [(1, TcpState::TimeWait), (2, TcpState::Reset)] {
        let change = SessionChange::Put(SessionRecord {
            epoch: NODE_A_AND_EPOCH.epoch,
            tcp: Some(state),
            established: true,
            ..Session::open(new_tcp_session(number, Syn), at_second(0)).to_record()
        });
        table.apply_replicated_change(&change, at_second(0), &mut gone);
    }
    for second in [0, 200, 400, 600] {
        table.take_group_ownership(GroupId::First, at_second(second));
        gone.extend(expire_all_due(&mut table, at_second(second + 100)));
        table.give_up_group_ownership(GroupId::First);
        assert!(second > 0 || gone.is_empty(), "TIME-WAIT lasts 120 s");
    }
    // The hosts may have ignored the RST.
    let states: Vec<_> = gone.iter().map(|it| it.tcp).collect();
    assert_eq!(states, [Some(TcpState::TimeWait)]);
}

#[test]
fn expiry_processes_at_most_its_budget_of_timers() {
    let mut table = active_table();
    for number in 0..100 {
        table.open(new_udp_session(number), at_second(0)).unwrap();
    }
    let mut gone = Vec::new();
    assert!(table.expire_idle_sessions(at_second(60), 30, &mut gone, |_| None));
    assert_eq!(gone.len(), 30);
    while table.expire_idle_sessions(at_second(60), 30, &mut gone, |_| None) {}
    assert_eq!((gone.len(), table.is_empty()), (100, true));
}
