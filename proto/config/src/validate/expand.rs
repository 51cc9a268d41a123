//! Adds the settings that a configuration may omit. The stored configuration never contains them.
//!
//! Copies keep the positions of the original tokens, so errors name lines that the user wrote.

use std::collections::HashMap;

use super::{global_id, tunnel, view};
use crate::candidate::{Block, LocatedText};
use crate::findings::Findings;
use crate::schema::authority::AUTHORITY;
use crate::schema::interface::{
    DEVICE_INTERFACE, PER_NODE_IP_ADDRESS, UNICAST_PEER, VRRP, VRRP_ENABLED, VRRP_PRIORITY,
};
use crate::schema::node::{MIRROR, NODE, SESSION_PROCESSOR_LEAVES};
use crate::schema::redundancy::{MEMBER, REDUNDANCY_GROUP};
use crate::schema::router::ROUTER;
use crate::schema::routing::{NEXT_HOP_INTERFACE, ROUTING, STATIC_ROUTE};
use crate::schema::service_route::{NEXT_HOP, SERVICE_ROUTE};
use crate::schema::tunnel::TUNNEL;
use crate::schema::{Branch, Item, Leaf};
use crate::value::canonical_keys;

/// Maps the node and name of a shared interface on one node to the node and name of its counterpart on the other.
type CounterpartInterfaceMap = HashMap<Vec<LocatedText>, Vec<LocatedText>>;

/// Returns a copy of `config` with all derived settings added.
pub(super) fn with_derived_settings(config: &Block, findings: &mut Findings) -> Block {
    let mut config = config.clone();
    for authority in config.child_blocks_mut(&AUTHORITY) {
        super::host::add_reservations(authority, findings);
        super::forward_entry::add_services_and_routes(authority, findings);
    }
    let authorities = config.child_blocks_mut(&AUTHORITY);
    for router in authorities.flat_map(|it| it.child_blocks_mut(&ROUTER)) {
        let is_mirrored = copy_settings_between_nodes(router, findings);
        tunnel::add_tunnel_interfaces(router, findings);
        global_id::assign_global_ids(router);
        add_default_redundancy_group(router);
        let (devices, mut interfaces) = counterpart_interface_maps(&view::router_view(router));
        // Entering a block copies it, so routes without a next hop are skipped.
        let routes = router
            .blocks(&SERVICE_ROUTE)
            .filter(|it| it.block(&NEXT_HOP).is_some());
        for keys in routes.map(|it| it.key_values.clone()).collect::<Vec<_>>() {
            let route = router.child_or_insert(&SERVICE_ROUTE, &keys, None);
            copy_entries_for_peer_node(route, &NEXT_HOP, &interfaces, findings);
        }
        // Without `mirror`, a static route through one half of a port exists on that node only.
        if is_mirrored {
            for group in router.child_blocks_mut(&REDUNDANCY_GROUP) {
                copy_entries_for_peer_node(group, &MEMBER, &devices, findings);
            }
        } else {
            let is_tunnel = |name: &[LocatedText]| router.entry(&TUNNEL, name).is_some();
            interfaces.retain(|keys, _| keys.get(1..).is_some_and(is_tunnel));
        }
        let instances = router.child_blocks_mut(&ROUTING);
        for route in instances.flat_map(|it| it.child_blocks_mut(&STATIC_ROUTE)) {
            copy_entries_for_peer_node(route, &NEXT_HOP_INTERFACE, &interfaces, findings);
        }
    }
    config
}

/// Copies the shared settings into the node that has a `mirror` leaf, and returns whether there was such a node to
/// expand.
fn copy_settings_between_nodes(router: &mut Block, findings: &mut Findings) -> bool {
    let Some(written) = router.blocks(&NODE).find(|node| node.has(&MIRROR)).cloned() else {
        return false;
    };
    let name: Vec<LocatedText> = written.leaf_values(&MIRROR).cloned().collect();
    let Some(original) = router.entry(&NODE, &name).cloned() else {
        let names = router.blocks(&NODE).map(Block::key);
        let others = names.filter(|it| *it != written.key());
        findings.error(written.unknown_reference(&MIRROR, "node", others));
        return false;
    };
    if original.has(&MIRROR) {
        let reason = "that node is a mirror itself";
        let next_step = "configure one node in full, and name it on the other";
        findings.error(written.leaf_problem(&MIRROR, reason, next_step));
        return false;
    }
    let node = router.child_or_insert(&NODE, &written.key_values, None);
    findings.record_block_copy(&original, node);
    for leaf in SESSION_PROCESSOR_LEAVES {
        overlay_leaf(node, &original, leaf);
    }
    // The original goes in first: the order of entries matters, and must be the same on both nodes.
    node.remove_children(&DEVICE_INTERFACE);
    let devices = original.blocks(&DEVICE_INTERFACE);
    for device in devices.filter(|it| is_vrrp_or_host_device(it)) {
        let copy = node.child_or_insert(&DEVICE_INTERFACE, &device.key_values, device.at);
        overlay_block(copy, device, is_copied_between_nodes);
    }
    overlay_block(node, &written, |_| true);
    true
}

fn is_vrrp_or_host_device(device: &Block) -> bool {
    device.child_or_self(&VRRP).is_true(&VRRP_ENABLED) || view::is_host(device)
}

/// Whether a schema item is copied to a node that takes its settings from the other node with the `mirror` leaf.
/// Per-node (utility) addresses, the VRRP priority and unicast peers are not copied.
fn is_copied_between_nodes(item: &Item) -> bool {
    match *item {
        Item::Leaf(leaf) => ![&PER_NODE_IP_ADDRESS, &VRRP_PRIORITY]
            .into_iter()
            .any(|own| core::ptr::eq(own, leaf)),
        Item::Branch(branch) => !core::ptr::eq(branch, &raw const UNICAST_PEER),
    }
}

/// Writes the selected items of `source` over `target`, recursively.
pub(super) fn overlay_block(target: &mut Block, source: &Block, select: fn(&Item) -> bool) {
    for item in source.branch.items.iter().filter(|item| select(item)) {
        match *item {
            Item::Leaf(leaf) => overlay_leaf(target, source, leaf),
            Item::Branch(branch) => {
                // One address may be spelt in two ways.
                let existing: HashMap<_, _> = target
                    .blocks(branch)
                    .map(|it| (canonical_keys(it), it.key_values.clone()))
                    .collect();
                for entry in source.blocks(branch) {
                    let keys = existing
                        .get(&canonical_keys(entry))
                        .unwrap_or(&entry.key_values);
                    let copy = target.child_or_insert(branch, keys, entry.at);
                    overlay_block(copy, entry, select);
                }
            }
        }
    }
}

fn overlay_leaf(target: &mut Block, source: &Block, leaf: &'static Leaf) {
    if source.has(leaf) {
        target.remove_leaf_values(leaf, |_| true);
    }
    for word in source.leaf_values(leaf) {
        target.add_value(leaf, word.clone());
    }
}

/// Puts all shared devices into one redundancy-group, unless the configuration lists the members itself.
fn add_default_redundancy_group(router: &mut Block) {
    let groups: Vec<_> = router.blocks(&REDUNDANCY_GROUP).collect();
    let name = match groups.as_slice() {
        [] => router.key_values.clone(),
        [group] if group.block(&MEMBER).is_none() => group.key_values.clone(),
        _ => return,
    };
    let members: Vec<_> = view::router_view(router)
        .devices()
        .filter(|it| it.vrrp.is_some())
        .map(|it| (node_and_name_keys(it.node, it.name), it.block.at))
        .collect();
    for (member, at) in members {
        router
            .child_or_insert(&REDUNDANCY_GROUP, &name, at)
            .child_or_insert(&MEMBER, &member, at);
    }
}

fn node_and_name_keys(node: &str, name: &str) -> Vec<LocatedText> {
    vec![node.into(), name.into()]
}

/// Maps each shared device-interface, and each shared network-interface, to its counterpart on the other node.
fn counterpart_interface_maps(
    router: &view::Router<'_>,
) -> (CounterpartInterfaceMap, CounterpartInterfaceMap) {
    let devices = router.devices().filter_map(|it| {
        let other = router.counterpart_device(it)?;
        Some((
            node_and_name_keys(it.node, it.name),
            node_and_name_keys(other.node, other.name),
        ))
    });
    let interfaces = router.interfaces().filter_map(|it| {
        let other = router.counterpart_interface(it)?;
        Some((
            node_and_name_keys(it.node, it.name),
            node_and_name_keys(other.node, other.name),
        ))
    });
    (devices.collect(), interfaces.collect())
}

/// For each entry of `list` that names a shared interface on only one node, adds a copy for the other node. The copy
/// follows the original, so both nodes have the same order of preference.
fn copy_entries_for_peer_node(
    parent: &mut Block,
    list: &'static Branch,
    halves: &CounterpartInterfaceMap,
    findings: &mut Findings,
) {
    let missing: Vec<_> = parent
        .blocks(list)
        .filter_map(|entry| {
            let other = halves.get(&entry.key_values)?;
            let is_missing = parent.entry(list, other).is_none();
            is_missing.then(|| (entry.clone(), other))
        })
        .collect();
    for (entry, other) in missing {
        let copy = parent.child_or_insert(list, other, entry.at);
        overlay_block(copy, &entry, |_| true);
        findings.record_block_copy(&entry, copy);
        parent.move_entry(list, [other, &entry.key_values], |original| {
            original.map_or(0, |it| it + 1)
        });
    }
}
