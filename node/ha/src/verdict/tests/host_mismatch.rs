//! Tests of hosts and processes that do not match the configuration.

use super::*;

#[test]
fn kernel_address_unusable_device_or_pending_restart_degrades_the_verdict() {
    assert_eq!(
        verdict_after_change(|facts| peer_report_mut(facts).kernel_addresses = sample_findings()),
        (Verdict::Degraded, vec![Check::Addresses])
    );
    assert_eq!(
        verdict_after_change(|facts| peer_report_mut(facts).out_of_service = sample_findings()),
        (Verdict::Degraded, vec![Check::Devices])
    );
    assert_eq!(
        verdict_after_change(
            |facts| peer_report_mut(facts).needs_restart = Some(RestartReason::Settings)
        ),
        (Verdict::Degraded, vec![Check::Configuration])
    );
}

#[test]
fn switchover_is_not_allowed_to_a_peer_with_an_older_configuration() {
    let mut facts = healthy_pair();
    (facts.local.revision, facts.local.running) = (Revision(7), Revision(6));
    for (there, may_go) in [(7, true), (5, false)] {
        peer_mut(&mut facts).mismatched_config_revision = Some(Revision(there));
        let failed = evaluate_ha_health(&facts).failed;
        assert_eq!(
            failed.iter().all(|failed| failed.allows_switchover),
            may_go,
            "{failed:?}"
        );
    }
}

#[test]
fn configuration_faults_of_the_active_node_do_not_block_a_switchover() {
    type FactsEdit = fn(&mut PairFacts);
    let table: [(FactsEdit, bool); 7] = [
        (
            |facts| facts.local.needs_restart = Some(RestartReason::Addresses),
            true,
        ),
        (
            |facts| peer_report_mut(facts).needs_restart = Some(RestartReason::Addresses),
            false,
        ),
        (
            |facts| peer_report_mut(facts).needs_restart = Some(RestartReason::Settings),
            true,
        ),
        (|facts| facts.local.out_of_service = sample_findings(), true),
        (
            |facts| peer_report_mut(facts).out_of_service = sample_findings(),
            false,
        ),
        (|facts| facts.local.running = Revision(2), true),
        (|facts| peer_report_mut(facts).running = Revision(2), false),
    ];
    for (place, (change, may_go)) in table.into_iter().enumerate() {
        let mut facts = healthy_pair();
        change(&mut facts);
        let failed = evaluate_ha_health(&facts).failed;
        assert!(!failed.is_empty(), "{place}");
        assert!(
            failed
                .iter()
                .all(|failed| failed.allows_switchover == may_go),
            "{place}: {failed:?}"
        );
    }
}
