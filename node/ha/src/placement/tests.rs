//! Tests of switchovers for reachability and priority, and of the conditions that block them.

mod multiple_groups;
mod operator_requests;

use super::*;

const HOLD: Duration = Duration::from_mins(1);
const DOUBT: Duration = Duration::from_millis(25);

/// This node has 100, the other one 110 and everything.
fn facts() -> Facts {
    Facts {
        company: GroupAffinity::Kept,
        active_since: Some(Instant::START),
        ours: worth(100, 0),
        theirs: Some(worth(110, 0)),
        theirs_at_best: worth(110, 0),
        successor: PeerReadiness::Whole,
        doubt: DOUBT,
        fault: None,
        wish: PlacementRequest::Nothing,
        reaches_all: true,
        in_maintenance: false,
        is_worked_on: false,
        hour: 12,
    }
}

const fn worth(priority: u8, lost: u16) -> EffectivePriority {
    EffectivePriority {
        priority,
        lost,
        links_down: 0,
    }
}

/// Without a link.
const fn cut_off(priority: u8) -> EffectivePriority {
    EffectivePriority {
        links_down: 1,
        ..worth(priority, 1_024)
    }
}

/// So long after this node has got the role.
fn ms(millis: u64) -> Instant {
    Instant::START + WORD + Duration::from_millis(millis)
}

fn look(placement: &mut Placement, policy: Policy, facts: &Facts, millis: u64) -> NextAction {
    placement.look((policy, HOLD), facts, ms(millis))
}

/// After a minute of calm, this is so for a second.
fn later(changed: Facts) -> NextAction {
    let mut placement = Placement::default();
    look(&mut placement, Policy::Never, &facts(), 60_000);
    look(&mut placement, Policy::Never, &changed, 60_100);
    look(&mut placement, Policy::Never, &changed, 61_100)
}

#[test]
fn whoever_reaches_more_gets_the_role_whatever_the_policy_says() {
    let lost = |ours, theirs| Facts {
        ours,
        theirs: Some(theirs),
        ..facts()
    };
    for (ours, theirs, expected) in [
        (worth(100, 50), worth(110, 0), NextAction::Leaves),
        (worth(110, 50), worth(100, 0), NextAction::Leaves),
        // What both have lost says nothing, however much it is.
        (worth(110, 100), worth(100, 100), NextAction::AtHome),
        (worth(110, 200), worth(100, 100), NextAction::Leaves),
        (worth(110, 3_000), worth(100, 2_900), NextAction::Leaves),
        (worth(100, 200), worth(110, 200), NextAction::Stays),
        // The weight does not make up for the difference of the priorities.
        (worth(200, 50), worth(100, 0), NextAction::AtHome),
    ] {
        assert_eq!(later(lost(ours, theirs)), expected, "{ours:?} {theirs:?}");
    }
}

#[test]
fn the_other_node_gets_the_time_to_notice_the_same_loss() {
    let mut placement = Placement::default();
    look(&mut placement, Policy::Never, &facts(), 10_000);
    let lost = Facts {
        ours: worth(100, 50),
        ..facts()
    };
    assert_eq!(
        look(&mut placement, Policy::Never, &lost, 10_100),
        NextAction::Doubts
    );
    let both = Facts {
        theirs: Some(worth(110, 50)),
        ..lost
    };
    assert_eq!(
        look(&mut placement, Policy::Never, &both, 10_110),
        NextAction::Stays
    );
    assert_eq!(
        look(&mut placement, Policy::Never, &lost, 10_120),
        NextAction::Doubts
    );
    assert_eq!(
        look(&mut placement, Policy::Never, &lost, 10_150),
        NextAction::Leaves
    );
}

#[test]
fn without_heartbeats_the_role_is_offered_once_for_each_loss() {
    let mut placement = Placement::default();
    let unheard = |lost, active_since| Facts {
        active_since: Some(active_since),
        ours: worth(100, lost),
        theirs: None,
        successor: PeerReadiness::Nobody,
        ..facts()
    };
    let mut at =
        |lost, since, millis| look(&mut placement, Policy::Never, &unheard(lost, since), millis);
    let first = Instant::START;
    assert_eq!(at(0, first, 10_000), NextAction::AtHome);
    assert_eq!(at(50, first, 10_100), NextAction::Doubts);
    assert_eq!(at(0, first, 10_500), NextAction::AtHome, "it answers again");
    assert_eq!(at(50, first, 10_700), NextAction::Doubts);
    assert_eq!(at(50, first, 11_200), NextAction::IsOffered);
    // Nobody wanted it.
    let again = ms(12_000);
    assert_eq!(at(50, again, 12_100), NextAction::AtHome);
    assert_eq!(at(50, again, 60_000), NextAction::AtHome);
    // Something else is lost.
    assert_eq!(at(100, again, 61_000), NextAction::Doubts);
    assert_eq!(at(100, again, 61_500), NextAction::IsOffered);
    // A neighbour that comes and goes, each time while the other node has the role.
    assert_eq!(at(0, ms(70_000), 70_100), NextAction::AtHome);
    at(100, ms(70_000), 71_000);
    assert_eq!(at(100, ms(70_000), 71_500), NextAction::IsOffered);
    assert_eq!(at(0, ms(80_000), 80_100), NextAction::AtHome);
    at(100, ms(80_000), 81_000);
    assert!(matches!(at(100, ms(80_000), 81_500), NextAction::IsHeld(_)));
}

/// It could not have the role by heartbeats either.
#[test]
fn nothing_is_offered_for_less_than_the_difference_of_the_priorities() {
    let mut placement = Placement::default();
    let unheard = |lost| Facts {
        ours: worth(200, lost),
        theirs: None,
        ..facts()
    };
    look(&mut placement, Policy::Never, &unheard(0), 10_000);
    for millis in [11_000, 12_000, 60_000] {
        assert_eq!(
            look(&mut placement, Policy::Never, &unheard(50), millis),
            NextAction::AtHome
        );
    }
}

#[test]
fn a_node_that_is_not_fit_does_not_get_it() {
    for (successor, expected) in [
        (PeerReadiness::Nobody, NextAction::IsCutOff),
        (PeerReadiness::Able, NextAction::IsCutOff),
        (PeerReadiness::Fit, NextAction::Leaves),
    ] {
        let lost = Facts {
            ours: worth(100, 50),
            successor,
            ..facts()
        };
        assert_eq!(later(lost), expected, "{successor:?}");
    }
}

/// Packets vanish until then, and nobody knows whether it will ever lack nothing.
#[test]
fn a_node_with_more_links_gets_it_after_a_moment_whatever_it_lacks() {
    let mut placement = Placement::default();
    look(&mut placement, Policy::Never, &facts(), 10_000);
    for (successor, expected) in [
        (PeerReadiness::Nobody, NextAction::IsCutOff),
        (PeerReadiness::Able, NextAction::Leaves),
    ] {
        let lost = Facts {
            ours: EffectivePriority {
                links_down: 1,
                ..worth(110, 1_024)
            },
            successor,
            ..facts()
        };
        let at = |millis| look(&mut placement.clone(), Policy::Never, &lost, millis);
        assert_eq!(at(10_100), NextAction::Doubts);
        look(&mut placement, Policy::Never, &lost, 10_100);
        let at = |millis| look(&mut placement.clone(), Policy::Never, &lost, millis);
        assert_eq!(at(20_000), NextAction::IsCutOff);
        assert_eq!(at(20_100), expected);
    }
}

#[test]
fn what_an_operator_has_forced_holds_until_something_else_is_lost() {
    let mut placement = Placement::default();
    let came = 60_000;
    let forced = Facts {
        active_since: Some(ms(came)),
        ours: worth(100, 50),
        ..facts()
    };
    // That it was an order comes with the next heartbeat.
    assert_eq!(
        look(&mut placement, Policy::Never, &forced, came),
        NextAction::Doubts
    );
    assert_eq!(
        look(&mut placement, Policy::Never, &forced, came + 90),
        NextAction::Doubts
    );
    let ordered = Facts {
        wish: PlacementRequest::Here,
        ..forced
    };
    let later = came + 600_000;
    assert_eq!(
        look(&mut placement, Policy::Never, &ordered, later),
        NextAction::IsWantedHere
    );
    let more = Facts {
        ours: worth(100, 80),
        ..ordered
    };
    assert_eq!(
        look(&mut placement, Policy::Never, &more, later + 100),
        NextAction::Leaves
    );
    // Who took over from a dead node gives way when that one is back.
    let mut placement = Placement::default();
    look(&mut placement, Policy::Never, &forced, came);
    assert_eq!(
        look(&mut placement, Policy::Never, &forced, came + 100),
        NextAction::Leaves
    );
}

#[test]
fn each_policy_has_its_own_patience() {
    let not_ready = Facts {
        successor: PeerReadiness::Fit,
        ..facts()
    };
    for (policy, early, late) in [
        (Policy::Never, NextAction::Stays, NextAction::Stays),
        (
            Policy::Manual,
            NextAction::AwaitsReadiness,
            NextAction::AwaitsOrder,
        ),
        (
            Policy::Immediate,
            NextAction::GoesBack,
            NextAction::GoesBack,
        ),
        (
            Policy::WhenReady,
            NextAction::AwaitsReadiness,
            NextAction::GoesBack,
        ),
    ] {
        let mut placement = Placement::default();
        assert_eq!(
            look(&mut placement, policy, &not_ready, 0),
            early,
            "{policy}"
        );
        look(&mut placement, policy, &facts(), 10_000);
        assert_eq!(
            look(&mut placement, policy, &facts(), 70_000),
            late,
            "{policy}"
        );
        let given = Facts {
            active_since: None,
            ..facts()
        };
        assert_eq!(
            look(&mut placement, policy, &given, 71_000),
            NextAction::AtHome
        );
    }
}

#[test]
fn the_hold_time_is_one_of_readiness_without_a_gap() {
    let mut placement = Placement::default();
    let policy = Policy::WhenReady;
    let held = NextAction::Holds(HOLD);
    assert_eq!(look(&mut placement, policy, &facts(), 0), held);
    let rest = NextAction::Holds(Duration::from_secs(1));
    assert_eq!(look(&mut placement, policy, &facts(), 59_000), rest);
    let gap = Facts {
        successor: PeerReadiness::Fit,
        ..facts()
    };
    assert_eq!(
        look(&mut placement, policy, &gap, 59_500),
        NextAction::AwaitsReadiness
    );
    assert_eq!(look(&mut placement, policy, &facts(), 60_000), held);
    assert_eq!(
        look(&mut placement, policy, &facts(), 120_000),
        NextAction::GoesBack
    );
}

#[test]
fn a_window_may_lie_around_midnight() {
    let hours = Hours {
        first: 23,
        count: 3,
    };
    let open: Vec<_> = (0..24).filter(|hour| hours.contain(*hour)).collect();
    assert_eq!(open, [0, 1, 23]);
    let mut placement = Placement::default();
    let policy = Policy::AtWindow(hours);
    look(&mut placement, policy, &facts(), 0);
    assert_eq!(
        look(&mut placement, policy, &facts(), 60_000),
        NextAction::AwaitsWindow
    );
    let night = Facts { hour: 0, ..facts() };
    assert_eq!(
        look(&mut placement, policy, &night, 61_000),
        NextAction::GoesBack
    );
}

#[test]
fn what_an_operator_does_is_left_alone() {
    for (wish, in_maintenance) in [
        (PlacementRequest::Here, false),
        (PlacementRequest::Nothing, true),
    ] {
        let wanted = Facts {
            wish,
            in_maintenance,
            ..facts()
        };
        for policy in [Policy::Immediate, Policy::WhenReady] {
            let mut placement = Placement::default();
            // The other node says it no longer when it has restarted.
            let first = placement.look((policy, HOLD), &facts(), Instant::START);
            assert_eq!(first, NextAction::Doubts);
            assert_eq!(
                look(&mut placement, policy, &wanted, 0),
                NextAction::IsWantedHere
            );
            let again = Facts {
                wish: PlacementRequest::Nothing,
                ..wanted
            };
            let later = look(&mut placement, policy, &again, 600_000);
            assert_eq!(later, NextAction::IsWantedHere);
        }
    }
}

#[test]
fn a_node_gets_the_role_back_when_it_relies_on_all_neighbours() {
    let returning = Facts {
        reaches_all: false,
        ..facts()
    };
    for policy in [Policy::Immediate, Policy::WhenReady] {
        let mut placement = Placement::default();
        look(&mut placement, policy, &returning, 0);
        let later = look(&mut placement, policy, &returning, 600_000);
        assert_eq!(later, NextAction::AwaitsReadiness);
    }
}

#[test]
fn a_node_that_fails_again_and_again_is_left_alone_for_an_hour() {
    let mut placement = Placement::default();
    let mut after = |minutes: u64| {
        look(
            &mut placement,
            Policy::Immediate,
            &facts(),
            minutes * 60_000,
        )
    };
    for minute in [0, 1, 2] {
        assert_eq!(after(minute), NextAction::GoesBack);
    }
    assert_eq!(after(3), NextAction::IsHeld(Duration::from_mins(57)));
    assert_eq!(after(60), NextAction::GoesBack);
}

#[test]
fn only_an_essential_service_moves_the_role_to_a_peer_that_lacks_sessions() {
    for (impact, theirs, expected) in [
        (Impact::Essential, 0, NextAction::Leaves),
        (Impact::Auxiliary, 0, NextAction::IsCutOff),
        (Impact::Essential, 300, NextAction::Stays),
    ] {
        let mut placement = Placement::default();
        // The fault begins just after an operator's switchover to this node.
        look(
            &mut placement,
            Policy::Never,
            &Facts {
                wish: PlacementRequest::Here,
                ..facts()
            },
            0,
        );
        let failed = Facts {
            ours: worth(100, 300),
            theirs: Some(worth(110, theirs)),
            fault: Some(impact),
            successor: PeerReadiness::Able,
            ..facts()
        };
        look(&mut placement, Policy::Never, &failed, 1_000);
        assert_eq!(
            look(&mut placement, Policy::Never, &failed, 6_000),
            expected
        );
    }
}
