//! Tests of drills, maintenance and link recovery.

use super::*;

#[test]
fn role_returns_after_a_drill_unless_the_peer_is_degraded() {
    let lent = PlacementFacts {
        request: PlacementRequest::ReturnAfterDrill,
        local: effective_priority(200, 0),
        ..default_facts()
    };
    let theirs_lost = PlacementFacts {
        peer: Some(effective_priority(110, 50)),
        ..lent
    };
    let unfit = PlacementFacts {
        peer_readiness: PeerReadiness::CanForward,
        ..lent
    };
    for (facts, expected) in [
        (lent, PlacementAction::Revert),
        (theirs_lost, PlacementAction::NoAction),
        (unfit, PlacementAction::NoAction),
    ] {
        let mut placement = Placement::default();
        assert_eq!(
            evaluate_at(&mut placement, FailbackPolicy::Never, &facts, 0),
            expected
        );
    }
}

#[test]
fn drill_lasts_ten_seconds_and_its_return_request_expires() {
    let secs = Duration::from_secs;
    for (reason, had_for, expected) in [
        (None, 0, PlacementRequest::NoRequest),
        (
            Some(SwitchoverReason::Order),
            100_000,
            PlacementRequest::Stay,
        ),
        (
            Some(SwitchoverReason::Drill),
            0,
            PlacementRequest::StayTemporarily,
        ),
        (
            Some(SwitchoverReason::Drill),
            10,
            PlacementRequest::ReturnAfterDrill,
        ),
        (
            Some(SwitchoverReason::Drill),
            15,
            PlacementRequest::NoRequest,
        ),
        (
            Some(SwitchoverReason::Maintenance),
            0,
            PlacementRequest::NoRequest,
        ),
    ] {
        assert_eq!(
            PlacementRequest::from_switchover(reason, secs(had_for)),
            expected,
            "{reason:?}"
        );
    }
}

#[test]
fn peer_in_maintenance_gets_the_role_if_only_its_link_recovers() {
    for (here, there) in [(100, 110), (110, 100)] {
        let both = PlacementFacts {
            request: PlacementRequest::StayTemporarily,
            local: with_link_down(here),
            peer: Some(EffectivePriority {
                links_down: 1,
                ..effective_priority(there, 2_047)
            }),
            ..default_facts()
        };
        let mut placement = Placement::default();
        evaluate_at(&mut placement, FailbackPolicy::Never, &both, 10_000);
        let back_there = PlacementFacts {
            peer: Some(effective_priority(there, 1_023)),
            ..both
        };
        let mut at =
            |millis| evaluate_at(&mut placement, FailbackPolicy::Never, &back_there, millis);
        assert_eq!(at(20_000), PlacementAction::AwaitConfirmation);
        assert_eq!(at(20_100), PlacementAction::SwitchOver);
    }
}

#[test]
fn role_is_not_reverted_during_a_drill() {
    let lent = PlacementFacts {
        request: PlacementRequest::StayTemporarily,
        ..default_facts()
    };
    let mut placement = Placement::default();
    let first = evaluate_at(&mut placement, FailbackPolicy::Immediate, &lent, 0);
    assert_eq!(first, PlacementAction::StayByRequest);
    let over = evaluate_at(
        &mut placement,
        FailbackPolicy::Immediate,
        &default_facts(),
        60_000,
    );
    assert_eq!(over, PlacementAction::Revert);
}

#[test]
fn link_recovering_only_on_the_peer_causes_a_switchover_after_100_ms() {
    let both = PlacementFacts {
        local: with_link_down(100),
        peer: Some(with_link_down(100)),
        peer_detection_delay: Duration::from_secs(1),
        ..default_facts()
    };
    let mut placement = Placement::default();
    evaluate_at(&mut placement, FailbackPolicy::Never, &default_facts(), 0);
    evaluate_at(&mut placement, FailbackPolicy::Never, &both, 10_000);
    let back_there = PlacementFacts {
        peer: Some(effective_priority(110, 0)),
        ..both
    };
    let mut at = |millis| evaluate_at(&mut placement, FailbackPolicy::Never, &back_there, millis);
    assert_eq!(at(20_000), PlacementAction::AwaitConfirmation);
    assert_eq!(at(20_100), PlacementAction::SwitchOver);
}

#[test]
fn operator_switchover_holds_unless_the_peer_regains_a_link() {
    let ordered = PlacementFacts {
        request: PlacementRequest::Stay,
        local: with_link_down(100),
        ..default_facts()
    };
    let crossed = PlacementFacts {
        peer: Some(with_link_down(110)),
        ..ordered
    };
    for (then, expected) in [
        (ordered, PlacementAction::StayByRequest),
        (crossed, PlacementAction::SwitchOver),
    ] {
        let mut placement = Placement::default();
        evaluate_at(&mut placement, FailbackPolicy::Never, &then, 0);
        evaluate_at(&mut placement, FailbackPolicy::Never, &ordered, 10_000);
        let later = evaluate_at(&mut placement, FailbackPolicy::Never, &ordered, 11_000);
        assert_eq!(later, expected);
    }
}

#[test]
fn operator_switchover_tolerates_only_losses_that_existed_at_the_request() {
    let mut placement = Placement::default();
    let lost = |lost| PlacementFacts {
        local: effective_priority(100, lost),
        request: PlacementRequest::Stay,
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
    assert_eq!(at(50, 2_000), PlacementAction::StayByRequest);
    at(0, 3_000);
    at(50, 4_000);
    assert_eq!(
        at(50, 5_000),
        PlacementAction::StayByRequest,
        "the recovery was too brief"
    );
    at(0, 6_000);
    at(0, 12_000);
    at(50, 13_000);
    assert_eq!(at(50, 14_000), PlacementAction::SwitchOver);
}

#[test]
fn isolated_node_offers_the_role_even_when_reverts_are_rate_limited() {
    let mut placement = Placement::default();
    for _ in 0..MAX_SWITCHOVERS {
        let outlook = evaluate_at(
            &mut placement,
            FailbackPolicy::Immediate,
            &default_facts(),
            60_000,
        );
        assert_eq!(outlook, PlacementAction::Revert);
    }
    let held = evaluate_at(
        &mut placement,
        FailbackPolicy::Immediate,
        &default_facts(),
        60_000,
    );
    assert!(matches!(held, PlacementAction::RateLimited(_)), "{held:?}");
    let cut_off = PlacementFacts {
        local: effective_priority(100, 50),
        peer: None,
        ..default_facts()
    };
    evaluate_at(&mut placement, FailbackPolicy::Immediate, &cut_off, 61_000);
    let offered = evaluate_at(&mut placement, FailbackPolicy::Immediate, &cut_off, 62_000);
    assert_eq!(offered, PlacementAction::OfferToSilentPeer);
}

#[test]
fn aborted_drill_returns_the_role_even_to_a_peer_that_is_not_in_sync() {
    let look = |request| {
        let facts = PlacementFacts {
            request,
            peer_readiness: PeerReadiness::CanForward,
            ..default_facts()
        };
        let now = Instant::START + Duration::from_secs(1);
        Placement::default().evaluate((FailbackPolicy::Never, Duration::ZERO), &facts, now)
    };
    assert_eq!(
        look(PlacementRequest::DrillAborted),
        PlacementAction::Revert
    );
    assert_ne!(
        look(PlacementRequest::ReturnAfterDrill),
        PlacementAction::Revert
    );
}
