//! Compiles the links of this node's mDNS relay.

use std::collections::BTreeMap;
use std::net::IpAddr;

use config::valid::{NetworkInterface, Node, Router};
use forwarding::InterfacePlan;
use forwarding::model::plan::Topology;
use multicast::{Family, Link, MdnsLink};

/// Compiles the links of the mDNS relay: one for each configured interface and each IP family in which that interface
/// has an address.
pub fn compile(node: &Node, topology: &Topology) -> BTreeMap<Link, MdnsLink> {
    let mut links = BTreeMap::new();
    for network in relaying_interfaces(node) {
        let Some(interface) = topology.by_giid(network.giid) else {
            continue;
        };
        let addresses = interface.plan.addresses.iter().map(|it| it.ip);
        let is_link_local =
            |ip: &IpAddr| matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
        // The first address of a family is the source, and hosts expect a link-local one in IPv6.
        for ip in addresses.clone().filter(is_link_local).chain(addresses) {
            let link = links.entry((network.giid, Family::of(ip)));
            link.or_insert_with(|| MdnsLink {
                relay_groups: network.mdns_relay_groups.iter().cloned().collect(),
                source_addresses: (interface.source_mac_for_forwarding(ip), ip),
                mtu: interface.plan.mtu,
            });
        }
    }
    links
}

/// Makes those `interfaces` on which the relay runs receive the mDNS groups.
pub(super) fn join_mdns_multicast_groups(node: &Node, interfaces: &mut [InterfacePlan]) {
    let relaying: Vec<_> = relaying_interfaces(node).map(|it| it.giid).collect();
    let groups = [wire::mdns::GROUP_V4.into(), wire::mdns::GROUP_V6.into()];
    let macs = groups.map(|it| wire::mdns::multicast_group_addresses(it).0);
    for interface in interfaces
        .iter_mut()
        .filter(|it| relaying.contains(&it.giid))
    {
        interface.extra_multicast_macs.extend(macs);
    }
}

/// Makes the interfaces of each broadcast relay of `router` receive its multicast groups.
pub(super) fn join_relayed_groups(router: &Router, interfaces: &mut [InterfacePlan]) {
    for relay in &router.broadcast_relays {
        for interface in interfaces
            .iter_mut()
            .filter(|it| relay.interfaces.contains(&it.name))
        {
            interface.extra_multicast_macs.extend(
                relay
                    .groups
                    .iter()
                    .copied()
                    .map(types::MacAddr::multicast_v4),
            );
        }
    }
}

fn relaying_interfaces(node: &Node) -> impl Iterator<Item = &NetworkInterface> {
    super::network_interfaces(node).filter(|it| !it.mdns_relay_groups.is_empty())
}
