//! Checks that each redundancy group has one active node and a ready standby.

use super::node;
use crate::readiness::NodeRole;
use crate::verdict::{Check, Failed, GroupFacts, PairFacts, Verdict};

/// Makes a check of the router's only group, or of each of several, which is named then.
pub(super) fn of_each_group(
    facts: &PairFacts,
    failed: &mut Vec<Failed>,
    check: fn(&PairFacts, &mut Vec<Failed>),
) {
    if facts.groups.is_empty() {
        check(facts, failed);
    }
    for group in &facts.groups {
        let mut found = Vec::new();
        check(&facts.of_group(group), &mut found);
        failed.extend(found.into_iter().map(|found| Failed {
            found: format!("redundancy-group {}: {}", group.name, found.found),
            ..found
        }));
    }
}

pub(super) fn roles(facts: &PairFacts, failed: &mut Vec<Failed>) {
    let here = facts.here.active;
    let peer = facts.peer.as_ref();
    let there = peer.and_then(|peer| peer.active);
    match (here, there) {
        (Some(here), Some(there)) => failed.push(Failed {
            may_go: false,
            alarm: None,
            check: Check::Roles,
            verdict: Verdict::SplitBrain,
            found: format!("both nodes are active, with epochs {here} and {there}"),
            next_step: "one node steps down as soon as they reach each other: check connectivity between them on the \
             shared interfaces"
                .to_owned(),
        }),
        (None, None) if peer.map_or(!facts.hears_other_router, |peer| peer.heard) => failed.push(Failed {
            may_go: false,
            alarm: None,
            check: Check::Roles,
            verdict: Verdict::Unprotected,
            found: "no node is active".to_owned(),
            next_step:
                "check 'tandem show vrrp': a node cannot become active while all its shared interfaces are down \
                 or another router is active, such as a removed node that is still running"
                    .to_owned(),
        }),
        // Silent, the peer may be active: that is the next check's business.
        (Some(_), None) | (None, Some(_) | None) => {}
    }
}

/// The one that is not active.
pub(super) fn standby(facts: &PairFacts, failed: &mut Vec<Failed>) {
    let report = facts.peer.as_ref().and_then(|peer| peer.report.as_ref());
    let standby = if facts.here.active.is_some() {
        report
    } else {
        Some(&facts.here)
    };
    let Some(standby) = standby.filter(|node| node.active.is_none()) else {
        return;
    };
    let verdict = match standby.role {
        NodeRole::StandbyReady | NodeRole::Active => return,
        NodeRole::Syncing | NodeRole::StandbyNotReady => Verdict::Degraded,
        NodeRole::Joining | NodeRole::Isolated | NodeRole::Failed => Verdict::Unprotected,
    };
    failed.push(Failed {
        may_go: false,
        alarm: None,
        check: Check::Standby,
        verdict,
        found: format!("node {} is {}", standby.name, standby.role),
        next_step: if facts.here.active.is_some() {
            format!(
                "run 'tandem show ha' on node {} for the reasons",
                standby.name
            )
        } else {
            "see the reasons below".to_owned()
        },
    });
}

/// Links that either node uses on the other one.
pub(super) fn lent(facts: &PairFacts, failed: &mut Vec<Failed>) {
    if let Some(there) = facts.peer.as_ref().and_then(|peer| peer.report.as_ref()) {
        node::lent([&facts.here, there], failed);
        node::lent([there, &facts.here], failed);
    }
}

/// A group whose heartbeats do not pass, while those of the first one do.
pub(super) fn unheard(group: &GroupFacts) -> Option<Failed> {
    let port = group.unheard_at?;
    Some(Failed {
        may_go: false,
        alarm: None,
        check: Check::HaLinks,
        verdict: Verdict::Degraded,
        found: format!(
            "the heartbeats of redundancy-group {} do not pass both ways",
            group.name
        ),
        next_step: format!(
            "allow UDP port {port} on the HA links; if the groups have changed since the peer started, restart it"
        ),
    })
}
