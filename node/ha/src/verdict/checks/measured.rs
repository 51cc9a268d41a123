//! Checks the measured health of services and shared links.

use crate::measured::{FaultImpact, LinkFault, LinkFaultKind};
use crate::verdict::{Check, CheckFailure, NodeFacts, PairFacts, Verdict};

pub(super) fn check_services(nodes: &[&NodeFacts], failed: &mut Vec<CheckFailure>) {
    let mut shared = Vec::new();
    for node in nodes {
        for fault in node.service_faults() {
            let found = if fault.impact.is_node_specific() {
                format!("node {}: {}", node.name, fault.message)
            } else if shared.contains(&(&fault.kind, &fault.subject)) {
                continue;
            } else {
                shared.push((&fault.kind, &fault.subject));
                fault.message.clone()
            };
            failed.push(CheckFailure {
                check: Check::Services,
                verdict: if fault.impact == FaultImpact::Essential {
                    Verdict::Unprotected
                } else {
                    Verdict::Degraded
                },
                found,
                next_step: fault.next_step.clone(),
                allows_switchover: !fault.impact.is_node_specific() || node.active.is_some(),
                alarm: Some(fault.kind.clone()),
            });
        }
    }
}

pub(super) fn check_services_after_outage(facts: &PairFacts, failed: &mut Vec<CheckFailure>) {
    if facts.are_services_unchecked {
        let found = "an outage has just ended, and the state of the services is not yet known";
        failed.push(CheckFailure {
            allows_switchover: true,
            // The alarm `roles` has reported the outage.
            alarm: Some(Check::Roles.as_str().to_owned()),
            ..CheckFailure::degraded(Check::Services, found, "wait a few seconds")
        });
    }
}

pub(super) fn check_shared_links(
    facts: &PairFacts,
    nodes: &[&NodeFacts],
    failed: &mut Vec<CheckFailure>,
) {
    let is_peer_absent = facts.peer.as_ref().is_none_or(|it| !it.has_heartbeats);
    // A peer of an earlier release sends no hellos.
    let measuring = nodes.iter().filter(|it| it.traffic.measurements.is_some());
    let both_check = measuring.count() == 2;
    let mut reported = Vec::new();
    for node in nodes {
        for fault in node.link_faults() {
            let is_explained = reported.contains(&&fault.link)
                || nodes.iter().any(|it| {
                    it.interfaces_down.contains(&fault.link)
                        || it.only_peer_gets_replies_on(&fault.link)
                });
            let counts = match fault.kind {
                LinkFaultKind::Isolated => true,
                LinkFaultKind::Silent => !is_explained && (both_check || is_peer_absent),
                LinkFaultKind::Partitioned | LinkFaultKind::Untested => !is_explained && both_check,
            };
            if counts {
                reported.push(&fault.link);
                failed.push(link_check_failure(node, fault));
            }
        }
    }
}

fn link_check_failure(node: &NodeFacts, fault: &LinkFault) -> CheckFailure {
    let (name, network) = (&node.name, &fault.description);
    let (verdict, found, next_step) = match fault.kind {
        LinkFaultKind::Isolated => (
            Verdict::Unprotected,
            format!(
                "node {name}: interface {network} has a carrier, but hosts there answer only the other node"
            ),
            "check that node's cable and switch port, and the VLANs that the port allows",
        ),
        LinkFaultKind::Partitioned => (
            Verdict::Unprotected,
            format!(
                "the network of interface {network} is partitioned: the nodes reach different hosts"
            ),
            "check the links between the switches, and the VLANs that they allow",
        ),
        LinkFaultKind::Silent | LinkFaultKind::Untested => (
            Verdict::Degraded,
            format!(
                "node {name}: neither the other node nor a host answers on interface {network}"
            ),
            "check the switch, and that both nodes' ports pass this network and EtherType 0x88b5",
        ),
    };
    CheckFailure {
        allows_switchover: verdict == Verdict::Degraded
            || (fault.kind == LinkFaultKind::Isolated && node.active.is_some()),
        ..CheckFailure::new(Check::Interfaces, verdict, &found, next_step)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::measured::{HealthMeasurements, ServiceFault};
    use crate::verdict::evaluate_ha_health;
    use crate::verdict::tests::healthy_pair;

    fn failed_checks(
        here: HealthMeasurements,
        there: Option<HealthMeasurements>,
    ) -> Vec<CheckFailure> {
        let mut facts = healthy_pair();
        facts.local.traffic.measurements = Some(here);
        facts
            .peer
            .as_mut()
            .unwrap()
            .report
            .as_mut()
            .unwrap()
            .traffic
            .measurements = there;
        evaluate_ha_health(&facts).failed
    }

    fn with_service_fault(impact: FaultImpact) -> HealthMeasurements {
        let fault = ServiceFault {
            kind: "kind".into(),
            subject: "DNS".into(),
            message: "DNS is down".into(),
            next_step: "repair it".into(),
            impact,
        };
        HealthMeasurements {
            services: vec![fault],
            ..HealthMeasurements::default()
        }
    }

    fn with_wan_fault(kind: LinkFaultKind) -> HealthMeasurements {
        HealthMeasurements {
            links: vec![LinkFault {
                link: "wan".into(),
                description: "wan (wan0)".into(),
                kind,
            }],
            ..HealthMeasurements::default()
        }
    }

    #[test]
    fn pair_is_degraded_but_may_switch_over_until_its_services_are_checked() {
        let report = evaluate_ha_health(&PairFacts {
            are_services_unchecked: true,
            ..healthy_pair()
        });
        assert_eq!(report.verdict, Verdict::Degraded);
        let [failure] = &report.failed[..] else {
            panic!("{report:?}");
        };
        assert_eq!(failure.check, Check::Services);
        assert!(failure.allows_switchover);
    }

    #[test]
    fn service_fault_common_to_both_nodes_is_listed_once_and_allows_a_switchover() {
        let failed = failed_checks(
            with_service_fault(FaultImpact::Shared),
            Some(with_service_fault(FaultImpact::Shared)),
        );
        assert!(
            matches!(&failed[..], [it] if it.allows_switchover && it.verdict == Verdict::Degraded),
            "{failed:?}"
        );
    }

    #[test]
    fn essential_service_fault_on_the_standby_gives_unprotected() {
        let failed = failed_checks(
            HealthMeasurements::default(),
            Some(with_service_fault(FaultImpact::Essential)),
        );
        assert!(
            matches!(&failed[..], [it] if !it.allows_switchover && it.verdict == Verdict::Unprotected),
            "{failed:?}"
        );
    }

    #[test]
    fn link_fault_is_reported_once_and_not_at_all_if_the_peer_lacks_link_checks() {
        for there in [LinkFaultKind::Silent, LinkFaultKind::Isolated] {
            assert_eq!(
                failed_checks(
                    with_wan_fault(LinkFaultKind::Silent),
                    Some(with_wan_fault(there))
                )
                .len(),
                1
            );
        }
        assert_eq!(
            failed_checks(with_wan_fault(LinkFaultKind::Untested), None),
            []
        );
    }
}
