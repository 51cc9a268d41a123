//! The health checks of the pair. Each reports a finding and a next step.

mod measured;
mod node;
mod role;

use core::time::Duration;

use super::{
    Check, CheckFailure, Maintenance, NodeFacts, OverdueFailoverDrill, PairFacts, PeerFacts,
    Quorum, Verdict,
};
use role::{check_each_redundancy_group, check_reliance_on_peer_links, check_roles, check_standby};
use types::Name;

/// An HA link that is up but loses this percentage of heartbeats fails its check.
const LINK_LOSS_LIMIT_PERCENT: u8 = 10;
/// The witness is considered unreachable after this long without a reply. It gets a request three times a second.
pub(crate) const WITNESS_UNREACHABLE_AFTER: Duration = Duration::from_secs(3);
/// The drift check fails if the tables have not been verified for this long, which is three full audits under load.
const MAX_SESSION_AUDIT_AGE: Duration = Duration::from_mins(3);
/// The storage check fails below this percentage of free disk space, where a snapshot may soon not fit.
pub const DISK_LOW_PERCENT: u8 = 5;

pub(super) fn run_all_checks(facts: &PairFacts) -> Vec<CheckFailure> {
    let mut failed = Vec::new();
    let reports = facts.peer.iter().filter_map(|peer| peer.report.as_ref());
    let nodes: Vec<_> = core::iter::once(&facts.local).chain(reports).collect();
    for facts in &nodes {
        node::check_traffic_drops(facts, &mut failed);
    }
    measured::check_services(&nodes, &mut failed);
    measured::check_services_after_outage(facts, &mut failed);
    measured::check_shared_links(facts, &nodes, &mut failed);
    failed.extend(facts.maintenance.iter().map(maintenance_failure));
    check_each_redundancy_group(facts, &mut failed, check_roles);
    check_quorum(facts, &mut failed);
    match &facts.peer {
        Some(peer) => {
            check_peer_reachable(peer, &mut failed);
            check_peer_config_revision(&facts.local, peer, &mut failed);
            check_each_redundancy_group(facts, &mut failed, check_standby);
            failed.extend(node::check_clocks(&facts.local, peer));
        }
        None => failed.push(CheckFailure::unprotected(
            Check::Peer,
            "this router has one node",
            "add a second node for redundancy",
        )),
    }
    if facts.session_tables_match == Some(false) {
        let found = "the committed session tables of the nodes differ at the same log index";
        let advice = "the node with the corrupt table restarts automatically, at most once a day, and resyncs from \
             its peer; if this recurs, test the memory of both machines";
        failed.push(CheckFailure::unprotected(Check::Drift, found, advice));
    }
    check_ha_links(facts, &mut failed);
    check_witness(facts, &mut failed);
    check_configs_lost_in_partition(facts, &mut failed);
    failed.extend(
        facts
            .standby_overdue_for_drill
            .as_ref()
            .map(overdue_drill_failure),
    );
    failed.extend(facts.failed_drills.iter().map(drill_failure));

    node::check_stopped_raft_groups(&nodes, &mut failed);
    check_each_redundancy_group(facts, &mut failed, check_reliance_on_peer_links);
    let has_all_links = |it: &&NodeFacts| {
        it.interfaces_down.is_empty() && it.links_where_only_peer_gets_replies().next().is_none()
    };
    for facts in &nodes {
        node::check_node(facts, &mut failed);
        // Skip this if a link is down: that is already reported, and explains missing advertisements.
        if nodes.iter().all(has_all_links) {
            node::check_advertisements(facts, &mut failed);
        }
    }
    role::check_unreported_link_failure(facts, &mut failed);
    failed
}

fn maintenance_failure(work: &Maintenance) -> CheckFailure {
    let (found, next_step) = match work {
        Maintenance::Router => (
            "the router is in maintenance mode".to_owned(),
            "set maintenance-mode false when the work is done".to_owned(),
        ),
        Maintenance::Node {
            name,
            remaining,
            started_by,
            reason,
        } => {
            let remaining = format_duration(*remaining);
            let separator = if reason.is_empty() { "" } else { ": " };
            let found = format!(
                "node {name} is in maintenance for {remaining} at most, by {started_by}{separator}{reason}"
            );
            let next_step = format!(
                "'tandem request ha maintenance --end' on node {name} when the work is done"
            );
            (found, next_step)
        }
    };
    CheckFailure::new(Check::Maintenance, Verdict::Maintenance, &found, &next_step)
}

fn format_duration(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..120 => format!("{} s", seconds + 1),
        seconds @ 120..7_200 => format!("{} min", seconds.div_ceil(60)),
        seconds => format!("{} h", seconds.div_ceil(3_600)),
    }
}

fn check_quorum(facts: &PairFacts, failed: &mut Vec<CheckFailure>) {
    let here = &facts.local;
    for (group, quorum) in [("control", &here.control), ("state", &here.state)] {
        // A stopped group is reported by its own check, for either node.
        if *quorum != Quorum::NoLeader {
            continue;
        }
        let found = format!("the {group} group has no leader");
        let next_step = if facts.witness.is_some() && facts.peer.is_none() {
            "check the witness with 'tandem show cluster': its vote is needed. If it is reachable, its log \
                     is ahead of this node's; 'tandem request cluster force-quorum' continues from the local data"
        } else if facts.witness.as_ref().is_some_and(|it| !it.is_voter) {
            "find the unreachable member with 'tandem show cluster': until the witness is a voter, both nodes are needed"
        } else if facts.witness.is_some() {
            "find unreachable or non-voting members with 'tandem show cluster': two votes of three are needed"
        } else {
            // `show cluster` knows whether and with which command this node can continue alone.
            "see 'tandem show cluster' for the cause and next step: without a witness both nodes are needed"
        };
        let failure = CheckFailure::new(Check::Quorum, Verdict::NoQuorum, &found, next_step);
        failed.push(failure);
    }
}

fn check_peer_reachable(peer: &PeerFacts, failed: &mut Vec<CheckFailure>) {
    let name = &peer.name;
    if !peer.has_heartbeats && peer.sends_invalid_heartbeats {
        let found = format!(
            "datagrams arrive from node {name}, but none is a valid heartbeat for this pair"
        );
        let advice = "check that identity/heartbeat.key is identical on both nodes, then compare their versions. If \
             the first redundancy-group has changed since a node started, restart that node";
        failed.push(CheckFailure::unprotected(Check::Peer, &found, advice));
    } else if !peer.has_heartbeats && peer.responds_to_raft {
        let found =
            format!("node {name} is reachable in the cluster but is silent on every HA link");
        let advice = "run 'tandem show ha' on that node: it may be waiting for a network device or a lost store. \
             Otherwise check the HA links and their addresses in each node.toml";
        failed.push(CheckFailure::unprotected(Check::Peer, &found, advice));
    } else if !peer.has_heartbeats {
        failed.push(CheckFailure::unprotected(
            Check::Peer,
            &format!("node {name} is silent on every HA link"),
            &format!("check that node {name} is running, then the HA links and their addresses in each node.toml"),
        ));
    } else if peer.report.is_none() {
        let found = format!("node {name} sends heartbeats but no recent status report");
        let advice = "if it has just started, wait a few seconds. Otherwise the cluster connection is down: check for \
             a TCP filter on the addresses in node.toml and for an expired certificate ('tandem cluster \
             status' and the logs of both nodes)";
        failed.push(CheckFailure::degraded(Check::Peer, &found, advice));
    }
}

fn check_peer_config_revision(here: &NodeFacts, peer: &PeerFacts, failed: &mut Vec<CheckFailure>) {
    // If the peer runs the committed revision, the mismatch is reported for this node instead.
    let differing = peer.mismatched_config_revision;
    if let Some(other) = differing.filter(|other| *other != here.revision) {
        failed.push(CheckFailure::degraded(
            Check::Configuration,
            &format!("node {} runs configuration {other}", peer.name),
            "run 'tandem show ha' on that node to see why the committed configuration is not applied; \
             traffic follows the active node's configuration",
        ));
    }
}

fn check_ha_links(facts: &PairFacts, failed: &mut Vec<CheckFailure>) {
    // If all links are down, the peer check has already reported it.
    if !facts.links.iter().any(|link| link.up) {
        return;
    }
    let passes = facts
        .links
        .iter()
        .any(|link| link.up && link.peer_receives_heartbeats);
    if passes {
        failed.extend(facts.groups.iter().filter_map(role::check_heartbeat_port));
    }
    if facts.is_ha_link_forwarding_down {
        let found = "heartbeats pass but the fabric is down: redundancy-groups cannot be active on different nodes";
        let advice = "allow UDP between the nodes on the HA link port plus one; if the groups have changed, restart \
             both nodes, one at a time";
        failed.push(CheckFailure::degraded(Check::HaLinks, found, advice));
    }
    for link in &facts.links {
        let found = match (link.up, link.peer_receives_heartbeats) {
            (true, true) if link.loss_percent < LINK_LOSS_LIMIT_PERCENT => continue,
            (true, true) => format!(
                "HA link {} loses {} of 100 heartbeats",
                link.name, link.loss_percent
            ),
            (false, _) => format!("no heartbeats arrive on HA link {}", link.name),
            (true, false) => format!("the peer receives no heartbeats on HA link {}", link.name),
        };
        let advice = "check 'tandem show ha links', then the cable, addresses and packet filters";
        failed.push(CheckFailure::degraded(Check::HaLinks, &found, advice));
    }
}

fn check_witness(facts: &PairFacts, failed: &mut Vec<CheckFailure>) {
    let Some(witness) = &facts.witness else {
        return;
    };
    let (found, next_step) = match (witness.last_seen_ago, witness.excessive_rtt) {
        (Some(ago), Some(time)) if ago <= WITNESS_UNREACHABLE_AFTER => (
            format!(
                "answers after {} ms, too late for an election",
                time.as_millis()
            ),
            "set rtt-ms in every member's node.toml to the worst round-trip time, then restart the members one at a time",
        ),
        (Some(ago), None) if ago <= WITNESS_UNREACHABLE_AFTER && witness.is_voter => {
            match &witness.fault {
                None => return,
                Some(why) => (
                    format!("cannot take part: {why}"),
                    "fix the fault on the witness host",
                ),
            }
        }
        (Some(ago), None) if ago <= WITNESS_UNREACHABLE_AFTER => (
            "is reachable but is not a voter in both groups".to_owned(),
            "check its roles with 'tandem show cluster', and its log for the cause",
        ),
        (Some(ago), _) => (
            format!("has been silent for {} s", ago.as_secs()),
            "start it, or check the network path to it",
        ),
        (None, _) => (
            "has been unreachable since this node started".to_owned(),
            "start it, or check the network path to it",
        ),
    };
    let found = match witness.name.as_str() {
        "witness" => format!("the witness {found}"),
        name => format!("witness {name} {found}"),
    };
    let next_step = format!("{next_step}: without it a node failure loses the quorum");
    failed.push(CheckFailure::degraded(Check::Witness, &found, &next_step));
}

fn check_configs_lost_in_partition(facts: &PairFacts, failed: &mut Vec<CheckFailure>) {
    let names: Vec<_> = facts
        .superseded_config_names
        .iter()
        .map(Name::as_str)
        .collect();
    let [first, ..] = names.as_slice() else {
        return;
    };
    failed.push(CheckFailure::degraded(
        Check::Candidates,
        &format!(
            "committed during a partition and not running: {}",
            names.join(", ")
        ),
        &format!(
            "review it with 'tandem show config --candidate {first}', commit what is missing, then delete it \
             with 'tandem request cluster drop-candidate {first}'"
        ),
    ));
}

fn overdue_drill_failure(standby: &OverdueFailoverDrill) -> CheckFailure {
    let OverdueFailoverDrill {
        name,
        days_inactive,
        was_never_active,
    } = standby;
    let found = if *was_never_active {
        format!("node {name} has not been active in the {days_inactive} days on record")
    } else {
        format!("node {name} was last active {days_inactive} days ago")
    };
    let next_step = "run 'tandem request ha drill' to test it within ten seconds";
    CheckFailure::degraded(Check::Drill, &found, next_step)
}

fn drill_failure((name, finding): &(String, String)) -> CheckFailure {
    CheckFailure::degraded(
        Check::Drill,
        &format!("the last drill of node {name} has failed: {finding}"),
        "fix the cause and repeat the drill, with traffic if the failed one had traffic; see 'tandem show ha history' for the reports",
    )
}
