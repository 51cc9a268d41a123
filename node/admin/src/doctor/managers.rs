//! Finds other software that assigns addresses to the forwarding devices.

use super::devices::{Devices, IpLink};
use super::host::{command_output, directory_entries, find_field_value, read_or_empty};
use super::report::Check;

pub(super) async fn check_network_managers(devices: &Devices, check: &mut Check<'_>) {
    if devices.data_plane_links.is_empty() {
        return check.skip("no device to check");
    }
    for link in &devices.data_plane_links {
        check_network_manager(&link.ifname, check).await;
        check_networkd(link, check);
        check_ifupdown(&link.ifname, check);
    }
    check_conflicting_daemons(&devices.data_plane_links, check);
    check.ok_if_no_finding("none assigns addresses to the forwarding devices");
}

async fn check_network_manager(name: &str, check: &mut Check<'_>) {
    let arguments = ["-t", "-f", "GENERAL", "device", "show", name];
    let Some(device) = command_output("nmcli", &arguments).await else {
        return;
    };
    if find_field_value(&device, "GENERAL.STATE").is_none_or(|it| it.contains("unmanaged")) {
        return;
    }
    // A profile without IP configuration only brings the device up.
    let profile = find_field_value(&device, "GENERAL.CONNECTION").unwrap_or_default();
    let fields = "ipv4.method,ipv6.method";
    let arguments = ["-g", fields, "connection", "show", "id", profile];
    let methods = command_output("nmcli", &arguments).await;
    let assigns = |method: &str| !matches!(method, "disabled" | "ignore");
    if methods.is_none_or(|it| it.lines().any(assigns)) {
        check.warn(
            format!("NetworkManager may assign addresses to {name}"),
            format!("give {name} a profile with 'ipv4.method disabled ipv6.method disabled'"),
        );
    }
}

fn check_networkd(link: &IpLink, check: &mut Check<'_>) {
    let state = read_or_empty(format!("/run/systemd/netif/links/{}", link.ifindex));
    let Some(file) = find_field_value(&state, "NETWORK_FILE") else {
        return;
    };
    let drop_ins = find_field_value(&state, "NETWORK_FILE_DROP_INS").unwrap_or_default();
    let drop_ins = drop_ins.trim_matches('"').split(':');
    let files = [file].into_iter().chain(drop_ins);
    let texts: Vec<_> = files.map(read_or_empty).collect();
    let settings = texts.join("\n");
    let is_set = |name| {
        find_field_value(&settings, name)
            .is_some_and(|it| !matches!(it, "" | "no" | "false" | "off" | "0"))
    };
    if is_set("DHCP") || is_set("Address") {
        check.warn(
            format!("systemd-networkd assigns addresses to {} ({file})", link.ifname),
            "give the device a .network file with LinkLocalAddressing=no, and without DHCP= or Address=",
        );
    }
}

fn check_ifupdown(name: &str, check: &mut Check<'_>) {
    let included = directory_entries("/etc/network/interfaces.d");
    for file in included.chain(["/etc/network/interfaces".into()]) {
        for line in read_or_empty(&file).lines() {
            if let ["iface", device, family, method, ..] =
                line.split_whitespace().collect::<Vec<_>>()[..]
                && device == name
                && method != "manual"
            {
                check.warn(
                    format!("ifupdown assigns addresses to {name}"),
                    format!("write 'iface {name} {family} manual' in {}", file.display()),
                );
            }
        }
    }
}

/// Warns about DHCP and PPPoE clients on `links` and about VRRP daemons that run in this network namespace.
fn check_conflicting_daemons(links: &[IpLink], check: &mut Check<'_>) {
    let namespace = std::fs::read_link("/proc/self/ns/net").ok();
    let processes = directory_entries("/proc");
    for process in processes.filter(|it| it.join("ns/net").read_link().ok() == namespace) {
        match read_or_empty(process.join("comm")).as_str() {
            program @ ("keepalived" | "vrrpd" | "ucarp") => check.warn(
                format!("{program} is running and may claim the same addresses"),
                format!("stop and disable {program}, unless it serves only other devices"),
            ),
            program @ ("dhclient" | "dhcpcd" | "udhcpc" | "dhcp6c" | "odhcp6c" | "pppd"
            | "pppoe") => {
                let arguments = read_or_empty(process.join("cmdline"));
                let words = arguments
                    .split(['\0', ' '])
                    .map(|it| it.trim_start_matches("nic-"));
                for name in words.filter(|word| links.iter().any(|it| it.ifname == *word)) {
                    check.warn(
                        format!("{program} is running on {name}"),
                        "stop it, and use Tandem's own client if the interface needs DHCP or PPPoE",
                    );
                }
            }
            _ => {}
        }
    }
}
