//! Tests of switchovers for reachability and priority, and of the conditions that block them.

mod multiple_groups;
mod operator_requests;

use super::*;

const FAILBACK_HOLD_TIME: Duration = Duration::from_mins(1);
const PEER_DETECTION_DELAY: Duration = Duration::from_millis(25);

/// The default test inputs: this node is active with priority 100, and the peer has priority 110 and is fully ready.
fn default_facts() -> SwitchoverInputs {
    SwitchoverInputs {
        path_to_first_redundancy_group: PathToFirstRedundancyGroup::Connected,
        active_since: Some(Instant::START),
        local_priority: effective_priority(100, 0),
        peer: Some(effective_priority(110, 0)),
        peer_configured_priority: effective_priority(110, 0),
        peer_readiness: PeerReadiness::FullyReady,
        peer_loss_detection_time: PEER_DETECTION_DELAY,
        worst_local_fault: None,
        operator_request: OperatorRoleRequest::NoRequest,
        peer_has_full_reachability: true,
        is_router_in_maintenance: false,
        is_node_in_maintenance: false,
        utc_hour: 12,
    }
}

const fn effective_priority(priority: u8, tracking_penalty: u16) -> EffectivePriority {
    EffectivePriority {
        priority,
        tracking_penalty,
        links_down: 0,
    }
}

/// The effective priority of a node with one link down.
const fn with_link_down(priority: u8) -> EffectivePriority {
    EffectivePriority {
        links_down: 1,
        ..effective_priority(priority, 1_024)
    }
}

/// The instant `millis` after this node became active and received the switchover reason.
fn after_ms(millis: u64) -> Instant {
    Instant::START + SWITCHOVER_REASON_ARRIVAL_TIME + Duration::from_millis(millis)
}

fn evaluate_at(
    placement: &mut SwitchoverDecider,
    policy: FailbackPolicy,
    facts: &SwitchoverInputs,
    millis: u64,
) -> ActiveRoleAction {
    placement.evaluate((policy, FAILBACK_HOLD_TIME), facts, after_ms(millis))
}

/// The action after a stable minute, followed by one second with the `changed` facts.
fn action_after_change(changed: SwitchoverInputs) -> ActiveRoleAction {
    let mut placement = SwitchoverDecider::default();
    evaluate_at(
        &mut placement,
        FailbackPolicy::Never,
        &default_facts(),
        60_000,
    );
    evaluate_at(&mut placement, FailbackPolicy::Never, &changed, 60_100);
    evaluate_at(&mut placement, FailbackPolicy::Never, &changed, 61_100)
}

#[test]
fn node_with_better_reachability_gets_the_role_regardless_of_revert_policy() {
    let lost = |local_priority, theirs| SwitchoverInputs {
        local_priority,
        peer: Some(theirs),
        ..default_facts()
    };
    for (local_priority, theirs, expected) in [
        (
            effective_priority(100, 50),
            effective_priority(110, 0),
            ActiveRoleAction::SwitchOver,
        ),
        (
            effective_priority(110, 50),
            effective_priority(100, 0),
            ActiveRoleAction::SwitchOver,
        ),
        // A penalty that both nodes share does not count, however large.
        (
            effective_priority(110, 100),
            effective_priority(100, 100),
            ActiveRoleAction::NoAction,
        ),
        (
            effective_priority(110, 200),
            effective_priority(100, 100),
            ActiveRoleAction::SwitchOver,
        ),
        (
            effective_priority(110, 3_000),
            effective_priority(100, 2_900),
            ActiveRoleAction::SwitchOver,
        ),
        (
            effective_priority(100, 200),
            effective_priority(110, 200),
            ActiveRoleAction::StayByPolicy,
        ),
        // The penalty is smaller than the difference of the priorities.
        (
            effective_priority(200, 50),
            effective_priority(100, 0),
            ActiveRoleAction::NoAction,
        ),
    ] {
        assert_eq!(
            action_after_change(lost(local_priority, theirs)),
            expected,
            "{local_priority:?} {theirs:?}"
        );
    }
}

#[test]
fn switchover_waits_for_the_peer_to_detect_the_same_loss() {
    let mut placement = SwitchoverDecider::default();
    evaluate_at(
        &mut placement,
        FailbackPolicy::Never,
        &default_facts(),
        10_000,
    );
    let lost = SwitchoverInputs {
        local_priority: effective_priority(100, 50),
        ..default_facts()
    };
    assert_eq!(
        evaluate_at(&mut placement, FailbackPolicy::Never, &lost, 10_100),
        ActiveRoleAction::AwaitConfirmation
    );
    let both = SwitchoverInputs {
        peer: Some(effective_priority(110, 50)),
        ..lost
    };
    assert_eq!(
        evaluate_at(&mut placement, FailbackPolicy::Never, &both, 10_110),
        ActiveRoleAction::StayByPolicy
    );
    assert_eq!(
        evaluate_at(&mut placement, FailbackPolicy::Never, &lost, 10_120),
        ActiveRoleAction::AwaitConfirmation
    );
    assert_eq!(
        evaluate_at(&mut placement, FailbackPolicy::Never, &lost, 10_150),
        ActiveRoleAction::SwitchOver
    );
}

#[test]
fn without_heartbeats_the_active_node_resigns_once_per_reachability_loss() {
    let mut placement = SwitchoverDecider::default();
    let unheard = |lost, active_since| SwitchoverInputs {
        active_since: Some(active_since),
        local_priority: effective_priority(100, lost),
        peer: None,
        peer_readiness: PeerReadiness::Unavailable,
        ..default_facts()
    };
    let mut at = |lost, since, millis| {
        evaluate_at(
            &mut placement,
            FailbackPolicy::Never,
            &unheard(lost, since),
            millis,
        )
    };
    let first = Instant::START;
    assert_eq!(at(0, first, 10_000), ActiveRoleAction::NoAction);
    assert_eq!(at(50, first, 10_100), ActiveRoleAction::AwaitConfirmation);
    assert_eq!(
        at(0, first, 10_500),
        ActiveRoleAction::NoAction,
        "it answers again"
    );
    assert_eq!(at(50, first, 10_700), ActiveRoleAction::AwaitConfirmation);
    assert_eq!(at(50, first, 11_200), ActiveRoleAction::OfferToSilentPeer);
    // The peer did not take the role.
    let again = after_ms(12_000);
    assert_eq!(at(50, again, 12_100), ActiveRoleAction::NoAction);
    assert_eq!(at(50, again, 60_000), ActiveRoleAction::NoAction);
    // Another neighbour is lost.
    assert_eq!(at(100, again, 61_000), ActiveRoleAction::AwaitConfirmation);
    assert_eq!(at(100, again, 61_500), ActiveRoleAction::OfferToSilentPeer);
    // A flapping neighbour, which recovers each time while the peer is active.
    assert_eq!(at(0, after_ms(70_000), 70_100), ActiveRoleAction::NoAction);
    at(100, after_ms(70_000), 71_000);
    assert_eq!(
        at(100, after_ms(70_000), 71_500),
        ActiveRoleAction::OfferToSilentPeer
    );
    assert_eq!(at(0, after_ms(80_000), 80_100), ActiveRoleAction::NoAction);
    at(100, after_ms(80_000), 81_000);
    assert!(matches!(
        at(100, after_ms(80_000), 81_500),
        ActiveRoleAction::RateLimited(_)
    ));
}

/// Checks that a small penalty does not release the role to a silent peer, which would not get it with working
/// heartbeats either.
#[test]
fn active_node_does_not_resign_for_a_penalty_below_the_priority_difference() {
    let mut placement = SwitchoverDecider::default();
    let unheard = |lost| SwitchoverInputs {
        local_priority: effective_priority(200, lost),
        peer: None,
        ..default_facts()
    };
    evaluate_at(&mut placement, FailbackPolicy::Never, &unheard(0), 10_000);
    for millis in [11_000, 12_000, 60_000] {
        assert_eq!(
            evaluate_at(&mut placement, FailbackPolicy::Never, &unheard(50), millis),
            ActiveRoleAction::NoAction
        );
    }
}

#[test]
fn lost_neighbour_causes_a_switchover_only_if_the_peer_is_in_sync() {
    for (peer_readiness, expected) in [
        (PeerReadiness::Unavailable, ActiveRoleAction::StayIsolated),
        (PeerReadiness::CanForward, ActiveRoleAction::StayIsolated),
        (PeerReadiness::InSync, ActiveRoleAction::SwitchOver),
    ] {
        let lost = SwitchoverInputs {
            local_priority: effective_priority(100, 50),
            peer_readiness,
            ..default_facts()
        };
        assert_eq!(action_after_change(lost), expected, "{peer_readiness:?}");
    }
}

/// Checks that the wait for the peer's session sync is bounded: packets are dropped meanwhile, and the peer may never
/// get in sync.
#[test]
fn peer_with_more_links_gets_the_role_after_the_sync_timeout() {
    let mut placement = SwitchoverDecider::default();
    evaluate_at(
        &mut placement,
        FailbackPolicy::Never,
        &default_facts(),
        10_000,
    );
    for (peer_readiness, expected) in [
        (PeerReadiness::Unavailable, ActiveRoleAction::StayIsolated),
        (PeerReadiness::CanForward, ActiveRoleAction::SwitchOver),
    ] {
        let lost = SwitchoverInputs {
            local_priority: EffectivePriority {
                links_down: 1,
                ..effective_priority(110, 1_024)
            },
            peer_readiness,
            ..default_facts()
        };
        let at = |millis| evaluate_at(&mut placement.clone(), FailbackPolicy::Never, &lost, millis);
        assert_eq!(at(10_100), ActiveRoleAction::AwaitConfirmation);
        evaluate_at(&mut placement, FailbackPolicy::Never, &lost, 10_100);
        let at = |millis| evaluate_at(&mut placement.clone(), FailbackPolicy::Never, &lost, millis);
        assert_eq!(at(20_000), ActiveRoleAction::StayIsolated);
        assert_eq!(at(20_100), expected);
    }
}

#[test]
fn forced_switchover_is_not_undone_until_more_reachability_is_lost() {
    let mut placement = SwitchoverDecider::default();
    let came = 60_000;
    let forced = SwitchoverInputs {
        active_since: Some(after_ms(came)),
        local_priority: effective_priority(100, 50),
        ..default_facts()
    };
    // The switchover reason arrives with the next heartbeat.
    assert_eq!(
        evaluate_at(&mut placement, FailbackPolicy::Never, &forced, came),
        ActiveRoleAction::AwaitConfirmation
    );
    assert_eq!(
        evaluate_at(&mut placement, FailbackPolicy::Never, &forced, came + 90),
        ActiveRoleAction::AwaitConfirmation
    );
    let ordered = SwitchoverInputs {
        operator_request: OperatorRoleRequest::Stay,
        ..forced
    };
    let later = came + 600_000;
    assert_eq!(
        evaluate_at(&mut placement, FailbackPolicy::Never, &ordered, later),
        ActiveRoleAction::StayByRequest
    );
    let more = SwitchoverInputs {
        local_priority: effective_priority(100, 80),
        ..ordered
    };
    assert_eq!(
        evaluate_at(&mut placement, FailbackPolicy::Never, &more, later + 100),
        ActiveRoleAction::SwitchOver
    );
    // Without an operator's request, a node that took over from a failed peer hands the role back when that returns.
    let mut placement = SwitchoverDecider::default();
    evaluate_at(&mut placement, FailbackPolicy::Never, &forced, came);
    assert_eq!(
        evaluate_at(&mut placement, FailbackPolicy::Never, &forced, came + 100),
        ActiveRoleAction::SwitchOver
    );
}

#[test]
fn failback_timing_follows_each_of_the_four_failback_policies() {
    let not_ready = SwitchoverInputs {
        peer_readiness: PeerReadiness::InSync,
        ..default_facts()
    };
    for (policy, early, late) in [
        (
            FailbackPolicy::Never,
            ActiveRoleAction::StayByPolicy,
            ActiveRoleAction::StayByPolicy,
        ),
        (
            FailbackPolicy::Manual,
            ActiveRoleAction::AwaitReadiness,
            ActiveRoleAction::AwaitOperator,
        ),
        (
            FailbackPolicy::Immediate,
            ActiveRoleAction::Revert,
            ActiveRoleAction::Revert,
        ),
        (
            FailbackPolicy::WhenReady,
            ActiveRoleAction::AwaitReadiness,
            ActiveRoleAction::Revert,
        ),
    ] {
        let mut placement = SwitchoverDecider::default();
        assert_eq!(
            evaluate_at(&mut placement, policy, &not_ready, 0),
            early,
            "{policy}"
        );
        evaluate_at(&mut placement, policy, &default_facts(), 10_000);
        assert_eq!(
            evaluate_at(&mut placement, policy, &default_facts(), 70_000),
            late,
            "{policy}"
        );
        let given = SwitchoverInputs {
            active_since: None,
            ..default_facts()
        };
        assert_eq!(
            evaluate_at(&mut placement, policy, &given, 71_000),
            ActiveRoleAction::NoAction
        );
    }
}

#[test]
fn failback_hold_time_restarts_when_peer_readiness_is_interrupted() {
    let mut placement = SwitchoverDecider::default();
    let policy = FailbackPolicy::WhenReady;
    let held = ActiveRoleAction::AwaitHoldTime(FAILBACK_HOLD_TIME);
    assert_eq!(
        evaluate_at(&mut placement, policy, &default_facts(), 0),
        held
    );
    let rest = ActiveRoleAction::AwaitHoldTime(Duration::from_secs(1));
    assert_eq!(
        evaluate_at(&mut placement, policy, &default_facts(), 59_000),
        rest
    );
    let gap = SwitchoverInputs {
        peer_readiness: PeerReadiness::InSync,
        ..default_facts()
    };
    assert_eq!(
        evaluate_at(&mut placement, policy, &gap, 59_500),
        ActiveRoleAction::AwaitReadiness
    );
    assert_eq!(
        evaluate_at(&mut placement, policy, &default_facts(), 60_000),
        held
    );
    assert_eq!(
        evaluate_at(&mut placement, policy, &default_facts(), 120_000),
        ActiveRoleAction::Revert
    );
}

#[test]
fn failback_time_window_may_span_midnight() {
    let hours = HourWindow {
        start_hour: 23,
        length_hours: 3,
    };
    let open: Vec<_> = (0..24).filter(|hour| hours.contains(*hour)).collect();
    assert_eq!(open, [0, 1, 23]);
    let mut placement = SwitchoverDecider::default();
    let policy = FailbackPolicy::AtWindow(hours);
    evaluate_at(&mut placement, policy, &default_facts(), 0);
    assert_eq!(
        evaluate_at(&mut placement, policy, &default_facts(), 60_000),
        ActiveRoleAction::AwaitWindow
    );
    let night = SwitchoverInputs {
        utc_hour: 0,
        ..default_facts()
    };
    assert_eq!(
        evaluate_at(&mut placement, policy, &night, 61_000),
        ActiveRoleAction::Revert
    );
}

#[test]
fn operator_switchover_and_maintenance_suppress_failback() {
    for (operator_request, is_router_in_maintenance) in [
        (OperatorRoleRequest::Stay, false),
        (OperatorRoleRequest::NoRequest, true),
    ] {
        let wanted = SwitchoverInputs {
            operator_request,
            is_router_in_maintenance,
            ..default_facts()
        };
        for policy in [FailbackPolicy::Immediate, FailbackPolicy::WhenReady] {
            let mut placement = SwitchoverDecider::default();
            // The request persists although a restarted peer no longer reports it.
            let first = placement.evaluate(
                (policy, FAILBACK_HOLD_TIME),
                &default_facts(),
                Instant::START,
            );
            assert_eq!(first, ActiveRoleAction::AwaitConfirmation);
            assert_eq!(
                evaluate_at(&mut placement, policy, &wanted, 0),
                ActiveRoleAction::StayByRequest
            );
            let again = SwitchoverInputs {
                operator_request: OperatorRoleRequest::NoRequest,
                ..wanted
            };
            let later = evaluate_at(&mut placement, policy, &again, 600_000);
            assert_eq!(later, ActiveRoleAction::StayByRequest);
        }
    }
}

#[test]
fn failback_waits_until_the_peer_reaches_all_tracked_neighbours() {
    let returning = SwitchoverInputs {
        peer_has_full_reachability: false,
        ..default_facts()
    };
    for policy in [FailbackPolicy::Immediate, FailbackPolicy::WhenReady] {
        let mut placement = SwitchoverDecider::default();
        evaluate_at(&mut placement, policy, &returning, 0);
        let later = evaluate_at(&mut placement, policy, &returning, 600_000);
        assert_eq!(later, ActiveRoleAction::AwaitReadiness);
    }
}

#[test]
fn failbacks_are_limited_to_three_per_hour() {
    let mut placement = SwitchoverDecider::default();
    let mut after = |minutes: u64| {
        evaluate_at(
            &mut placement,
            FailbackPolicy::Immediate,
            &default_facts(),
            minutes * 60_000,
        )
    };
    for minute in [0, 1, 2] {
        assert_eq!(after(minute), ActiveRoleAction::Revert);
    }
    assert_eq!(
        after(3),
        ActiveRoleAction::RateLimited(Duration::from_mins(57))
    );
    assert_eq!(after(60), ActiveRoleAction::Revert);
}

#[test]
fn only_an_essential_service_fault_causes_a_switchover_to_a_peer_that_lacks_sessions() {
    for (impact, theirs, expected) in [
        (FaultImpact::Essential, 0, ActiveRoleAction::SwitchOver),
        (FaultImpact::Auxiliary, 0, ActiveRoleAction::StayIsolated),
        (FaultImpact::Essential, 300, ActiveRoleAction::StayByPolicy),
    ] {
        let mut placement = SwitchoverDecider::default();
        // The fault begins just after an operator's switchover to this node.
        evaluate_at(
            &mut placement,
            FailbackPolicy::Never,
            &SwitchoverInputs {
                operator_request: OperatorRoleRequest::Stay,
                ..default_facts()
            },
            0,
        );
        let failed = SwitchoverInputs {
            local_priority: effective_priority(100, 300),
            peer: Some(effective_priority(110, theirs)),
            worst_local_fault: Some(impact),
            peer_readiness: PeerReadiness::CanForward,
            ..default_facts()
        };
        evaluate_at(&mut placement, FailbackPolicy::Never, &failed, 1_000);
        assert_eq!(
            evaluate_at(&mut placement, FailbackPolicy::Never, &failed, 6_000),
            expected
        );
    }
}
