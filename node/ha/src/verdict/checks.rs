//! The health checks of the pair. Each reports a finding and a next step.

mod measured;
mod node;
mod role;

use core::time::Duration;

use super::{
    Check, CheckFailure, Maintenance, NodeFacts, OverdueStandby, PairFacts, PeerFacts, Quorum,
    Verdict,
};
use role::{for_each_group, links_via_peer, roles, standby};
use types::Name;

/// An HA link that is up but loses this percentage of heartbeats fails its check.
const LINK_LOSS_LIMIT_PERCENT: u8 = 10;
/// The witness is considered unreachable after this long without a reply. It gets a request three times a second.
pub(crate) const WITNESS_UNREACHABLE_AFTER: Duration = Duration::from_secs(3);
/// The drift check fails if the tables have not been verified for this long, which is three full audits under load.
const MAX_VERIFICATION_AGE: Duration = Duration::from_mins(3);
/// The storage check fails below this percentage of free disk space, where a snapshot may soon not fit.
pub const DISK_LOW_PERCENT: u8 = 5;

pub(super) fn run_all(facts: &PairFacts) -> Vec<CheckFailure> {
    let mut failed = Vec::new();
    let reports = facts.peer.iter().filter_map(|peer| peer.report.as_ref());
    let nodes: Vec<_> = core::iter::once(&facts.here).chain(reports).collect();
    for facts in &nodes {
        node::traffic(facts, &mut failed);
    }
    measured::services(&nodes, &mut failed);
    measured::links(facts, &nodes, &mut failed);
    failed.extend(facts.maintenance.iter().map(maintenance));
    for_each_group(facts, &mut failed, roles);
    quorum(facts, &mut failed);
    match &facts.peer {
        Some(peer) => {
            peer_reachability(peer, &mut failed);
            peer_revision(&facts.here, peer, &mut failed);
            for_each_group(facts, &mut failed, standby);
            failed.extend(node::clocks(&facts.here, peer));
        }
        None => failed.push(CheckFailure {
            allows_switchover: false,
            alarm: None,
            check: Check::Peer,
            verdict: Verdict::Unprotected,
            found: "this router has one node".to_owned(),
            next_step: "add a second node for redundancy".to_owned(),
        }),
    }
    if facts.state_matches == Some(false) {
        failed.push(CheckFailure {
            allows_switchover: false,
            alarm: None,
            check: Check::Drift,
            verdict: Verdict::Unprotected,
            found: "the committed session tables of the nodes differ at the same log index".to_owned(),
            next_step: "the node with the corrupt table restarts automatically, at most once a day, and resyncs from \
             its peer; if this recurs, test the memory of both machines"
                .to_owned(),
        });
    }
    links(facts, &mut failed);
    witness(facts, &mut failed);
    candidates(facts, &mut failed);
    failed.extend(facts.overdue_standby.as_ref().map(overdue_drill));
    failed.extend(facts.failed_drills.iter().map(failed_drill));

    node::stopped(&nodes, &mut failed);
    for_each_group(facts, &mut failed, links_via_peer);
    for facts in &nodes {
        node::each_node(facts, &mut failed);
        // Skip this if a link is down: that is already reported, and explains missing advertisements.
        if nodes
            .iter()
            .all(|node| node.interfaces_down.is_empty() && node.isolated().next().is_none())
        {
            node::missing_advertisements(facts, &mut failed);
        }
    }
    failed
}

fn maintenance(work: &Maintenance) -> CheckFailure {
    let (found, next_step) = match work {
        Maintenance::Router => (
            "the router is in maintenance mode".to_owned(),
            "set maintenance-mode false when the work is done".to_owned(),
        ),
        Maintenance::Node {
            name,
            left,
            by,
            why,
        } => {
            let why = if why.is_empty() {
                String::new()
            } else {
                format!(": {why}")
            };
            (
                format!(
                    "node {name} is in maintenance for {} at most, by {by}{why}",
                    format_duration(*left)
                ),
                format!(
                    "'tandem request ha maintenance --end' on node {name} when the work is done"
                ),
            )
        }
    };
    CheckFailure {
        allows_switchover: false,
        alarm: None,
        check: Check::Maintenance,
        verdict: Verdict::Maintenance,
        found,
        next_step,
    }
}

fn format_duration(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..120 => format!("{} s", seconds + 1),
        seconds @ 120..7_200 => format!("{} min", seconds.div_ceil(60)),
        seconds => format!("{} h", seconds.div_ceil(3_600)),
    }
}

fn quorum(facts: &PairFacts, failed: &mut Vec<CheckFailure>) {
    for (group, quorum) in [
        ("control", &facts.here.control),
        ("state", &facts.here.state),
    ] {
        let (found, next_step) = match quorum {
            // A stopped group is reported by its own check, for either node.
            Quorum::Ok | Quorum::Stopped { .. } => continue,
            Quorum::NoLeader => (
                format!("the {group} group has no leader"),
                if facts.witness.is_some() && facts.peer.is_none() {
                    "check the witness with 'tandem show cluster': its vote is needed. If it is reachable, its log \
                     is ahead of this node's; 'tandem request cluster force-quorum' continues from the local data"
                } else if facts.witness.as_ref().is_some_and(|witness| !witness.votes) {
                    "find the unreachable member with 'tandem show cluster': until the witness is a voter, both nodes are needed"
                } else if facts.witness.is_some() {
                    "find unreachable or non-voting members with 'tandem show cluster': two votes of three are needed"
                } else {
                    // `show cluster` knows whether and with which command this node can continue alone.
                    "see 'tandem show cluster' for the cause and next step: without a witness both nodes are needed"
                }
                .to_owned(),
            ),
        };
        failed.push(CheckFailure {
            allows_switchover: false,
            alarm: None,
            check: Check::Quorum,
            verdict: Verdict::NoQuorum,
            found,
            next_step,
        });
    }
}

fn peer_reachability(peer: &PeerFacts, failed: &mut Vec<CheckFailure>) {
    if !peer.has_heartbeats && peer.has_invalid_datagrams {
        failed.push(CheckFailure {
            allows_switchover: false,
            alarm: None,
            check: Check::Peer,
            verdict: Verdict::Unprotected,
            found: format!(
                "datagrams arrive from node {}, but none is a valid heartbeat for this pair",
                peer.name
            ),
            next_step: "check that identity/heartbeat.key is identical on both nodes, then compare their versions. If \
             the first redundancy-group has changed since a node started, restart that node"
                .to_owned(),
        });
    } else if !peer.has_heartbeats && peer.responds_to_raft {
        failed.push(CheckFailure {
            allows_switchover: false,
            alarm: None,
            check: Check::Peer,
            verdict: Verdict::Unprotected,
            found: format!("node {} is reachable in the cluster but is silent on every HA link", peer.name),
            next_step: "run 'tandem show ha' on that node: it may be waiting for a network device or a lost store. \
             Otherwise check the HA links and their addresses in each node.toml"
                .to_owned(),
        });
    } else if !peer.has_heartbeats {
        failed.push(CheckFailure {
            allows_switchover: false,
            alarm: None,
            check: Check::Peer,
            verdict: Verdict::Unprotected,
            found: format!("node {} is silent on every HA link", peer.name),
            next_step: format!(
                "check that node {} is running, then the HA links and their addresses in each node.toml",
                peer.name
            ),
        });
    } else if peer.report.is_none() {
        failed.push(CheckFailure {
            allows_switchover: false,
            alarm: None,
            check: Check::Peer,
            verdict: Verdict::Degraded,
            found: format!(
                "node {} sends heartbeats but no recent status report",
                peer.name
            ),
            next_step: "if it has just started, wait a few seconds. Otherwise the cluster connection is down: check for \
             a TCP filter on the addresses in node.toml and for an expired certificate ('tandem cluster \
             status' and the logs of both nodes)"
                .to_owned(),
        });
    }
}

fn peer_revision(here: &NodeFacts, peer: &PeerFacts, failed: &mut Vec<CheckFailure>) {
    // If the peer runs the committed revision, the mismatch is reported for this node instead.
    if let Some(other) = peer
        .differing_revision
        .filter(|other| *other != here.revision)
    {
        failed.push(CheckFailure {
            allows_switchover: false,
            alarm: None,
            check: Check::Configuration,
            verdict: Verdict::Degraded,
            found: format!("node {} runs configuration {other}", peer.name),
            next_step: "run 'tandem show ha' on that node to see why the committed configuration is not applied; \
             traffic follows the active node's configuration"
                .to_owned(),
        });
    }
}

fn links(facts: &PairFacts, failed: &mut Vec<CheckFailure>) {
    // If all links are down, the peer check has already reported it.
    if !facts.links.iter().any(|link| link.up) {
        return;
    }
    let passes = facts.links.iter().any(|link| link.up && link.peer_receives);
    if passes {
        failed.extend(facts.groups.iter().filter_map(role::blocked_heartbeats));
    }
    if facts.is_fabric_down {
        failed.push(CheckFailure {
            allows_switchover: false,
            alarm: None,
            check: Check::HaLinks,
            verdict: Verdict::Degraded,
            found: "heartbeats pass but the fabric is down: redundancy-groups cannot be active on different nodes".to_owned(),
            next_step: "allow UDP between the nodes on the HA link port plus one; if the groups have changed, restart \
             both nodes, one at a time"
                .to_owned(),
        });
    }
    for link in &facts.links {
        let found = match (link.up, link.peer_receives) {
            (true, true) if link.loss_percent < LINK_LOSS_LIMIT_PERCENT => continue,
            (true, true) => format!(
                "HA link {} loses {} of 100 heartbeats",
                link.name, link.loss_percent
            ),
            (false, _) => format!("no heartbeats arrive on HA link {}", link.name),
            (true, false) => format!("the peer receives no heartbeats on HA link {}", link.name),
        };
        failed.push(CheckFailure {
            allows_switchover: false,
            alarm: None,
            check: Check::HaLinks,
            verdict: Verdict::Degraded,
            found,
            next_step: "check 'tandem show ha links', then the cable, addresses and packet filters"
                .to_owned(),
        });
    }
}

fn witness(facts: &PairFacts, failed: &mut Vec<CheckFailure>) {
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
        (Some(ago), None) if ago <= WITNESS_UNREACHABLE_AFTER && witness.votes => {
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
    failed.push(CheckFailure {
        allows_switchover: false,
        alarm: None,
        check: Check::Witness,
        verdict: Verdict::Degraded,
        found: match witness.name.as_str() {
            "witness" => format!("the witness {found}"),
            name => format!("witness {name} {found}"),
        },
        next_step: format!("{next_step}: without it a node failure loses the quorum"),
    });
}

/// Reports configurations that were committed during a partition and then superseded.
fn candidates(facts: &PairFacts, failed: &mut Vec<CheckFailure>) {
    let names: Vec<_> = facts.candidates.iter().map(Name::as_str).collect();
    let [first, ..] = names.as_slice() else {
        return;
    };
    failed.push(CheckFailure {
        allows_switchover: false,
        alarm: None,
        check: Check::Candidates,
        verdict: Verdict::Degraded,
        found: format!(
            "committed during a partition and not running: {}",
            names.join(", ")
        ),
        next_step: format!(
            "review it with 'tandem show config --candidate {first}', commit what is missing, then delete it \
             with 'tandem request cluster drop-candidate {first}'"
        ),
    });
}

fn overdue_drill(standby: &OverdueStandby) -> CheckFailure {
    let OverdueStandby { name, days, never } = standby;
    CheckFailure {
        allows_switchover: false,
        alarm: None,
        check: Check::Drill,
        verdict: Verdict::Degraded,
        found: if *never {
            format!("node {name} has not been active in the {days} days on record")
        } else {
            format!("node {name} was last active {days} days ago")
        },
        next_step: "run 'tandem request ha drill' to test it within ten seconds".to_owned(),
    }
}

fn failed_drill((name, finding): &(String, String)) -> CheckFailure {
    CheckFailure {
        allows_switchover: false,
        alarm: None,
        check: Check::Drill,
        verdict: Verdict::Degraded,
        found: format!("the last drill of node {name} has failed: {finding}"),
        next_step:
            "fix the cause and repeat the drill, with traffic if the failed one had traffic; see 'tandem show ha history' for the reports"
                .to_owned(),
    }
}
