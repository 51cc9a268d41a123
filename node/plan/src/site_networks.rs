//! Compiles the input of the egress rule: a router's uplinks, its private destinations and its peers' clients.

mod private;

use std::collections::{BTreeMap, BTreeSet};

use config::valid::{
    ForwardingMethod, NetworkInterface, NextHop, Origin, Router, Service, ServiceRoute,
    StaticRoute, StaticRouteTarget, Valid,
};
use forwarding::InterfacePlan;
use forwarding::model::site_networks::{SiteNetworks, is_internet_wide};
use ipnet::IpNet;
pub use private::PrivateNetwork;
use session::policy::{RangeSet, address_key};
use types::{Giid, Name};

use super::service_routes::{peers_of, route_priority};

/// A configured route at the distance of leased routes is a fallback like them, and takes no private traffic to an uplink.
const FALLBACK_DISTANCE: u8 = 210;

/// A service with its routes on one router.
pub struct RoutedService<'a> {
    pub service: &'a Service,
    pub routes: Vec<&'a ServiceRoute>,
    pub is_enabled: bool,
}

/// One router's configuration, including its disabled parts.
pub struct Site<'a> {
    pub valid: &'a Valid,
    pub router: &'a Router,
    /// All services except port forwards, whose addresses are the router's.
    pub services: Vec<RoutedService<'a>>,
    pub uplinks: BTreeSet<Giid>,
}

impl RoutedService<'_> {
    fn has_peer(&self, is_wanted: impl Fn(&Name) -> bool) -> bool {
        self.routes
            .iter()
            .flat_map(|it| peers_of(it))
            .any(is_wanted)
    }

    fn has_next_hop_on(&self, is_wanted: impl Fn(Giid) -> bool) -> bool {
        let mut hops = self.routes.iter().flat_map(|it| next_hops_of(it));
        hops.any(|it| is_wanted(it.via.giid))
    }

    /// Whether one of the service's addresses stands for the Internet.
    pub fn is_internet_wide(&self) -> bool {
        self.service
            .addresses
            .iter()
            .any(|it| is_internet_wide(*it))
    }
}

impl<'a> Site<'a> {
    pub fn new(valid: &'a Valid, router: &'a Router) -> Self {
        let mut by_service = BTreeMap::<_, Vec<_>>::new();
        for route in router
            .service_routes
            .iter()
            .chain(&router.disabled_service_routes)
        {
            by_service.entry(&route.service).or_default().push(route);
        }
        let authority = valid.authority();
        let enabled = authority.services.iter().map(|it| (it, true));
        let all = enabled.chain(authority.disabled_services.iter().map(|it| (it, false)));
        let services = all.map(|(service, is_enabled)| RoutedService {
            service,
            routes: by_service.remove(&service.name).unwrap_or_default(),
            is_enabled,
        });
        let services: Vec<_> = services
            .filter(|it| it.routes.iter().all(|it| it.options.dnat_address.is_none()))
            .collect();
        Self {
            valid,
            router,
            uplinks: find_uplinks(router, &services),
            services,
        }
    }

    /// Compiles the input of the egress rule, and takes from `interfaces` the leased resolvers that it forbids.
    pub fn compile(&self, interfaces: &mut [InterfacePlan]) -> SiteNetworks {
        let networks = self.private_networks();
        let private = self.addresses_of(networks.iter());
        let named = self.addresses_of(networks.iter().filter(|it| it.is_named()));
        for interface in interfaces {
            interface
                .dhcp_dns_resolvers
                .retain(|it| !named.contains(address_key(*it)));
        }
        let direct = self
            .router
            .service_routes
            .iter()
            .filter(|it| it.options.is_direct);
        let disabled = self.services.iter();
        let disabled = disabled
            .filter(|it| !it.is_enabled && it.is_internet_wide() && self.requires_encryption(it));
        SiteNetworks {
            disabled_tunnel_services: disabled.map(|it| it.service.name.clone()).collect(),
            uplinks: self.uplinks.clone(),
            peer_clients: (!self.router.adjacencies.is_empty())
                .then(|| self.peer_clients(&private)),
            private,
            uplink_prefixes: self.uplink_prefixes().collect(),
            direct_routes: direct.map(|it| it.name.clone()).collect(),
            tunnel_routes: super::tunnel_routes::all_routes(self.router),
        }
    }

    /// The subnets of the interfaces that are neither uplinks nor tunnels, each with its interface.
    pub fn inner_subnets(&self) -> impl Iterator<Item = (&'a NetworkInterface, IpNet)> {
        let inner = self
            .router
            .all_interfaces()
            .filter(|it| self.is_inner(it.giid));
        inner.flat_map(|it| routable_subnets(it).map(move |subnet| (it, subnet)))
    }

    fn is_inner(&self, interface: Giid) -> bool {
        !self.uplinks.contains(&interface) && !self.router.is_tunnel(interface)
    }

    /// The subnets of the uplinks, each with its interface and with whether a provider has assigned it.
    fn uplink_subnets(&self) -> impl Iterator<Item = (&'a NetworkInterface, IpNet, bool)> {
        let uplinks = self
            .router
            .all_interfaces()
            .filter(|it| self.uplinks.contains(&it.giid));
        uplinks.flat_map(|it| {
            it.addresses.iter().filter_map(move |address| {
                let subnet = address.interface.subnet()?;
                let is_leased = address.origin == Origin::Leased;
                (!super::is_link_local(subnet.addr())).then_some((it, subnet, is_leased))
            })
        })
    }

    /// The prefixes that the configuration itself places on an uplink.
    fn uplink_prefixes(&self) -> impl Iterator<Item = IpNet> {
        let subnets = self.uplink_subnets();
        let subnets = subnets.filter_map(|(_, subnet, is_leased)| (!is_leased).then_some(subnet));
        let routes = self.router.static_routes.iter().filter(|route| {
            route.prefix.prefix_len() > 0
                && route.origin == Origin::Configured
                && route.distance != FALLBACK_DISTANCE
                && interfaces_of_route(route).any(|it| self.uplinks.contains(&it))
        });
        subnets.chain(routes.map(|it| it.prefix.trunc()))
    }

    /// The first next hop of `route` that is on an uplink.
    pub fn uplink_hop(&self, route: &'a ServiceRoute) -> Option<&'a NextHop> {
        next_hops_of(route)
            .iter()
            .find(|it| self.uplinks.contains(&it.via.giid))
    }

    /// A route of `routed` to a tunnel or an encrypted peer, whose sessions the uplinks of `route` would take over or
    /// share without `direct true`.
    pub fn encrypted_route_before(
        &self,
        routed: &RoutedService<'a>,
        route: &ServiceRoute,
    ) -> Option<&'a ServiceRoute> {
        let (authority, tenants) = (self.valid.authority(), &route.options.tenants);
        let priority = route_priority(authority, routed.service, route)?;
        let is_preferred = |other: &&ServiceRoute| {
            if !peers_of(other).is_empty() {
                return other.options.priority <= priority && self.is_encrypted(routed.service);
            }
            let theirs = &other.options.tenants;
            next_hops_of(other)
                .iter()
                .any(|it| self.router.is_tunnel(it.via.giid))
                && (theirs == tenants || theirs.iter().any(|it| tenants.contains(it)))
                && route_priority(authority, routed.service, other).is_some_and(|it| it <= priority)
        };
        let preferred = routed.routes.iter().copied().find(is_preferred);
        preferred.filter(|_| !route.options.is_direct)
    }

    /// Whether `routed` sends some tenant's flows into a tunnel or to an encrypted peer, and never to an uplink.
    fn requires_encryption(&self, routed: &RoutedService<'a>) -> bool {
        let is_encrypted = |route: &ServiceRoute| {
            next_hops_of(route)
                .iter()
                .any(|it| self.router.is_tunnel(it.via.giid))
                || !peers_of(route).is_empty() && self.is_encrypted(routed.service)
        };
        let may_use_uplink = |route: &ServiceRoute| {
            routed.routes.iter().any(|it| {
                it.options.tenants == route.options.tenants
                    && self.uplink_hop(it).is_some()
                    && self.encrypted_route_before(routed, it).is_none()
            })
        };
        let mut all = routed.routes.iter();
        all.any(|it| is_encrypted(it) && !may_use_uplink(it))
    }

    fn is_encrypted(&self, service: &Service) -> bool {
        super::peers::is_encrypted(self.valid.authority(), self.router, service)
    }

    /// The other routers in the configuration that may be peers of this one, or of its peers.
    fn other_sites(&self) -> impl Iterator<Item = Self> {
        let others = self.valid.routers().iter().filter(|it| {
            it.name_known_to_peers != self.router.name_known_to_peers
                && !it.adjacencies.is_empty()
                && !self.router.adjacencies.is_empty()
        });
        others.map(|it| Self::new(self.valid, it))
    }

    /// The peers that can use an encrypted service of this site, and whose networks the configuration does not name.
    pub fn peers_with_unknown_clients(&self) -> BTreeSet<&'a Name> {
        let (authority, router) = (self.valid.authority(), self.router);
        let servers = self.services.iter().filter(|it| {
            it.is_enabled
                && it.routes.iter().any(|it| peers_of(it).is_empty())
                && router
                    .prefixes_of_service(it.service)
                    .iter()
                    .any(|it| it.prefix_len() > 0)
                && self.is_encrypted(it.service)
        });
        let servers: Vec<_> = servers.map(|it| it.service).collect();
        let serves_shared_keys = servers
            .iter()
            .any(|it| it.security_policy.is_some() || super::peers::is_tunnelled(authority, it));
        let is_specific = |all: &[IpNet]| all.iter().any(|it| !is_internet_wide(*it));
        let is_described = |peer: &Name| {
            let mut sites = self.valid.routers().iter();
            let mut services = self.services.iter();
            router
                .peers
                .iter()
                .any(|it| it.name == *peer && is_specific(&it.prefixes))
                || sites.any(|it| it.name_known_to_peers == *peer && it.protocols.is_none())
                || services
                    .any(|it| it.has_peer(|it| it == peer) && is_specific(&it.service.addresses))
        };
        let mut peers: BTreeSet<_> = router.adjacencies.iter().map(|it| &it.peer).collect();
        peers.retain(|it| {
            (serves_shared_keys || !servers.is_empty() && router.has_public_key_of(it))
                && !is_described(it)
        });
        peers
    }

    /// The addresses that the clients of peers may have.
    fn peer_clients(&self, private: &RangeSet) -> RangeSet {
        if !self.peers_with_unknown_clients().is_empty() {
            let own = self.uplink_prefixes().filter(|it| !is_internet_wide(*it));
            return RangeSet::of_prefixes(own).complement().union(private);
        }
        let routed = self.services.iter().filter(|it| it.has_peer(|_| true));
        let mut all: Vec<_> = routed
            .flat_map(|it| it.service.addresses.iter().copied())
            .collect();
        all.extend(self.router.peers.iter().flat_map(|it| &it.prefixes));
        for Site { router, .. } in self.other_sites() {
            all.extend(router.peers.iter().flat_map(|it| &it.prefixes));
            let with_tenant = router.all_interfaces().filter(|it| it.tenant.is_some());
            all.extend(with_tenant.flat_map(routable_subnets));
        }
        all.retain(|it| !is_internet_wide(*it));
        RangeSet::of_prefixes(all).union(private)
    }

    /// Each leased subnet that overlaps a named private network, with its uplink and that network.
    pub fn lease_collisions(&self) -> Vec<(&'a Name, IpNet, PrivateNetwork)> {
        let leased = self.uplink_subnets().filter(|(_, subnet, is_leased)| {
            *is_leased && subnet.prefix_len() < subnet.max_prefix_len()
        });
        let leased: BTreeSet<_> = leased.map(|(it, subnet, _)| (&it.name, subnet)).collect();
        let mut networks = self.private_networks();
        networks.retain(PrivateNetwork::is_named);
        let private = self.addresses_of(networks.iter());
        let collision = |(uplink, subnet): (&'a Name, IpNet)| {
            let is_private = private.intersects(&RangeSet::of_prefixes([subnet]));
            let network = networks
                .iter()
                .find(|it| is_private && overlap(it.prefix, subnet))?;
            Some((uplink, subnet, network.clone()))
        };
        leased.into_iter().filter_map(collision).collect()
    }
}

/// The interfaces of `router` that lead to the Internet or to peers. One with a tenant and neither source NAT nor a
/// gateway is a LAN, even if a peer is on it.
fn find_uplinks(router: &Router, services: &[RoutedService<'_>]) -> BTreeSet<Giid> {
    let with_peers: BTreeSet<_> = router.adjacencies.iter().map(|it| it.via.giid).collect();
    let faces_outside = |it: &&NetworkInterface| {
        let has_gateway = it.addresses.iter().any(|it| it.gateway.is_some());
        let has_peers = with_peers.contains(&it.giid);
        it.source_nat
            || it.egress_nat_pool.is_some()
            || it.is_leased_uplink()
            || has_gateway && has_peers
            || it.tenant.is_none() && (has_gateway || has_peers)
    };
    let mut all: BTreeSet<_> = router
        .all_interfaces()
        .filter(faces_outside)
        .map(|it| it.giid)
        .collect();
    let defaults = router
        .static_routes
        .iter()
        .filter(|it| is_internet_wide(it.prefix));
    all.extend(defaults.flat_map(interfaces_of_route));
    for routed in services {
        let hops = routed.routes.iter().flat_map(|it| next_hops_of(it));
        let hops = hops.filter(|it| it.nat_pool.is_some() || routed.is_internet_wide());
        all.extend(hops.map(|it| it.via.giid));
    }
    all.retain(|it| !router.is_tunnel(*it));
    all
}

pub fn routable_subnets(interface: &NetworkInterface) -> impl Iterator<Item = IpNet> {
    interface
        .subnets()
        .filter(|it| !super::is_link_local(it.addr()))
}

pub fn overlap(one: IpNet, other: IpNet) -> bool {
    one.contains(&other) || other.contains(&one)
}

pub fn next_hops_of(route: &ServiceRoute) -> &[NextHop] {
    match &route.forwarding_method {
        ForwardingMethod::NextHops(hops) => hops,
        ForwardingMethod::LearnedRoutes | ForwardingMethod::Peers(_) => &[],
    }
}

pub fn interfaces_of_route(route: &StaticRoute) -> impl Iterator<Item = Giid> {
    let via = match &route.target {
        StaticRouteTarget::Gateway { via, .. } | StaticRouteTarget::OnLink(via) => via.as_slice(),
        StaticRouteTarget::Recursive(_) | StaticRouteTarget::Blackhole => &[],
    };
    via.iter().map(|it| it.giid)
}

#[cfg(test)]
mod tests;
