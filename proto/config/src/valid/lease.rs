//! Adds the IPv4 leases of DHCP and PPPoE clients to a router.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use ipnet::{IpNet, Ipv4Net};
use types::{Giid, InterfaceAddress};

use super::{
    Address, ForwardingMethod, NetworkInterface, NodeInterface, Router, ServiceRoute, StaticRoute,
    StaticRouteTarget,
};

/// The administrative distance of a route from a DHCP lease, which ranks below routes of BGP and OSPF.
pub(super) const LEASED_ROUTE_DISTANCE: u8 = 210;

/// The smallest MTU that a DHCP lease can set, which is also the minimum of the `mtu` setting. Some cable modems
/// wrongly offer an MTU of 576.
pub(super) const MIN_LEASED_MTU: u16 = 1_280;

/// Where an address or a static route comes from. In a [`Valid`](super::Valid), all are configured.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Origin {
    /// The configuration names it.
    #[default]
    Configured,
    /// The provider of an uplink has assigned it, by DHCP, PPP or a router advertisement.
    Leased,
    /// It follows from a delegated prefix.
    Delegated,
}

/// The classless static routes of a lease: the gateway of each prefix, or `None` if it is on the link.
pub type LeasedRoutes = BTreeMap<Ipv4Net, Option<Ipv4Addr>>;

/// The address and settings that a DHCP client has leased.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct LeasedAddress {
    /// The leased address and its prefix length.
    pub address: Ipv4Net,
    /// The default gateway from the lease, which may be outside the leased subnet.
    pub gateway: Option<Ipv4Addr>,
    /// The DNS resolvers from the lease.
    pub resolvers: Vec<Ipv4Addr>,
    /// The routes from the lease, other than the one through `gateway`.
    pub routes: LeasedRoutes,
    /// The interface MTU from the lease.
    pub mtu: Option<u16>,
    /// The identifier of the server that granted the lease.
    pub server: Option<Ipv4Addr>,
}

impl LeasedAddress {
    /// The addresses of the provider's gateways and DHCP server.
    fn provider_addresses(&self) -> BTreeSet<IpAddr> {
        let gateways = self.routes.values().copied().chain([self.gateway]);
        let all = gateways.chain([self.server]).flatten();
        let others = all.filter(|it| *it != self.address.addr());
        others.map(IpAddr::V4).collect()
    }
}

impl Router {
    /// Gives the DHCP and PPPoE clients their leased addresses, gateways, routes, MTUs and resolvers. A lease that
    /// overlaps another subnet of its node is left out, except for a PPPoE address from a routed block.
    pub(super) fn add_ipv4_leases(
        &mut self,
        leases: &BTreeMap<Giid, LeasedAddress>,
        learns_resolvers: bool,
    ) {
        let mut added = Vec::new();
        for (giid, lease) in leases {
            let via = self.add_leased_address(*giid, lease, learns_resolvers);
            if via.is_empty() {
                continue;
            }
            self.add_lease_to_adjacencies(lease, &via);
            if learns_resolvers {
                self.add_upstream_resolvers(lease.resolvers.iter().copied().map(IpAddr::V4));
            }
            added.push((*giid, lease, via));
        }
        // Each lease is checked against the addresses of all leases, and against the routes of none.
        let permitted: Vec<_> = added
            .iter()
            .map(|(giid, lease, _)| self.permitted_leased_routes(*giid, lease))
            .collect();
        for ((_, lease, via), permitted) in added.iter().zip(permitted) {
            self.add_leased_routes(lease, via, permitted);
        }
    }

    /// The network-interfaces of all nodes.
    pub fn all_interfaces(&self) -> impl Iterator<Item = &NetworkInterface> {
        self.nodes
            .iter()
            .flat_map(|node| &node.device_interfaces)
            .flat_map(|device| &device.network_interfaces)
    }

    /// Appends those of `resolvers` that the router does not have yet.
    pub(super) fn add_upstream_resolvers(&mut self, resolvers: impl IntoIterator<Item = IpAddr>) {
        for resolver in resolvers {
            if !self.upstream_dns_servers.contains(&resolver) {
                self.upstream_dns_servers.push(resolver);
            }
        }
    }

    /// Whether `interface` has source NAT and an IPv4 address, as an uplink does, but no static route or service-route
    /// gateway uses it. Always false if a routing protocol is configured.
    pub fn has_source_nat_but_no_route(&self, interface: &NetworkInterface) -> bool {
        let is_here = |via: &NodeInterface| via.giid == interface.giid;
        let is_static_route_here = |route: &StaticRoute| match &route.target {
            StaticRouteTarget::Gateway { via, .. } | StaticRouteTarget::OnLink(via) => {
                via.iter().any(is_here)
            }
            StaticRouteTarget::Recursive(_) => true,
            StaticRouteTarget::Blackhole => false,
        };
        let has_gateway_here = |route: &ServiceRoute| match &route.forwarding_method {
            ForwardingMethod::NextHops(hops) => {
                let mut with_gateway = hops.iter().filter(|it| it.gateway_v4.is_some());
                with_gateway.any(|it| is_here(&it.via))
            }
            ForwardingMethod::LearnedRoutes | ForwardingMethod::Peers(_) => false,
        };
        let statics = self.static_routes.iter();
        let mut statics = statics.filter(|it| it.prefix.addr().is_ipv4());
        let mut addresses = interface.addresses.iter();
        interface.source_nat
            && !self.is_tunnel(interface.giid)
            && self.protocols.is_none()
            && addresses.any(|it| it.interface.ip.is_ipv4())
            && !statics.any(is_static_route_here)
            && !self.service_routes.iter().any(has_gateway_here)
    }

    /// Every gateway of an address, a service-route or a static route, with the interface on whose link it is.
    pub fn gateways_by_interface(&self) -> BTreeSet<(Giid, IpAddr)> {
        let mut all = BTreeSet::new();
        for interface in self.all_interfaces() {
            let gateways = interface.addresses.iter().filter_map(|it| it.gateway);
            all.extend(gateways.map(|it| (interface.giid, it)));
        }
        for route in &self.service_routes {
            if let ForwardingMethod::NextHops(hops) = &route.forwarding_method {
                for hop in hops {
                    all.extend(hop.gateway_v4.map(|it| (hop.via.giid, IpAddr::V4(it))));
                    all.extend(hop.gateway_v6.map(|it| (hop.via.giid, IpAddr::V6(it))));
                }
            }
        }
        for route in &self.static_routes {
            if let StaticRouteTarget::Gateway { gateway, via } = &route.target {
                all.extend(via.iter().map(|it| (it.giid, *gateway)));
            }
        }
        all
    }

    /// The routes of `lease` that the interface `giid` may use. A provider must not divert the traffic for another
    /// interface's subnet, gateway or DHCP server, or for a static route other than a default route. Nor may it name a
    /// gateway in such a subnet.
    fn permitted_leased_routes(&self, giid: Giid, lease: &LeasedAddress) -> LeasedRoutes {
        let others = || self.all_interfaces().filter(|it| it.giid != giid);
        let addresses = others().flat_map(|it| &it.addresses);
        let subnets: Vec<_> = addresses.filter_map(|it| it.interface.subnet()).collect();
        let gateways = self.gateways_by_interface().into_iter();
        let gateways = gateways.filter(|it| it.0 != giid).map(|it| it.1);
        let providers = others().flat_map(|it| it.dhcp_provider_addresses.iter().copied());
        // Two uplinks to one provider can have the same gateway.
        let own = lease.provider_addresses();
        let hosts = gateways.chain(providers).filter(|it| !own.contains(it));
        let statics = self.static_routes.iter().map(|it| it.prefix);
        let mut reserved: Vec<_> = statics.filter(|it| it.prefix_len() > 0).collect();
        reserved.extend(hosts.map(IpNet::from).chain(subnets.iter().copied()));
        let uses_routes = self
            .all_interfaces()
            .any(|it| it.giid == giid && it.dhcp_client.uses_classless_routes);
        let is_in_other_subnet = |ip| subnets.iter().any(|it| it.contains(&IpAddr::V4(ip)));
        let mut routes = lease.routes.clone();
        routes.retain(|prefix, gateway| {
            (uses_routes || prefix.prefix_len() == 0)
                && !reserved.iter().any(|it| it.contains(&IpNet::V4(*prefix)))
                && !gateway.is_some_and(is_in_other_subnet)
        });
        routes
    }

    /// Whether a static IPv4 default route drops its traffic, or passes it to the node's Linux, as for a tunnel.
    fn has_blackhole_or_linux_default_route(&self) -> bool {
        let devices = || self.nodes.iter().flat_map(|it| &it.device_interfaces);
        let is_host_interface = |via: &NodeInterface| {
            let hosts = devices().filter(|it| it.host_veth_name.is_some());
            let mut interfaces = hosts.flat_map(|it| &it.network_interfaces);
            interfaces.any(|it| it.giid == via.giid)
        };
        let routes = self.static_routes.iter();
        let mut defaults = routes.filter(|it| {
            it.prefix == IpNet::V4(Ipv4Net::default()) && it.distance < LEASED_ROUTE_DISTANCE
        });
        defaults.any(|route| match &route.target {
            StaticRouteTarget::Gateway { via, .. } | StaticRouteTarget::OnLink(via) => {
                via.iter().any(is_host_interface)
            }
            StaticRouteTarget::Blackhole => true,
            StaticRouteTarget::Recursive(_) => false,
        })
    }

    /// Adds the leased address to the DHCP client interface `giid` on each node, and returns the interfaces that got
    /// it.
    fn add_leased_address(
        &mut self,
        giid: Giid,
        lease: &LeasedAddress,
        learns_resolvers: bool,
    ) -> Vec<NodeInterface> {
        let (net, mut via) = (IpNet::V4(lease.address), Vec::new());
        let may_overlap = self.may_use_address_of_routed_block(giid, lease.address.addr());
        for node in &mut self.nodes {
            let devices = node.device_interfaces.iter_mut();
            let interfaces: Vec<_> = devices.flat_map(|it| &mut it.network_interfaces).collect();
            let addresses = interfaces.iter().flat_map(|it| &it.addresses);
            let mut subnets = addresses.filter_map(|it| it.interface.subnet());
            if !may_overlap && subnets.any(|it| it.contains(&net) || net.contains(&it)) {
                continue;
            }
            let interfaces = interfaces.into_iter();
            for interface in interfaces.filter(|it| it.giid == giid && it.leases_ipv4()) {
                interface.addresses.push(Address {
                    interface: InterfaceAddress {
                        ip: net.addr(),
                        prefix_len: net.prefix_len(),
                        utility: None,
                    },
                    gateway: lease.gateway.map(IpAddr::V4),
                    origin: Origin::Leased,
                });
                interface.dhcp_provider_addresses = lease.provider_addresses();
                let mtu = lease.mtu.filter(|it| *it >= MIN_LEASED_MTU);
                if let Some(mtu) = mtu.filter(|_| interface.dhcp_client.uses_leased_mtu) {
                    interface.mtu = interface.mtu.min(mtu);
                }
                if learns_resolvers {
                    // A provider must not attract the queries for a configured domain to its uplink.
                    let resolvers = lease.resolvers.iter().copied().map(IpAddr::V4);
                    let resolvers = resolvers.filter(|it| !self.dns.is_domain_server(*it));
                    interface.dns_servers_from_dhcp = resolvers.collect();
                }
                via.push(NodeInterface {
                    node: node.name.clone(),
                    interface: interface.name.clone(),
                    giid,
                });
            }
        }
        via
    }

    /// Makes the leased address the local waypoint of the IPv4 adjacencies on the interfaces `via`.
    fn add_lease_to_adjacencies(&mut self, lease: &LeasedAddress, via: &[NodeInterface]) {
        let adjacencies = self.adjacencies.iter_mut();
        for adjacency in
            adjacencies.filter(|it| it.local == Ipv4Addr::UNSPECIFIED && via.contains(&it.via))
        {
            adjacency.local = lease.address.addr().into();
            adjacency.gateway = lease.gateway.map(IpAddr::V4);
        }
    }

    /// Adds the gateway of `lease` and its permitted `routes` on the interfaces `via`.
    fn add_leased_routes(
        &mut self,
        lease: &LeasedAddress,
        via: &[NodeInterface],
        mut routes: LeasedRoutes,
    ) {
        for route in &mut self.service_routes {
            if let ForwardingMethod::NextHops(hops) = &mut route.forwarding_method {
                let hops = hops.iter_mut();
                for hop in hops.filter(|it| it.gateway_v4.is_none() && via.contains(&it.via)) {
                    hop.gateway_v4 = lease.gateway;
                    hop.leased_routes.clone_from(&routes);
                }
            }
        }
        if self.has_blackhole_or_linux_default_route() {
            routes.retain(|prefix, _| prefix.prefix_len() == 0);
        }
        routes.extend(lease.gateway.map(|it| (Ipv4Net::default(), Some(it))));
        for (prefix, gateway) in routes {
            let via = via.to_vec();
            self.static_routes.push(StaticRoute {
                prefix: prefix.into(),
                distance: LEASED_ROUTE_DISTANCE,
                target: match gateway.map(IpAddr::V4) {
                    Some(gateway) => StaticRouteTarget::Gateway { gateway, via },
                    None => StaticRouteTarget::OnLink(via),
                },
                is_gateway_tracked: false,
                origin: Origin::Leased,
            });
        }
    }
}
