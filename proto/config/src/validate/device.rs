//! Validates device-interfaces: required settings, and unique names, VLAN tags and MAC addresses.

use std::collections::BTreeMap;

use types::MacAddr;

use super::view::{Device, Interface, Node, Router};
use crate::findings::Findings;
use crate::schema::authority::NAME;
use crate::schema::interface::{
    CUSTOM_VIRTUAL_MAC, LINUX_DEVICE_NAME, USE_PHYSICAL_MAC, VLAN, VRID,
};

pub(super) fn check_devices(router: &Router<'_>, findings: &mut Findings) {
    for node in &router.nodes {
        check_unique_names(node, findings);
        for device in &node.devices {
            check_device(device, findings);
        }
    }
}

fn check_device(device: &Device<'_>, findings: &mut Findings) {
    match (device.interfaces.as_slice(), device.vrrp) {
        ([], Some(vrrp)) => findings.error(vrrp.block_problem(
            "the port has no network-interface, so vrrp has no address to own",
            "add a network-interface with an address",
        )),
        ([], None) => findings.add_warning(device.block.block_problem(
            "it has no network-interface, so it carries nothing",
            "add a network-interface, or remove the port",
        )),
        _ => check_vlan_tags(device, findings),
    }
    match device.vrrp {
        Some(vrrp) if !vrrp.has(&VRID) => findings.error(vrrp.missing_leaf_problem(&VRID)),
        Some(vrrp) if vrrp.is_true(&USE_PHYSICAL_MAC) && device.block.has(&CUSTOM_VIRTUAL_MAC) => {
            let reason = "the port has a shared-phys-address, which would not be used";
            let next_step = "leave one of the two out";
            findings.error(vrrp.leaf_problem(&USE_PHYSICAL_MAC, reason, next_step));
        }
        None if device.block.has(&CUSTOM_VIRTUAL_MAC) => {
            findings.error(device.block.leaf_problem(
                &CUSTOM_VIRTUAL_MAC,
                "nothing decides which node has the virtual MAC",
                "set vrrp enabled true and a vrid, or leave the address out",
            ));
        }
        Some(_) | None => {}
    }
}

/// Checks that Linux devices and network-interface names are unique on a node. A repeated VRID requires cluster version
/// 16.
fn check_unique_names(node: &Node<'_>, findings: &mut Findings) {
    let mut linux: BTreeMap<&str, &str> = BTreeMap::new();
    let mut names: BTreeMap<&str, &str> = BTreeMap::new();
    for device in &node.devices {
        if let Some(word) = device.block.first_value(&LINUX_DEVICE_NAME)
            && let Some(first) = linux.insert(&word.text, device.name)
        {
            findings.error(device.block.leaf_problem(
                &LINUX_DEVICE_NAME,
                format!("device-interface {first} has this Linux device"),
                "name another device",
            ));
        }
        for interface in &device.interfaces {
            if let Some(first) = names.insert(interface.name, device.name) {
                let reason =
                    format!("device-interface {first} has a network-interface of this name");
                let next_step = "give each network-interface of a node a name of its own";
                findings.error(interface.block.leaf_problem(&NAME, reason, next_step));
            }
        }
    }
}

fn check_vlan_tags(device: &Device<'_>, findings: &mut Findings) {
    let mut seen: BTreeMap<u16, &Interface<'_>> = BTreeMap::new();
    for interface in &device.interfaces {
        let Some(vlan) = interface.vlan else { continue };
        if let Some(first) = seen.insert(vlan, interface) {
            let what = if vlan == 0 {
                "the port's untagged traffic"
            } else {
                "this tag"
            };
            findings.error(interface.block.leaf_problem(
                &VLAN,
                format!(
                    "network-interface {} has {what}{}",
                    first.name,
                    first.block.line_number_suffix(&VLAN)
                ),
                format!(
                    "choose another vlan, or put its addresses into {}",
                    first.name
                ),
            ));
        }
    }
}

/// Checks that each virtual MAC address belongs to only one shared interface in the authority.
pub(super) fn check_macs(routers: &[Router<'_>], findings: &mut Findings) {
    let mut seen: BTreeMap<MacAddr, &Device<'_>> = BTreeMap::new();
    for router in routers {
        for device in router.devices() {
            let Some(mac) = device.block.get_if_valid(&CUSTOM_VIRTUAL_MAC) else {
                continue;
            };
            let first = *seen.entry(mac).or_insert(device);
            let half = router.counterpart_device(device);
            if !first.is_same_device(device) && !half.is_some_and(|it| it.is_same_device(first)) {
                findings.error(device.block.leaf_problem(
                    &CUSTOM_VIRTUAL_MAC,
                    format!("{} has this MAC address", first.block.path),
                    "give each shared interface a MAC address of its own",
                ));
            }
        }
    }
}
