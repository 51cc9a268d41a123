//! Tests of hosts and processes that do not match the configuration.

use super::*;

#[test]
fn a_machine_that_does_not_suit_the_configuration_degrades_a_pair() {
    assert_eq!(
        after(|facts| report(facts).kernel_addresses = any()),
        (Verdict::Degraded, vec![Check::Addresses])
    );
    assert_eq!(
        after(|facts| report(facts).out_of_service = any()),
        (Verdict::Degraded, vec![Check::Devices])
    );
    assert_eq!(
        after(|facts| report(facts).needs_start = Some(Outdated::Settings)),
        (Verdict::Degraded, vec![Check::Configuration])
    );
}

#[test]
fn the_role_does_not_go_to_an_older_configuration() {
    let mut facts = healthy();
    (facts.here.revision, facts.here.running) = (Revision(7), Revision(6));
    for (there, may_go) in [(7, true), (5, false)] {
        peer(&mut facts).runs_other = Some(Revision(there));
        let failed = judge(&facts).failed;
        assert_eq!(
            failed.iter().all(|failed| failed.may_go),
            may_go,
            "{failed:?}"
        );
    }
}

#[test]
fn what_the_active_node_lacks_does_not_keep_the_role_there() {
    type Change = fn(&mut PairFacts);
    let table: [(Change, bool); 7] = [
        (
            |facts| facts.here.needs_start = Some(Outdated::Addresses),
            true,
        ),
        (
            |facts| report(facts).needs_start = Some(Outdated::Addresses),
            false,
        ),
        (
            |facts| report(facts).needs_start = Some(Outdated::Settings),
            true,
        ),
        (|facts| facts.here.out_of_service = any(), true),
        (|facts| report(facts).out_of_service = any(), false),
        (|facts| facts.here.running = Revision(2), true),
        (|facts| report(facts).running = Revision(2), false),
    ];
    for (place, (change, may_go)) in table.into_iter().enumerate() {
        let mut facts = healthy();
        change(&mut facts);
        let failed = judge(&facts).failed;
        assert!(!failed.is_empty(), "{place}");
        assert!(
            failed.iter().all(|failed| failed.may_go == may_go),
            "{place}: {failed:?}"
        );
    }
}
