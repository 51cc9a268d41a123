//! The service-routes of one service, and the choice among their paths.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use ipnet::Ipv4Net;
use types::digest::splitmix64;
use types::{Endpoint, FlowKey, Giid, Hop, Name};

use super::nat_rules::{NatPool, to_bits};
use super::tenants::tenant_match_specificity;

/// The service-routes of a service that name next hops or a NAT target.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ServiceRouteSet {
    /// The routes in configuration order; empty if this router does not deliver the service.
    pub routes: Vec<ServiceRoute>,
    /// Whether load sharing ignores the source port, so that one host uses one path.
    pub keeps_host_on_one_path: bool,
}

/// A configured service-route: the next hops or NAT target through which this router delivers a service.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ServiceRoute {
    /// The route's name.
    pub name: Name,
    /// The route's priority; the lowest value wins.
    pub priority: u32,
    /// The route's share of new sessions among routes of equal priority.
    pub weight: u16,
    /// The tenants that use this route. If empty, it serves the tenants that no other route names.
    pub tenants: Vec<Name>,
    /// The translated destination address.
    pub target: Option<IpAddr>,
    /// The translated destination port.
    pub nat_target_port: Option<u16>,
    /// The next hops in order of preference; `None` leaves the choice to the FIB.
    pub next_hops: Option<Vec<NextHop>>,
}

/// An egress interface with its gateways.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct NextHop {
    /// The egress network-interface.
    pub interface: Giid,
    /// The IPv4 gateway; `None` if destinations are on link.
    pub gateway_v4: Option<Ipv4Addr>,
    /// The routes of the interface's DHCP lease, which take precedence over `gateway_v4`. `None` means on link.
    pub dhcp_lease_routes: BTreeMap<Ipv4Net, Option<Ipv4Addr>>,
    /// The IPv6 gateway; `None` if destinations are on link.
    pub gateway_v6: Option<Ipv6Addr>,
    /// A source NAT pool that overrides the interface's source NAT.
    pub pool: Option<Arc<NatPool>>,
}

/// The ID of a service-route's path through one interface in one address family. Both nodes compute the same value.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct ServiceRoutePathId(pub u64);

/// A candidate egress path of a flow.
#[derive(Clone, Copy, Debug)]
pub struct Egress<'a> {
    /// The service-route; `None` if the service follows the FIB.
    pub service_route_name: Option<&'a Name>,
    /// The next hop.
    pub hop: Hop,
    /// The destination after translation.
    pub destination: Endpoint,
    /// The next hop's source NAT pool.
    pub pool: Option<&'a NatPool>,
    /// Whether the path has no known failure.
    pub has_no_known_failure: bool,
}

impl NextHop {
    /// The neighbour to which packets for `destination` are sent: the gateway of its family, or the destination itself.
    pub fn gateway_or_destination(&self, destination: IpAddr) -> IpAddr {
        match destination {
            IpAddr::V4(ip) => {
                let matching = self
                    .dhcp_lease_routes
                    .iter()
                    .filter(|(it, _)| it.contains(&ip));
                let longest = matching.max_by_key(|(it, _)| it.prefix_len());
                let gateway = longest.map_or(self.gateway_v4, |(_, gateway)| *gateway);
                gateway.map_or(destination, IpAddr::V4)
            }
            IpAddr::V6(_) => self.gateway_v6.map_or(destination, IpAddr::V6),
        }
    }
}

impl ServiceRoute {
    /// A route for all tenants that follows the FIB and translates nothing.
    pub const fn new(name: Name) -> Self {
        Self {
            name,
            priority: 0,
            weight: 1,
            tenants: Vec::new(),
            target: None,
            nat_target_port: None,
            next_hops: None,
        }
    }

    /// The destination to which this route translates `original`; `None` if its target is of the other address family.
    pub fn translate_destination(&self, original: Endpoint) -> Option<Endpoint> {
        let ip = self.target.unwrap_or(original.ip);
        (ip.is_ipv4() == original.ip.is_ipv4())
            .then(|| Endpoint::new(ip, self.nat_target_port.unwrap_or(original.port)))
    }

    /// The ID of this route's path through `hop`. It is sent to the peer node, so the formula must not change.
    pub fn path_id(&self, hop: Hop) -> ServiceRoutePathId {
        let seed = splitmix64(u64::from(hop.interface.0) << 1 | u64::from(hop.neighbor.is_ipv6()));
        let bytes = self.name.as_str().bytes();
        ServiceRoutePathId(bytes.fold(seed, |hash, byte| splitmix64(hash ^ u64::from(byte))))
    }
}

impl ServiceRouteSet {
    /// Whether any route translates the destination.
    pub fn has_nat_target(&self) -> bool {
        self.routes.iter().any(|route| route.target.is_some())
    }

    /// The routes that name `tenant` or its closest ancestor; if there are none, those that name no tenant.
    pub fn for_tenant<'a>(
        &'a self,
        tenant: Option<&'a Name>,
    ) -> impl Iterator<Item = &'a ServiceRoute> + Clone {
        let fit = move |route: &ServiceRoute| tenant_match_specificity(&route.tenants, tenant);
        let best = self.routes.iter().filter_map(fit).max();
        let routes = self.routes.iter();
        routes.filter(move |route| best.is_some() && fit(route) == best)
    }

    /// Chooses the egress path of a flow: live paths before dead ones, then by priority, then by weight. `resolve`
    /// returns a route's best path.
    ///
    /// `is_current` identifies the path that an existing session uses. That path is preferred over others of equal
    /// priority. If it is live and its route has a NAT target, it is preferred regardless of priority.
    pub fn choose_egress<'a>(
        &'a self,
        (tenant, key): (Option<&'a Name>, &FlowKey),
        resolve: impl Fn(&'a ServiceRoute) -> Option<Egress<'a>>,
        is_current: impl Fn(&Egress<'a>) -> bool,
    ) -> Option<Egress<'a>> {
        let (mut best, mut total, mut hash) = (None, 0, self.load_sharing_hash(key));
        for route in self.for_tenant(tenant) {
            let Some(egress) = resolve(route) else {
                continue;
            };
            let is_current = is_current(&egress);
            let is_pinned = is_current && route.target.is_some();
            let rank = (
                !egress.has_no_known_failure,
                !is_pinned,
                route.priority,
                !is_current,
            );
            match best {
                Some((known, _)) if known < rank => continue,
                Some((known, _)) if known == rank => {}
                Some(_) | None => total = 0,
            }
            // Weighted reservoir sampling needs one pass and no allocation.
            let weight = u64::from(route.weight.max(1));
            (total, hash) = (total + weight, splitmix64(hash));
            if hash % total < weight {
                best = Some((rank, egress));
            }
        }
        best.map(|(_, egress)| egress)
    }

    /// The load sharing hash of a flow. It omits the destination, so that a socket has one public address for all its
    /// peers (RFC 4787 REQ-1).
    fn load_sharing_hash(&self, key: &FlowKey) -> u64 {
        let port = if self.keeps_host_on_one_path {
            0
        } else {
            key.src.port
        };
        let address = to_bits(key.src.ip).to_be_bytes();
        let halves = address.as_chunks().0.iter();
        halves.fold(splitmix64(port.into()), |hash, half| {
            splitmix64(hash ^ u64::from_be_bytes(*half))
        })
    }
}
