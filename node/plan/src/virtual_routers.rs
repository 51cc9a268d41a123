//! Compiles the virtual routers of a shared device: one per address family, for all its VLANs.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use config::valid::{Address, DeviceInterface, NetworkInterface, Vrrp};
use types::{MacAddr, VlanId};
use vrrp::{Family, MemberPlan, VirtualAddresses};

use super::forwarding::encapsulation_of;
use super::redundancy::{DevicesByInterface, vrrp_device_of};

/// Compiles the VRRP virtual routers of `device`. A device without any address gets an IPv4 one, which tracks its link.
/// So does a device with PPPoE, whose sessions use that MAC address.
pub(super) fn compile_for_device(
    device: &DeviceInterface,
    other_routers: Option<&[IpAddr]>,
    found: &DevicesByInterface,
) -> Vec<MemberPlan> {
    let [v4, v6] = [Family::V4, Family::V6]
        .map(|family| virtual_router_plan(device, family, other_routers, found));
    // A node counts its failed links by virtual router, so their number must not depend on a lease.
    let interfaces = || device.network_interfaces.iter();
    let leases_v6 = interfaces().any(|it| it.ipv6_client.is_some() && it.pppoe.is_none());
    let leases_both = leases_v6 && interfaces().any(NetworkInterface::leases_ipv4);
    let v6 = v6.filter(|it| !it.announced_addresses.is_empty() || leases_v6);
    let has_pppoe = device
        .network_interfaces
        .iter()
        .any(|it| it.pppoe.is_some());
    let v4 = v4.filter(|it| {
        !it.announced_addresses.is_empty() || has_pppoe || leases_both || v6.is_none()
    });
    v4.into_iter().chain(v6).collect()
}

fn virtual_router_plan(
    device: &DeviceInterface,
    family: Family,
    other_routers: Option<&[IpAddr]>,
    found: &DevicesByInterface,
) -> Option<MemberPlan> {
    let vrrp = device.vrrp?;
    let interfaces = device.network_interfaces.iter();
    let interface = device.vrrp_advertising_interface().or_else(|| {
        interfaces
            .clone()
            .min_by_key(|it| (it.pppoe.is_some(), it.vlan))
    })?;
    let is_of_family = |ip: &IpAddr| ip.is_ipv4() == (family == Family::V4);
    let (mut v4, mut v6) = (Vec::new(), Vec::from_iter(chosen_link_local(interface)));
    for address in ethernet_addresses(interface) {
        match address.interface.ip {
            IpAddr::V4(ip) => v4.push(ip),
            // The nodes learn a new prefix at different times, but must advertise the same addresses.
            IpAddr::V6(_) if address.origin == config::valid::Origin::Delegated => {}
            IpAddr::V6(ip) => v6.push(ip),
        }
    }
    let source = advertisement_source_v4(interface);
    let (can_advertise, mac, addresses) = match family {
        Family::V4 => (
            source.is_some(),
            device.virtual_mac_v4(),
            VirtualAddresses::V4 {
                source: source.unwrap_or(Ipv4Addr::UNSPECIFIED),
                addresses: v4,
            },
        ),
        Family::V6 => (
            !v6.is_empty() && interface.ipv6_client.is_none(),
            device.virtual_mac_v6(),
            VirtualAddresses::V6 { addresses: v6 },
        ),
    };
    let configured = interface.addresses.iter();
    let own = configured.filter_map(|it| it.interface.utility);
    let unicast_peers = device.unicast_peers.iter().copied();
    Some(MemberPlan {
        giid: interface.giid,
        device_interfaces: interfaces.map(|it| it.giid).collect(),
        device: device.linux_device_name.clone(),
        resolved_device: vrrp_device_of(interface, found),
        vrid: vrrp.vrid,
        mac,
        provider_macs: provider_macs(device),
        advertises: can_advertise && device.vrrp_advertising_interface().is_some(),
        announced_addresses: garp_and_na_addresses(device, vrrp, is_of_family),
        pppoe_sessions: match family {
            Family::V4 => pppoe_sessions(device),
            Family::V6 => Vec::new(),
        },
        max_announcement_interval: vrrp.max_garp_interval,
        local_addresses: own.filter(is_of_family).collect(),
        unicast_peers: unicast_peers.filter(is_of_family).collect(),
        other_routers: other_routers.map(<[_]>::to_vec),
        addresses,
    })
}

/// The only MAC address that the provider of `interface` sees, for both families and from both nodes. Many providers bind a
/// lease or a session to one. `None` unless the interface is a learned uplink with a virtual MAC address and no per-node address.
pub fn provider_mac(device: &DeviceInterface, interface: &NetworkInterface) -> Option<MacAddr> {
    let mut addresses = ethernet_addresses(interface).iter();
    let has_one =
        interface.is_leased_uplink() && addresses.all(|it| it.interface.utility.is_none());
    device.virtual_mac_v4().filter(|_| has_one)
}

/// The MAC address that the IPv6 neighbours of `interface` learn; `None` means the device's own.
pub fn virtual_mac_v6(device: &DeviceInterface, interface: &NetworkInterface) -> Option<MacAddr> {
    provider_mac(device, interface).or_else(|| device.virtual_mac_v6())
}

fn provider_macs(device: &DeviceInterface) -> Vec<(VlanId, MacAddr)> {
    let interfaces = device.network_interfaces.iter();
    interfaces
        .filter_map(|it| Some((it.vlan, provider_mac(device, it)?)))
        .collect()
}

/// The addresses that hosts resolve by ARP or Neighbor Discovery. A PPPoE interface has none.
fn ethernet_addresses(interface: &NetworkInterface) -> &[Address] {
    if interface.pppoe.is_some() {
        &[]
    } else {
        &interface.addresses
    }
}

/// The configured link-local address, or the one that an Ethernet provider resolves as the next hop of the delegated
/// prefix.
fn chosen_link_local(interface: &NetworkInterface) -> Option<Ipv6Addr> {
    let lease = interface
        .ipv6_lease
        .as_ref()
        .filter(|_| interface.pppoe.is_none());
    lease
        .map(|it| it.link_local)
        .or(interface.link_local_address)
}

fn pppoe_sessions(device: &DeviceInterface) -> Vec<(VlanId, wire::pppoe::Session)> {
    let session = |it: &NetworkInterface| Some((it.vlan, encapsulation_of(it).pppoe_session()?));
    device
        .network_interfaces
        .iter()
        .filter_map(session)
        .collect()
}

/// The VLANs and addresses that a takeover announces on `device`. Each VLAN's first address comes first, because that
/// frame moves the virtual MAC address in the switches.
fn garp_and_na_addresses(
    device: &DeviceInterface,
    vrrp: Vrrp,
    is_of_family: impl Fn(&IpAddr) -> bool,
) -> Vec<(VlanId, IpAddr)> {
    let mut ranked = Vec::new();
    for interface in &device.network_interfaces {
        let addresses = announced_addresses(interface, vrrp).into_iter();
        let addresses = addresses.filter(&is_of_family);
        ranked.extend(addresses.map(|ip| (interface.vlan, ip)).enumerate());
    }
    ranked.sort_unstable();
    ranked.into_iter().map(|(_, it)| it).collect()
}

/// The addresses that a takeover announces on `interface`.
fn announced_addresses(interface: &NetworkInterface, vrrp: Vrrp) -> Vec<IpAddr> {
    let addresses = ethernet_addresses(interface).iter();
    let mut all: Vec<_> = addresses.map(|it| it.interface.ip).collect();
    let has_v6 = interface.expects_delegated_address() || all.iter().any(IpAddr::is_ipv6);
    if let Some(link_local) = chosen_link_local(interface) {
        all.insert(0, link_local.into());
    } else if has_v6 && !all.iter().copied().any(super::is_link_local) {
        all.insert(0, vrrp::virtual_link_local(vrrp.vrid).into());
    }
    all
}

/// The source address of IPv4 VRRP advertisements on `interface`: this node's first unshared IPv4 address there.
pub fn advertisement_source_v4(interface: &NetworkInterface) -> Option<Ipv4Addr> {
    let mut addresses = interface.addresses.iter();
    addresses.find_map(|address| match address.interface.utility? {
        IpAddr::V4(ip) => Some(ip),
        IpAddr::V6(_) => None,
    })
}
