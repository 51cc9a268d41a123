//! Tests of several groups with the fabric down.

use super::*;

#[test]
fn a_group_that_is_cut_off_from_the_first_one_follows_it_and_does_not_insist() {
    let stray = Facts {
        company: GroupAffinity::Lost,
        theirs: None,
        successor: PeerReadiness::Nobody,
        ..facts()
    };
    let mut placement = Placement::default();
    let outlooks = [0, 9_000, 10_000].map(|at| look(&mut placement, Policy::Never, &stray, at));
    assert_eq!(
        outlooks,
        [NextAction::Joins, NextAction::IsStranded, NextAction::Joins]
    );
    let useless = Facts {
        company: GroupAffinity::Useless,
        ..stray
    };
    let outlook = look(&mut Placement::default(), Policy::Never, &useless, 0);
    assert_eq!(outlook, NextAction::IsStranded);
    let heard = Facts {
        theirs: Some(cut_off(110)),
        ..stray
    };
    assert_eq!(later(heard), NextAction::IsStranded);
}
