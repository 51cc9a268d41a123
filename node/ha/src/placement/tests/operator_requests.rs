//! Tests of drills, maintenance and link recovery.

use super::*;

#[test]
fn role_returns_after_a_drill_unless_the_peer_is_degraded() {
    let lent = SwitchoverInputs {
        operator_request: OperatorRoleRequest::ReturnAfterDrill,
        local_priority: effective_priority(200, 0),
        ..default_facts()
    };
    let theirs_lost = SwitchoverInputs {
        peer: Some(effective_priority(110, 50)),
        ..lent
    };
    let unfit = SwitchoverInputs {
        peer_readiness: PeerReadiness::CanForward,
        ..lent
    };
    for (facts, expected) in [
        (lent, ActiveRoleAction::Revert),
        (theirs_lost, ActiveRoleAction::NoAction),
        (unfit, ActiveRoleAction::NoAction),
    ] {
        let mut placement = SwitchoverDecider::default();
        assert_eq!(
            evaluate_at(&mut placement, FailbackPolicy::Never, &facts, 0),
            expected
        );
    }
}

#[test]
fn failover_drill_lasts_ten_seconds_and_its_switchback_request_expires() {
    let secs = Duration::from_secs;
    for (reason, had_for, expected) in [
        (None, 0, OperatorRoleRequest::NoRequest),
        (
            Some(SwitchoverReason::Order),
            100_000,
            OperatorRoleRequest::Stay,
        ),
        (
            Some(SwitchoverReason::Drill),
            0,
            OperatorRoleRequest::StayTemporarily,
        ),
        (
            Some(SwitchoverReason::Drill),
            10,
            OperatorRoleRequest::ReturnAfterDrill,
        ),
        (
            Some(SwitchoverReason::Drill),
            15,
            OperatorRoleRequest::NoRequest,
        ),
        (
            Some(SwitchoverReason::Maintenance),
            0,
            OperatorRoleRequest::NoRequest,
        ),
    ] {
        assert_eq!(
            OperatorRoleRequest::from_switchover(reason, secs(had_for)),
            expected,
            "{reason:?}"
        );
    }
}

#[test]
fn peer_in_maintenance_gets_the_role_if_only_its_link_recovers() {
    for (here, there) in [(100, 110), (110, 100)] {
        let both = SwitchoverInputs {
            operator_request: OperatorRoleRequest::StayTemporarily,
            local_priority: with_link_down(here),
            peer: Some(EffectivePriority {
                links_down: 1,
                ..effective_priority(there, 2_047)
            }),
            ..default_facts()
        };
        let mut placement = SwitchoverDecider::default();
        evaluate_at(&mut placement, FailbackPolicy::Never, &both, 10_000);
        let back_there = SwitchoverInputs {
            peer: Some(effective_priority(there, 1_023)),
            ..both
        };
        let mut at =
            |millis| evaluate_at(&mut placement, FailbackPolicy::Never, &back_there, millis);
        assert_eq!(at(20_000), ActiveRoleAction::AwaitConfirmation);
        assert_eq!(at(20_100), ActiveRoleAction::SwitchOver);
    }
}

#[test]
fn no_failback_happens_during_a_failover_drill() {
    let lent = SwitchoverInputs {
        operator_request: OperatorRoleRequest::StayTemporarily,
        ..default_facts()
    };
    let mut placement = SwitchoverDecider::default();
    let first = evaluate_at(&mut placement, FailbackPolicy::Immediate, &lent, 0);
    assert_eq!(first, ActiveRoleAction::StayByRequest);
    let over = evaluate_at(
        &mut placement,
        FailbackPolicy::Immediate,
        &default_facts(),
        60_000,
    );
    assert_eq!(over, ActiveRoleAction::Revert);
}

#[test]
fn link_recovering_only_on_the_peer_causes_a_switchover_after_100_ms() {
    let both = SwitchoverInputs {
        local_priority: with_link_down(100),
        peer: Some(with_link_down(100)),
        peer_loss_detection_time: Duration::from_secs(1),
        ..default_facts()
    };
    let mut placement = SwitchoverDecider::default();
    evaluate_at(&mut placement, FailbackPolicy::Never, &default_facts(), 0);
    evaluate_at(&mut placement, FailbackPolicy::Never, &both, 10_000);
    let back_there = SwitchoverInputs {
        peer: Some(effective_priority(110, 0)),
        ..both
    };
    let mut at = |millis| evaluate_at(&mut placement, FailbackPolicy::Never, &back_there, millis);
    assert_eq!(at(20_000), ActiveRoleAction::AwaitConfirmation);
    assert_eq!(at(20_100), ActiveRoleAction::SwitchOver);
}

#[test]
fn operator_switchover_is_not_undone_unless_the_peer_regains_a_link() {
    let ordered = SwitchoverInputs {
        operator_request: OperatorRoleRequest::Stay,
        local_priority: with_link_down(100),
        ..default_facts()
    };
    let crossed = SwitchoverInputs {
        peer: Some(with_link_down(110)),
        ..ordered
    };
    for (then, expected) in [
        (ordered, ActiveRoleAction::StayByRequest),
        (crossed, ActiveRoleAction::SwitchOver),
    ] {
        let mut placement = SwitchoverDecider::default();
        evaluate_at(&mut placement, FailbackPolicy::Never, &then, 0);
        evaluate_at(&mut placement, FailbackPolicy::Never, &ordered, 10_000);
        let later = evaluate_at(&mut placement, FailbackPolicy::Never, &ordered, 11_000);
        assert_eq!(later, expected);
    }
}

#[test]
fn operator_switchover_is_undone_by_reachability_lost_after_the_request() {
    let mut placement = SwitchoverDecider::default();
    let lost = |lost| SwitchoverInputs {
        local_priority: effective_priority(100, lost),
        operator_request: OperatorRoleRequest::Stay,
        ..default_facts()
    };
    let mut at = |lost_now, millis| {
        evaluate_at(
            &mut placement,
            FailbackPolicy::Never,
            &lost(lost_now),
            millis,
        )
    };
    at(50, 0);
    assert_eq!(at(50, 2_000), ActiveRoleAction::StayByRequest);
    at(0, 3_000);
    at(50, 4_000);
    assert_eq!(
        at(50, 5_000),
        ActiveRoleAction::StayByRequest,
        "the recovery was too brief"
    );
    at(0, 6_000);
    at(0, 12_000);
    at(50, 13_000);
    assert_eq!(at(50, 14_000), ActiveRoleAction::SwitchOver);
}

#[test]
fn isolated_active_node_resigns_even_when_failbacks_are_rate_limited() {
    let mut placement = SwitchoverDecider::default();
    for _ in 0..MAX_SWITCHOVERS_PER_WINDOW {
        let outlook = evaluate_at(
            &mut placement,
            FailbackPolicy::Immediate,
            &default_facts(),
            60_000,
        );
        assert_eq!(outlook, ActiveRoleAction::Revert);
    }
    let held = evaluate_at(
        &mut placement,
        FailbackPolicy::Immediate,
        &default_facts(),
        60_000,
    );
    assert!(matches!(held, ActiveRoleAction::RateLimited(_)), "{held:?}");
    let cut_off = SwitchoverInputs {
        local_priority: effective_priority(100, 50),
        peer: None,
        ..default_facts()
    };
    evaluate_at(&mut placement, FailbackPolicy::Immediate, &cut_off, 61_000);
    let offered = evaluate_at(&mut placement, FailbackPolicy::Immediate, &cut_off, 62_000);
    assert_eq!(offered, ActiveRoleAction::OfferToSilentPeer);
}

#[test]
fn aborted_drill_returns_the_role_even_to_a_peer_that_is_not_in_sync() {
    let look = |operator_request| {
        let facts = SwitchoverInputs {
            operator_request,
            peer_readiness: PeerReadiness::CanForward,
            ..default_facts()
        };
        let now = Instant::START + Duration::from_secs(1);
        SwitchoverDecider::default().evaluate((FailbackPolicy::Never, Duration::ZERO), &facts, now)
    };
    assert_eq!(
        look(OperatorRoleRequest::DrillAborted),
        ActiveRoleAction::Revert
    );
    assert_ne!(
        look(OperatorRoleRequest::ReturnAfterDrill),
        ActiveRoleAction::Revert
    );
}
