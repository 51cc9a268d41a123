//! Property tests of a group's invariants under arbitrary event sequences.

#![expect(clippy::unwrap_used, clippy::wildcard_enum_match_arm, reason = "tests")]

use std::net::IpAddr;
use std::time::Duration;

use proptest::prelude::*;
use types::{Epoch, Instant, NodeId, PeerState, Probe, SwitchoverReason, Vrid};
use vrrp_machine::{
    Action, Advert, AdvertInterval, Event, Family, Group, GroupPlan, GroupState, MemberId,
    MemberPlan, PeerClaim, Priority, PriorityPenalty, RouterState,
};

const ME: NodeId = NodeId(1);
const MEMBERS: u8 = 3;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn the_group_is_one_value_and_its_effects_come_in_order(
        preempt in any::<bool>(),
        events in proptest::collection::vec((0_u64..40_000, event()), 1..200),
    ) {
        let mut group = group(preempt);
        let mut now = Instant::START;
        let mut gate = None;
        let mut lingers = false;
        let mut highest = Epoch::NONE;
        let mut links = [true; MEMBERS as usize];
        for (wait_us, event) in events {
            now += Duration::from_micros(wait_us);
            match event {
                Event::LinkUp(member) => links[usize::from(member.0)] = true,
                Event::LinkDown(member) => links[usize::from(member.0)] = false,
                _ => {}
            }
            let told = match &event {
                Event::PeerHeartbeat(claim) => claim.epoch,
                Event::SeenEpoch(epoch) | Event::PastEpoch(epoch) => *epoch,
                _ => Epoch::NONE,
            };
            let probed = if let Event::Probed { probe, .. } = &event { Some(probe.epoch) } else { None };
            let actions = group.handle(event, now);
            // A probe is not always believed.
            let told = probed.filter(|epoch| *epoch == group.highest_epoch()).unwrap_or(told);
            check_order(&actions, (gate, lingers))?;
            for action in &actions {
                match action {
                    Action::OpenGate(epoch) => {
                        prop_assert!(*epoch > highest, "an epoch is never claimed twice");
                        prop_assert!(*epoch > told);
                        prop_assert_eq!(epoch.owner(), Some(ME));
                        gate = Some(*epoch);
                        lingers = false;
                    }
                    Action::Linger => {
                        gate = None;
                        lingers = true;
                    }
                    Action::CloseGate => {
                        gate = None;
                        lingers = false;
                    }
                    _ => {}
                }
            }
            highest = highest.max(told).max(gate.unwrap_or(Epoch::NONE));
            prop_assert_eq!(group.highest_epoch(), highest);
            check_state(&group, gate, links)?;
            let stands_by = matches!(group.state(), GroupState::Backup | GroupState::Fault { .. });
            prop_assert!(!lingers || stands_by);
            prop_assert!((gate.is_none() && !lingers) || links.contains(&true));
        }
    }

    /// Whatever has happened: with nothing but time, a gate does not stay open for what still comes.
    #[test]
    fn a_farewell_ends(
        preempt in any::<bool>(),
        events in proptest::collection::vec((0_u64..40_000, event()), 1..100),
    ) {
        let mut group = group(preempt);
        let mut now = Instant::START;
        let mut lingers = false;
        for (wait_us, event) in events {
            now += Duration::from_micros(wait_us);
            lingers = stays(lingers, &group.handle(event, now));
        }
        lingers = stays(lingers, &group.handle(Event::Release(SwitchoverReason::Stop), now));
        let mut turns = 0;
        while lingers {
            turns += 1;
            prop_assert!(turns < 100, "it still lingers after {now}");
            let due = group.next_deadline();
            prop_assert!(due.is_some(), "it waits for nothing");
            now = now.max(due.unwrap_or(now));
            lingers = stays(lingers, &group.handle(Event::Tick, now));
        }
    }

    /// A deadline lies in the past only until it has been served: the shell must not spin.
    #[test]
    fn serving_a_deadline_moves_it(
        events in proptest::collection::vec((0_u64..40_000, event()), 1..100),
    ) {
        let mut group = group(false);
        let mut now = Instant::START;
        for (wait_us, event) in events {
            now += Duration::from_micros(wait_us);
            group.handle(event, now);
            if let Some(due) = group.next_deadline() {
                now = now.max(due);
                group.handle(Event::Tick, now);
                prop_assert!(group.next_deadline().is_none_or(|next| next > now));
            }
        }
    }

    #[test]
    fn events_survive_a_recording(event in event()) {
        let text = serde_json::to_string(&event).unwrap();
        prop_assert_eq!(serde_json::from_str::<Event>(&text).unwrap(), event);
    }
}

/// Whether a gate is open for what still comes behind these effects.
fn stays(lingers: bool, actions: &[Action]) -> bool {
    actions
        .iter()
        .fold(lingers, |lingers, action| match action {
            Action::Linger => true,
            Action::OpenGate(_) | Action::CloseGate => false,
            _ => lingers,
        })
}

fn check_state(
    group: &Group,
    gate: Option<Epoch>,
    links: [bool; MEMBERS as usize],
) -> Result<(), TestCaseError> {
    let states: Vec<_> = group.routers().map(|(_, router)| router.state()).collect();
    // Those without a link have no part in it.
    for (state, up) in states.iter().zip(links) {
        prop_assert!(up || *state == RouterState::Initialize);
    }
    let all = |wanted: fn(&RouterState) -> bool| {
        let mut linked = states.iter().zip(links).filter(|(_, up)| *up);
        linked.all(|(state, _)| wanted(state))
    };
    match group.state() {
        GroupState::Active { epoch } => {
            prop_assert_eq!(
                gate,
                Some(epoch),
                "the gate is open iff the group is Active"
            );
            let together = all(|state| matches!(state, RouterState::Active { .. }));
            prop_assert!(together);
        }
        GroupState::Backup => {
            prop_assert!(!links.contains(&false));
            prop_assert_eq!(gate, None);
            let together = all(|state| matches!(state, RouterState::Backup { .. }));
            prop_assert!(together);
        }
        GroupState::Initialize => {
            prop_assert_eq!(gate, None);
            prop_assert!(all(|state| *state == RouterState::Initialize));
        }
        GroupState::Fault { down } => {
            prop_assert_eq!(gate, None);
            prop_assert_eq!(down.len(), links.iter().filter(|up| !**up).count());
            let together = all(|state| matches!(state, RouterState::Backup { .. }));
            prop_assert!(together);
        }
    }
    Ok(())
}

/// Closed before a resignation, or open only for what still comes; open before an advert or an announcement.
fn check_order(
    actions: &[Action],
    (gate, mut lingers): (Option<Epoch>, bool),
) -> Result<(), TestCaseError> {
    let mut open = gate.is_some();
    for action in actions {
        match action {
            Action::OpenGate(_) => (open, lingers) = (true, false),
            Action::Linger => {
                prop_assert!(open, "only who has the role hands it over");
                (open, lingers) = (false, true);
            }
            Action::CloseGate => {
                prop_assert!(open || lingers, "closed once only");
                (open, lingers) = (false, false);
            }
            Action::Advertise { priority, .. } => {
                prop_assert_eq!(open, *priority != Priority::RELEASE);
            }
            Action::Announce { .. } | Action::Probe(_) => prop_assert!(open),
            Action::Heartbeat | Action::Report(_) => {}
        }
    }
    Ok(())
}

fn group(preempt_mode: bool) -> Group {
    let member = |n: u8| MemberPlan {
        vrid: Vrid::new(n + 1).unwrap(),
        family: Family::V4,
        source: IpAddr::from([192, 0, 2, 10 + n]),
    };
    let mut group = Group::new(GroupPlan {
        uptime_tiebreaker: false,
        boot: 1,
        node: ME,
        priority: Priority::configured(100).unwrap(),
        preempt_mode,
        interval: AdvertInterval::from_centiseconds(1).unwrap(),
        members: (0..MEMBERS).map(member).collect(),
        peer_sources: vec![IpAddr::from([192, 0, 2, 20])],
        initial_epoch: Epoch::NONE,
        start_hold: Duration::from_millis(5),
    })
    .unwrap();
    for id in 0..MEMBERS {
        group.handle(Event::LinkUp(MemberId(id)), Instant::START);
    }
    group.handle(Event::Paired(true), Instant::START);
    group.handle(Event::Startup, Instant::START);
    group
}

fn event() -> impl Strategy<Value = Event> {
    let member = || (0..MEMBERS).prop_map(MemberId);
    prop_oneof![
        1 => Just(Event::Startup),
        1 => Just(Event::Shutdown),
        20 => Just(Event::Tick),
        8 => (member(), advert()).prop_map(|(member, advert)| Event::Heard { member, advert }),
        3 => (member(), probe()).prop_map(|(member, probe)| Event::Probed { member, probe }),
        2 => member().prop_map(Event::LinkUp),
        1 => member().prop_map(Event::LinkDown),

        1 => Just(Event::PeerSources(vec![IpAddr::from([192, 0, 2, 21])])),
        6 => claim().prop_map(Event::PeerHeartbeat),
        3 => Just(Event::PeerSilent),
        1 => (0_u64..6, 0_u8..4).prop_map(|(count, node)| Event::PastEpoch(epoch(count, node))),
        1 => (0_u64..6, 0_u8..4).prop_map(|(count, node)| Event::SeenEpoch(epoch(count, node))),
        1 => Just(Event::Release(SwitchoverReason::Order)),
        2 => (0_u16..600, 0_u16..600, 0_u16..600)
            .prop_map(|(lost, doubtful, returning)| Event::Tracked(PriorityPenalty {
                lost,
                doubtful,
                returning,
            })),
        1 => (0_u64..50).prop_map(|ms| Event::Late(Duration::from_millis(ms))),
    ]
}

fn advert() -> impl Strategy<Value = Advert> {
    (
        prop_oneof![Just(0), Just(100), any::<u8>()],
        1_u16..5,
        19_u8..23,
    )
        .prop_map(|(priority, interval, host)| Advert {
            priority: Priority::received(priority),
            interval: AdvertInterval::from_centiseconds(interval).unwrap(),
            source: IpAddr::from([192, 0, 2, host]),
        })
}

fn probe() -> impl Strategy<Value = Probe> {
    (0_u64..6, 0_u8..4, 0_u8..2, any::<bool>()).prop_map(|(count, node, links_down, hears_us)| {
        Probe {
            epoch: epoch(count, node),
            links_down,
            hears_us,
        }
    })
}

fn claim() -> impl Strategy<Value = PeerClaim> {
    let state = prop_oneof![
        Just(PeerState::Initialize),
        Just(PeerState::Backup),
        Just(PeerState::Active),
        Just(PeerState::Fault),
        Just(PeerState::Released),
    ];
    let lost = prop_oneof![3 => Just(0), 1 => any::<u16>()];
    (state, 0_u64..6, 1_u8..255, lost, any::<bool>()).prop_map(
        |(state, count, priority, lost, hears_us)| PeerClaim {
            node: NodeId(2),
            state,
            epoch: epoch(count, 2),
            priority: Priority::configured(priority).unwrap(),
            lost,
            parting: None,
            hears_us,
            boot: 2,
        },
    )
}

fn epoch(count: u64, node: u8) -> Epoch {
    Epoch((count << 8) | u64::from(node))
}
