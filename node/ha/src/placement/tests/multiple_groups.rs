//! Tests of several groups with the fabric down.

use super::*;

#[test]
fn group_cut_off_from_the_first_group_tries_to_move_to_its_node_every_ten_seconds() {
    let stray = PlacementFacts {
        affinity: FirstGroupConnectivity::Split,
        peer: None,
        peer_readiness: PeerReadiness::Unavailable,
        ..default_facts()
    };
    let mut placement = Placement::default();
    let outlooks =
        [0, 9_000, 10_000].map(|at| evaluate_at(&mut placement, FailbackPolicy::Never, &stray, at));
    assert_eq!(
        outlooks,
        [
            PlacementAction::JoinFirstGroup,
            PlacementAction::CannotJoinFirstGroup,
            PlacementAction::JoinFirstGroup
        ]
    );
    let useless = PlacementFacts {
        affinity: FirstGroupConnectivity::SplitPeerIsolated,
        ..stray
    };
    let outlook = evaluate_at(
        &mut Placement::default(),
        FailbackPolicy::Never,
        &useless,
        0,
    );
    assert_eq!(outlook, PlacementAction::CannotJoinFirstGroup);
    let received = PlacementFacts {
        peer: Some(with_link_down(110)),
        ..stray
    };
    assert_eq!(
        action_after_change(received),
        PlacementAction::CannotJoinFirstGroup
    );
}
