//! Checks the measured health of services and shared links.

use crate::measured::{Impact, LinkFault, LinkFaultKind};
use crate::verdict::{Check, CheckFailure, NodeFacts, PairFacts, Verdict};

pub(super) fn services(nodes: &[&NodeFacts], failed: &mut Vec<CheckFailure>) {
    let mut shared = Vec::new();
    for node in nodes {
        for fault in node.service_faults() {
            let found = if fault.impact.is_local() {
                format!("node {}: {}", node.name, fault.message)
            } else if shared.contains(&(&fault.kind, &fault.subject)) {
                continue;
            } else {
                shared.push((&fault.kind, &fault.subject));
                fault.message.clone()
            };
            failed.push(CheckFailure {
                check: Check::Services,
                verdict: if fault.impact == Impact::Essential {
                    Verdict::Unprotected
                } else {
                    Verdict::Degraded
                },
                found,
                next_step: fault.next_step.clone(),
                allows_switchover: !fault.impact.is_local() || node.active.is_some(),
                alarm: Some(fault.kind.clone()),
            });
        }
    }
}

pub(super) fn links(facts: &PairFacts, nodes: &[&NodeFacts], failed: &mut Vec<CheckFailure>) {
    let is_peer_absent = facts.peer.as_ref().is_none_or(|it| !it.has_heartbeats);
    // A peer of an earlier release sends no hellos.
    let measuring = nodes.iter().filter(|it| it.traffic.measured.is_some());
    let both_check = measuring.count() == 2;
    let mut reported = Vec::new();
    for node in nodes {
        for fault in node.link_faults() {
            let is_explained = reported.contains(&&fault.link)
                || nodes.iter().any(|it| {
                    it.interfaces_down.contains(&fault.link) || it.is_isolated_on(&fault.link)
                });
            let counts = match fault.kind {
                LinkFaultKind::Isolated => true,
                LinkFaultKind::Silent => !is_explained && (both_check || is_peer_absent),
                LinkFaultKind::Partitioned | LinkFaultKind::Untested => !is_explained && both_check,
            };
            if counts {
                reported.push(&fault.link);
                failed.push(link(node, fault));
            }
        }
    }
}

fn link(node: &NodeFacts, fault: &LinkFault) -> CheckFailure {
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
    use crate::measured::{Measurements, ServiceFault};
    use crate::verdict::evaluate;
    use crate::verdict::tests::healthy;

    fn failed(here: Measurements, there: Option<Measurements>) -> Vec<CheckFailure> {
        let mut facts = healthy();
        facts.here.traffic.measured = Some(here);
        facts
            .peer
            .as_mut()
            .unwrap()
            .report
            .as_mut()
            .unwrap()
            .traffic
            .measured = there;
        evaluate(&facts).failed
    }

    fn service(impact: Impact) -> Measurements {
        let fault = ServiceFault {
            kind: "kind".into(),
            subject: "DNS".into(),
            message: "DNS is down".into(),
            next_step: "repair it".into(),
            impact,
        };
        Measurements {
            services: vec![fault],
            ..Measurements::default()
        }
    }

    fn wan(kind: LinkFaultKind) -> Measurements {
        Measurements {
            links: vec![LinkFault {
                link: "wan".into(),
                description: "wan (wan0)".into(),
                kind,
            }],
            ..Measurements::default()
        }
    }

    #[test]
    fn a_shared_fault_is_listed_once_and_allows_a_switchover() {
        let failed = failed(service(Impact::Shared), Some(service(Impact::Shared)));
        assert!(
            matches!(&failed[..], [it] if it.allows_switchover && it.verdict == Verdict::Degraded),
            "{failed:?}"
        );
    }

    #[test]
    fn a_standby_without_an_essential_service_does_not_protect_the_pair() {
        let failed = failed(Measurements::default(), Some(service(Impact::Essential)));
        assert!(
            matches!(&failed[..], [it] if !it.allows_switchover && it.verdict == Verdict::Unprotected),
            "{failed:?}"
        );
    }

    #[test]
    fn a_link_has_one_finding_and_none_beside_a_peer_without_link_checks() {
        for there in [LinkFaultKind::Silent, LinkFaultKind::Isolated] {
            assert_eq!(
                failed(wan(LinkFaultKind::Silent), Some(wan(there))).len(),
                1
            );
        }
        assert_eq!(failed(wan(LinkFaultKind::Untested), None), []);
    }
}
