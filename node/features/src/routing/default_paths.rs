//! Finds the next hops to the Internet, and the uplink that new sessions take.

use std::cmp::Reverse;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use config::invitation::is_routable_unicast;
use config::valid::{Authority, NetworkInterface, Node};
use ipnet::{IpNet, Ipv6Net};
use plan::interfaces_without_tunnels;
use types::Hop;

use super::RoutingSnapshot;
use super::service_paths::PathStatus;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum IpFamily {
    V4,
    V6,
}

impl IpFamily {
    pub(crate) const BOTH: [Self; 2] = [Self::V4, Self::V6];

    pub const fn includes(self, address: IpAddr) -> bool {
        address.is_ipv4() == matches!(self, Self::V4)
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::V4 => "IPv4",
            Self::V6 => "IPv6",
        }
    }

    const fn unspecified_address(self) -> IpAddr {
        match self {
            Self::V4 => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            Self::V6 => IpAddr::V6(Ipv6Addr::UNSPECIFIED),
        }
    }
}

/// A next hop of a default route, or of a service for all destinations.
#[derive(Clone, Copy, Debug)]
pub struct DefaultPath {
    pub hop: Hop,
    pub is_up: bool,
}

impl RoutingSnapshot {
    /// The default paths of `family` in order of preference, whether they are up or not.
    pub(crate) fn default_paths(
        &self,
        authority: &Authority,
        family: IpFamily,
    ) -> Vec<DefaultPath> {
        let is_default_prefix = |it: &IpNet| it.prefix_len() == 0 && family.includes(it.addr());
        let services = authority.services.iter();
        let services: Vec<_> = services
            .filter(|it| it.transports.is_empty() && it.addresses.iter().any(is_default_prefix))
            .collect();
        let is_default = |status: &&PathStatus| {
            family.includes(status.path.ip_family_marker)
                && status.path.route.target.is_none()
                && services.iter().any(|it| it.name == status.path.service)
        };
        let mut statuses: Vec<_> = self.service_paths.iter().filter(is_default).collect();
        statuses.sort_by_key(|it| {
            let route = &it.path.route;
            (
                !route.tenants.is_empty(),
                route.priority,
                Reverse(route.weight),
            )
        });
        if statuses.is_empty() {
            return self.default_route_paths(family);
        }
        let path = |it: &PathStatus| {
            Some(DefaultPath {
                hop: it.hop?,
                is_up: it.is_up,
            })
        };
        statuses.into_iter().filter_map(path).collect()
    }

    /// The next hops of the default route, followed by those of a floating static route that replaces it.
    fn default_route_paths(&self, family: IpFamily) -> Vec<DefaultPath> {
        let (liveness, any) = (&self.routing.next_hops, family.unspecified_address());
        let routes = [&self.routing.fib, &liveness.live_routes].map(|it| it.lookup(any));
        let hops = routes
            .iter()
            .flatten()
            .flat_map(|it| it.path.target().hops());
        let hops = hops.map(|it| Hop {
            interface: it.interface,
            neighbor: it.gateway.unwrap_or(any),
        });
        hops.map(|hop| DefaultPath {
            hop,
            is_up: liveness.is_live(hop),
        })
        .collect()
    }

    /// The preferred uplink that has an address or prefix of `family` and is up. If none is up, it is the one that
    /// sessions still try.
    pub(crate) fn uplink_in_use<'a>(
        &self,
        authority: &Authority,
        node: &'a Node,
        family: IpFamily,
    ) -> Option<&'a NetworkInterface> {
        let mut paths = self.default_paths(authority, family);
        paths.sort_by_key(|it| !it.is_up);
        let routed = paths.iter().filter_map(|path| {
            interfaces_without_tunnels(node).find(|it| it.giid == path.hop.interface)
        });
        let translating =
            interfaces_without_tunnels(node).filter(|it| it.source_nat && it.tenant.is_none());
        routed
            .chain(translating)
            .find(|it| has_address_or_prefix(it, family))
    }
}

/// The interface's first address of `family` that is not link-local. A unique local address comes last.
pub fn public_address(interface: &NetworkInterface, family: IpFamily) -> Option<IpAddr> {
    let addresses = interface.addresses.iter().map(|it| it.interface.ip);
    let usable = addresses.filter(|it| family.includes(*it) && is_routable_unicast(*it));
    usable.min_by_key(|it| matches!(it, IpAddr::V6(ip) if ip.is_unique_local()))
}

pub fn delegated_prefix(interface: &NetworkInterface) -> Option<Ipv6Net> {
    interface.ipv6_lease.as_ref()?.prefix
}

pub(crate) fn has_address_or_prefix(interface: &NetworkInterface, family: IpFamily) -> bool {
    public_address(interface, family).is_some()
        || family == IpFamily::V6 && delegated_prefix(interface).is_some()
}
