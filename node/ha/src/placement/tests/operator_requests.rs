//! Tests of drills, maintenance and link recovery.

use super::*;

#[test]
fn what_was_lent_for_a_drill_goes_back_unless_that_costs_something() {
    let lent = Facts {
        wish: PlacementRequest::Back,
        ours: worth(200, 0),
        ..facts()
    };
    let theirs_lost = Facts {
        theirs: Some(worth(110, 50)),
        ..lent
    };
    let unfit = Facts {
        successor: PeerReadiness::Able,
        ..lent
    };
    for (facts, expected) in [
        (lent, NextAction::GoesBack),
        (theirs_lost, NextAction::AtHome),
        (unfit, NextAction::AtHome),
    ] {
        let mut placement = Placement::default();
        assert_eq!(look(&mut placement, Policy::Never, &facts, 0), expected);
    }
}

#[test]
fn a_drill_lasts_for_ten_seconds_and_its_end_is_not_wanted_for_ever() {
    let secs = Duration::from_secs;
    for (parting, had_for, expected) in [
        (None, 0, PlacementRequest::Nothing),
        (
            Some(SwitchoverReason::Order),
            100_000,
            PlacementRequest::Here,
        ),
        (
            Some(SwitchoverReason::Drill),
            0,
            PlacementRequest::HereForNow,
        ),
        (Some(SwitchoverReason::Drill), 10, PlacementRequest::Back),
        (Some(SwitchoverReason::Drill), 15, PlacementRequest::Nothing),
        (
            Some(SwitchoverReason::Maintenance),
            0,
            PlacementRequest::Nothing,
        ),
    ] {
        assert_eq!(
            PlacementRequest::told_by(parting, secs(had_for)),
            expected,
            "{parting:?}"
        );
    }
}

#[test]
fn a_node_in_maintenance_serves_the_link_that_it_alone_gets_back() {
    for (here, there) in [(100, 110), (110, 100)] {
        let both = Facts {
            wish: PlacementRequest::HereForNow,
            ours: cut_off(here),
            theirs: Some(EffectivePriority {
                links_down: 1,
                ..worth(there, 2_047)
            }),
            ..facts()
        };
        let mut placement = Placement::default();
        look(&mut placement, Policy::Never, &both, 10_000);
        let back_there = Facts {
            theirs: Some(worth(there, 1_023)),
            ..both
        };
        let mut at = |millis| look(&mut placement, Policy::Never, &back_there, millis);
        assert_eq!(at(20_000), NextAction::Doubts);
        assert_eq!(at(20_100), NextAction::Leaves);
    }
}

#[test]
fn what_is_lent_stays_meanwhile_whatever_the_policy_says() {
    let lent = Facts {
        wish: PlacementRequest::HereForNow,
        ..facts()
    };
    let mut placement = Placement::default();
    let first = look(&mut placement, Policy::Immediate, &lent, 0);
    assert_eq!(first, NextAction::IsWantedHere);
    let over = look(&mut placement, Policy::Immediate, &facts(), 60_000);
    assert_eq!(over, NextAction::GoesBack);
}

#[test]
fn a_link_that_is_back_there_alone_is_served_there_soon() {
    let both = Facts {
        ours: cut_off(100),
        theirs: Some(cut_off(100)),
        doubt: Duration::from_secs(1),
        ..facts()
    };
    let mut placement = Placement::default();
    look(&mut placement, Policy::Never, &facts(), 0);
    look(&mut placement, Policy::Never, &both, 10_000);
    let back_there = Facts {
        theirs: Some(worth(110, 0)),
        ..both
    };
    let mut at = |millis| look(&mut placement, Policy::Never, &back_there, millis);
    assert_eq!(at(20_000), NextAction::Doubts);
    assert_eq!(at(20_100), NextAction::Leaves);
}

#[test]
fn an_order_holds_against_what_the_other_node_had_then_and_not_against_what_it_gets_back() {
    let ordered = Facts {
        wish: PlacementRequest::Here,
        ours: cut_off(100),
        ..facts()
    };
    let crossed = Facts {
        theirs: Some(cut_off(110)),
        ..ordered
    };
    for (then, expected) in [
        (ordered, NextAction::IsWantedHere),
        (crossed, NextAction::Leaves),
    ] {
        let mut placement = Placement::default();
        look(&mut placement, Policy::Never, &then, 0);
        look(&mut placement, Policy::Never, &ordered, 10_000);
        let later = look(&mut placement, Policy::Never, &ordered, 11_000);
        assert_eq!(later, expected);
    }
}

#[test]
fn an_order_covers_what_was_lost_when_it_was_given_and_nothing_later() {
    let mut placement = Placement::default();
    let lost = |lost| Facts {
        ours: worth(100, lost),
        wish: PlacementRequest::Here,
        ..facts()
    };
    let mut at = |lost_now, millis| look(&mut placement, Policy::Never, &lost(lost_now), millis);
    at(50, 0);
    assert_eq!(at(50, 2_000), NextAction::IsWantedHere);
    at(0, 3_000);
    at(50, 4_000);
    assert_eq!(at(50, 5_000), NextAction::IsWantedHere, "it was not gone");
    at(0, 6_000);
    at(0, 12_000);
    at(50, 13_000);
    assert_eq!(at(50, 14_000), NextAction::Leaves);
}

#[test]
fn a_node_that_is_cut_off_offers_the_role_however_often_it_went_back() {
    let mut placement = Placement::default();
    for _ in 0..BUDGET {
        let outlook = look(&mut placement, Policy::Immediate, &facts(), 60_000);
        assert_eq!(outlook, NextAction::GoesBack);
    }
    let held = look(&mut placement, Policy::Immediate, &facts(), 60_000);
    assert!(matches!(held, NextAction::IsHeld(_)), "{held:?}");
    let cut_off = Facts {
        ours: worth(100, 50),
        theirs: None,
        ..facts()
    };
    look(&mut placement, Policy::Immediate, &cut_off, 61_000);
    let offered = look(&mut placement, Policy::Immediate, &cut_off, 62_000);
    assert_eq!(offered, NextAction::IsOffered);
}

#[test]
fn a_role_that_is_recalled_goes_back_to_a_node_that_misses_advertisements() {
    let look = |wish| {
        let facts = Facts {
            wish,
            successor: PeerReadiness::Able,
            ..facts()
        };
        let now = Instant::START + Duration::from_secs(1);
        Placement::default().look((Policy::Never, Duration::ZERO), &facts, now)
    };
    assert_eq!(look(PlacementRequest::Recalled), NextAction::GoesBack);
    assert_ne!(look(PlacementRequest::Back), NextAction::GoesBack);
}
