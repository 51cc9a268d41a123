//! What each node says of itself.

use core::time::Duration;

use super::{DISK_LOW_PERCENT, VERIFICATION_HOLDS, in_words};
use crate::readiness::MAX_LAG;
use crate::verdict::{Check, Failed, NodeFacts, Outdated, PeerFacts, Quorum, RoutingLack, Verdict};

/// Wall clocks that differ by more are not both right; members tell theirs in whole seconds.
const CLOCKS_APART: Duration = Duration::from_secs(5);

/// Faults that drop traffic now.
pub(super) fn traffic(node: &NodeFacts, failed: &mut Vec<Failed>) {
    if let Some(names) = &node.traffic.no_next_hop {
        failed.push(node.lacks(
            Check::NextHop,
            &format!("no live next hop for {names}"),
            "check the uplink and its gateway with 'tandem show interfaces' and 'tandem show redundancy-groups'",
        ));
    }
    if node.traffic.nat_exhausted {
        failed.push(node.lacks(
            Check::NatPorts,
            "new sessions are refused because the source NAT ports for their destination are exhausted",
            "find the source with 'tandem show sessions'; set max-sessions-per-host or a shorter timeout",
        ));
    }
    if node.traffic.table_full {
        failed.push(node.lacks(
            Check::SessionTable,
            "new sessions are refused because the session table is full",
            "find the source with 'tandem show sessions'; raise max-sessions or set max-sessions-per-host",
        ));
    }
}

pub(super) fn each_node(node: &NodeFacts, failed: &mut Vec<Failed>) {
    for interface in &node.interfaces_down {
        failed.push(node.lacks(
            Check::Interfaces,
            &format!("interface {interface} is down"),
            "see show interfaces there, then the cable and the switch",
        ));
    }
    for neighbor in &node.neighbors_lost {
        failed.push(node.lacks(
            Check::Neighbors,
            &format!("tracked neighbour {neighbor} does not answer, not for long yet, or not by BFD"),
            "see whether it runs, then the switches on the way to it, and 'tandem show redundancy-groups' on both nodes",
        ));
    }
    for condition in &node.conditions_failed {
        failed.push(node.lacks(
            Check::Conditions,
            &format!("tracked {condition} is not in order, or not for long yet"),
            "'tandem show redundancy-groups' there says what that takes from its priority",
        ));
    }
    for found in &node.contested {
        failed.push(node.lacks(
            Check::Addresses,
            found,
            "the switches know at which port that MAC address is: give a host there another address. With the gateway's own MAC \
             address it is a second router that is active unheard, or a loop between switches",
        ));
    }
    if node.keeps_candidates {
        failed.push(node.lacks(
            Check::Candidates,
            "configurations that were committed while the nodes were apart wait, and there is no room for them",
            "read the candidates that there are, and drop them with 'tandem request cluster drop-candidate NAME …': the \
             others follow by themselves",
        ));
    }
    suits(node, failed);
    routing(node, failed);
    replication(node, failed);
    drift(node, failed);
    storage(node, failed);
}

/// A stack that cannot run will not converge either: that keeps the role nowhere. Nor does a neighbour that is missed.
fn routing(node: &NodeFacts, failed: &mut Vec<Failed>) {
    let is_broken = node.routing.iter().any(RoutingLack::is_a_breakdown);
    for lack in &node.routing {
        let (found, next_step) = (lack.to_string(), lack.next_step());
        failed.push(if is_broken || matches!(lack, RoutingLack::Neighbor(_)) {
            node.lacks_while_active(Check::Routing, &found, next_step)
        } else {
            node.lacks(Check::Routing, &found, next_step)
        });
    }
}

/// Whether it does what the configuration says.
fn suits(node: &NodeFacts, failed: &mut Vec<Failed>) {
    for found in &node.kernel_addresses {
        failed.push(node.lacks(
            Check::Addresses,
            found,
            "the kernel would answer there as well, and end sessions of others: 'ip address delete' it on that machine",
        ));
    }
    for found in &node.out_of_service {
        failed.push(node.lacks_while_active(
            Check::Devices,
            &format!("interface {found}"),
            "it comes into service by itself as soon as that is mended",
        ));
    }
    if let Some(outdated) = node.needs_start {
        let (found, next_step) = match outdated {
            Outdated::Settings => (
                "VRRP's timers, priorities or VRIDs have changed since it started, and the former ones count",
                "start that node again when it suits, the standby first. Where VRIDs have changed, only the HA links tell the nodes of \
                 each other until both have; an interface that is shared no more keeps its device until then",
            ),
            Outdated::Groups => (
                "the redundancy-groups have changed since it started, and the former ones count",
                "start both nodes again, one after the other: until then their groups do not match, and none goes back by itself",
            ),
            Outdated::Addresses => (
                "an interface is shared, or has addresses of a family, only since it started, and it does not serve them",
                "start that node again, the standby first",
            ),
        };
        let lacks = node.lacks_while_active(Check::Configuration, found, next_step);
        failed.push(Failed {
            may_go: match outdated {
                Outdated::Settings => true,
                Outdated::Addresses => lacks.may_go,
                Outdated::Groups => false,
            },
            ..lacks
        });
    }
    if node.revision != node.running {
        let (committed, running) = (node.revision, node.running);
        failed.push(node.lacks_while_active(
            Check::Configuration,
            &format!("configuration {committed} is committed, {running} is running"),
            "see the log there for why the data plane refused it, and commit a mended one",
        ));
    }
}

/// Groups that have ended on one of the `nodes`. As long as the other one has a quorum all goes on, with one member less.
pub(super) fn stopped(nodes: &[&NodeFacts], failed: &mut Vec<Failed>) {
    let control = nodes.iter().map(|node| &node.control);
    let state = nodes.iter().map(|node| &node.state);
    // Sessions are copied by the state group.
    for (group, quorums, without) in [
        ("control", control.collect::<Vec<_>>(), Verdict::Degraded),
        ("state", state.collect(), Verdict::Unprotected),
    ] {
        let goes_on = quorums.contains(&&Quorum::Ok);
        for (node, quorum) in nodes.iter().zip(quorums) {
            if let Quorum::Stopped { why } = quorum {
                failed.push(Failed {
                    verdict: if goes_on { without } else { Verdict::NoQuorum },
                    ..node.lacks(
                        Check::Groups,
                        &format!("the {group} group has stopped there: {why}"),
                        "mend that and restart the node; packets go on meanwhile",
                    )
                });
            }
        }
    }
}

/// Links that the active node lacks and uses on the other one, while that one lacks others itself.
pub(super) fn lent([active, other]: [&NodeFacts; 2], failed: &mut Vec<Failed>) {
    if active.active.is_none() || other.interfaces_down.is_empty() {
        return;
    }
    let lacks = active.interfaces_down.iter();
    for interface in lacks.filter(|name| !other.interfaces_down.contains(name)) {
        failed.push(Failed {
            may_go: false,
            check: Check::Interfaces,
            verdict: Verdict::Unprotected,
            found: format!(
                "node {} uses the link of node {} on {interface}: both nodes and an HA link between them are needed",
                active.name, other.name
            ),
            next_step: "mend the links that are down: 'tandem show interfaces' on both nodes names them".to_owned(),
        });
    }
}

/// Wall clocks that say different things: certificates, tokens and histories go by them.
pub(super) fn clocks(here: &NodeFacts, peer: &PeerFacts) -> Option<Failed> {
    (peer.apart >= CLOCKS_APART).then(|| Failed {
        may_go: true,
        check: Check::Clocks,
        verdict: Verdict::Degraded,
        found: format!(
            "the clocks of node {} and node {} are {} apart",
            here.name,
            peer.name,
            in_words(peer.apart)
        ),
        next_step:
            "set the one that is wrong ('timedatectl' on both), and let both follow a time server"
                .to_owned(),
    })
}

/// Interfaces on which the standby does not hear the active node.
pub(super) fn deaf(node: &NodeFacts, failed: &mut Vec<Failed>) {
    for interface in &node.interfaces_deaf {
        let name = &node.name;
        let (beside, next_step) = if node.interfaces_reached.contains(interface) {
            (
                "and hosts there answer",
                "a filter or a switch holds back VRRP (IP protocol 112, to 224.0.0.18 and ff02::12), or the network is in two parts: \
                 see the switches between the nodes. If it is the active node that is cut off, it gives the role away within seconds"
                    .to_owned(),
            )
        } else {
            (
                "and no host there has answered it so far",
                format!(
                    "see whether a filter or a switch holds back VRRP (IP protocol 112, to 224.0.0.18 and ff02::12). If hosts use that \
                     network and still none answers in half a minute, node {name} is cut off though its link is up: see its switch port"
                ),
            )
        };
        failed.push(Failed {
            may_go: false,
            check: Check::Interfaces,
            // One of the two is cut off. If it is the active one, and the other one hears hosts there, the role goes by itself.
            verdict: Verdict::Unprotected,
            found: format!(
                "node {name}: the active node's advertisements do not arrive on {interface}, {beside}"
            ),
            next_step: next_step
                + ". If one alone was started again after a commit that changed VRIDs or what is shared, start the other one as well",
        });
    }
}

fn storage(node: &NodeFacts, failed: &mut Vec<Failed>) {
    // It was repaired by the other members, and nobody knows what becomes of the disk.
    if let Some(newest) = node.storage.damaged.last() {
        let found = match node.storage.damaged.len() {
            1 => format!("its store was damaged, and the others restored it: {newest}"),
            count => format!(
                "its store was damaged {count} times, and the others restored it: {newest} was the last"
            ),
        };
        failed.push(node.lacks(
            Check::Storage,
            &found,
            "see whether the disk fails (its SMART values, the kernel's log); then delete what is beside the store, and \
             this is over",
        ));
    }
    if let Some(why) = &node.storage.lacks_room {
        failed.push(node.lacks(
            Check::Storage,
            why,
            "make room on the disk of the data directory, or see what is wrong with it: the node goes on by itself, \
             packets do meanwhile",
        ));
    } else if let Some(free) = node.storage.free_percent
        && free < DISK_LOW_PERCENT
    {
        failed.push(node.lacks(
            Check::Storage,
            &format!("{free} % of the data directory's disk is free"),
            "make room before the control group has to wait for it",
        ));
    }
}

fn replication(node: &NodeFacts, failed: &mut Vec<Failed>) {
    if node.lag > MAX_LAG {
        failed.push(node.lacks(
            Check::Replication,
            &format!("session changes are {} ms late", node.lag.as_millis()),
            "nothing is replicated without a quorum; with one, see show ha drift for the direction, then the load and the HA links",
        ));
    }
    if node.capacity > 0 && node.pending.saturating_mul(2) > node.capacity {
        let (pending, capacity) = (node.pending, node.capacity);
        failed.push(node.lacks(
            Check::Replication,
            &format!("{pending} session changes wait, {capacity} may"),
            "packets go on, new sessions may not be replicated: see the load and show cluster",
        ));
    }
    if node.untold > 0 {
        let untold = node.untold;
        failed.push(node.lacks(
            Check::Replication,
            &format!("{untold} session changes are still to be told again: the state group has begun anew"),
            "nothing to do: that takes seconds, unless the load or the HA links leave no room for it",
        ));
    }
    if node.refused_lately > 0 {
        let refused = node.refused_lately;
        failed.push(node.lacks(
            Check::Refusals,
            &format!("{refused} session changes were given up in the last minute"),
            "nothing to do: they are found and told again as soon as there is room; see show ha drift",
        ));
    }
}

fn drift(node: &NodeFacts, failed: &mut Vec<Failed>) {
    if node.shards_different > 0 {
        let shards = node.shards_different;
        failed.push(node.lacks(
            Check::Drift,
            &format!("{shards} shards hold other sessions than the cluster"),
            "nothing to do while there is a quorum: it is mended within seconds; see show ha drift",
        ));
    } else if node
        .verified_ago
        .is_some_and(|ago| ago > VERIFICATION_HOLDS)
    {
        failed.push(node.lacks(
            Check::Drift,
            "the session tables have not been verified for minutes",
            "see show ha drift and the load of the session processors",
        ));
    }
}

impl NodeFacts {
    fn lacks(&self, check: Check, found: &str, next_step: &str) -> Failed {
        Failed {
            may_go: false,
            check,
            verdict: Verdict::Degraded,
            found: format!("node {}: {found}", self.name),
            next_step: next_step.to_owned(),
        }
    }

    /// The same. If the active node lacks it, the other one may have it: the role can go there.
    fn lacks_while_active(&self, check: Check, found: &str, next_step: &str) -> Failed {
        Failed {
            may_go: self.active.is_some(),
            ..self.lacks(check, found, next_step)
        }
    }
}
