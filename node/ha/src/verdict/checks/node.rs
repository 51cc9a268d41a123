//! Health checks on the state that each node reports.

use core::time::Duration;

use super::{DISK_LOW_PERCENT, MAX_SESSION_AUDIT_AGE, format_duration};
use crate::readiness::MAX_READY_REPLICATION_LAG;
use crate::verdict::{
    Check, CheckFailure, NodeFacts, PeerFacts, Quorum, RestartReason, RoutingFault, Verdict,
};

/// The clock check fails at this offset between the nodes. Members exchange their time in whole seconds.
const MAX_CLOCK_OFFSET: Duration = Duration::from_secs(5);

pub(super) fn check_traffic_drops(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    if let Some(names) = &node.traffic.routes_without_next_hop {
        let found = format!("no live next hop for {names}");
        let advice = "check the uplink and its gateway with 'tandem show interfaces' and 'tandem show redundancy-groups'";
        failed.push(node.degraded_with_node_name(Check::NextHop, &found, advice));
    }
    if node.traffic.nat_ports_exhausted {
        let found = "new sessions are refused because the source NAT ports for their destination are exhausted";
        let advice = "find the source with 'tandem show sessions'; set max-sessions-per-host or a shorter timeout";
        failed.push(node.degraded_with_node_name(Check::NatPorts, found, advice));
    }
    if let Some(devices) = &node.traffic.devices_blocking_virtual_mac {
        let found =
            format!("frames to the virtual MAC address on {devices} do not reach the active node");
        let advice = "allow that address on the active node's switch port (VMware: forged transmits, and MAC learning or \
             promiscuous mode), or set 'vrrp use-physical-address true'";
        failed.push(node.degraded_with_node_name(Check::VirtualMac, &found, advice));
    }
    if node.traffic.session_table_full {
        let found = "new sessions are refused because the session table is full";
        let advice = "find the source with 'tandem show sessions'; raise max-sessions or set max-sessions-per-host";
        failed.push(node.degraded_with_node_name(Check::SessionTable, found, advice));
    }
}

pub(super) fn check_node(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    let down = node.interfaces_down.iter();
    for interface in down.filter(|it| !node.only_peer_gets_replies_on(it)) {
        let found = format!("interface {interface} is down");
        let advice = "check 'tandem show interfaces' on that node, then the cable and the switch";
        failed.push(node.degraded_with_node_name(Check::Interfaces, &found, advice));
    }
    for neighbor in &node.neighbors_lost {
        let found = format!(
            "tracked neighbour {neighbor} does not answer, has only just recovered, or has BFD down"
        );
        let advice = "check the neighbour, the switches on the path to it, and 'tandem show redundancy-groups' on both nodes";
        failed.push(node.degraded_with_node_name(Check::Neighbors, &found, advice));
    }
    for condition in &node.conditions_failed {
        let found = format!("tracked {condition} is down or has only just recovered");
        let advice = "see 'tandem show redundancy-groups' on that node for the priority penalty";
        failed.push(node.degraded_with_node_name(Check::Conditions, &found, advice));
    }
    for found in &node.address_conflicts {
        let advice = "find that MAC address in the switches' tables and readdress the host. If it is the gateway's \
             own MAC address, look for a second active router or a switching loop";
        failed.push(node.degraded_with_node_name(Check::Addresses, found, advice));
    }
    if node.has_waiting_candidates {
        let found = "configurations committed during a partition are waiting because the candidate list is full";
        let advice = "review the existing candidates and delete them with 'tandem request cluster drop-candidate NAME \
             …'; the waiting ones are then added automatically";
        failed.push(node.degraded_with_node_name(Check::Candidates, found, advice));
    }
    check_configuration(node, failed);
    check_routing(node, failed);
    check_replication(node, failed);
    check_session_drift(node, failed);
    check_storage(node, failed);
}

/// Reports routing faults. A broken stack or a missing neighbour allows a switchover, as waiting would not fix it.
fn check_routing(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    let is_broken = node.routing.iter().any(RoutingFault::is_frr_failure);
    for fault in &node.routing {
        let (found, next_step) = (fault.to_string(), fault.operator_advice());
        failed.push(if is_broken || matches!(fault, RoutingFault::Neighbor(_)) {
            node.degraded_on_this_node(Check::Routing, &found, next_step)
        } else {
            node.degraded_with_node_name(Check::Routing, &found, next_step)
        });
    }
}

/// Reports where `node` differs from its configuration: kernel addresses, devices, a pending restart or the revision.
fn check_configuration(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    for found in &node.kernel_addresses {
        let advice = "the kernel would also answer on that address and reset forwarded sessions: remove it with 'ip address delete' on that machine";
        failed.push(node.degraded_with_node_name(Check::Addresses, found, advice));
    }
    for found in &node.out_of_service {
        let found = format!("interface {found}");
        let advice = "fix the device; the interface then enters service automatically";
        failed.push(node.degraded_on_this_node(Check::Devices, &found, advice));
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
        let lacks = node.degraded_on_this_node(Check::Configuration, found, next_step);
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
        let found = format!("configuration {committed} is committed, {running} is running");
        let advice = "check that node's log for why the data plane rejected it, and commit a corrected configuration";
        failed.push(node.degraded_on_this_node(Check::Configuration, &found, advice));
    }
}

/// Reports Raft groups that have stopped on one of `nodes`. The verdict is less severe than `NoQuorum` while that group
/// still has a quorum on the other node.
pub(super) fn check_stopped_raft_groups(nodes: &[&NodeFacts], failed: &mut Vec<CheckFailure>) {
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
                    ..node.degraded_with_node_name(
                        Check::Groups,
                        &format!("the {group} group has stopped there: {why}"),
                        "fix the cause and restart the node; forwarding continues meanwhile",
                    )
                });
            }
        }
    }
}

/// Reports each interface for which the active node uses its peer's link while the peer has other links down. Neither
/// node could then carry all traffic alone.
pub(super) fn check_reliance_on_peer_links(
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
    if peer.clock_offset < MAX_CLOCK_OFFSET {
        return None;
    }
    let (local, remote) = (&here.name, &peer.name);
    let offset = format_duration(peer.clock_offset);
    let found = format!("the clocks of node {local} and node {remote} are {offset} apart");
    let advice = "correct the wrong clock (check 'timedatectl' on both nodes) and synchronize both with a time server";
    Some(CheckFailure {
        allows_switchover: true,
        ..CheckFailure::degraded(Check::Clocks, &found, advice)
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
        // One of the nodes is isolated. If it is the active one and the standby reaches hosts there, the role moves.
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
        let advice = "check the disk (SMART values, kernel log), then delete the damaged copy next to the store to \
             clear this check";
        failed.push(node.degraded_with_node_name(Check::Storage, &found, advice));
    }
    if let Some(why) = &node.storage.write_error {
        let advice = "check that the data directory's disk is writable and has free space; the node resumes automatically \
             and forwarding continues meanwhile";
        failed.push(node.degraded_with_node_name(Check::Storage, why, advice));
    } else if let Some(free) = node.storage.free_percent
        && free < DISK_LOW_PERCENT
    {
        let found = format!("{free} % of the data directory's disk is free");
        let advice = "free disk space before the control group stalls";
        failed.push(node.degraded_with_node_name(Check::Storage, &found, advice));
    }
}

fn check_replication(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    if node.lag > MAX_READY_REPLICATION_LAG {
        let found = format!("session replication is {} ms behind", node.lag.as_millis());
        let advice = "replication needs a quorum; if there is one, find the direction with 'tandem show ha drift', then check the load and the HA links";
        failed.push(node.degraded_with_node_name(Check::Replication, &found, advice));
    }
    if node.capacity > 0 && node.pending.saturating_mul(2) > node.capacity {
        let (pending, capacity) = (node.pending, node.capacity);
        let found = format!("{pending} session changes are queued (limit {capacity})");
        let advice = "forwarding continues, but new sessions may not be replicated: check the load and 'tandem show cluster'";
        failed.push(node.degraded_with_node_name(Check::Replication, &found, advice));
    }
    if node.republish_backlog > 0 {
        let backlog = node.republish_backlog;
        let found = format!(
            "{backlog} session changes remain to be republished: the state group was recreated"
        );
        let advice =
            "no action needed: this takes seconds unless the node or the HA links are overloaded";
        failed.push(node.degraded_with_node_name(Check::Replication, &found, advice));
    }
    if node.recently_refused > 0 {
        let refused = node.recently_refused;
        let found = format!("{refused} session changes were dropped in the last minute");
        let advice = "no action needed: they are republished when the queue has room; see 'tandem show ha drift'";
        failed.push(node.degraded_with_node_name(Check::Refusals, &found, advice));
    }
}

fn check_session_drift(node: &NodeFacts, failed: &mut Vec<CheckFailure>) {
    if node.shards_different > 0 {
        let shards = node.shards_different;
        let found = format!("{shards} shards differ from the committed session table");
        let advice = "no action needed while there is a quorum: they are repaired within seconds; see 'tandem show ha drift'";
        failed.push(node.degraded_with_node_name(Check::Drift, &found, advice));
    } else if node.verified_ago > Some(MAX_SESSION_AUDIT_AGE) {
        let found = "the session tables have not been verified for minutes";
        let advice = "check 'tandem show ha drift' and the load of the session processors";
        failed.push(node.degraded_with_node_name(Check::Drift, found, advice));
    }
}

impl NodeFacts {
    fn degraded_with_node_name(&self, check: Check, found: &str, next_step: &str) -> CheckFailure {
        CheckFailure::degraded(check, &format!("node {}: {found}", self.name), next_step)
    }

    /// Builds a `Degraded` check failure of this node. It allows a switchover if this node is active, because its peer
    /// may not have the fault.
    fn degraded_on_this_node(&self, check: Check, found: &str, next_step: &str) -> CheckFailure {
        CheckFailure {
            allows_switchover: self.active.is_some(),
            ..self.degraded_with_node_name(check, found, next_step)
        }
    }
}
