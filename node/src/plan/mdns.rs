//! Compiles the links of this node's mDNS relay.

use std::collections::BTreeMap;
use std::net::IpAddr;

use config::valid::{NetworkInterface, Node};
use forwarding::InterfacePlan;
use forwarding::model::plan::Topology;
use multicast::{Family, Link, MdnsLink};

/// The links of the relay: each configured interface, in the families of which it has an address.
pub(crate) fn compile(node: &Node, topology: &Topology) -> BTreeMap<Link, MdnsLink> {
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
                groups: network.mdns_groups.iter().cloned().collect(),
                source: (interface.forwarding_mac(ip), ip),
                mtu: interface.plan.mtu,
            });
        }
    }
    links
}

/// Makes `interface` receive the mDNS groups, if the relay runs on it.
pub(super) fn join_groups(node: &Node, interface: &mut InterfacePlan) {
    if relaying_interfaces(node).any(|it| it.giid == interface.giid) {
        let groups = [wire::mdns::GROUP_V4.into(), wire::mdns::GROUP_V6.into()];
        let macs = groups.map(|it| wire::mdns::group(it).0);
        interface.group_macs.extend(macs);
    }
}

fn relaying_interfaces(node: &Node) -> impl Iterator<Item = &NetworkInterface> {
    super::network_interfaces(node).filter(|it| !it.mdns_groups.is_empty())
}
