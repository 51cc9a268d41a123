//! Adds the addresses, router and resolvers of an IPv6 uplink to a router.

use std::net::{IpAddr, Ipv6Addr};

use ipnet::{IpNet, Ipv6Net};
use types::{Giid, InterfaceAddress};

use super::lease::{LEASED_ROUTE_DISTANCE, MIN_LEASED_MTU};
use super::{
    Address, ForwardingMethod, Ipv6Lease, NetworkInterface, NodeInterface, Origin, Router,
    StaticRoute, StaticRouteTarget,
};

impl Ipv6Lease {
    /// The uplink's global addresses. If the provider assigned none, the uplink takes one from the last /64 of the
    /// delegated prefix (RFC 7084 WAA-7), for the router's own traffic.
    pub fn uplink_addresses(&self) -> Vec<Ipv6Net> {
        let Some(prefix) = self.prefix.filter(|_| self.addresses.is_empty()) else {
            return self.addresses.clone();
        };
        let interface_id_mask = u128::from(u64::MAX);
        let subnet = prefix.broadcast().to_bits() & !interface_id_mask;
        let interface_id = self.link_local.to_bits() & interface_id_mask;
        vec![Ipv6Addr::from_bits(subnet | interface_id).into()]
    }
}

impl NetworkInterface {
    fn set_ipv6_lease(&mut self, lease: &Ipv6Lease, addresses: &[Ipv6Net]) {
        self.addresses.extend(addresses.iter().map(|it| Address {
            interface: InterfaceAddress {
                ip: it.addr().into(),
                prefix_len: it.prefix_len(),
                utility: None,
            },
            gateway: lease.router.map(IpAddr::V6),
            origin: Origin::Leased,
        }));
        if let Some(mtu) = lease.mtu.filter(|it| *it >= MIN_LEASED_MTU) {
            self.mtu = self.mtu.min(mtu);
        }
        self.ipv6_lease = Some(lease.clone());
    }
}

impl Router {
    /// Gives the IPv6 client `giid` its lease on each node. Addresses and resolvers in a subnet of another interface
    /// are left out.
    pub(super) fn add_ipv6_lease(&mut self, giid: Giid, lease: &Ipv6Lease, learns_resolvers: bool) {
        let mut addresses = lease.uplink_addresses();
        addresses.retain(|it| !self.overlaps_connected_subnet(IpNet::V6(*it)));
        let is_at_provider = |ip: &&Ipv6Addr| {
            !ip.is_unicast_link_local()
                && lease.prefix.is_none_or(|it| !it.contains(*ip))
                && addresses.iter().all(|it| it.addr() != **ip)
                && !self.is_in_connected_subnet(IpAddr::V6(**ip))
        };
        let resolvers = lease.resolvers.iter().filter(is_at_provider);
        let resolvers = resolvers.filter(|_| learns_resolvers && !addresses.is_empty());
        let resolvers: Vec<_> = resolvers.copied().map(IpAddr::V6).collect();
        let mut via = Vec::new();
        for node in &mut self.nodes {
            let devices = node.device_interfaces.iter_mut();
            let interfaces = devices.flat_map(|it| &mut it.network_interfaces);
            for interface in interfaces.filter(|it| it.giid == giid && it.ipv6_client.is_some()) {
                interface.set_ipv6_lease(lease, &addresses);
                // A provider must not attract the queries for a configured domain to its uplink.
                let general = resolvers
                    .iter()
                    .filter(|it| !self.dns.is_domain_server(**it));
                interface.dns_servers_from_dhcp.extend(general);
                via.push(NodeInterface {
                    node: node.name.clone(),
                    interface: interface.name.clone(),
                    giid,
                });
            }
        }
        let Some(address) = addresses.first().filter(|_| !via.is_empty()) else {
            return;
        };
        self.add_upstream_resolvers(resolvers);
        for adjacency in &mut self.adjacencies {
            if adjacency.local == Ipv6Addr::UNSPECIFIED && via.contains(&adjacency.via) {
                adjacency.local = address.addr().into();
                adjacency.gateway = lease.router.map(IpAddr::V6);
            }
        }
        if let Some(gateway) = lease.router {
            self.add_ipv6_default_router(gateway, via);
        }
    }

    fn overlaps_connected_subnet(&self, prefix: IpNet) -> bool {
        let addresses = self.all_interfaces().flat_map(|it| &it.addresses);
        let mut subnets = addresses.filter_map(|it| it.interface.subnet());
        subnets.any(|it| it.contains(&prefix) || prefix.contains(&it))
    }

    /// Makes `gateway` the IPv6 gateway of the next hops on the interfaces `via`, and adds a default route through it.
    fn add_ipv6_default_router(&mut self, gateway: Ipv6Addr, via: Vec<NodeInterface>) {
        for route in &mut self.service_routes {
            if let ForwardingMethod::NextHops(hops) = &mut route.forwarding_method {
                for hop in hops.iter_mut().filter(|it| via.contains(&it.via)) {
                    hop.gateway_v6.get_or_insert(gateway);
                }
            }
        }
        self.static_routes.push(StaticRoute {
            prefix: Ipv6Net::default().into(),
            distance: LEASED_ROUTE_DISTANCE,
            target: StaticRouteTarget::Gateway {
                gateway: gateway.into(),
                via,
            },
            is_gateway_tracked: false,
            origin: Origin::Leased,
        });
    }
}
