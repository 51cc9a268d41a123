//! Tests of link quality measurement and path selection.

#![expect(clippy::unwrap_used, reason = "tests panic on failure")]

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use svr::path::{Action, Event, Hello};
use svr::{
    MeasuredQuality, PathFailoverMode, PathPlan, PathPreference, PathState, PathTimers, PeerPath,
    SecurityPolicy, Sla, Status,
};
use types::peering::PeerConnectivity;
use types::{Endpoint, Giid, Instant};
use wire::svr::{Capabilities, PORT, SenderId};

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

#[test]
fn link_test_measures_latency_jitter_and_loss() {
    // Round trips alternate between 40 and 46 ms; every tenth probe is lost.
    let quality = measure_quality(|probe| (probe % 10 != 9).then_some(40 + probe % 2 * 6));
    assert_eq!(
        (
            quality.latency.as_micros(),
            quality.jitter,
            quality.loss_basis_points
        ),
        (21_333, ms(6), 1_000)
    );
    let never = measure_quality(|_| Some(1_500));
    assert_eq!(never.loss_basis_points, 10_000);
}

#[test]
fn each_probe_is_answered_once_even_if_reordered() {
    let mut path = PeerPath::new(Arc::new(path_plan("any")), 1, Instant::START);
    let answered = [20, 10, 20, 10].map(|sent_us| path.record_probe_if_new(sent_us));
    assert_eq!(answered, [true, true, false, false]);
    assert!((100..1_000).all(|sent_us| path.record_probe_if_new(sent_us)));
    assert!((0..1_000).all(|sent_us| !path.record_probe_if_new(sent_us)));
}

#[test]
fn stable_id_ignores_the_local_address_and_settings_and_never_changes_its_formula() {
    let configured = path_plan("any");
    let renumbered = PathPlan {
        local_ip: [203, 0, 113, 50].into(),
        peer_interface: Some("lte".into()),
        ..path_plan("other")
    };
    let learning = PathPlan {
        remote_ip: [0, 0, 0, 0].into(),
        ..path_plan("any")
    };
    let [wan, lte] = ["wan", "lte"].map(|it| learning.learned_from(it.into()));
    let ids = [configured, renumbered, wan, lte].map(|it| it.stable_id());
    assert_eq!(
        ids,
        [
            0x81ae_16e0_537f_6dcd,
            0x81ae_16e0_537f_6dcd,
            0x81ae_16e0_9c78_87f8,
            0x81ae_16e0_e57d_8dc2
        ]
    );
}

#[test]
fn mean_opinion_score_falls_with_delay_and_loss() {
    let mos = |latency, loss_basis_points| {
        MeasuredQuality {
            latency: ms(latency),
            jitter: ms(0),
            loss_basis_points,
        }
        .mean_opinion_score()
    };
    // G.107 Annex B: R = 93.2 gives 4.41. The other values are calculated from R = 72.5 and R = 76.4.
    for (found, expected) in [
        (mos(0, 0), 4.41),
        (mos(300, 0), 3.71),
        (mos(0, 500), 3.88),
        (mos(2_000, 10_000), 1.0),
    ] {
        assert!((found - expected).abs() < 0.01, "{found} for {expected}");
    }
}

#[test]
fn new_session_takes_the_cheapest_healthy_path_and_ties_are_spread() {
    use Status::{Down, HoldDown, Unknown, Up};
    let plans = ["cheap", "cheap", "dear", "banned", "unnamed"].map(path_plan);
    let chosen = |preference: &PathPreference, statuses: [(Status, u16); 5]| {
        let states = statuses.map(path_state);
        let paths = (0..)
            .zip(plans.iter().zip(&states))
            .map(|(place, (plan, state))| (place, plan, state));
        [0, 1].map(|spread| preference.choose_path(paths.clone(), spread))
    };
    let (up, down, poor) = ((Up, 0), (Down, 0), (Up, 900));
    let best_effort = path_preference(PathFailoverMode::None, true);
    for (statuses, expected) in [
        ([up, up, up, up, up], [0, 1]),
        ([down, poor, up, up, up], [2, 2]),
        ([down, down, down, up, up], [4, 4]),
        ([(HoldDown, 0), poor, (Unknown, 0), up, down], [2, 2]),
        ([(HoldDown, 0), poor, down, up, down], [1, 1]),
        ([(HoldDown, 0), down, down, up, down], [0, 0]),
    ] {
        assert_eq!(
            chosen(&best_effort, statuses),
            expected.map(Some),
            "{statuses:?}"
        );
    }
    assert_eq!(
        chosen(
            &path_preference(PathFailoverMode::None, false),
            [down, poor, down, up, down]
        ),
        [None; 2]
    );
}

#[test]
fn resiliency_mode_decides_when_a_session_changes_path() {
    let (up, poor) = ((Status::Up, 0), (Status::Up, 900));
    let all = [
        PathFailoverMode::None,
        PathFailoverMode::Failover,
        PathFailoverMode::RevertibleFailover,
    ];
    for (from, to, expected) in [
        (
            ("cheap", (Status::Down, 0)),
            ("dear", up),
            [false, true, true],
        ),
        (("cheap", poor), ("dear", up), [false, true, true]),
        (("dear", up), ("cheap", up), [false, false, true]),
        (("cheap", up), ("cheap", up), [false; 3]),
        (("dear", (Status::Unknown, 0)), ("cheap", up), [false; 3]),
        (("banned", up), ("dear", poor), [true; 3]),
    ] {
        let moves = |it| {
            path_preference(it, true).should_switch_path(
                (&path_plan(from.0), &path_state(from.1)),
                (&path_plan(to.0), &path_state(to.1)),
            )
        };
        assert_eq!(all.map(moves), expected, "{from:?} {to:?}");
    }
}

/// Simulates both ends of a path for five seconds, and returns the quality that the first end measured. `round_trip`
/// maps a probe's index to its round-trip time in milliseconds, or to `None` if it is lost.
fn measure_quality(round_trip: impl Fn(u64) -> Option<u64>) -> MeasuredQuality {
    let mut ends =
        [1, 2].map(|seed| PeerPath::new(Arc::new(path_plan("any")), seed, Instant::START));
    let (mut probes, mut replies, mut sent_us) = (0, Vec::new(), 0);
    for now in (0..5_000).map(|time| Instant::START + ms(time)) {
        let due = replies.extract_if(.., |(at, _)| *at <= now);
        let mut events: VecDeque<_> = due
            .map(|(_, probe)| (0, Event::ProbeReply(probe)))
            .collect();
        events.extend([(0, Event::Tick), (1, Event::Tick)]);
        while let Some((end, event)) = events.pop_front() {
            for action in ends.get_mut(end).unwrap().handle(event, now) {
                sent_us += 1;
                match action {
                    Action::SendHello(bfd_packet) => events.push_back((
                        1 - end,
                        Event::Hello(Hello {
                            bfd_packet,
                            from: Endpoint::new(path_plan("any").remote_ip, PORT),
                            sender: SenderId {
                                cluster_id: 1,
                                node: 1,
                                incarnation: 1,
                            },
                            time_since_start_without_sessions: None,
                            sent_us,
                            local_seen_by_peer: None,
                            capabilities: Capabilities::SUPPORTED,
                            is_outbound_only: false,
                        }),
                    )),
                    Action::SendProbe(probe) if end == 0 => {
                        replies.extend(round_trip(probes).map(|time| (now + ms(time), probe)));
                        probes += 1;
                    }
                    Action::SendProbe(_)
                    | Action::SendMtuProbe(..)
                    | Action::LatencySample(_)
                    | Action::HellosMissed(_) => {}
                }
            }
        }
    }
    let [first, _] = ends;
    first.state().quality.unwrap()
}

fn path_preference(
    resiliency: PathFailoverMode,
    allows_noncompliant_fallback: bool,
) -> PathPreference {
    let vectors = [("cheap", Some(1)), ("dear", Some(10)), ("banned", None)];
    PathPreference {
        peers: vec!["hub".into()],
        path_label_costs: vectors.map(|(name, cost)| (name.into(), cost)).into(),
        sla: Some(Sla {
            max_latency: ms(250),
            max_jitter: ms(100),
            max_loss_basis_points: 50,
            allows_noncompliant_fallback,
        }),
        resiliency,
    }
}

fn path_state((status, loss_basis_points): (Status, u16)) -> PathState {
    PathState {
        status,
        quality: Some(MeasuredQuality {
            loss_basis_points,
            ..MeasuredQuality::default()
        }),
        ..PathState::initial(&path_plan("any"), Instant::START)
    }
}

fn path_plan(vector: &str) -> PathPlan {
    PathPlan {
        peer: "hub".into(),
        interface: Giid(1),
        interface_name: "wan".into(),
        local_ip: [203, 0, 113, 1].into(),
        remote_ip: [203, 0, 113, 2].into(),
        peer_interface: None,
        connectivity: PeerConnectivity::Bidirectional,
        gateway: None,
        path_label: Some(vector.into()),
        responder_ports: 16_384..=65_535,
        max_sessions: 50_000,
        cost: 0,
        timers: PathTimers {
            desired_min_tx: ms(100),
            required_min_rx: ms(100),
            detect_mult: 3,
            hold_down: ms(5_000),
            test_interval: ms(2_000),
            probes_per_test: 10,
        },
        nat_keepalive_interval: None,
        security: Arc::new(SecurityPolicy {
            name: "any".into(),
            authentication_keys: Vec::new(),
            signatures_expire: true,
            encrypts_attributes: true,
        }),
    }
}
