//! Property tests of a group's invariants under arbitrary event sequences.

#![expect(clippy::unwrap_used, clippy::wildcard_enum_match_arm, reason = "tests")]

use std::net::IpAddr;
use std::time::Duration;

use proptest::prelude::*;
use types::{ConflictProbe, Epoch, Instant, NodeId, PeerState, SwitchoverReason, Vrid};
use vrrp_machine::{
    Action, Advert, AdvertInterval, Event, Family, Group, GroupPlan, GroupState, HeartbeatState,
    MemberId, MemberPlan, Priority, PriorityPenalty, RouterState,
};

const LOCAL_NODE: NodeId = NodeId(1);
const MEMBER_COUNT: u8 = 3;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn virtual_routers_of_a_group_share_one_state_and_actions_are_correctly_ordered(
        preempt in any::<bool>(),
        events in proptest::collection::vec((0_u64..40_000, arb_event()), 1..200),
    ) {
        let mut group = started_group(preempt);
        let mut now = Instant::START;
        let mut gate = None;
        let mut is_draining = false;
        let mut highest = Epoch::NONE;
        let mut links = [true; MEMBER_COUNT as usize];
        for (wait_us, event) in events {
            now += Duration::from_micros(wait_us);
            match event {
                Event::LinkUp(member) => links[usize::from(member.0)] = true,
                Event::LinkDown(member) => links[usize::from(member.0)] = false,
                _ => {}
            }
            let received_epoch = match &event {
                Event::PeerHeartbeat(claim) => claim.epoch,
                Event::SeenEpoch(epoch) | Event::PastEpoch(epoch) => *epoch,
                _ => Epoch::NONE,
            };
            let probed = if let Event::Probed { probe, .. } = &event { Some(probe.epoch) } else { None };
            let actions = group.handle(event, now);
            // A probe's epoch is not always accepted.
            let received_epoch = probed.filter(|epoch| *epoch == group.highest_epoch()).unwrap_or(received_epoch);
            check_action_order(&actions, (gate, is_draining))?;
            for action in &actions {
                match action {
                    Action::OpenGate(epoch) => {
                        prop_assert!(*epoch > highest, "an epoch is never claimed twice");
                        prop_assert!(*epoch > received_epoch);
                        prop_assert_eq!(epoch.owner(), Some(LOCAL_NODE));
                        gate = Some(*epoch);
                        is_draining = false;
                    }
                    Action::Drain => {
                        gate = None;
                        is_draining = true;
                    }
                    Action::CloseGate => {
                        gate = None;
                        is_draining = false;
                    }
                    _ => {}
                }
            }
            highest = highest.max(received_epoch).max(gate.unwrap_or(Epoch::NONE));
            prop_assert_eq!(group.highest_epoch(), highest);
            check_group_state(&group, gate, links)?;
            let stands_by = matches!(group.state(), GroupState::Backup | GroupState::Fault { .. });
            prop_assert!(!is_draining || stands_by);
            prop_assert!((gate.is_none() && !is_draining) || links.contains(&true));
        }
    }

    /// After any sequence of events, timer ticks alone end the draining.
    #[test]
    fn draining_after_a_switchover_always_ends(
        preempt in any::<bool>(),
        events in proptest::collection::vec((0_u64..40_000, arb_event()), 1..100),
    ) {
        let mut group = started_group(preempt);
        let mut now = Instant::START;
        let mut is_draining = false;
        for (wait_us, event) in events {
            now += Duration::from_micros(wait_us);
            is_draining = is_draining_after(is_draining, &group.handle(event, now));
        }
        is_draining = is_draining_after(is_draining, &group.handle(Event::Release(SwitchoverReason::Stop), now));
        let mut ticks = 0;
        while is_draining {
            ticks += 1;
            prop_assert!(ticks < 100, "still draining after {now}");
            let due = group.next_deadline();
            prop_assert!(due.is_some(), "it waits for nothing");
            now = now.max(due.unwrap_or(now));
            is_draining = is_draining_after(is_draining, &group.handle(Event::Tick, now));
        }
    }

    /// Handling a deadline always moves it into the future, so that the driver does not spin.
    #[test]
    fn tick_at_the_deadline_moves_the_deadline_into_the_future(
        events in proptest::collection::vec((0_u64..40_000, arb_event()), 1..100),
    ) {
        let mut group = started_group(false);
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
    fn events_round_trip_through_json(event in arb_event()) {
        let text = serde_json::to_string(&event).unwrap();
        prop_assert_eq!(serde_json::from_str::<Event>(&text).unwrap(), event);
    }
}

/// Whether the group is draining after `actions`, given whether it was before.
fn is_draining_after(is_draining: bool, actions: &[Action]) -> bool {
    actions
        .iter()
        .fold(is_draining, |is_draining, action| match action {
            Action::Drain => true,
            Action::OpenGate(_) | Action::CloseGate => false,
            _ => is_draining,
        })
}

fn check_group_state(
    group: &Group,
    gate: Option<Epoch>,
    links: [bool; MEMBER_COUNT as usize],
) -> Result<(), TestCaseError> {
    let states: Vec<_> = group
        .virtual_routers()
        .map(|(_, router)| router.state())
        .collect();
    // Members whose link is down stay in Initialize.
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

/// Checks that the epoch fence is closed or draining before priority 0 is sent, and open before any other advertisement
/// or announcement.
fn check_action_order(
    actions: &[Action],
    (gate, mut is_draining): (Option<Epoch>, bool),
) -> Result<(), TestCaseError> {
    let mut open = gate.is_some();
    for action in actions {
        match action {
            Action::OpenGate(_) => (open, is_draining) = (true, false),
            Action::Drain => {
                prop_assert!(open, "only an Active node starts draining");
                (open, is_draining) = (false, true);
            }
            Action::CloseGate => {
                prop_assert!(open || is_draining, "closed once only");
                (open, is_draining) = (false, false);
            }
            Action::Advertise { priority, .. } => {
                prop_assert_eq!(open, *priority != Priority::RELEASE_ACTIVE_ROLE);
            }
            Action::Announce { .. } | Action::Probe(_) => prop_assert!(open),
            Action::Heartbeat | Action::Report(_) => {}
        }
    }
    Ok(())
}

fn started_group(preempt_mode: bool) -> Group {
    let member = |n: u8| MemberPlan {
        vrid: Vrid::new(n + 1).unwrap(),
        family: Family::V4,
        source: IpAddr::from([192, 0, 2, 10 + n]),
    };
    let mut group = Group::new(GroupPlan {
        uptime_tiebreaker: false,
        has_other_router: false,
        boot: 1,
        node: LOCAL_NODE,
        priority: Priority::from_config(100).unwrap(),
        preempt_mode,
        interval: AdvertInterval::from_centiseconds(1).unwrap(),
        members: (0..MEMBER_COUNT).map(member).collect(),
        peer_sources: vec![IpAddr::from([192, 0, 2, 20])],
        initial_epoch: Epoch::NONE,
        start_hold: Duration::from_millis(5),
    })
    .unwrap();
    for id in 0..MEMBER_COUNT {
        group.handle(Event::LinkUp(MemberId(id)), Instant::START);
    }
    group.handle(Event::Paired(true), Instant::START);
    group.handle(Event::Startup, Instant::START);
    group
}

fn arb_event() -> impl Strategy<Value = Event> {
    let member = || (0..MEMBER_COUNT).prop_map(MemberId);
    prop_oneof![
        1 => Just(Event::Startup),
        1 => Just(Event::Shutdown),
        20 => Just(Event::Tick),
        8 => (member(), arb_advert()).prop_map(|(member, advert)| Event::Heard { member, advert }),
        3 => (member(), arb_probe()).prop_map(|(member, probe)| Event::Probed { member, probe }),
        2 => member().prop_map(Event::LinkUp),
        1 => member().prop_map(Event::LinkDown),

        1 => Just(Event::PeerSources(vec![IpAddr::from([192, 0, 2, 21])])),
        6 => arb_peer_heartbeat().prop_map(Event::PeerHeartbeat),
        3 => Just(Event::PeerSilent),
        1 => (0_u64..6, 0_u8..4).prop_map(|(count, node)| Event::PastEpoch(make_epoch(count, node))),
        1 => (0_u64..6, 0_u8..4).prop_map(|(count, node)| Event::SeenEpoch(make_epoch(count, node))),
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

fn arb_advert() -> impl Strategy<Value = Advert> {
    (
        prop_oneof![Just(0), Just(100), any::<u8>()],
        1_u16..5,
        19_u8..23,
    )
        .prop_map(|(priority, interval, host)| Advert {
            priority: Priority::from_advert(priority),
            interval: AdvertInterval::from_centiseconds(interval).unwrap(),
            source: IpAddr::from([192, 0, 2, host]),
        })
}

fn arb_probe() -> impl Strategy<Value = ConflictProbe> {
    (0_u64..6, 0_u8..4, 0_u8..2, any::<bool>()).prop_map(|(count, node, links_down, hears_us)| {
        ConflictProbe {
            epoch: make_epoch(count, node),
            links_down,
            hears_us,
        }
    })
}

fn arb_peer_heartbeat() -> impl Strategy<Value = HeartbeatState> {
    let state = prop_oneof![
        Just(PeerState::Initialize),
        Just(PeerState::Backup),
        Just(PeerState::Active),
        Just(PeerState::Fault),
        Just(PeerState::Released),
    ];
    let lost = prop_oneof![3 => Just(0), 1 => any::<u16>()];
    (state, 0_u64..6, 1_u8..255, lost, any::<bool>()).prop_map(
        |(state, count, priority, lost, hears_us)| HeartbeatState {
            node: NodeId(2),
            state,
            epoch: make_epoch(count, 2),
            priority: Priority::from_config(priority).unwrap(),
            lost,
            parting: None,
            hears_us,
            boot: 2,
        },
    )
}

fn make_epoch(count: u64, node: u8) -> Epoch {
    Epoch((count << 8) | u64::from(node))
}
