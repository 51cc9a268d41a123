//! Checks that the forwarding devices and HA links are usable.

use std::net::IpAddr;

use serde::Deserialize;

use super::host::command_output;
use super::report::Check;
use super::site::MachineConfig;

/// A device in the output of `ip -json address`.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct IpLink {
    pub(super) ifname: String,
    pub(super) ifindex: u32,
    flags: Vec<String>,
    mtu: u32,
    #[serde(rename = "link_type")]
    kind: String,
    /// The bond or bridge that contains the device.
    master: Option<String>,
    /// The parent of a VLAN device.
    #[serde(rename = "link")]
    parent: Option<String>,
    addr_info: Vec<IpLinkAddress>,
}

#[derive(Clone, Deserialize)]
struct IpLinkAddress {
    local: IpAddr,
    prefixlen: u8,
    scope: String,
}

#[derive(Default)]
pub(super) struct Devices {
    /// The configured data-plane devices that exist on this machine.
    pub(super) data_plane_links: Vec<IpLink>,
    /// The VLAN parents and bond members of the data-plane devices. The node does not change their settings.
    pub(super) lower_links: Vec<IpLink>,
}

pub(super) async fn check_devices(site: &MachineConfig, check: &mut Check<'_>) -> Devices {
    let listing = command_output("ip", &["-json", "address", "show"]).await;
    let Some(links) = listing.and_then(|it| serde_json::from_str::<Vec<IpLink>>(&it).ok()) else {
        let fix = "install the package iproute2";
        check.warn("cannot list the devices with 'ip -json address'", fix);
        return Devices::default();
    };
    if site.data_plane_devices.is_empty() {
        check.skip("no forwarding device is configured; name them with --device");
    }
    let mut data_plane_links = Vec::new();
    for name in &site.data_plane_devices {
        if let Some(link) = links.iter().find(|it| it.ifname == *name) {
            check_link(link, check);
            data_plane_links.push(link.clone());
        } else {
            let fix = "use a name that 'ip link' lists, or create the device";
            check.error(format!("there is no device {name}"), fix);
        }
    }
    for link in &links {
        check_link_against_config(site, link, check);
    }
    for ha_link in site.bootstrap.iter().flat_map(|it| &it.ha_links) {
        let (name, address) = (&ha_link.name, ha_link.local.ip());
        let mut assigned = links.iter().flat_map(|it| &it.addr_info);
        let is_assigned = assigned.any(|it| it.local == address);
        if !(address.is_unspecified() || address.is_loopback() || is_assigned) {
            check.error(
                format!("no device has {address}, the address of HA link {name}"),
                "assign it in the system's network configuration, or correct node.toml",
            );
        }
    }
    let names: Vec<_> = site.data_plane_devices.iter().map(String::as_str).collect();
    let names = names.join(", ");
    check.ok_if_no_finding(format!("up, without kernel addresses: {names}"));
    Devices {
        lower_links: lower_devices(&data_plane_links, links),
        data_plane_links,
    }
}

fn check_link(link: &IpLink, check: &mut Check<'_>) {
    let name = &link.ifname;
    let has = |flag| link.flags.iter().any(|it| it == flag);
    if link.kind != "ether" {
        let found = format!("{name} is not an Ethernet device");
        check.error(found, "choose another device");
    } else if !has("UP") {
        check.error(format!("{name} is down"), format!("ip link set {name} up"));
    } else if !has("LOWER_UP") {
        let found = format!("{name} has no carrier");
        check.error(found, "check the cable and the switch port");
    }
    if let Some(master) = &link.master {
        check.error(
            format!("{name} is a member of {master}"),
            format!("configure {master} instead, or run 'ip link set {name} nomaster'"),
        );
    }
}

fn check_link_against_config(site: &MachineConfig, link: &IpLink, check: &mut Check<'_>) {
    let name = &link.ifname;
    let devices = || site.node.iter().flat_map(|it| &it.device_interfaces);
    for address in &link.addr_info {
        let (local, prefixlen) = (&address.local, address.prefixlen);
        let fix = format!("ip address del {local}/{prefixlen} dev {name}");
        let mut own = devices()
            .flat_map(|it| &it.network_interfaces)
            .flat_map(|it| &it.addresses);
        if own.any(|it| it.interface.ip == *local || it.interface.utility == Some(*local)) {
            let found = format!("the kernel has the router's address {local} on {name}");
            check.error(found, fix);
        } else if address.scope == "global" && site.data_plane_devices.contains(name) {
            check.warn(
                format!("{name} has the kernel address {local}, which is unreachable while the node runs"),
                format!("move its users to another device, then run '{fix}'"),
            );
        }
    }
    let networks = devices()
        .filter(|it| it.linux_device_name == *name)
        .flat_map(|it| &it.network_interfaces);
    // The PPPoE header and the PPP protocol field take 8 bytes (RFC 2516 §7).
    let largest = networks
        .map(|it| u32::from(it.mtu) + if it.pppoe.is_some() { 8 } else { 0 })
        .max();
    if let Some(mtu) = largest.filter(|it| *it > link.mtu) {
        check.warn(
            format!("{name} has MTU {}, below the configured {mtu}", link.mtu),
            format!("ip link set {name} mtu {mtu}"),
        );
    }
}

fn lower_devices(upper: &[IpLink], mut others: Vec<IpLink>) -> Vec<IpLink> {
    others.retain(|it| upper.iter().all(|upper| upper.ifindex != it.ifindex));
    let mut lower = Vec::new();
    while let Some(position) = others.iter().position(|it| {
        let mut known = upper.iter().chain(&lower);
        known.any(|above| {
            above.parent.as_ref() == Some(&it.ifname) || it.master.as_ref() == Some(&above.ifname)
        })
    }) {
        lower.push(others.remove(position));
    }
    lower
}
