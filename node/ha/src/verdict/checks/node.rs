//! Health checks on the state that each node reports.

use core::time::Duration;

use super::{DISK_LOW_PERCENT, MAX_VERIFICATION_AGE, format_duration};
use crate::readiness::MAX_LAG;
use crate::verdict::{
    Check, CheckFailure, NodeFacts, PeerFacts, Quorum, RestartReason, RoutingFault, Verdict,
};

/// The clock check fails at this offset between the nodes. Members exchange their time in whole seconds.
const MAX_CLOCK_OFFSET: Duration = Duration::from_secs(5);

/// Reports the faults that currently make `node` drop traffic.
pub(super) fn check_traffic(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    if let Some(names) = &node.traffic.no_next_hop {
        failed.push(node.degraded_failure(
            Check::NextHop,
            &format!("no live next hop for {names}"),
            "check the uplink and its gateway with 'tandem show interfaces' and 'tandem show redundancy-groups'",
        ));
    }
    if node.traffic.nat_exhausted {
        failed.push(node.degraded_failure(
            Check::NatPorts,
            "new sessions are refused because the source NAT ports for their destination are exhausted",
            "find the source with 'tandem show sessions'; set max-sessions-per-host or a shorter timeout",
        ));
    }
    if let Some(devices) = &node.traffic.virtual_mac_blocked {
        failed.push(node.degraded_failure(Check::VirtualMac, &format!("frames to the virtual MAC address on {devices} do not reach the active node"),
"allow that address on the active node's switch port (VMware: forged transmits, and MAC learning or \
             promiscuous mode), or set 'vrrp use-physical-address true'"));
    }
    if node.traffic.table_full {
        failed.push(node.degraded_failure(
            Check::SessionTable,
            "new sessions are refused because the session table is full",
            "find the source with 'tandem show sessions'; raise max-sessions or set max-sessions-per-host",
        ));
    }
}

pub(super) fn check_node(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    let down = node.interfaces_down.iter();
    for interface in down.filter(|it| !node.is_isolated_on(it)) {
        failed.push(node.degraded_failure(
            Check::Interfaces,
            &format!("interface {interface} is down"),
            "check 'tandem show interfaces' on that node, then the cable and the switch",
        ));
    }
    for neighbor in &node.neighbors_lost {
        failed.push(node.degraded_failure(
            Check::Neighbors,
            &format!("tracked neighbour {neighbor} does not answer, has only just recovered, or has BFD down"),
            "check the neighbour, the switches on the path to it, and 'tandem show redundancy-groups' on both nodes",
        ));
    }
    for condition in &node.conditions_failed {
        failed.push(node.degraded_failure(
            Check::Conditions,
            &format!("tracked {condition} is down or has only just recovered"),
            "see 'tandem show redundancy-groups' on that node for the priority penalty",
        ));
    }
    for found in &node.address_conflicts {
        failed.push(node.degraded_failure(
            Check::Addresses,
            found,
            "find that MAC address in the switches' tables and readdress the host. If it is the gateway's \
             own MAC address, look for a second active router or a switching loop",
        ));
    }
    if node.has_waiting_candidates {
        failed.push(node.degraded_failure(
            Check::Candidates,
            "configurations committed during a partition are waiting because the candidate list is full",
            "review the existing candidates and delete them with 'tandem request cluster drop-candidate NAME \
             …'; the waiting ones are then added automatically",
        ));
    }
    check_configuration(node, failed);
    check_routing(node, failed);
    check_replication(node, failed);
    check_drift(node, failed);
    check_storage(node, failed);
}

/// Reports routing faults. A broken stack or a missing neighbour does not block a switchover, because waiting would not
/// fix it.
fn check_routing(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    let is_broken = node.routing.iter().any(RoutingFault::is_stack_failure);
    for fault in &node.routing {
        let (found, next_step) = (fault.to_string(), fault.next_step());
        failed.push(if is_broken || matches!(fault, RoutingFault::Neighbor(_)) {
            node.degraded_allowing_switchover(Check::Routing, &found, next_step)
        } else {
            node.degraded_failure(Check::Routing, &found, next_step)
        });
    }
}

/// Reports where `node` does not match its configuration: kernel addresses, unusable devices, a pending restart or an
/// old revision.
fn check_configuration(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    for found in &node.kernel_addresses {
        failed.push(node.degraded_failure(
            Check::Addresses,
            found,
            "the kernel would also answer on that address and reset forwarded sessions: remove it with 'ip address delete' on that machine",
        ));
    }
    for found in &node.out_of_service {
        failed.push(node.degraded_allowing_switchover(
            Check::Devices,
            &format!("interface {found}"),
            "fix the device; the interface then enters service automatically",
        ));
    }
    if let Some(outdated) = node.needs_restart {
        let (found, next_step) = match outdated {
            RestartReason::Settings => (
                "the redundancy-group has changed since it started; the old one still applies",
                "restart that node when convenient, the standby first",
            ),
            RestartReason::Groups => (
                "the redundancy-groups have changed since it started; the old groups still apply",
                "restart both nodes, one at a time: until then their groups do not match and none reverts automatically",
            ),
            RestartReason::Addresses => (
                "a shared interface or address family was added since it started and is not in service",
                "restart that node, the standby first",
            ),
        };
        let lacks = node.degraded_allowing_switchover(Check::Configuration, found, next_step);
        failed.push(CheckFailure {
            allows_switchover: match outdated {
                RestartReason::Settings => true,
                RestartReason::Addresses => lacks.allows_switchover,
                RestartReason::Groups => false,
            },
            ..lacks
        });
    }
    if node.revision != node.running {
        let (committed, running) = (node.revision, node.running);
        failed.push(node.degraded_allowing_switchover(
            Check::Configuration,
            &format!("configuration {committed} is committed, {running} is running"),
            "check that node's log for why the data plane rejected it, and commit a corrected configuration",
        ));
    }
}

/// Reports Raft groups that have stopped on one of `nodes`. The verdict is milder while the other node still has a
/// quorum.
pub(super) fn check_stopped_groups(nodes: &[&NodeFacts], failed: &mut Vec<CheckFailure>) {
    let control = nodes.iter().map(|node| &node.control);
    let state = nodes.iter().map(|node| &node.state);
    // A stopped state group is more severe, because it replicates the sessions.
    for (group, quorums, without) in [
        ("control", control.collect::<Vec<_>>(), Verdict::Degraded),
        ("state", state.collect(), Verdict::Unprotected),
    ] {
        let is_up = quorums.contains(&&Quorum::Ok);
        for (node, quorum) in nodes.iter().zip(quorums) {
            if let Quorum::Stopped { why } = quorum {
                failed.push(CheckFailure {
                    verdict: if is_up { without } else { Verdict::NoQuorum },
                    ..node.degraded_failure(
                        Check::Groups,
                        &format!("the {group} group has stopped there: {why}"),
                        "fix the cause and restart the node; forwarding continues meanwhile",
                    )
                });
            }
        }
    }
}

/// Reports links that the active node uses through its peer while the peer has other links down, so that both nodes are
/// needed.
pub(super) fn check_links_via_peer(
    [active, other]: [&NodeFacts; 2],
    failed: &mut Vec<CheckFailure>,
) {
    if active.active.is_none() || other.interfaces_down.is_empty() {
        return;
    }
    let lacks = active.interfaces_down.iter();
    for interface in lacks.filter(|name| !other.interfaces_down.contains(name)) {
        failed.push(CheckFailure::unprotected(
            Check::Interfaces,
            &format!(
                "node {} uses the link of node {} on {interface}: both nodes and an HA link between them are needed",
                active.name, other.name
            ),
            "repair the links that are down; see 'tandem show interfaces' on both nodes",
        ));
    }
}

/// Reports an offset between the nodes' wall clocks, on which certificates, tokens and histories depend.
pub(super) fn check_clocks(here: &NodeFacts, peer: &PeerFacts) -> Option<CheckFailure> {
    (peer.clock_offset >= MAX_CLOCK_OFFSET).then(|| CheckFailure {
        allows_switchover: true,
        alarm: None,
        check: Check::Clocks,
        verdict: Verdict::Degraded,
        found: format!(
            "the clocks of node {} and node {} are {} apart",
            here.name,
            peer.name,
            format_duration(peer.clock_offset)
        ),
        next_step:
            "correct the wrong clock (check 'timedatectl' on both nodes) and synchronize both with a time server"
                .to_owned(),
    })
}

/// Reports the interfaces on which the standby receives no advertisements from the active node.
pub(super) fn check_advertisements(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    for interface in &node.missing_adverts_on {
        let name = &node.name;
        let (detail, next_step) = if node.filtered_adverts_on.contains(interface) {
            (
                "although its own port works",
                "a filter or a switch blocks VRRP (IP protocol 112, to 224.0.0.18 and ff02::12), or the network \
                 is partitioned: check the switches between the nodes, and that the active node's port allows the \
                 virtual MAC address"
                    .to_owned(),
            )
        } else {
            (
                "and no host there has answered it so far",
                format!(
                    "check whether a filter or a switch blocks VRRP (IP protocol 112, to 224.0.0.18 and ff02::12). \
                     If hosts use that network and still none answers in half a minute, node {name} is isolated \
                     though its link is up: check its switch port"
                ),
            )
        };
        // One of the nodes is isolated. If it is the active one and the standby reaches hosts there, the role moves
        // automatically.
        let found = format!(
            "node {name}: the active node's advertisements do not arrive on {interface}, {detail}"
        );
        let next_step = next_step
            + ". An Intel i40e card drops them by source pruning, unless 'ethtool --set-priv-flags DEVICE \
                 disable-source-pruning on' is set";
        let failure = CheckFailure::unprotected(Check::Interfaces, &found, &next_step);
        failed.push(failure);
    }
}

fn check_storage(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    // The store was restored from the other members, but the disk may be failing.
    if let Some(newest) = node.storage.damaged.last() {
        let found = match node.storage.damaged.len() {
            1 => format!("its store was damaged and restored from the cluster: {newest}"),
            count => format!(
                "its store was damaged {count} times and restored from the cluster: {newest} was the last"
            ),
        };
        failed.push(node.degraded_failure(
            Check::Storage,
            &found,
            "check the disk (SMART values, kernel log), then delete the damaged copy next to the store to \
             clear this check",
        ));
    }
    if let Some(why) = &node.storage.write_error {
        failed.push(node.degraded_failure(
            Check::Storage,
            why,
            "check that the data directory's disk is writable and has free space; the node resumes automatically \
             and forwarding continues meanwhile",
        ));
    } else if let Some(free) = node.storage.free_percent
        && free < DISK_LOW_PERCENT
    {
        failed.push(node.degraded_failure(
            Check::Storage,
            &format!("{free} % of the data directory's disk is free"),
            "free disk space before the control group stalls",
        ));
    }
}

fn check_replication(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    if node.lag > MAX_LAG {
        failed.push(node.degraded_failure(
            Check::Replication,
            &format!("session replication is {} ms behind", node.lag.as_millis()),
            "replication needs a quorum; if there is one, find the direction with 'tandem show ha drift', then check the load and the HA links",
        ));
    }
    if node.capacity > 0 && node.pending.saturating_mul(2) > node.capacity {
        let (pending, capacity) = (node.pending, node.capacity);
        failed.push(node.degraded_failure(
            Check::Replication,
            &format!("{pending} session changes are queued (limit {capacity})"),
            "forwarding continues, but new sessions may not be replicated: check the load and 'tandem show cluster'",
        ));
    }
    if node.republish_backlog > 0 {
        let backlog = node.republish_backlog;
        failed.push(node.degraded_failure(
            Check::Replication,
            &format!(
                "{backlog} session changes remain to be republished: the state group was recreated"
            ),
            "no action needed: this takes seconds unless the node or the HA links are overloaded",
        ));
    }
    if node.recently_refused > 0 {
        let refused = node.recently_refused;
        failed.push(node.degraded_failure(
            Check::Refusals,
            &format!("{refused} session changes were dropped in the last minute"),
            "no action needed: they are republished when the queue has room; see 'tandem show ha drift'",
        ));
    }
}

fn check_drift(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    if node.shards_different > 0 {
        let shards = node.shards_different;
        failed.push(node.degraded_failure(
            Check::Drift,
            &format!("{shards} shards differ from the committed session table"),
            "no action needed while there is a quorum: they are repaired within seconds; see 'tandem show ha drift'",
        ));
    } else if node.verified_ago > Some(MAX_VERIFICATION_AGE) {
        failed.push(node.degraded_failure(
            Check::Drift,
            "the session tables have not been verified for minutes",
            "check 'tandem show ha drift' and the load of the session processors",
        ));
    }
}

impl NodeFacts {
    fn degraded_failure(&self, check: Check, found: &str, next_step: &str) -> CheckFailure {
        CheckFailure::degraded(check, &format!("node {}: {found}", self.name), next_step)
    }

    /// Builds a `Degraded` check failure of this node. It allows a switchover if this node is active, because its peer
    /// may not have the fault.
    fn degraded_allowing_switchover(
        &self,
        check: Check,
        found: &str,
        next_step: &str,
    ) -> CheckFailure {
        CheckFailure {
            allows_switchover: self.active.is_some(),
            ..self.degraded_failure(check, found, next_step)
        }
    }
}
