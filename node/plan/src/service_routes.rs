//! Resolves services and their routes for one node.
//!
//! Addresses are read from the interfaces here, because a DHCP lease changes them without a commit.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use config::valid::{
    Authority, ForwardingMethod, NetworkInterface, NextHop, Node, PoolPortAllocation, Router,
    Service, ServiceRoute,
};
use ipnet::IpNet;
use session::policy as to;
use types::Name;

/// The priority of a service-route whose vector the service-policy does not list. It ranks after all listed vectors.
const PRIORITY_IF_NOT_IN_POLICY: u32 = 1_000_000;

/// Lookup tables for resolving services and their routes on one node.
pub struct ServiceResolver<'a> {
    authority: &'a Authority,
    router: &'a Router,
    pub(super) interfaces: BTreeMap<&'a Name, &'a NetworkInterface>,
    pub(super) nat_pools: BTreeMap<&'a Name, Arc<to::NatPool>>,
    node: &'a Name,
    routes_by_service: BTreeMap<&'a Name, Vec<&'a ServiceRoute>>,
    prefixes_by_peer: BTreeMap<&'a Name, &'a [IpNet]>,
}

impl<'a> ServiceResolver<'a> {
    pub fn new(authority: &'a Authority, router: &'a Router, node: &'a Node) -> Self {
        let mut by_service = BTreeMap::<_, Vec<_>>::new();
        for route in &router.service_routes {
            by_service.entry(&route.service).or_default().push(route);
        }
        let pools = router.nat_pools.iter().map(|pool| {
            let entries = pool.entries.iter().map(|it| to::PoolEntry {
                prefix: it.prefix,
                is_endpoint_independent: it.port_allocation == PoolPortAllocation::Dynamic,
                tenants: it.tenants.clone(),
            });
            (&pool.name, Arc::new(to::NatPool(entries.collect())))
        });
        let peers = router.peers.iter();
        Self {
            authority,
            router,
            prefixes_by_peer: peers.map(|it| (&it.name, it.prefixes.as_slice())).collect(),
            interfaces: super::network_interfaces(node)
                .map(|it| (&it.name, it))
                .collect(),
            nat_pools: pools.collect(),
            node: &node.name,
            routes_by_service: by_service,
        }
    }

    pub fn routes_of(&self, service: &Service) -> &[&'a ServiceRoute] {
        let routes = self.routes_by_service.get(&service.name);
        routes.map_or(&[], Vec::as_slice)
    }

    /// The destination prefixes of `service`, plus the addresses of its interfaces in each IP family for which it has a
    /// NAT target.
    pub fn destination_prefixes(&self, service: &Service) -> Vec<IpNet> {
        let routes = self.routes_of(service);
        let targets = || routes.iter().filter_map(|it| it.options.dnat_address);
        let names = service.destination_interfaces.iter();
        let own = names
            .filter_map(|name| self.interfaces.get(name))
            .flat_map(|it| &it.addresses)
            .map(|it| it.interface.ip)
            .filter(|ip| targets().any(|it| it.is_ipv4() == ip.is_ipv4()));
        let configured = self.router.prefixes_of_service(service).into_iter();
        configured.chain(own.map(IpNet::from)).collect()
    }

    /// Compiles how this node forwards traffic of `service`: by learned routes, to SVR peers or to configured next
    /// hops. For a service with both peers and local routes, these are the local ones.
    pub fn compile_route(&self, service: &Service) -> to::ServiceRouting {
        let routes = self.routes_of(service);
        let local = routes.iter().filter(|it| peers_of(it).is_empty());
        let first = local.clone().next();
        match first.map(|it| (&it.forwarding_method, it.options.dnat_address)) {
            Some((ForwardingMethod::LearnedRoutes, None)) => to::ServiceRouting::Fib,
            None if !routes.is_empty() => {
                to::ServiceRouting::SvrPeers(self.path_preference(service))
            }
            Some(_) | None => to::ServiceRouting::ServiceRoutes(to::ServiceRouteSet {
                routes: local
                    .filter_map(|it| self.service_route(service, it))
                    .collect(),
                keeps_host_on_one_path: service.source_affinity,
            }),
        }
    }

    /// Compiles the peers of each service that chooses among them by prefix, or that also has local routes.
    pub(super) fn compile_peer_routes(&self) -> BTreeMap<Name, to::PeerRoutes> {
        let services = self.authority.services.iter();
        services
            .filter_map(|it| Some((it.name.clone(), self.peer_routes(it)?)))
            .collect()
    }

    fn peer_routes(&self, service: &Service) -> Option<to::PeerRoutes> {
        let routes = self.routes_of(service).iter();
        let (local, by_peers): (Vec<&ServiceRoute>, Vec<&ServiceRoute>) =
            routes.copied().partition(|it| peers_of(it).is_empty());
        let with_failback = local
            .iter()
            .filter(|it| it.options.failback_delay.is_some());
        let order = to::PeerAndLocalOrder {
            peer_priority: by_peers.first()?.options.priority,
            fib_priority: local.first().map_or(0, |it| it.options.priority),
            routes_with_failback: with_failback.map(|it| it.name.clone()).collect(),
        };
        let preference = self.path_preference(service);
        let prefixes_of = |peer: &Name| {
            let prefixes = self.prefixes_by_peer.get(peer);
            prefixes.copied().unwrap_or_default()
        };
        let mut peers = preference.peers.iter();
        let has_choice = !local.is_empty() || peers.any(|it| !prefixes_of(it).is_empty());
        let mut routes =
            has_choice.then(|| to::PeerRoutes::new(&preference, prefixes_of, order))?;
        if let Some(sharing) = self.sharing(service) {
            (routes.shared_networks, routes.closed_networks) =
                (sharing.listed.to_vec(), sharing.closed_networks());
        }
        Some(routes)
    }

    /// The access rules that keep the networks which `service` does not share from using it.
    pub(super) fn denials_of_unshared_networks(&self, service: &Service) -> Vec<to::AccessRule> {
        self.sharing(service).map_or_default(|it| it.denials())
    }

    fn sharing<'s>(&'s self, service: &'s Service) -> Option<super::shared_networks::Sharing<'s>> {
        let mut routes = self.routes_of(service).iter();
        let listed = routes.find_map(|it| it.options.shared_networks.as_deref())?;
        Some(super::shared_networks::Sharing::new(
            self.authority,
            self.router,
            service,
            listed,
        ))
    }

    /// The choice among the paths to all peers of `service`.
    fn path_preference(&self, service: &Service) -> svr::PathPreference {
        let routes = self.routes_of(service).iter();
        let peers: Vec<_> = routes.flat_map(|it| peers_of(it)).cloned().collect();
        super::peers::path_preference(self.authority, service, &peers)
    }

    /// Compiles one route of `service`; `None` if the service-policy forbids the route's vector.
    fn service_route(&self, service: &Service, route: &ServiceRoute) -> Option<to::ServiceRoute> {
        let options = &route.options;
        let priority = route_priority(self.authority, service, route)?;
        let next_hop = |it: &NextHop| self.next_hop(it, options.dnat_address);
        Some(to::ServiceRoute {
            name: route.name.clone(),
            priority,
            weight: options.weight,
            tenants: options.tenants.clone(),
            target: options.dnat_address,
            nat_target_port: options.dnat_port,
            next_hops: match &route.forwarding_method {
                // The target's subnet has no prefix yet. The service still matches, and drops its flows.
                _ if options.dnat_address.is_some_and(|it| it.is_unspecified()) => Some(Vec::new()),
                ForwardingMethod::NextHops(hops) => {
                    Some(hops.iter().filter_map(next_hop).collect())
                }
                ForwardingMethod::LearnedRoutes | ForwardingMethod::Peers(_) => None,
            },
        })
    }

    /// Compiles a next hop; `None` if it belongs to the other node.
    fn next_hop(&self, hop: &NextHop, target: Option<IpAddr>) -> Option<to::NextHop> {
        let interface = self.interfaces.get(&hop.via.interface);
        let interface = interface.filter(|_| hop.via.node == *self.node)?;
        let pool = hop
            .nat_pool
            .as_ref()
            .and_then(|name| self.nat_pools.get(name));

        let needs_gateway = target.is_none_or(|it| !is_on_link(interface, it.into()));
        Some(to::NextHop {
            interface: hop.via.giid,
            gateway_v4: hop.gateway_v4.filter(|_| needs_gateway),
            dhcp_lease_routes: if needs_gateway {
                hop.leased_routes.clone()
            } else {
                BTreeMap::new()
            },
            gateway_v6: hop.gateway_v6.filter(|_| needs_gateway),
            pool: pool.cloned(),
        })
    }
}

/// The priority of a local `route` of `service`; `None` if the service-policy forbids the route's vector.
pub(super) fn route_priority(
    authority: &Authority,
    service: &Service,
    route: &ServiceRoute,
) -> Option<u32> {
    let Some(vector) = &route.options.path_label else {
        return Some(route.options.priority);
    };
    let vectors = super::peers::path_preference(authority, service, &[]).path_label_costs;
    let listed = vectors.iter().find(|(name, _)| name == vector);
    listed.map_or(Some(PRIORITY_IF_NOT_IN_POLICY), |(_, cost)| *cost)
}

pub(super) fn peers_of(route: &ServiceRoute) -> &[Name] {
    match &route.forwarding_method {
        ForwardingMethod::Peers(peers) => peers,
        ForwardingMethod::LearnedRoutes | ForwardingMethod::NextHops(_) => &[],
    }
}

/// Whether a subnet of `interface` holds `prefix`.
pub(super) fn is_on_link(interface: &NetworkInterface, prefix: IpNet) -> bool {
    let addresses = interface.addresses.iter();
    let mut subnets = addresses.filter_map(|it| it.interface.subnet());
    subnets.any(|it| it.contains(&prefix))
}
