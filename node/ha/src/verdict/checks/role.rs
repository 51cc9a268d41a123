//! Checks that each redundancy group has one active node and a ready standby.

use super::node;
use crate::readiness::NodeRole;
use crate::verdict::{Check, CheckFailure, GroupFacts, PairFacts, PeerFacts, Verdict};

/// Runs `check` for each redundancy group. With several groups, each finding is prefixed with the group's name.
pub(super) fn check_each_redundancy_group(
    facts: &PairFacts,
    failed: &mut Vec<CheckFailure>,
    check: fn(&PairFacts, &mut Vec<CheckFailure>),
) {
    if facts.groups.is_empty() {
        check(facts, failed);
    }
    for group in &facts.groups {
        let mut found = Vec::new();
        check(&facts.for_group(group), &mut found);
        failed.extend(found.into_iter().map(|found| CheckFailure {
            found: format!("redundancy-group {}: {}", group.name, found.found),
            ..found
        }));
    }
}

pub(super) fn check_roles(facts: &PairFacts, failed: &mut Vec<CheckFailure>) {
    let here = facts.local.active;
    let peer = facts.peer.as_ref();
    let there = peer.and_then(|peer| peer.active_epoch);
    match (here, there) {
        (Some(here), Some(there)) => failed.push(CheckFailure::new(
            Check::Roles,
            Verdict::SplitBrain,
            &format!("both nodes are active, with epochs {here} and {there}"),
            "one node steps down as soon as they reach each other: check connectivity between them on the \
             shared interfaces",
        )),
        (None, None) if peer.map_or(!facts.sees_other_vrrp_router, |peer| peer.has_heartbeats) => failed.push(CheckFailure::unprotected(
            Check::Roles,
            "no node is active",
            "check 'tandem show vrrp': a node cannot become active while all its shared interfaces are down \
                 or another router is active, such as a removed node that is still running",
        )),
        // An unreachable peer may be active; the peer check reports that case.
        (Some(_), None) | (None, Some(_) | None) => {}
    }
}

pub(super) fn check_standby(facts: &PairFacts, failed: &mut Vec<CheckFailure>) {
    let report = facts.peer.as_ref().and_then(|peer| peer.report.as_ref());
    let standby = if facts.local.active.is_some() {
        report
    } else {
        Some(&facts.local)
    };
    let Some(standby) = standby.filter(|node| node.active.is_none()) else {
        return;
    };
    let verdict = match standby.role {
        NodeRole::StandbyReady | NodeRole::Active => return,
        NodeRole::Syncing | NodeRole::StandbyNotReady => Verdict::Degraded,
        NodeRole::Joining | NodeRole::Isolated | NodeRole::Failed => Verdict::Unprotected,
    };
    let name = &standby.name;
    let found = format!("node {name} is {}", standby.role);
    let next_step: &str = if facts.local.active.is_some() {
        &format!("run 'tandem show ha' on node {name} for the reasons")
    } else {
        "see the reasons below"
    };
    let failure = CheckFailure::new(Check::Standby, verdict, &found, next_step);
    failed.push(failure);
}

/// Adds a failure if only the peer's heartbeats show a link failure. Its status report names the link up to a second
/// later.
pub(super) fn check_unreported_link_failure(facts: &PairFacts, failed: &mut Vec<CheckFailure>) {
    let is_unreported = |peer: &&PeerFacts| peer.has_link_down && failed.is_empty();
    let Some(PeerFacts { name, .. }) = facts.peer.as_ref().filter(is_unreported) else {
        return;
    };
    let found = format!("node {name} has a link down");
    let next_step = format!("run 'tandem show ha' on node {name} for the reasons");
    failed.push(CheckFailure {
        // The election compares the links of both nodes itself.
        allows_switchover: true,
        ..CheckFailure::unprotected(Check::Standby, &found, &next_step)
    });
}

pub(super) fn check_reliance_on_peer_links(facts: &PairFacts, failed: &mut Vec<CheckFailure>) {
    if let Some(there) = facts.peer.as_ref().and_then(|peer| peer.report.as_ref()) {
        node::check_reliance_on_peer_links([&facts.local, there], failed);
        node::check_reliance_on_peer_links([there, &facts.local], failed);
    }
}

/// Returns a failure if the heartbeats of the redundancy group `group` are blocked while those of the first group pass.
pub(super) fn check_heartbeat_port(group: &GroupFacts) -> Option<CheckFailure> {
    let port = group.blocked_heartbeat_port?;
    Some(CheckFailure::degraded(
        Check::HaLinks,
        &format!(
            "the heartbeats of redundancy-group {} do not pass both ways",
            group.name
        ),
        &format!(
            "allow UDP port {port} on the HA links; if the groups have changed since the peer started, restart it"
        ),
    ))
}
