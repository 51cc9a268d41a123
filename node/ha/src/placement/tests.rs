//! Tests of switchovers for reachability and priority, and of the conditions that block them.

mod multiple_groups;
mod operator_requests;

use super::*;

const HOLD: Duration = Duration::from_mins(1);
const DETECTION_SKEW: Duration = Duration::from_millis(25);

/// This node is active with priority 100. The peer has priority 110 and is fully ready.
fn facts() -> PlacementFacts {
    PlacementFacts {
        affinity: GroupAffinity::Connected,
        active_since: Some(Instant::START),
        local: effective(100, 0),
        peer: Some(effective(110, 0)),
        peer_at_best: effective(110, 0),
        peer_readiness: PeerReadiness::FullyReady,
        detection_skew: DETECTION_SKEW,
        fault: None,
        request: PlacementRequest::NoRequest,
        peer_reaches_all: true,
        in_maintenance: false,
        is_node_in_maintenance: false,
        hour: 12,
    }
}

const fn effective(priority: u8, penalty: u16) -> EffectivePriority {
    EffectivePriority {
        priority,
        penalty,
        links_down: 0,
    }
}

/// The effective priority of a node with one link down.
const fn with_link_down(priority: u8) -> EffectivePriority {
    EffectivePriority {
        links_down: 1,
        ..effective(priority, 1_024)
    }
}

/// The instant `millis` after this node became active and received the switchover reason.
fn ms(millis: u64) -> Instant {
    Instant::START + SWITCHOVER_REASON_DELAY + Duration::from_millis(millis)
}

fn evaluate(
    placement: &mut Placement,
    policy: FailbackPolicy,
    facts: &PlacementFacts,
    millis: u64,
) -> NextAction {
    placement.evaluate((policy, HOLD), facts, ms(millis))
}

/// The action after a stable minute, followed by one second with the `changed` facts.
fn action_after_change(changed: PlacementFacts) -> NextAction {
    let mut placement = Placement::default();
    evaluate(&mut placement, FailbackPolicy::Never, &facts(), 60_000);
    evaluate(&mut placement, FailbackPolicy::Never, &changed, 60_100);
    evaluate(&mut placement, FailbackPolicy::Never, &changed, 61_100)
}

#[test]
fn node_with_better_reachability_gets_the_role_regardless_of_revert_policy() {
    let lost = |local, theirs| PlacementFacts {
        local,
        peer: Some(theirs),
        ..facts()
    };
    for (local, theirs, expected) in [
        (
            effective(100, 50),
            effective(110, 0),
            NextAction::SwitchOver,
        ),
        (
            effective(110, 50),
            effective(100, 0),
            NextAction::SwitchOver,
        ),
        // A penalty that both nodes share does not count, however large.
        (
            effective(110, 100),
            effective(100, 100),
            NextAction::NoAction,
        ),
        (
            effective(110, 200),
            effective(100, 100),
            NextAction::SwitchOver,
        ),
        (
            effective(110, 3_000),
            effective(100, 2_900),
            NextAction::SwitchOver,
        ),
        (
            effective(100, 200),
            effective(110, 200),
            NextAction::StayByPolicy,
        ),
        // The penalty is smaller than the difference of the priorities.
        (effective(200, 50), effective(100, 0), NextAction::NoAction),
    ] {
        assert_eq!(
            action_after_change(lost(local, theirs)),
            expected,
            "{local:?} {theirs:?}"
        );
    }
}

#[test]
fn switchover_waits_for_the_peer_to_detect_the_same_loss() {
    let mut placement = Placement::default();
    evaluate(&mut placement, FailbackPolicy::Never, &facts(), 10_000);
    let lost = PlacementFacts {
        local: effective(100, 50),
        ..facts()
    };
    assert_eq!(
        evaluate(&mut placement, FailbackPolicy::Never, &lost, 10_100),
        NextAction::AwaitConfirmation
    );
    let both = PlacementFacts {
        peer: Some(effective(110, 50)),
        ..lost
    };
    assert_eq!(
        evaluate(&mut placement, FailbackPolicy::Never, &both, 10_110),
        NextAction::StayByPolicy
    );
    assert_eq!(
        evaluate(&mut placement, FailbackPolicy::Never, &lost, 10_120),
        NextAction::AwaitConfirmation
    );
    assert_eq!(
        evaluate(&mut placement, FailbackPolicy::Never, &lost, 10_150),
        NextAction::SwitchOver
    );
}

#[test]
fn without_heartbeats_the_role_is_offered_once_per_reachability_loss() {
    let mut placement = Placement::default();
    let unheard = |lost, active_since| PlacementFacts {
        active_since: Some(active_since),
        local: effective(100, lost),
        peer: None,
        peer_readiness: PeerReadiness::Unavailable,
        ..facts()
    };
    let mut at = |lost, since, millis| {
        evaluate(
            &mut placement,
            FailbackPolicy::Never,
            &unheard(lost, since),
            millis,
        )
    };
    let first = Instant::START;
    assert_eq!(at(0, first, 10_000), NextAction::NoAction);
    assert_eq!(at(50, first, 10_100), NextAction::AwaitConfirmation);
    assert_eq!(
        at(0, first, 10_500),
        NextAction::NoAction,
        "it answers again"
    );
    assert_eq!(at(50, first, 10_700), NextAction::AwaitConfirmation);
    assert_eq!(at(50, first, 11_200), NextAction::Offer);
    // The peer did not take the role.
    let again = ms(12_000);
    assert_eq!(at(50, again, 12_100), NextAction::NoAction);
    assert_eq!(at(50, again, 60_000), NextAction::NoAction);
    // Another neighbour is lost.
    assert_eq!(at(100, again, 61_000), NextAction::AwaitConfirmation);
    assert_eq!(at(100, again, 61_500), NextAction::Offer);
    // A flapping neighbour, which recovers each time while the peer is active.
    assert_eq!(at(0, ms(70_000), 70_100), NextAction::NoAction);
    at(100, ms(70_000), 71_000);
    assert_eq!(at(100, ms(70_000), 71_500), NextAction::Offer);
    assert_eq!(at(0, ms(80_000), 80_100), NextAction::NoAction);
    at(100, ms(80_000), 81_000);
    assert!(matches!(
        at(100, ms(80_000), 81_500),
        NextAction::RateLimited(_)
    ));
}

/// The peer would not get the role with working heartbeats either.
#[test]
fn role_is_not_offered_for_a_penalty_below_the_priority_difference() {
    let mut placement = Placement::default();
    let unheard = |lost| PlacementFacts {
        local: effective(200, lost),
        peer: None,
        ..facts()
    };
    evaluate(&mut placement, FailbackPolicy::Never, &unheard(0), 10_000);
    for millis in [11_000, 12_000, 60_000] {
        assert_eq!(
            evaluate(&mut placement, FailbackPolicy::Never, &unheard(50), millis),
            NextAction::NoAction
        );
    }
}

#[test]
fn lost_neighbour_causes_a_switchover_only_if_the_peer_is_in_sync() {
    for (peer_readiness, expected) in [
        (PeerReadiness::Unavailable, NextAction::StayIsolated),
        (PeerReadiness::CanForward, NextAction::StayIsolated),
        (PeerReadiness::InSync, NextAction::SwitchOver),
    ] {
        let lost = PlacementFacts {
            local: effective(100, 50),
            peer_readiness,
            ..facts()
        };
        assert_eq!(action_after_change(lost), expected, "{peer_readiness:?}");
    }
}

/// Packets are dropped meanwhile, and the peer may never get in sync.
#[test]
fn peer_with_more_links_gets_the_role_after_the_sync_timeout() {
    let mut placement = Placement::default();
    evaluate(&mut placement, FailbackPolicy::Never, &facts(), 10_000);
    for (peer_readiness, expected) in [
        (PeerReadiness::Unavailable, NextAction::StayIsolated),
        (PeerReadiness::CanForward, NextAction::SwitchOver),
    ] {
        let lost = PlacementFacts {
            local: EffectivePriority {
                links_down: 1,
                ..effective(110, 1_024)
            },
            peer_readiness,
            ..facts()
        };
        let at = |millis| evaluate(&mut placement.clone(), FailbackPolicy::Never, &lost, millis);
        assert_eq!(at(10_100), NextAction::AwaitConfirmation);
        evaluate(&mut placement, FailbackPolicy::Never, &lost, 10_100);
        let at = |millis| evaluate(&mut placement.clone(), FailbackPolicy::Never, &lost, millis);
        assert_eq!(at(20_000), NextAction::StayIsolated);
        assert_eq!(at(20_100), expected);
    }
}

#[test]
fn forced_switchover_holds_until_more_reachability_is_lost() {
    let mut placement = Placement::default();
    let came = 60_000;
    let forced = PlacementFacts {
        active_since: Some(ms(came)),
        local: effective(100, 50),
        ..facts()
    };
    // The switchover reason arrives with the next heartbeat.
    assert_eq!(
        evaluate(&mut placement, FailbackPolicy::Never, &forced, came),
        NextAction::AwaitConfirmation
    );
    assert_eq!(
        evaluate(&mut placement, FailbackPolicy::Never, &forced, came + 90),
        NextAction::AwaitConfirmation
    );
    let ordered = PlacementFacts {
        request: PlacementRequest::Stay,
        ..forced
    };
    let later = came + 600_000;
    assert_eq!(
        evaluate(&mut placement, FailbackPolicy::Never, &ordered, later),
        NextAction::StayByRequest
    );
    let more = PlacementFacts {
        local: effective(100, 80),
        ..ordered
    };
    assert_eq!(
        evaluate(&mut placement, FailbackPolicy::Never, &more, later + 100),
        NextAction::SwitchOver
    );
    // Without an operator's request, a node that took over from a failed peer hands the role back when that returns.
    let mut placement = Placement::default();
    evaluate(&mut placement, FailbackPolicy::Never, &forced, came);
    assert_eq!(
        evaluate(&mut placement, FailbackPolicy::Never, &forced, came + 100),
        NextAction::SwitchOver
    );
}

#[test]
fn each_revert_policy_waits_for_its_own_condition() {
    let not_ready = PlacementFacts {
        peer_readiness: PeerReadiness::InSync,
        ..facts()
    };
    for (policy, early, late) in [
        (
            FailbackPolicy::Never,
            NextAction::StayByPolicy,
            NextAction::StayByPolicy,
        ),
        (
            FailbackPolicy::Manual,
            NextAction::AwaitReadiness,
            NextAction::AwaitOperator,
        ),
        (
            FailbackPolicy::Immediate,
            NextAction::Revert,
            NextAction::Revert,
        ),
        (
            FailbackPolicy::WhenReady,
            NextAction::AwaitReadiness,
            NextAction::Revert,
        ),
    ] {
        let mut placement = Placement::default();
        assert_eq!(
            evaluate(&mut placement, policy, &not_ready, 0),
            early,
            "{policy}"
        );
        evaluate(&mut placement, policy, &facts(), 10_000);
        assert_eq!(
            evaluate(&mut placement, policy, &facts(), 70_000),
            late,
            "{policy}"
        );
        let given = PlacementFacts {
            active_since: None,
            ..facts()
        };
        assert_eq!(
            evaluate(&mut placement, policy, &given, 71_000),
            NextAction::NoAction
        );
    }
}

#[test]
fn hold_time_restarts_when_peer_readiness_is_interrupted() {
    let mut placement = Placement::default();
    let policy = FailbackPolicy::WhenReady;
    let held = NextAction::AwaitHoldTime(HOLD);
    assert_eq!(evaluate(&mut placement, policy, &facts(), 0), held);
    let rest = NextAction::AwaitHoldTime(Duration::from_secs(1));
    assert_eq!(evaluate(&mut placement, policy, &facts(), 59_000), rest);
    let gap = PlacementFacts {
        peer_readiness: PeerReadiness::InSync,
        ..facts()
    };
    assert_eq!(
        evaluate(&mut placement, policy, &gap, 59_500),
        NextAction::AwaitReadiness
    );
    assert_eq!(evaluate(&mut placement, policy, &facts(), 60_000), held);
    assert_eq!(
        evaluate(&mut placement, policy, &facts(), 120_000),
        NextAction::Revert
    );
}

#[test]
fn revert_window_may_span_midnight() {
    let hours = HourWindow {
        first: 23,
        count: 3,
    };
    let open: Vec<_> = (0..24).filter(|hour| hours.contains(*hour)).collect();
    assert_eq!(open, [0, 1, 23]);
    let mut placement = Placement::default();
    let policy = FailbackPolicy::AtWindow(hours);
    evaluate(&mut placement, policy, &facts(), 0);
    assert_eq!(
        evaluate(&mut placement, policy, &facts(), 60_000),
        NextAction::AwaitWindow
    );
    let night = PlacementFacts { hour: 0, ..facts() };
    assert_eq!(
        evaluate(&mut placement, policy, &night, 61_000),
        NextAction::Revert
    );
}

#[test]
fn operator_switchover_and_maintenance_suppress_the_revert() {
    for (request, in_maintenance) in [
        (PlacementRequest::Stay, false),
        (PlacementRequest::NoRequest, true),
    ] {
        let wanted = PlacementFacts {
            request,
            in_maintenance,
            ..facts()
        };
        for policy in [FailbackPolicy::Immediate, FailbackPolicy::WhenReady] {
            let mut placement = Placement::default();
            // The request persists although a restarted peer no longer reports it.
            let first = placement.evaluate((policy, HOLD), &facts(), Instant::START);
            assert_eq!(first, NextAction::AwaitConfirmation);
            assert_eq!(
                evaluate(&mut placement, policy, &wanted, 0),
                NextAction::StayByRequest
            );
            let again = PlacementFacts {
                request: PlacementRequest::NoRequest,
                ..wanted
            };
            let later = evaluate(&mut placement, policy, &again, 600_000);
            assert_eq!(later, NextAction::StayByRequest);
        }
    }
}

#[test]
fn revert_waits_until_the_peer_reaches_all_neighbours() {
    let returning = PlacementFacts {
        peer_reaches_all: false,
        ..facts()
    };
    for policy in [FailbackPolicy::Immediate, FailbackPolicy::WhenReady] {
        let mut placement = Placement::default();
        evaluate(&mut placement, policy, &returning, 0);
        let later = evaluate(&mut placement, policy, &returning, 600_000);
        assert_eq!(later, NextAction::AwaitReadiness);
    }
}

#[test]
fn reverts_are_limited_to_three_per_hour() {
    let mut placement = Placement::default();
    let mut after = |minutes: u64| {
        evaluate(
            &mut placement,
            FailbackPolicy::Immediate,
            &facts(),
            minutes * 60_000,
        )
    };
    for minute in [0, 1, 2] {
        assert_eq!(after(minute), NextAction::Revert);
    }
    assert_eq!(after(3), NextAction::RateLimited(Duration::from_mins(57)));
    assert_eq!(after(60), NextAction::Revert);
}

#[test]
fn only_an_essential_service_moves_the_role_to_a_peer_that_lacks_sessions() {
    for (impact, theirs, expected) in [
        (Impact::Essential, 0, NextAction::SwitchOver),
        (Impact::Auxiliary, 0, NextAction::StayIsolated),
        (Impact::Essential, 300, NextAction::StayByPolicy),
    ] {
        let mut placement = Placement::default();
        // The fault begins just after an operator's switchover to this node.
        evaluate(
            &mut placement,
            FailbackPolicy::Never,
            &PlacementFacts {
                request: PlacementRequest::Stay,
                ..facts()
            },
            0,
        );
        let failed = PlacementFacts {
            local: effective(100, 300),
            peer: Some(effective(110, theirs)),
            fault: Some(impact),
            peer_readiness: PeerReadiness::CanForward,
            ..facts()
        };
        evaluate(&mut placement, FailbackPolicy::Never, &failed, 1_000);
        assert_eq!(
            evaluate(&mut placement, FailbackPolicy::Never, &failed, 6_000),
            expected
        );
    }
}
