//! Validates device-interfaces of `type host`.

use super::view::{Device, Router, is_host};
use crate::findings::Findings;
use crate::schema::interface::{GATEWAY, LINUX_DEVICE_NAME, VLAN};

pub(super) fn check_host_interfaces(router: &Router<'_>, findings: &mut Findings) {
    for device in router.devices().filter(|it| is_host(it.block)) {
        check_device(device, findings);
    }
}

fn check_device(device: &Device<'_>, findings: &mut Findings) {
    if let Some(vrrp) = device.vrrp {
        let reason = "a host interface has no link to the other node";
        findings.error(vrrp.block_problem(reason, "remove vrrp"));
    }
    let name: String = device
        .block
        .get_if_valid(&LINUX_DEVICE_NAME)
        .unwrap_or_default();
    if name.starts_with("tandem-")
        || name.contains('%')
        || ["all", "default", "lo"].contains(&name.as_str())
    {
        findings.error(device.block.leaf_problem(
            &LINUX_DEVICE_NAME,
            "Tandem or Linux reserves this name",
            "use a name such as host0",
        ));
    }
    for interface in &device.interfaces {
        if interface.vlan.is_some_and(|vlan| vlan != 0) {
            let reason = "a host interface is untagged";
            findings.error(interface.block.leaf_problem(&VLAN, reason, "remove vlan"));
        }
        let addresses = interface.addresses.iter();
        for address in addresses.filter(|it| !it.block.has(&GATEWAY)) {
            let reason = "Linux needs an address in this subnet";
            let next_step = "set gateway to the address for Linux";
            findings.error(address.block.leaf_problem(&GATEWAY, reason, next_step));
        }
    }
}
