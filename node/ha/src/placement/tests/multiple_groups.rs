//! Tests of several groups with the fabric down.

use super::*;

#[test]
fn redundancy_group_cut_off_from_the_first_group_retries_a_switchover_every_10_s() {
    let stray = SwitchoverInputs {
        path_to_first_redundancy_group: PathToFirstRedundancyGroup::Split,
        peer: None,
        peer_readiness: PeerReadiness::Unavailable,
        ..default_facts()
    };
    let mut placement = SwitchoverDecider::default();
    let outlooks =
        [0, 9_000, 10_000].map(|at| evaluate_at(&mut placement, FailbackPolicy::Never, &stray, at));
    assert_eq!(
        outlooks,
        [
            ActiveRoleAction::JoinFirstGroup,
            ActiveRoleAction::CannotJoinFirstGroup,
            ActiveRoleAction::JoinFirstGroup
        ]
    );
    let useless = SwitchoverInputs {
        path_to_first_redundancy_group: PathToFirstRedundancyGroup::SplitPeerIsolated,
        ..stray
    };
    let outlook = evaluate_at(
        &mut SwitchoverDecider::default(),
        FailbackPolicy::Never,
        &useless,
        0,
    );
    assert_eq!(outlook, ActiveRoleAction::CannotJoinFirstGroup);
    let received = SwitchoverInputs {
        peer: Some(with_link_down(110)),
        ..stray
    };
    assert_eq!(
        action_after_change(received),
        ActiveRoleAction::CannotJoinFirstGroup
    );
}
