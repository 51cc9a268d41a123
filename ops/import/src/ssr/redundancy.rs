//! Converts SSR's shared MAC addresses and per-node groups to VRRP and one redundancy-group.

use std::collections::{BTreeMap, BTreeSet};

use crate::report::{NoteKind, Report};
use crate::statement::{Statement, placeholder};

pub(super) fn convert(router: &mut Statement, report: &mut Report) {
    enable_vrrp(router, report);
    merge_groups(router, report);
    for node in router.all_mut("node") {
        require_utility_addresses(node);
    }
}

pub(super) fn is_shared(device: &Statement) -> bool {
    device.child("vrrp").and_then(|it| it.value("enabled")) == Some("true")
}

/// Gives the devices with one `shared-phys-address` an unused VRID.
fn enable_vrrp(router: &mut Statement, report: &mut Report) {
    let used = router.args_at("node device-interface vrrp vrid");
    let used: BTreeSet<u8> = used.flat_map(str::parse).collect();
    let mut unused = (1..=255).rev().filter(|it| !used.contains(it));
    let mut vrids = BTreeMap::new();
    for device in router.all_mut("node device-interface") {
        let mac = device.child("shared-phys-address");
        let Some(mac) = mac.filter(|_| !is_shared(device)) else {
            continue;
        };
        let vrid = vrids.entry(mac.arg().to_lowercase()).or_insert_with(|| {
            let vrid = unused
                .next()
                .map_or_else(|| placeholder("an unused VRID"), |it| it.to_string());
            let message = format!(
                "VRRP now moves this address; check that VRID {vrid} is unused on the link"
            );
            report.note(NoteKind::Changed, mac, &message);
            vrid
        });
        let vrrp = device.enter("vrrp", &[]);
        vrrp.set("enabled", "true");
        vrrp.set("vrid", vrid);
    }
}

/// SSR has a group per node, and fails back if their priorities (0 to 100) differ.
fn merge_groups(router: &mut Statement, report: &mut Report) {
    let mut priorities = BTreeMap::new();
    for mut group in router.take("redundancy-group") {
        let message = "merged into one group of all shared interfaces";
        report.note(NoteKind::Changed, &group, message);
        let priority = group
            .take_value("priority")
            .and_then(|it| it.parse::<u8>().ok());
        for member in group.take("member") {
            priorities.extend(priority.map(|it| (member.arg().to_owned(), it.saturating_add(100))));
        }
        group.take("name");
        report.dropped(&group.body, "its group was merged");
    }
    for node in router.all_mut("node") {
        if let Some(priority) = priorities.get(node.arg()) {
            for vrrp in node.all_mut("device-interface vrrp") {
                vrrp.set_default("priority", &priority.to_string());
            }
        }
    }
    let devices = router.all("node device-interface");
    if !devices.into_iter().any(is_shared) {
        return;
    }
    if priorities.values().min() == priorities.values().max() {
        report.note(NoteKind::Changed, router, "all shared interfaces fail over together, and fail back only with 'revert' or 'vrrp preempt'");
    } else {
        let name = router.arg().to_owned();
        router
            .add("redundancy-group", &[&name])
            .add("revert", &[])
            .set("policy", "when-ready");
    }
}

/// Asks for a source address for advertisements in each `vrrp vlan`, and at least once per node.
fn require_utility_addresses(node: &mut Statement) {
    let mut shared = node.all_mut("device-interface");
    shared.retain(|it| is_shared(it) && !it.is_disabled());
    for device in &mut shared {
        let vlan = device
            .child("vrrp")
            .and_then(|it| it.value("vlan"))
            .map(str::to_owned);
        for interface in device.all_mut("network-interface") {
            if vlan.as_deref() == interface.value("vlan").or(Some("0")) {
                require_one(interface.all_mut("address"));
            }
        }
    }
    let addresses = shared
        .into_iter()
        .flat_map(|it| it.all_mut("network-interface address"));
    require_one(addresses.collect());
}

/// Picks the largest subnet, which is the most likely to have spare addresses.
fn require_one(addresses: Vec<&mut Statement>) {
    if addresses
        .iter()
        .any(|it| it.child("utility-ip-address").is_some())
    {
        return;
    }
    let largest = addresses.into_iter().min_by_key(|it| {
        let length = it.value("prefix-length").unwrap_or_default();
        (length.parse::<u8>().ok(), it.arg().to_owned())
    });
    if let Some(address) = largest {
        address.set(
            "utility-ip-address",
            &placeholder("an unused address in this subnet, for this node only"),
        );
    }
}
