//! Conformance tests of a BFD session, by section of RFC 5880.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::num::NonZeroU32;
use std::time::Duration;

use bfd::{Action, Event, Session, SessionConfig, StateChange};
use types::Instant;
use types::bfd::{ControlPacket, Diagnostic, State};

const LOCAL_DISCRIMINATOR: u32 = 7;
const REMOTE_DISCRIMINATOR: u32 = 9;
const TX_RX_INTERVAL_WHEN_UP: Duration = Duration::from_millis(50);

fn at_ms(millis: u64) -> Instant {
    Instant::START + Duration::from_millis(millis)
}

fn session_config(discriminator: u32) -> SessionConfig {
    SessionConfig {
        discriminator: NonZeroU32::new(discriminator).unwrap(),
        desired_min_tx: TX_RX_INTERVAL_WHEN_UP,
        required_min_rx: TX_RX_INTERVAL_WHEN_UP,
        detect_mult: 3,
        is_multihop: false,
        seed: u64::from(discriminator),
    }
}

/// A control packet from the remote system that carries the local discriminator.
fn remote_packet(state: State) -> ControlPacket {
    ControlPacket {
        state,
        diagnostic: Diagnostic::None,
        poll: false,
        answers_poll: false,
        demand: false,
        detect_mult: 3,
        my_discriminator: NonZeroU32::new(REMOTE_DISCRIMINATOR).unwrap(),
        your_discriminator: NonZeroU32::new(LOCAL_DISCRIMINATOR),
        desired_min_tx: TX_RX_INTERVAL_WHEN_UP,
        required_min_rx: TX_RX_INTERVAL_WHEN_UP,
    }
}

fn sent_packets(actions: &[Action]) -> Vec<ControlPacket> {
    let sent = actions.iter().filter_map(|action| match action {
        Action::Send(control) => Some(*control),
        Action::Report(_) => None,
    });
    sent.collect()
}

fn reported_changes(actions: &[Action]) -> Vec<StateChange> {
    let reported = actions.iter().filter_map(|action| match action {
        Action::Report(change) => Some(*change),
        Action::Send(_) => None,
    });
    reported.collect()
}

/// A session brought to `state` by the shortest sequence of events.
fn session_in_state(state: State) -> Session {
    let mut session = Session::new(session_config(LOCAL_DISCRIMINATOR), at_ms(0));
    let remote_states: &[State] = match state {
        State::AdminDown | State::Down => &[],
        State::Init => &[State::Down],
        State::Up => &[State::Down, State::Init],
    };
    for remote_state in remote_states {
        session.handle(Event::Received(remote_packet(*remote_state)), at_ms(0));
    }
    if state == State::AdminDown {
        session.handle(Event::Disable, at_ms(0));
    }
    assert_eq!(session.state(), state);
    session
}

#[test]
fn section_6_8_6_transitions_match_for_every_local_and_remote_state() {
    use State::{AdminDown, Down, Init, Up};
    let signaled = Diagnostic::NeighborSignaledDown;
    let table = [
        (
            AdminDown,
            AdminDown,
            AdminDown,
            Diagnostic::AdministrativelyDown,
        ),
        (AdminDown, Down, AdminDown, Diagnostic::AdministrativelyDown),
        (AdminDown, Init, AdminDown, Diagnostic::AdministrativelyDown),
        (AdminDown, Up, AdminDown, Diagnostic::AdministrativelyDown),
        (Down, AdminDown, Down, Diagnostic::None),
        (Down, Down, Init, Diagnostic::None),
        (Down, Init, Up, Diagnostic::None),
        (Down, Up, Down, Diagnostic::None),
        (Init, AdminDown, Down, signaled),
        (Init, Down, Init, Diagnostic::None),
        (Init, Init, Up, Diagnostic::None),
        (Init, Up, Up, Diagnostic::None),
        (Up, AdminDown, Down, signaled),
        (Up, Down, Down, signaled),
        (Up, Init, Up, Diagnostic::None),
        (Up, Up, Up, Diagnostic::None),
    ];
    for (ours, of_theirs, next, diagnostic) in table {
        let mut session = session_in_state(ours);
        let actions = session.handle(Event::Received(remote_packet(of_theirs)), at_ms(1));
        let status = session.status();
        assert_eq!(
            (status.state, status.diagnostic),
            (next, diagnostic),
            "{ours} receives {of_theirs}"
        );
        // Only a state change is sent and reported at once.
        assert_eq!(sent_packets(&actions).len(), usize::from(ours != next));
        assert_eq!(reported_changes(&actions).len(), usize::from(ours != next));
    }
}

#[test]
fn section_6_8_6_packet_with_a_wrong_discriminator_is_discarded() {
    let mut session = session_in_state(State::Up);
    let foreign = ControlPacket {
        your_discriminator: NonZeroU32::new(LOCAL_DISCRIMINATOR + 1),
        ..remote_packet(State::Down)
    };
    assert!(
        session
            .handle(Event::Received(foreign), at_ms(1))
            .is_empty()
    );
    // A packet without Your Discriminator is invalid in Init or Up.
    let confused = ControlPacket {
        your_discriminator: None,
        ..remote_packet(State::Init)
    };
    assert!(
        session
            .handle(Event::Received(confused), at_ms(1))
            .is_empty()
    );
    assert_eq!(session.state(), State::Up);
    // A restarted remote system sends Down without a discriminator, which takes effect at once.
    let restarted = ControlPacket {
        your_discriminator: None,
        ..remote_packet(State::Down)
    };
    session.handle(Event::Received(restarted), at_ms(1));
    assert_eq!(session.state(), State::Down);
}

/// Checks that only the discriminator identifies the remote system of a multihop session, whose source address can be
/// spoofed (RFC 5883 §6).
#[test]
fn multihop_session_ignores_down_without_the_local_discriminator() {
    let plan = SessionConfig {
        is_multihop: true,
        ..session_config(LOCAL_DISCRIMINATOR)
    };
    let mut session = Session::new(plan, at_ms(0));
    let foreign = ControlPacket {
        your_discriminator: None,
        ..remote_packet(State::Down)
    };
    session.handle(Event::Received(foreign), at_ms(0));
    assert_eq!(session.state(), State::Init);
    session.handle(Event::Received(remote_packet(State::Init)), at_ms(0));
    assert_eq!(session.state(), State::Up);
    assert!(
        session
            .handle(Event::Received(foreign), at_ms(1))
            .is_empty()
    );
    assert_eq!(session.state(), State::Up);
    // A restarted remote system sends only such packets, so the detection time expires.
    session.handle(Event::Tick, at_ms(150));
    assert_eq!(session.state(), State::Down);
    session.handle(Event::Received(foreign), at_ms(151));
    assert_eq!(session.state(), State::Init);
}

#[test]
fn section_6_8_4_detection_time_is_remote_multiplier_times_slower_interval() {
    for (their_tx, mult, expected) in [(50, 3, 150), (300, 4, 1_200), (10, 3, 150)] {
        let mut session = session_in_state(State::Up);
        let packet = ControlPacket {
            desired_min_tx: Duration::from_millis(their_tx),
            detect_mult: mult,
            ..remote_packet(State::Up)
        };
        session.handle(Event::Received(packet), at_ms(1_000));
        session.handle(Event::Tick, at_ms(1_000 + expected - 1));
        assert_eq!(session.state(), State::Up);
        let actions = session.handle(Event::Tick, at_ms(1_000 + expected));
        let change = StateChange {
            from: State::Up,
            to: State::Down,
            diagnostic: Diagnostic::DetectionTimeExpired,
        };
        assert_eq!(reported_changes(&actions), [change]);
        let first = sent_packets(&actions)[0];
        assert_eq!(first.diagnostic, Diagnostic::DetectionTimeExpired);
        assert_eq!(
            first.your_discriminator, None,
            "the remote discriminator is reset"
        );
    }
}

#[test]
fn section_6_8_3_session_that_is_not_up_sends_once_a_second() {
    let mut session = Session::new(session_config(LOCAL_DISCRIMINATOR), at_ms(0));
    let mut sent_at = Vec::new();
    while let Some(due) = session.next_deadline().filter(|due| *due < at_ms(60_000)) {
        let actions = session.handle(Event::Tick, due);
        for control in sent_packets(&actions) {
            assert_eq!(control.desired_min_tx, Duration::from_secs(1));
            sent_at.push(due);
        }
    }
    assert!((60..=80).contains(&sent_at.len()), "{}", sent_at.len());
}

#[test]
fn section_6_5_interval_change_sets_poll_until_final_is_received() {
    let mut session = session_in_state(State::Up);
    let due = session.next_deadline().unwrap();
    let polled = sent_packets(&session.handle(Event::Tick, due))[0];
    assert!(polled.poll && !polled.answers_poll);
    assert_eq!(polled.desired_min_tx, TX_RX_INTERVAL_WHEN_UP);
    let confirmed = ControlPacket {
        answers_poll: true,
        ..remote_packet(State::Up)
    };
    assert!(session.handle(Event::Received(confirmed), due).is_empty());
    let next = session.next_deadline().unwrap();
    assert!(!sent_packets(&session.handle(Event::Tick, next))[0].poll);
}

#[test]
fn section_6_8_6_poll_gets_exactly_one_immediate_final() {
    for state in [State::Down, State::Init, State::Up] {
        let mut session = session_in_state(state);
        let asks = ControlPacket {
            poll: true,
            ..remote_packet(State::Init)
        };
        let answers = sent_packets(&session.handle(Event::Received(asks), at_ms(1)));
        assert_eq!(answers.len(), 1, "{state}");
        assert!(answers[0].answers_poll && !answers[0].poll);
        assert_eq!(answers[0].state, session.state());
    }
}

#[test]
fn section_6_8_7_remote_min_rx_sets_the_tx_interval_and_zero_stops_sending() {
    let mut session = session_in_state(State::Up);
    let tx_interval = |session: &mut Session, required_min_rx| {
        let packet = ControlPacket {
            required_min_rx,
            answers_poll: true,
            ..remote_packet(State::Up)
        };
        session.handle(Event::Received(packet), at_ms(10));
        session.status().tx_interval
    };
    let slow = Duration::from_millis(400);
    assert_eq!(tx_interval(&mut session, slow), Some(slow));
    assert_eq!(tx_interval(&mut session, Duration::ZERO), None);
    let due = session.next_deadline().unwrap();
    assert_eq!(due, at_ms(10 + 150), "only the detection timer remains");
    assert_eq!(
        tx_interval(&mut session, TX_RX_INTERVAL_WHEN_UP),
        Some(TX_RX_INTERVAL_WHEN_UP)
    );
    assert!(session.next_deadline().unwrap() <= at_ms(10) + TX_RX_INTERVAL_WHEN_UP);
}

#[test]
fn section_6_6_remote_demand_mode_stops_periodic_packets() {
    let mut session = session_in_state(State::Up);
    let demands = ControlPacket {
        demand: true,
        answers_poll: true,
        ..remote_packet(State::Up)
    };
    session.handle(Event::Received(demands), at_ms(10));
    assert_eq!(session.status().tx_interval, None);
}

#[test]
fn section_6_8_16_admin_down_is_signalled_and_ignores_received_packets() {
    let mut session = session_in_state(State::Up);
    let actions = session.handle(Event::Disable, at_ms(10));
    let packet = sent_packets(&actions)[0];
    assert_eq!(packet.state, State::AdminDown);
    assert_eq!(packet.diagnostic, Diagnostic::AdministrativelyDown);
    assert!(session.handle(Event::Disable, at_ms(10)).is_empty());
    session.handle(Event::Received(remote_packet(State::Down)), at_ms(20));
    assert_eq!(session.state(), State::AdminDown);
}

/// Checks the loss estimate for gaps between packets, which RFC 5880 §6.8.7 allows to be 75 to 100% of the interval.
#[test]
fn missed_packets_are_estimated_from_the_gap_between_packets() {
    let (mut session, mut now) = (session_in_state(State::Up), 0);
    session.handle(Event::Received(remote_packet(State::Up)), at_ms(now));
    for (silence, missed) in [
        (0, 0),
        (38, 0),
        (55, 0),
        (75, 1),
        (100, 1),
        (113, 2),
        (149, 2),
    ] {
        now += silence;
        session.handle(Event::Received(remote_packet(State::Up)), at_ms(now));
        assert_eq!(session.take_missed_packet_count(), missed, "{silence}");
    }
    session.handle(Event::Tick, at_ms(now + 150));
    assert_eq!(
        [
            session.take_missed_packet_count(),
            session.take_missed_packet_count()
        ],
        [3, 0]
    );
}
