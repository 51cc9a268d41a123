//! Validates redundancy-groups: both halves of each interface are members, with consistent settings.

use types::MAX_REDUNDANCY_GROUPS;

use super::view::{Device, Router};
use super::{revert, tracking};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::Leaf;
use crate::schema::interface::{
    ADVERTISEMENT_INTERVAL, PREEMPT, USE_UPTIME_TIEBREAKER, VRRP_PRIORITY,
};
use crate::schema::redundancy::{
    MEMBER, MEMBER_DEVICE, MEMBER_NODE, REDUNDANCY_GROUP, REVERT_SETTINGS,
};
use crate::value::has_same_value;

pub(super) fn check_groups(router: &Router<'_>, findings: &mut Findings) {
    let groups: Vec<&Block> = router.block.blocks(&REDUNDANCY_GROUP).collect();
    check_rules_for_several_groups(router, &groups, findings);
    let mut grouped: Vec<&Device<'_>> = Vec::new();
    for group in groups {
        let members = resolve_members(router, group, findings);
        check_device_in_one_group(&members, &grouped, findings);
        check_group_covers_both_nodes(router, group, &members, findings);
        check_same_vrrp_settings(&members, findings);
        check_vrrp_source_address(group, &members, findings);
        let devices = members.iter().map(|(_, device)| *device);
        let listed: Vec<_> = devices.clone().collect();
        tracking::check_tracked_objects(router, group, &listed, findings);
        if let Some(block) = group.block(&REVERT_SETTINGS) {
            revert::check_revert_policy(block, devices.clone(), findings);
        }
        grouped.extend(devices);
    }
    for device in router.devices() {
        let in_group = grouped.iter().any(|it| it.is_same_device(device));
        if let Some(vrrp) = device.vrrp
            && !in_group
        {
            findings.error(vrrp.block_problem(
                "this shared interface is in no redundancy-group",
                format!(
                    "add member {} {} to a redundancy-group",
                    device.node, device.name
                ),
            ));
        }
    }
}

/// Checks the extra rules for a router with several redundancy-groups: at most `MAX_REDUNDANCY_GROUPS` groups, two
/// nodes, and
/// VRRP on every port that has an interface. The groups may be active on different nodes, so the node that owns a
/// session needs every interface on which the session's packets may arrive.
fn check_rules_for_several_groups(router: &Router<'_>, groups: &[&Block], findings: &mut Findings) {
    let Some(second) = groups.get(1) else {
        return;
    };
    for group in groups.iter().skip(MAX_REDUNDANCY_GROUPS) {
        let reason = format!("a router has {MAX_REDUNDANCY_GROUPS} redundancy-groups at most");
        let next_step = "put its members into another group: two are enough to use both nodes";
        findings.error(group.block_problem(reason, next_step));
    }
    if router.nodes.len() < 2 {
        let reason = "a router of one node has one redundancy-group";
        let next_step = "put its members into the first group, or add the other node";
        findings.error(second.block_problem(reason, next_step));
    }
    let unshared = router.devices().filter(|device| device.vrrp.is_none());
    for device in unshared.filter(|device| device.interfaces.iter().any(|it| !it.is_tunnel)) {
        findings.error(device.block.block_problem(
            "it is not shared, and with several redundancy-groups every interface has to be in one",
            "enable vrrp on it and its other half and make them members, or keep to one group",
        ));
    }
}

/// Checks that at least one member of a redundancy-group has a source address for VRRP advertisements; members without
/// one follow that member's election.
fn check_vrrp_source_address(
    group: &Block,
    members: &[(&Block, &Device<'_>)],
    findings: &mut Findings,
) {
    let mut devices = members.iter().map(|(_, device)| device);
    if !members.is_empty() && devices.all(|it| it.vrrp_advertising_interface().is_none()) {
        findings.error(group.block_problem(
            "no member has a source address for VRRP advertisements",
            "give one shared address, such as the LAN's, a utility-ip-address on each node",
        ));
    }
}

fn check_device_in_one_group(
    members: &[(&Block, &Device<'_>)],
    grouped: &[&Device<'_>],
    findings: &mut Findings,
) {
    for (member, device) in members {
        if grouped.iter().any(|it| it.is_same_device(device)) {
            let reason = "it is a member of another redundancy-group already";
            let next_step = "remove it from one of the two";
            findings.error(member.block_problem(reason, next_step));
        }
    }
}

/// Resolves the group's `member` entries to shared devices, each with its entry. Reports the invalid ones.
fn resolve_members<'r, 'a>(
    router: &'r Router<'a>,
    group: &'a Block,
    findings: &mut Findings,
) -> Vec<(&'a Block, &'r Device<'a>)> {
    let mut members = Vec::new();
    for member in group.blocks(&MEMBER) {
        match resolve_device_reference(router, member, (&MEMBER_NODE, &MEMBER_DEVICE)) {
            Ok(device) if device.vrrp.is_some() => members.push((member, device)),
            Ok(device) => findings.error(member.leaf_problem(
                &MEMBER_DEVICE,
                format!("vrrp is not enabled on {}, so it cannot move", device.name),
                "enable vrrp on it, or remove the member",
            )),
            Err(problem) => findings.error(problem),
        }
    }
    if group.block(&MEMBER).is_none() {
        let reason = "it has no member";
        let next_step = "add member with a node and a device-interface, or remove the group";
        findings.error(group.block_problem(reason, next_step));
    }
    members
}

pub(super) fn resolve_device_reference<'r, 'a>(
    router: &'r Router<'a>,
    block: &Block,
    (node, device): (&'static Leaf, &'static Leaf),
) -> Result<&'r Device<'a>, crate::Problem> {
    let node = router.resolve_node_reference(block, node)?;
    let name = block.first_value(device);
    name.and_then(|name| node.device(&name.text))
        .ok_or_else(|| {
            let known = node.devices.iter().map(|device| device.name);
            block.unknown_reference(device, "device-interface that is enabled", known)
        })
}

/// Checks that each member's counterpart on the other node is also in the group.
fn check_group_covers_both_nodes(
    router: &Router<'_>,
    group: &Block,
    members: &[(&Block, &Device<'_>)],
    findings: &mut Findings,
) {
    for (member, device) in members {
        let Some(half) = router.counterpart_device(device) else {
            continue; // Reported with the pair, or the only node.
        };
        if !members.iter().any(|(_, it)| it.is_same_device(half)) {
            let reason = format!(
                "its other half, {} {}, is not in the group",
                half.node, half.name
            );
            let next_step = format!("add member {} {} to {}", half.node, half.name, group.key());
            findings.error(member.block_problem(reason, next_step));
        }
    }
}

/// Checks that a node's members have the same VRRP election settings, so that they fail over together.
fn check_same_vrrp_settings(members: &[(&Block, &Device<'_>)], findings: &mut Findings) {
    for (index, (_, device)) in members.iter().enumerate() {
        let earlier = members.get(..index).unwrap_or_default();
        let on_node = earlier.iter().find(|(_, other)| other.node == device.node);
        if let Some((_, other)) = on_node {
            check_same_vrrp_value(&VRRP_PRIORITY, other, device, findings);
            check_same_vrrp_value(&PREEMPT, other, device, findings);
            check_same_vrrp_value(&USE_UPTIME_TIEBREAKER, other, device, findings);
            warn_if_vrrp_intervals_differ(other, device, findings);
        }
    }
}

/// Warns if two members of a redundancy-group have different advertisement intervals. This is not an error, because
/// earlier releases accepted it and ignored one value.
fn warn_if_vrrp_intervals_differ(first: &Device<'_>, device: &Device<'_>, findings: &mut Findings) {
    if let (Some(first_vrrp), Some(vrrp)) = (first.vrrp, device.vrrp)
        && !has_same_value(first_vrrp, vrrp, &ADVERTISEMENT_INTERVAL)
        && (vrrp.has(&ADVERTISEMENT_INTERVAL) || device.vrrp_advertising_interface().is_some())
    {
        findings.add_warning(vrrp.leaf_problem(
            &ADVERTISEMENT_INTERVAL,
            format!(
                "{} of the same group and node has a different value, which applies to both",
                first.name
            ),
            "type the same advertisement-interval for all members of a node",
        ));
    }
}

fn check_same_vrrp_value(
    leaf: &'static Leaf,
    first: &Device<'_>,
    device: &Device<'_>,
    findings: &mut Findings,
) {
    if let (Some(first_vrrp), Some(vrrp)) = (first.vrrp, device.vrrp)
        && !has_same_value(first_vrrp, vrrp, leaf)
    {
        let reason = format!(
            "{} of the same group and node has a different value",
            first.name
        );
        let next_step = format!("type the same {} for all members of a node", leaf.name);
        findings.error(vrrp.leaf_problem(leaf, reason, next_step));
    }
}
