//! Converts the device-interfaces of an SSR router.

use crate::report::{NoteKind, Report};
use crate::statement::{Statement, placeholder};

pub(super) fn convert(router: &mut Statement, report: &mut Report) {
    for node in router.all_mut("node") {
        node.take_if("enabled", |it| it.arg() == "true");
        let links = node.take_if("device-interface", |device| {
            let interfaces = device.all("network-interface");
            !interfaces.is_empty() && interfaces.into_iter().all(is_ha_link)
        });
        report.dropped(&links, HA_LINK);
        let management = node.take_if("device-interface", |it| {
            it.value("forwarding") == Some("false")
        });
        report.dropped(
            &management,
            "the operating system configures devices that do not forward",
        );
        let is_disabled = !node.take_if("enabled", |it| it.arg() == "false").is_empty();
        for device in node.all_mut("device-interface") {
            if is_disabled {
                device.set("enabled", "false");
            }
            convert_device(device, report);
        }
    }
}

const HA_LINK: &str =
    "configure this link in the operating system, and pass it to 'tandem cluster init --ha-link'";

fn is_ha_link(interface: &Statement) -> bool {
    matches!(interface.value("type"), Some("fabric" | "shared"))
}

fn convert_device(device: &mut Statement, report: &mut Report) {
    report.dropped(&device.take_if("network-interface", is_ha_link), HA_LINK);
    let disabled = device.take_if("network-interface", Statement::is_disabled);
    report.dropped(&disabled, "it is disabled");
    if device.child("interface-name").is_none() {
        let name = match device.take_value("pci-address") {
            Some(address) => placeholder(&format!("the Linux device at pci-address {address}")),
            None if device.value("type") == Some("host") => device.arg().to_owned(),
            None => placeholder("the Linux device"),
        };
        device.set("interface-name", &name);
    }
    let mut elections = Vec::new();
    for interface in device.all_mut("network-interface") {
        for mut vrrp in interface.take_if("vrrp", |it| it.value("enabled") == Some("true")) {
            vrrp.set("vlan", interface.value("vlan").unwrap_or("0"));
            elections.push(vrrp);
        }
        convert_interface(interface, report);
    }
    for vrrp in elections {
        if super::redundancy::is_shared(device) {
            report.dropped(&[vrrp], "all VLANs of a device follow one election");
        } else {
            let message = "this election now moves all VLANs of the device";
            report.note(NoteKind::Changed, &vrrp, message);
            report.dropped(&device.take("vrrp"), "it is disabled");
            device.body.push(vrrp);
        }
    }
}

fn convert_interface(interface: &mut Statement, report: &mut Report) {
    interface.take_if("enabled", |it| it.arg() == "true");
    let removed = interface.take_if("global-id", |it| it.arg().parse::<u16>().is_err());
    report.dropped(&removed, "it has more than 16 bits, so Tandem derives one");
    for path in ["neighborhood port-range", "adjacency port-range"] {
        for range in interface.all_mut(path) {
            if let Some(start) = range.args.pop() {
                range.set_default("start-port", &start);
            }
        }
    }
    drop_host_services(interface, report);
    for address in interface.all_mut("address") {
        drop_host_services(address, report);
    }
}

fn drop_host_services(parent: &mut Statement, report: &mut Report) {
    let disabled = parent.take_if("host-service", Statement::is_disabled);
    report.dropped(&disabled, "it is disabled");
    let removed = parent.take_if("host-service", |it| {
        matches!(it.arg(), "netconf" | "snmp-server")
    });
    report.dropped(
        &removed,
        "Tandem has no such service, so the port stays closed",
    );
}
