//! Sections of RFC 5880, each with what it demands of a session.

#![expect(clippy::unwrap_used, reason = "a test ends where it is wrong")]

use std::num::NonZeroU32;
use std::time::Duration;

use bfd::{Action, Change, Event, Plan, Session};
use types::Instant;
use types::bfd::{Control, Diagnostic, State};

const OURS: u32 = 7;
const THEIRS: u32 = 9;
const FAST: Duration = Duration::from_millis(50);

fn ms(millis: u64) -> Instant {
    Instant::START + Duration::from_millis(millis)
}

fn plan(discriminator: u32) -> Plan {
    Plan {
        discriminator: NonZeroU32::new(discriminator).unwrap(),
        desired_min_tx: FAST,
        required_min_rx: FAST,
        detect_mult: 3,
        is_far: false,
        seed: u64::from(discriminator),
    }
}

/// A packet of the other system that knows us.
fn theirs(state: State) -> Control {
    Control {
        state,
        diagnostic: Diagnostic::None,
        poll: false,
        answers_poll: false,
        demand: false,
        detect_mult: 3,
        my_discriminator: NonZeroU32::new(THEIRS).unwrap(),
        your_discriminator: NonZeroU32::new(OURS),
        desired_min_tx: FAST,
        required_min_rx: FAST,
    }
}

fn sent(actions: &[Action]) -> Vec<Control> {
    let sent = actions.iter().filter_map(|action| match action {
        Action::Send(control) => Some(*control),
        Action::Report(_) => None,
    });
    sent.collect()
}

fn reported(actions: &[Action]) -> Vec<Change> {
    let reported = actions.iter().filter_map(|action| match action {
        Action::Report(change) => Some(*change),
        Action::Send(_) => None,
    });
    reported.collect()
}

/// A session that has come to `state` by the shortest way.
fn session_in(state: State) -> Session {
    let mut session = Session::new(plan(OURS), ms(0));
    let way: &[State] = match state {
        State::AdminDown | State::Down => &[],
        State::Init => &[State::Down],
        State::Up => &[State::Down, State::Init],
    };
    for theirs_state in way {
        session.handle(Event::Received(theirs(*theirs_state)), ms(0));
    }
    if state == State::AdminDown {
        session.handle(Event::Disable, ms(0));
    }
    assert_eq!(session.state(), state);
    session
}

#[test]
fn section_6_8_6_every_pair_of_states() {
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
        let mut session = session_in(ours);
        let actions = session.handle(Event::Received(theirs(of_theirs)), ms(1));
        let status = session.status();
        assert_eq!(
            (status.state, status.diagnostic),
            (next, diagnostic),
            "{ours} hears {of_theirs}"
        );
        // A new state is told at once, an old one is not.
        assert_eq!(sent(&actions).len(), usize::from(ours != next));
        assert_eq!(reported(&actions).len(), usize::from(ours != next));
    }
}

#[test]
fn section_6_8_6_a_packet_of_another_session_is_none_of_ours() {
    let mut session = session_in(State::Up);
    let stranger = Control {
        your_discriminator: NonZeroU32::new(OURS + 1),
        ..theirs(State::Down)
    };
    assert!(session.handle(Event::Received(stranger), ms(1)).is_empty());
    // Who does not know us yet can be neither Init nor Up.
    let confused = Control {
        your_discriminator: None,
        ..theirs(State::Init)
    };
    assert!(session.handle(Event::Received(confused), ms(1)).is_empty());
    assert_eq!(session.state(), State::Up);
    // After a restart it begins anew, and we hear that at once.
    let restarted = Control {
        your_discriminator: None,
        ..theirs(State::Down)
    };
    session.handle(Event::Received(restarted), ms(1));
    assert_eq!(session.state(), State::Down);
}

/// RFC 5883 §6: anybody may write a far system's address on a packet, and nobody else knows our number.
#[test]
fn who_does_not_know_our_number_ends_no_session_from_afar() {
    let plan = Plan {
        is_far: true,
        ..plan(OURS)
    };
    let mut session = Session::new(plan, ms(0));
    let stranger = Control {
        your_discriminator: None,
        ..theirs(State::Down)
    };
    session.handle(Event::Received(stranger), ms(0));
    assert_eq!(session.state(), State::Init);
    session.handle(Event::Received(theirs(State::Init)), ms(0));
    assert_eq!(session.state(), State::Up);
    assert!(session.handle(Event::Received(stranger), ms(1)).is_empty());
    assert_eq!(session.state(), State::Up);
    // A system that has begun anew says nothing else, and that is silence.
    session.handle(Event::Tick, ms(150));
    assert_eq!(session.state(), State::Down);
    session.handle(Event::Received(stranger), ms(151));
    assert_eq!(session.state(), State::Init);
}

#[test]
fn section_6_8_4_silence_is_a_failure_after_their_multiplier_of_the_slower_interval() {
    for (their_tx, mult, expected) in [(50, 3, 150), (300, 4, 1_200), (10, 3, 150)] {
        let mut session = session_in(State::Up);
        let packet = Control {
            desired_min_tx: Duration::from_millis(their_tx),
            detect_mult: mult,
            ..theirs(State::Up)
        };
        session.handle(Event::Received(packet), ms(1_000));
        session.handle(Event::Tick, ms(1_000 + expected - 1));
        assert_eq!(session.state(), State::Up);
        let actions = session.handle(Event::Tick, ms(1_000 + expected));
        let change = Change {
            from: State::Up,
            to: State::Down,
            diagnostic: Diagnostic::DetectionTimeExpired,
        };
        assert_eq!(reported(&actions), [change]);
        let first = sent(&actions)[0];
        assert_eq!(first.diagnostic, Diagnostic::DetectionTimeExpired);
        assert_eq!(first.your_discriminator, None, "it may return as another");
    }
}

#[test]
fn section_6_8_3_who_is_not_up_sends_once_a_second() {
    let mut session = Session::new(plan(OURS), ms(0));
    let mut sent_at = Vec::new();
    while let Some(due) = session.next_deadline().filter(|due| *due < ms(60_000)) {
        let actions = session.handle(Event::Tick, due);
        for control in sent(&actions) {
            assert_eq!(control.desired_min_tx, Duration::from_secs(1));
            sent_at.push(due);
        }
    }
    assert!((60..=80).contains(&sent_at.len()), "{}", sent_at.len());
}

#[test]
fn section_6_5_a_new_pace_is_polled_until_it_is_confirmed() {
    let mut session = session_in(State::Up);
    let due = session.next_deadline().unwrap();
    let polled = sent(&session.handle(Event::Tick, due))[0];
    assert!(polled.poll && !polled.answers_poll);
    assert_eq!(polled.desired_min_tx, FAST);
    let confirmed = Control {
        answers_poll: true,
        ..theirs(State::Up)
    };
    assert!(session.handle(Event::Received(confirmed), due).is_empty());
    let next = session.next_deadline().unwrap();
    assert!(!sent(&session.handle(Event::Tick, next))[0].poll);
}

#[test]
fn section_6_8_6_a_poll_is_answered_at_once_and_once() {
    for state in [State::Down, State::Init, State::Up] {
        let mut session = session_in(state);
        let asks = Control {
            poll: true,
            ..theirs(State::Init)
        };
        let answers = sent(&session.handle(Event::Received(asks), ms(1)));
        assert_eq!(answers.len(), 1, "{state}");
        assert!(answers[0].answers_poll && !answers[0].poll);
        assert_eq!(answers[0].state, session.state());
    }
}

#[test]
fn section_6_8_7_the_slower_side_sets_the_pace_and_may_ask_for_silence() {
    let mut session = session_in(State::Up);
    let pace = |session: &mut Session, required_min_rx| {
        let packet = Control {
            required_min_rx,
            answers_poll: true,
            ..theirs(State::Up)
        };
        session.handle(Event::Received(packet), ms(10));
        session.status().tx_interval
    };
    let slow = Duration::from_millis(400);
    assert_eq!(pace(&mut session, slow), Some(slow));
    assert_eq!(pace(&mut session, Duration::ZERO), None);
    let due = session.next_deadline().unwrap();
    assert_eq!(due, ms(10 + 150), "only its silence is left to wait for");
    assert_eq!(pace(&mut session, FAST), Some(FAST));
    assert!(session.next_deadline().unwrap() <= ms(10) + FAST);
}

#[test]
fn section_6_6_a_system_in_demand_mode_gets_packets_only_when_something_is_new() {
    let mut session = session_in(State::Up);
    let demands = Control {
        demand: true,
        answers_poll: true,
        ..theirs(State::Up)
    };
    session.handle(Event::Received(demands), ms(10));
    assert_eq!(session.status().tx_interval, None);
}

#[test]
fn section_6_8_16_an_order_is_told_and_stays() {
    let mut session = session_in(State::Up);
    let actions = session.handle(Event::Disable, ms(10));
    let told = sent(&actions)[0];
    assert_eq!(told.state, State::AdminDown);
    assert_eq!(told.diagnostic, Diagnostic::AdministrativelyDown);
    assert!(session.handle(Event::Disable, ms(10)).is_empty());
    session.handle(Event::Received(theirs(State::Down)), ms(20));
    assert_eq!(session.state(), State::AdminDown);
}

/// §6.8.7 lets packets come from 75 to 100 % of an interval apart.
#[test]
fn the_length_of_a_silence_tells_how_many_packets_are_missing() {
    let (mut session, mut now) = (session_in(State::Up), 0);
    session.handle(Event::Received(theirs(State::Up)), ms(now));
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
        session.handle(Event::Received(theirs(State::Up)), ms(now));
        assert_eq!(session.take_missed(), missed, "{silence}");
    }
    session.handle(Event::Tick, ms(now + 150));
    assert_eq!([session.take_missed(), session.take_missed()], [3, 0]);
}
