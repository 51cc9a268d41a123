//! The checks, one function each: what fails, and what to do about it.

mod node;
mod role;

use core::time::Duration;

use super::{
    Check, Failed, Maintenance, NodeFacts, PairFacts, PeerFacts, Quorum, Untried, Verdict,
};
use role::{lent, of_each_group, roles, standby};
use types::Name;

/// An HA link that loses so many of a hundred heartbeats, with which it counts as up, is as good as missing.
const LOSSY: u8 = 10;
/// A witness that was silent for longer is gone; it is asked three times a second.
pub(crate) const WITNESS_SILENT: Duration = Duration::from_secs(3);
/// Tables that were not verified for longer are not trusted: three rounds of listing under full load.
const VERIFICATION_HOLDS: Duration = Duration::from_mins(3);
/// Below this a store may soon find no room for a snapshot.
pub const DISK_LOW_PERCENT: u8 = 5;

pub(super) fn failed(facts: &PairFacts) -> Vec<Failed> {
    let mut failed = Vec::new();
    let reports = facts.peer.iter().filter_map(|peer| peer.report.as_ref());
    let nodes: Vec<_> = core::iter::once(&facts.here).chain(reports).collect();
    for facts in &nodes {
        node::traffic(facts, &mut failed);
    }
    failed.extend(facts.maintenance.iter().map(maintenance));
    of_each_group(facts, &mut failed, roles);
    quorum(facts, &mut failed);
    match &facts.peer {
        Some(peer) => {
            heard(&facts.here, peer, &mut failed);
            of_each_group(facts, &mut failed, standby);
            failed.extend(node::clocks(&facts.here, peer));
        }
        None => failed.push(Failed {
            may_go: false,
            check: Check::Peer,
            verdict: Verdict::Unprotected,
            found: "this router has one node".to_owned(),
            next_step: "add a second node if the site must outlive this one".to_owned(),
        }),
    }
    if facts.agrees == Some(false) {
        failed.push(Failed {
            may_go: false,
            check: Check::Drift,
            verdict: Verdict::Unprotected,
            found: "the agreed tables of both nodes differ at the same place of the log".to_owned(),
            next_step: "the node whose memory was wrong starts again by itself, once a day at most, and takes over what the \
                        other one has; if they differ again, test the memory of both machines"
                .to_owned(),
        });
    }
    links(facts, &mut failed);
    witness(facts, &mut failed);
    candidates(facts, &mut failed);
    failed.extend(facts.untried.as_ref().map(untried));
    failed.extend(facts.failed_drills.iter().map(failed_drill));

    node::stopped(&nodes, &mut failed);
    of_each_group(facts, &mut failed, lent);
    for facts in &nodes {
        node::each_node(facts, &mut failed);
        // Nobody hears an active node where it has no link; that has been said.
        if nodes.iter().all(|node| node.interfaces_down.is_empty()) {
            node::deaf(facts, &mut failed);
        }
    }
    failed
}

fn maintenance(work: &Maintenance) -> Failed {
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
                    in_words(*left)
                ),
                format!(
                    "'tandem request ha maintenance --end' on node {name} when the work is done"
                ),
            )
        }
    };
    Failed {
        may_go: false,
        check: Check::Maintenance,
        verdict: Verdict::Maintenance,
        found,
        next_step,
    }
}

fn in_words(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..120 => format!("{} s", seconds + 1),
        seconds @ 120..7_200 => format!("{} min", seconds.div_ceil(60)),
        seconds => format!("{} h", seconds.div_ceil(3_600)),
    }
}

fn quorum(facts: &PairFacts, failed: &mut Vec<Failed>) {
    for (group, quorum) in [
        ("control", &facts.here.control),
        ("state", &facts.here.state),
    ] {
        let (found, next_step) = match quorum {
            // Where it has ended is said of either node.
            Quorum::Ok | Quorum::Stopped { .. } => continue,
            Quorum::Lacking => (
                format!("the {group} group has no leader"),
                if facts.witness.is_some() && facts.peer.is_none() {
                    "see show cluster whether the witness is silent: its vote is needed. If it is heard, it knows \
                     of more than is on this disk, and 'tandem request cluster survive' goes on with what is here"
                } else if facts.witness.as_ref().is_some_and(|witness| !witness.votes) {
                    "see show cluster for who is silent: as long as the witness has no vote, both nodes are needed"
                } else if facts.witness.is_some() {
                    "see show cluster for the members that are silent or have no vote yet: two votes of three are needed"
                } else {
                    // Whether there is a way on without the other one, and by which word, is known there.
                    "see show cluster for why and what to do: without a witness both nodes are needed"
                }
                .to_owned(),
            ),
        };
        failed.push(Failed {
            may_go: false,
            check: Check::Quorum,
            verdict: Verdict::NoQuorum,
            found,
            next_step,
        });
    }
}

fn heard(here: &NodeFacts, peer: &PeerFacts, failed: &mut Vec<Failed>) {
    if !peer.heard && peer.garbled {
        failed.push(Failed {
            may_go: false,
            check: Check::Peer,
            verdict: Verdict::Unprotected,
            found: format!(
                "datagrams arrive from node {}, and none is a heartbeat of this pair",
                peer.name
            ),
            next_step: "compare identity/heartbeat.key of both nodes: it is the same file on each; then the versions that they run. If \
                        the first redundancy-group is another one since one of them started, start that one again"
                .to_owned(),
        });
    } else if !peer.heard && peer.answers {
        failed.push(Failed {
            may_go: false,
            check: Check::Peer,
            verdict: Verdict::Unprotected,
            found: format!("node {} answers the cluster, and is silent on every HA link", peer.name),
            next_step: "'tandem show ha' there says what it waits for, such as a network device or its lost store; if it runs, see the \
                        HA links: node.toml of each node names the addresses of both"
                .to_owned(),
        });
    } else if !peer.heard {
        failed.push(Failed {
            may_go: false,
            check: Check::Peer,
            verdict: Verdict::Unprotected,
            found: format!("node {} is silent on every HA link", peer.name),
            next_step: format!(
                "see whether node {} runs, then the HA links: node.toml of each node names the addresses of both",
                peer.name
            ),
        });
    } else if peer.report.is_none() {
        failed.push(Failed {
            may_go: false,
            check: Check::Peer,
            verdict: Verdict::Degraded,
            found: format!(
                "node {} is heard, and has not said lately how it is",
                peer.name
            ),
            next_step: "it may have just started: wait some seconds. Else heartbeats pass and the members' connections do not: look for a filter for TCP at the addresses in \
                        node.toml, and for a certificate that has expired ('tandem cluster status', and the logs of both nodes)"
                .to_owned(),
        });
    }
    // Where it runs the committed one and this node does not, that is said of this node.
    if let Some(other) = peer.runs_other.filter(|other| *other != here.revision) {
        failed.push(Failed {
            may_go: false,
            check: Check::Configuration,
            verdict: Verdict::Degraded,
            found: format!("node {} runs configuration {other}", peer.name),
            next_step: "see 'tandem show ha' there for what keeps it from the committed one: the router does what its active \
                        node runs"
                .to_owned(),
        });
    }
}

fn links(facts: &PairFacts, failed: &mut Vec<Failed>) {
    // All of them silent is the peer's silence, which has been said.
    if !facts.links.iter().any(|link| link.up) {
        return;
    }
    let passes = facts.links.iter().any(|link| link.up && link.peer_hears_us);
    if passes {
        failed.extend(facts.groups.iter().filter_map(role::unheard));
    }
    if facts.lacks_fabric {
        failed.push(Failed {
            may_go: false,
            check: Check::HaLinks,
            verdict: Verdict::Degraded,
            found: "heartbeats pass and the fabric does not: redundancy-groups cannot work on different nodes".to_owned(),
            next_step: "let UDP pass between the nodes at the port above that of the HA links; if the groups have changed, start both \
                        nodes again, one after the other"
                .to_owned(),
        });
    }
    for link in &facts.links {
        let found = match (link.up, link.peer_hears_us) {
            (true, true) if link.loses_percent < LOSSY => continue,
            (true, true) => format!(
                "HA link {} loses {} of 100 heartbeats",
                link.name, link.loses_percent
            ),
            (false, _) => format!("nothing is heard on HA link {}", link.name),
            (true, false) => format!("the peer does not hear this node on HA link {}", link.name),
        };
        failed.push(Failed {
            may_go: false,
            check: Check::HaLinks,
            verdict: Verdict::Degraded,
            found,
            next_step: "see show ha links, then the cable, the addresses and the filters between"
                .to_owned(),
        });
    }
}

fn witness(facts: &PairFacts, failed: &mut Vec<Failed>) {
    let Some(witness) = &facts.witness else {
        return;
    };
    let (found, next_step) = match (witness.heard_ago, witness.too_far) {
        (Some(ago), Some(time)) if ago <= WITNESS_SILENT => (
            format!(
                "answers after {} ms, too late for an election",
                time.as_millis()
            ),
            "set rtt-ms in node.toml of every member to what it takes at worst, and restart one after the other",
        ),
        (Some(ago), None) if ago <= WITNESS_SILENT && witness.votes => match &witness.trouble {
            None => return,
            Some(why) => (
                format!("cannot take part: {why}"),
                "mend that on its machine",
            ),
        },
        (Some(ago), None) if ago <= WITNESS_SILENT => (
            "is heard and does not vote in both groups".to_owned(),
            "see show cluster for its places, and its log for why it is not taken in",
        ),
        (Some(ago), _) => (
            format!("has been silent for {} s", ago.as_secs()),
            "start it, or look at the way to it",
        ),
        (None, _) => (
            "has not been heard since this node's start".to_owned(),
            "start it, or look at the way to it",
        ),
    };
    failed.push(Failed {
        may_go: false,
        check: Check::Witness,
        verdict: Verdict::Degraded,
        found: match witness.name.as_str() {
            "witness" => format!("the witness {found}"),
            name => format!("witness {name} {found}"),
        },
        next_step: format!("{next_step}: without it the loss of a node costs the quorum"),
    });
}

/// Somebody was told that these are committed, and they do not run.
fn candidates(facts: &PairFacts, failed: &mut Vec<Failed>) {
    let names: Vec<_> = facts.candidates.iter().map(Name::as_str).collect();
    let [first, ..] = names.as_slice() else {
        return;
    };
    failed.push(Failed {
        may_go: false,
        check: Check::Candidates,
        verdict: Verdict::Degraded,
        found: format!(
            "committed while the nodes were apart, and not running: {}",
            names.join(", ")
        ),
        next_step: format!(
            "read it with 'tandem show config --candidate {first}', commit what is missing, then forget \
             it with 'tandem request cluster drop-candidate {first}'"
        ),
    });
}

fn untried(standby: &Untried) -> Failed {
    let Untried { name, days, never } = standby;
    Failed {
        may_go: false,
        check: Check::Drill,
        verdict: Verdict::Degraded,
        found: if *never {
            format!("node {name} has not had the role in the {days} days that are on record")
        } else {
            format!("node {name} had the role last {days} days ago")
        },
        next_step: "'tandem request ha drill' shows within ten seconds whether it can serve"
            .to_owned(),
    }
}

fn failed_drill((name, finding): &(String, String)) -> Failed {
    Failed {
        may_go: false,
        check: Check::Drill,
        verdict: Verdict::Degraded,
        found: format!("the last drill of node {name} has failed: {finding}"),
        next_step:
            "mend that, and let another drill pass, with traffic if there was some; 'tandem show ha history' has the reports"
                .to_owned(),
    }
}
