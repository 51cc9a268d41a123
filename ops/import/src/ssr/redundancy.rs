//! Converts SSR's shared MAC addresses and per-node groups to VRRP and one redundancy-group.

use std::collections::{BTreeMap, BTreeSet};

use crate::report::{ImportNotes, NoteKind};
use crate::statement::{Statement, placeholder};

pub(super) fn convert_redundancy(router: &mut Statement, report: &mut ImportNotes) {
    enable_vrrp(router, report);
    merge_redundancy_groups(router, report);
    for node in router.find_all_mut("node") {
        add_vrrp_source_placeholders(node);
    }
}

pub(super) fn has_vrrp_enabled(device: &Statement) -> bool {
    let vrrp = device.child("vrrp");
    vrrp.and_then(|it| it.child_value("enabled")) == Some("true")
}

/// Enables VRRP on the devices that have a `shared-phys-address`, with one unused VRID per address.
fn enable_vrrp(router: &mut Statement, report: &mut ImportNotes) {
    let used = router.first_args_at_path("node device-interface vrrp vrid");
    let used: BTreeSet<u8> = used.flat_map(str::parse).collect();
    let mut unused = (1..=255).rev().filter(|it| !used.contains(it));
    let mut vrids = BTreeMap::new();
    for device in router.find_all_mut("node device-interface") {
        let mac = device.child("shared-phys-address");
        let Some(mac) = mac.filter(|_| !has_vrrp_enabled(device)) else {
            continue;
        };
        let entry = vrids.entry(mac.first_arg().to_lowercase());
        let vrid = entry.or_insert_with(|| {
            let vrid = unused.next().map(|it| it.to_string());
            let vrid = vrid.unwrap_or_else(|| placeholder("an unused VRID"));
            let message = format!(
                "VRRP now moves this address; check that VRID {vrid} is unused on the link"
            );
            report.add_note(NoteKind::Changed, mac, &message);
            vrid
        });
        let vrrp = device.get_or_add_block("vrrp", &[]);
        vrrp.set("enabled", "true");
        vrrp.set("vrid", vrid);
    }
}

/// Merges SSR's per-node redundancy groups into one. As in SSR, it fails back if their priorities (0 to 100) differ.
fn merge_redundancy_groups(router: &mut Statement, report: &mut ImportNotes) {
    let mut priorities = BTreeMap::new();
    for mut group in router.take("redundancy-group") {
        let message = "merged into one group of all shared interfaces";
        report.add_note(NoteKind::Changed, &group, message);
        let priority = group.take_value("priority");
        let priority = priority.and_then(|it| it.parse::<u8>().ok());
        for member in group.take("member") {
            priorities
                .extend(priority.map(|it| (member.first_arg().to_owned(), it.saturating_add(100))));
        }
        group.take("name");
        report.note_dropped(&group.body, "its group was merged");
    }
    for node in router.find_all_mut("node") {
        if let Some(priority) = priorities.get(node.first_arg()) {
            for vrrp in node.find_all_mut("device-interface vrrp") {
                vrrp.set_default("priority", &priority.to_string());
            }
        }
    }
    let devices = router.find_all("node device-interface");
    if !devices.into_iter().any(has_vrrp_enabled) {
        return;
    }
    if priorities.values().min() == priorities.values().max() {
        report.add_note(NoteKind::Changed, router, "all shared interfaces fail over together, and fail back only with 'revert' or 'vrrp preempt'");
    } else {
        let name = router.first_arg().to_owned();
        router
            .add_block("redundancy-group", &[&name])
            .add_block("revert", &[])
            .set("policy", "when-ready");
    }
}

/// Adds placeholders for the source addresses of VRRP advertisements: in each `vrrp vlan`, and at least one per node.
fn add_vrrp_source_placeholders(node: &mut Statement) {
    let mut shared = node.find_all_mut("device-interface");
    shared.retain(|it| has_vrrp_enabled(it) && !it.is_disabled());
    for device in &mut shared {
        let vlan = device
            .child("vrrp")
            .and_then(|it| it.child_value("vlan"))
            .map(str::to_owned);
        for interface in device.find_all_mut("network-interface") {
            if vlan.as_deref() == interface.child_value("vlan").or(Some("0")) {
                add_node_address_placeholder(interface.find_all_mut("address"));
            }
        }
    }
    let devices = shared.into_iter();
    let addresses = devices.flat_map(|it| it.find_all_mut("network-interface address"));
    add_node_address_placeholder(addresses.collect());
}

/// Adds a placeholder for the node's own address (`utility-ip-address`), unless one of `addresses` already has one. It
/// goes into the largest subnet, which most likely has spare addresses.
fn add_node_address_placeholder(addresses: Vec<&mut Statement>) {
    let has_own_ip = |it: &Statement| it.child("utility-ip-address").is_some();
    if addresses.iter().any(|it| has_own_ip(it)) {
        return;
    }
    let largest = addresses.into_iter().min_by_key(|it| {
        let length = it.child_value("prefix-length").unwrap_or_default();
        (length.parse::<u8>().ok(), it.first_arg().to_owned())
    });
    if let Some(address) = largest {
        let value = placeholder("an unused address in this subnet, for this node only");
        address.set("utility-ip-address", &value);
    }
}
