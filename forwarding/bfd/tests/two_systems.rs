//! Tests that two sessions on a lossy, delaying link come up, detect failures and never busy-loop.

#![expect(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a panic is how a test fails"
)]

use std::num::NonZeroU32;
use std::time::Duration;

use bfd::{Action, Event, Session, SessionConfig};
use proptest::prelude::*;
use types::Instant;
use types::bfd::{ControlPacket, State};

struct SimulatedLink {
    now: Instant,
    systems: [Session; 2],
    in_flight: Vec<(Instant, usize, ControlPacket)>,
    latency: Duration,
    /// For each system, whether its packets are delivered.
    delivers: [bool; 2],
    steps: u32,
}

fn session_config(discriminator: u32, tx_ms: u64, rx_ms: u64, detect_mult: u8) -> SessionConfig {
    SessionConfig {
        discriminator: NonZeroU32::new(discriminator).unwrap(),
        desired_min_tx: Duration::from_millis(tx_ms),
        required_min_rx: Duration::from_millis(rx_ms),
        detect_mult,
        is_multihop: false,
        seed: u64::from(discriminator) + 1,
    }
}

impl SimulatedLink {
    fn new(plans: [SessionConfig; 2], latency: Duration) -> Self {
        Self {
            now: Instant::START,
            systems: plans.map(|plan| Session::new(plan, Instant::START)),
            in_flight: Vec::new(),
            latency,
            delivers: [true; 2],
            steps: 0,
        }
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let wire = self.in_flight.iter().map(|(at, ..)| *at).min();
            let timers = self.systems.iter().filter_map(Session::next_deadline).min();
            let Some(next) = wire.into_iter().chain(timers).min().filter(|at| *at <= end) else {
                break;
            };
            self.steps += 1;
            self.now = self.now.max(next);
            let now = self.now;
            let (due, later) = std::mem::take(&mut self.in_flight)
                .into_iter()
                .partition(|(at, ..)| *at <= now);
            self.in_flight = later;
            for (_, to, control) in due {
                self.dispatch(to, Event::Received(control));
            }
            for system in 0..2 {
                if self.systems[system]
                    .next_deadline()
                    .is_some_and(|at| at <= now)
                {
                    self.dispatch(system, Event::Tick);
                }
            }
        }
        self.now = end;
    }

    fn dispatch(&mut self, system: usize, event: Event) {
        for action in self.systems[system].handle(event, self.now) {
            if let Action::Send(control) = action
                && self.delivers[system]
            {
                self.in_flight
                    .push((self.now + self.latency, 1 - system, control));
            }
        }
    }

    fn states(&self) -> [State; 2] {
        self.systems.each_ref().map(Session::state)
    }
}

#[test]
fn failure_is_detected_in_150_ms_with_50_ms_interval_and_multiplier_3() {
    let mut world = SimulatedLink::new(
        [session_config(1, 50, 50, 3), session_config(2, 50, 50, 3)],
        Duration::from_micros(200),
    );
    world.run_for(Duration::from_secs(3));
    assert_eq!(world.states(), [State::Up; 2]);
    world.run_for(Duration::from_mins(1));
    assert_eq!(world.states(), [State::Up; 2]);
    // Cutting one direction suffices, because the failure is signalled in the other.
    world.delivers[0] = false;
    world.run_for(Duration::from_millis(151));
    assert_eq!(world.states(), [State::Down; 2]);
    world.delivers[0] = true;
    world.run_for(Duration::from_secs(3));
    assert_eq!(world.states(), [State::Up; 2]);
}

#[test]
fn resumed_session_stays_up_and_still_detects_a_failure() {
    let plans = [1, 2].map(|it| session_config(it, 300, 300, 3));
    let mut world = SimulatedLink::new(plans, Duration::from_micros(200));
    assert_eq!(world.systems[0].checkpoint(), None);
    world.run_for(Duration::from_secs(3));
    let checkpoint = world.systems[0].checkpoint().unwrap();
    world.delivers[0] = false;
    world.run_for(Duration::from_millis(590));
    (world.systems[0], world.delivers[0]) = (Session::resume(checkpoint, world.now), true);
    for _ in 0..1_000 {
        world.run_for(Duration::from_millis(10));
        assert_eq!(world.states(), [State::Up; 2]);
    }
    assert_eq!(world.systems[0].checkpoint(), Some(checkpoint));
    (world.systems[0], world.delivers[1]) = (Session::resume(checkpoint, world.now), false);
    world.run_for(Duration::from_millis(1_101));
    assert_eq!(world.states(), [State::Down; 2]);
}

#[test]
fn timers_change_while_the_session_stays_up() {
    let plans = [1, 2].map(|it| session_config(it, 50, 50, 3));
    let mut world = SimulatedLink::new(plans, Duration::from_millis(5));
    world.run_for(Duration::from_secs(3));
    for (interval_ms, multiplier) in [(2_000, 8), (50, 2), (700, 3)] {
        let interval = Duration::from_millis(interval_ms);
        world.systems[0].set_timers(interval, multiplier, world.now);
        for _ in 0..20_000 {
            world.run_for(Duration::from_millis(1));
            assert_eq!(world.states(), [State::Up; 2]);
        }
        let detection_times = world
            .systems
            .each_ref()
            .map(|it| it.status().detection_time);
        let expected = [interval * 3, interval * u32::from(multiplier)];
        assert_eq!(detection_times, expected.map(Some));
    }
}

proptest! {
    #[test]
    fn sessions_with_any_timers_come_up_and_keep_the_negotiated_rate(
        first in (1_u64..2_000, 1_u64..2_000, 1_u8..20),
        second in (1_u64..2_000, 1_u64..2_000, 1_u8..20),
        latency_us in 0_u64..1_000,
    ) {
        let plans = [
            session_config(1, first.0, first.1, first.2),
            session_config(2, second.0, second.1, second.2),
        ];
        let mut world = SimulatedLink::new(plans, Duration::from_micros(latency_us));
        world.run_for(Duration::from_secs(8));
        prop_assert_eq!(world.states(), [State::Up; 2]);
        let fastest = first.0.max(second.1).min(second.0.max(first.1));
        world.steps = 0;
        world.run_for(Duration::from_secs(10));
        prop_assert_eq!(world.states(), [State::Up; 2], "the sessions stay up");
        // The bound counts two systems, a send and a receive step per packet, and up to 25% jitter.
        let most = 10_000 / fastest * 2 * 2 * 4 / 3 + 20;
        prop_assert!(u64::from(world.steps) <= most, "{} steps, {most} expected", world.steps);
    }

    /// After a tick the next deadline must be in the future, or the caller would busy-loop.
    #[test]
    fn next_deadline_is_in_the_future_after_a_tick(
        events in proptest::collection::vec((0_u64..2_000, arbitrary_event()), 1..100),
    ) {
        let mut session = Session::new(session_config(1, 10, 10, 3), Instant::START);
        let mut now = Instant::START;
        for (wait_ms, event) in events {
            now += Duration::from_millis(wait_ms);
            session.handle(event, now);
            if let Some(due) = session.next_deadline() {
                now = now.max(due);
                session.handle(Event::Tick, now);
                prop_assert!(session.next_deadline().is_none_or(|next| next > now));
            }
        }
    }

    #[test]
    fn events_round_trip_through_json(event in arbitrary_event()) {
        let text = serde_json::to_string(&event).unwrap();
        prop_assert_eq!(serde_json::from_str::<Event>(&text).unwrap(), event);
    }
}

fn arbitrary_event() -> impl Strategy<Value = Event> {
    let state = prop_oneof![
        Just(State::AdminDown),
        Just(State::Down),
        Just(State::Init),
        Just(State::Up),
    ];
    let flags = (any::<bool>(), any::<bool>(), any::<bool>());
    let control = (state, flags, 1_u8.., 0_u32..3, (0_u64..3_000, 0_u64..3_000)).prop_map(
        |(state, (poll, answers_poll, demand), detect_mult, yours, (tx, rx))| ControlPacket {
            state,
            diagnostic: types::bfd::Diagnostic::None,
            poll,
            answers_poll,
            demand,
            detect_mult,
            my_discriminator: NonZeroU32::new(2).unwrap(),
            your_discriminator: NonZeroU32::new(yours),
            desired_min_tx: Duration::from_millis(tx),
            required_min_rx: Duration::from_millis(rx),
        },
    );
    prop_oneof![
        10 => control.prop_map(Event::Received),
        5 => Just(Event::Tick),
        1 => Just(Event::Disable),
    ]
}
