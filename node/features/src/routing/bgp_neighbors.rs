//! Finds the gateways of each BGP neighbour, by which the RIB recognizes its stale next hops.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use config::valid::Bgp;
use fib::{Fib, NextHop};
use routing::{BgpNeighborLocation, Gateway};
use types::MacAddr;

/// Locates the neighbours of `bgp` by the two tables of the FIB and the MAC addresses of the IPv6 hosts. Leaves out those
/// that have no session on this node, because they are neither multihop nor on one of its links.
pub(super) fn locate(
    bgp: &Bgp,
    [configured, dynamic]: &[Fib; 2],
    ipv6_hosts: &BTreeMap<Gateway, MacAddr>,
) -> Vec<BgpNeighborLocation> {
    let locations = bgp.neighbors.iter().filter_map(|neighbor| {
        let (address, is_multihop) = (neighbor.address, neighbor.multihop_ttl.is_some());
        let route = if is_multihop {
            configured.lookup_in_union(dynamic, address)
        } else {
            configured.lookup(address)
        };
        let hops = route.map_or(&[][..], |it| it.path.target().hops());
        let is_on_link = hops.iter().any(|it| it.gateway.is_none());
        (is_multihop || is_on_link).then(|| BgpNeighborLocation {
            address,
            is_indirect: is_multihop || neighbor.remote_as == bgp.local_as,
            gateways: gateways_towards(address, hops, ipv6_hosts),
        })
    });
    locations.collect()
}

/// The routers at the `hops` that lead to `address`. An IPv6 neighbour has its session on a global address but usually names its
/// link-local one as the next hop, and only the MAC address connects the two.
fn gateways_towards(
    address: IpAddr,
    hops: &[NextHop],
    ipv6_hosts: &BTreeMap<Gateway, MacAddr>,
) -> BTreeSet<Gateway> {
    let mut gateways = BTreeSet::new();
    for hop in hops {
        let (interface, address) = (hop.interface, hop.gateway.unwrap_or(address));
        let gateway = Gateway { interface, address };
        gateways.insert(gateway);
        if let Some(mac) = ipv6_hosts.get(&gateway) {
            let link_local = |last| Gateway {
                interface,
                address: [0xfe80, 0, 0, 0, last, last, last, last].into(),
            };
            let on_link = ipv6_hosts.range(link_local(0)..=link_local(u16::MAX));
            gateways.extend(on_link.filter(|(_, it)| *it == mac).map(|(it, _)| *it));
        }
    }
    gateways
}

#[cfg(test)]
mod tests {
    use fib::Target;
    use types::Giid;

    use super::*;

    #[test]
    fn neighbour_has_the_link_local_address_with_its_mac_or_the_gateway_that_leads_to_it() {
        let gateway = |interface, address: &str| Gateway {
            interface: Giid(interface),
            address: address.parse().unwrap(),
        };
        let hosts = [
            (gateway(2, "2001:db8:2::10"), 10),
            (gateway(2, "2001:db8:2::11"), 11),
            (gateway(2, "fe80::a"), 10),
            (gateway(2, "fe80::b"), 11),
            (gateway(3, "fe80::a"), 10),
        ];
        let hosts = hosts.map(|(it, last)| (it, MacAddr([2, 0, 0, 0, 0, last])));
        let of = |address: &str, via: Option<&str>| {
            let target = Target::single_hop(Giid(2), via.map(|it| it.parse().unwrap()));
            gateways_towards(address.parse().unwrap(), target.hops(), &hosts.into())
        };
        assert_eq!(
            of("2001:db8:2::10", None),
            [gateway(2, "2001:db8:2::10"), gateway(2, "fe80::a")].into()
        );
        assert_eq!(
            of("2001:db8:9::1", Some("2001:db8:2::11")),
            [gateway(2, "2001:db8:2::11"), gateway(2, "fe80::b")].into()
        );
        assert_eq!(
            of("203.0.113.10", None),
            [gateway(2, "203.0.113.10")].into()
        );
    }
}
