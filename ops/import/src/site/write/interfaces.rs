//! Writes the tenants, both nodes' interfaces, the tunnels and the DHCP servers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::nat::shared_in_place_of;
use crate::site::interface::Interface;
use crate::site::names::UniqueNames;
use crate::site::{DhcpServer, Site};
use crate::statement::{Statement, placeholder};

/// Gives each interface a tenant of its own name, by which service-routes select the ingress interface.
pub(super) fn write_tenants(site: &mut Site, authority: &mut Statement) {
    let forwarded = site
        .forwards
        .iter()
        .flat_map(|it| it.rule.matching.ingress.iter().flatten());
    let selected: BTreeSet<_> = forwarded
        .chain(site.uplink_groups.iter().flat_map(|it| &it.ingress))
        .collect();
    let ipsec = site.interface_names.allocate("ipsec");
    for interface in &mut site.interfaces {
        // The reverse path check accepts asymmetric routes over redundant tunnels only within one tenant.
        let is_shared = interface.has_setting("ipsec") && !selected.contains(&interface.name);
        let tenant = if is_shared { &ipsec } else { &interface.name };
        authority.add_block("tenant", &[tenant]);
        interface.settings.set("tenant", tenant);
    }
}

pub(super) fn write_interfaces(site: &mut Site, router: &mut Statement) {
    let mut servers = std::mem::take(&mut site.dhcp_servers);
    let mut devices: BTreeMap<&str, Vec<&Interface>> = BTreeMap::new();
    for interface in &site.interfaces {
        match &interface.device {
            Some((device, _)) => devices.entry(device).or_default().push(interface),
            None => {
                router.add_block("tunnel", &[&interface.name]).body =
                    settings_of(site, interface, &mut Vec::new()).body;
            }
        }
    }
    let advertising = address_for_advertisements(site);
    let mut free_vrids =
        (10..=u8::MAX).filter(|vrid| site.interfaces.iter().all(|it| it.vrid != Some(*vrid)));
    let mut names = UniqueNames::default();
    for (device, interfaces) in devices {
        let name = names.allocate(device);
        let block = device_block(router, "a", &name);
        write_device(site, device, &interfaces, block);
        // Tandem holds one election per device, in the lowest VLAN that has a utility address.
        let electing = interfaces
            .iter()
            .filter(|it| it.vrid.is_some())
            .min_by_key(|it| &it.device);
        let vrid = electing
            .and_then(|it| it.vrid)
            .or_else(|| free_vrids.next())
            .unwrap_or(1);
        enable_vrrp(block, vrid);
        for interface in &interfaces {
            device_block(router, "a", &name)
                .add_block("network-interface", &[&interface.name])
                .body = settings_of(site, interface, &mut servers).body;
            let is_electing = electing.is_some_and(|it| it.name == interface.name);
            if interface.vrid.is_some() && !is_electing {
                site.notes.changed(
                    &interface.origin,
                    &format!("{name} has one virtual router, with VRID {vrid}"),
                );
            }
            for address in interface
                .shared_addresses()
                .into_iter()
                .filter(|it| it.1.is_some() || Some(it.0) == advertising)
            {
                write_utility_addresses(
                    router,
                    (&name, interface),
                    address,
                    is_electing && interface.uses_unicast_vrrp,
                );
            }
        }
    }
    for server in servers {
        site.notes.dropped(
            &server.origin,
            "no imported interface has this DHCP subnet, or it has another server",
        );
    }
}

fn device_block<'a>(router: &'a mut Statement, node: &str, device: &str) -> &'a mut Statement {
    router
        .get_or_add_block("node", &[node])
        .get_or_add_block("device-interface", &[device])
}

/// If the source is a single machine, the address in whose subnet the nodes need their own ones for VRRP.
fn address_for_advertisements(site: &Site) -> Option<IpNet> {
    let ethernet = site.interfaces.iter().filter(|it| it.device.is_some());
    let all: Vec<_> = ethernet
        .flat_map(|interface| {
            interface
                .shared_addresses()
                .into_iter()
                .map(|it| (interface.is_uplink(), it))
        })
        .collect();
    let candidates = all
        .iter()
        .filter(|(_, (it, _))| it.addr().is_ipv4() && it.prefix_len() < 30);
    let (_, (best, _)) =
        candidates.min_by_key(|(is_uplink, (it, _))| (*is_uplink, it.prefix_len()))?;
    all.iter()
        .all(|(_, (_, own))| own.is_none())
        .then_some(*best)
}

fn write_utility_addresses(
    router: &mut Statement,
    (device, interface): (&str, &Interface),
    (shared, own): (IpNet, Option<IpAddr>),
    is_unicast: bool,
) {
    let peer = interface
        .peer_addresses
        .iter()
        .copied()
        .find(|it| shared.contains(it));
    let [a, b] = [("a", own), ("b", peer)].map(|(node, address)| {
        address.map_or_else(
            || {
                placeholder(&format!(
                    "the own address of node {node} in {}",
                    shared.trunc()
                ))
            },
            |it| it.to_string(),
        )
    });
    for (node, own, other) in [("a", &a, &b), ("b", &b, &a)] {
        let device = device_block(router, node, device);
        device
            .get_or_add_block("network-interface", &[&interface.name])
            .get_or_add_block("address", &[&shared.addr().to_string()])
            .set("utility-ip-address", own);
        if is_unicast && peer.is_some() {
            device
                .get_or_add_block("vrrp", &[])
                .add_block("unicast-peer", &[other]);
        }
    }
}

/// The body of a network-interface or tunnel. It takes its DHCP servers from `servers`.
fn settings_of(site: &Site, interface: &Interface, servers: &mut Vec<DhcpServer>) -> Statement {
    let mut settings = interface.settings.clone();
    if let Some((_, vlan @ 1..)) = interface.device {
        settings.set("vlan", &vlan.to_string());
    }
    for local in settings.find_all_mut("ipsec local-address") {
        if let Some(shared) = shared_in_place_of(site, local.first_arg()) {
            local.args = vec![placeholder(&format!(
                "a shared address such as {shared}, which the peer must then use"
            ))];
        }
    }
    let is_link_local = |it: IpNet| matches!(it.addr(), IpAddr::V4(ip) if ip.is_link_local());
    if interface.device.is_none() && interface.all_addresses().all(is_link_local) {
        settings.take("dns-forwarder");
    }
    // Static routes carry outbound traffic. The gateway is for the replies to translated inbound flows.
    let has_inbound_nat = !site.router.find_all("port-forward").is_empty()
        || site
            .interfaces
            .iter()
            .any(|it| it.has_setting("bidirectional-nat"));
    let mut gateways = if has_inbound_nat {
        interface.gateways.clone()
    } else {
        Vec::new()
    };
    for (address, _) in interface.shared_addresses() {
        let block = settings.add_block("address", &[&address.addr().to_string()]);
        block.set("prefix-length", &address.prefix_len().to_string());
        let is_usable = |it: &IpAddr| {
            address.contains(it)
                || it.is_ipv4() == address.addr().is_ipv4() && !interface.is_on_link(*it)
        };
        if let Some(gateway) = gateways.iter().copied().find(is_usable) {
            gateways.retain(|it| it.is_ipv4() != gateway.is_ipv4());
            block.set("gateway", &gateway.to_string());
            if !address.contains(&gateway) {
                block.set("gateway-on-link", "true");
            }
        }
        if let Some(server) = servers
            .extract_if(.., |it| address.contains(&it.subnet_address))
            .next()
        {
            block.add_block("host-service", &["dhcp-server"]).body = server.settings.body;
        }
    }
    settings
}

fn write_device(site: &Site, device: &str, interfaces: &[&Interface], block: &mut Statement) {
    let linux_name = if site.has_linux_devices {
        device.to_owned()
    } else {
        placeholder(&format!("the Linux device that replaces {device}"))
    };
    block.set("interface-name", &linux_name);
    if let Some(address) = interfaces.iter().find_map(|it| it.mac_address.as_ref()) {
        block.set("shared-phys-address", address);
    }
}

fn enable_vrrp(block: &mut Statement, vrid: u8) {
    let vrrp = block.add_block("vrrp", &[]);
    vrrp.set("enabled", "true");
    vrrp.set("vrid", &vrid.to_string());
}
