//! Confines a service that connects sites to the local networks that it shares.
//!
//! Its addresses are whole ranges, so they also cover the networks that are added later.

use config::valid::{Authority, NetworkInterface, Permission, Router, Service, StaticRouteTarget};
use ipnet::IpNet;
use session::policy::{AccessRule, RangeSet};
use types::Name;

/// The local networks of a router, as one service shares them.
pub(super) struct Sharing<'a> {
    service: &'a Service,
    /// The `shared-network` values.
    pub(super) listed: &'a [IpNet],
    /// Each subnet and routed prefix, with the tenants of its interface that the service admits as a whole.
    networks: Vec<(IpNet, Vec<&'a Name>)>,
}

impl<'a> Sharing<'a> {
    pub(super) fn new(
        authority: &'a Authority,
        router: &'a Router,
        service: &'a Service,
        listed: &'a [IpNet],
    ) -> Self {
        let mut networks = Vec::new();
        for interface in router.all_interfaces() {
            let mut tenants = tenants_of(authority, interface);
            tenants.retain(|it| admits(service, it));
            let own = networks_of(router, interface);
            networks.extend(own.map(|it| (it, tenants.clone())));
        }
        networks.sort();
        networks.dedup();
        Self {
            service,
            listed,
            networks,
        }
    }

    fn is_open(&self, (network, tenants): &(IpNet, Vec<&Name>)) -> bool {
        !tenants.is_empty() || self.listed.iter().any(|it| network.contains(it))
    }

    /// The networks of other tenants, even inside a shared prefix, unless a `shared-network` lies within them.
    pub(super) fn closed_networks(&self) -> RangeSet {
        let (open, closed): (Vec<_>, Vec<_>) =
            self.networks.iter().partition(|it| self.is_open(it));
        closed
            .iter()
            .fold(RangeSet::default(), |all, (network, _)| {
                let inner = open.iter().map(|it| it.0).filter(|it| network.contains(it));
                all.union(
                    &RangeSet::of_prefixes([*network]).difference(&RangeSet::of_prefixes(inner)),
                )
            })
    }

    /// A denial for each unlisted network whose tenant is admitted for the sake of a listed one. An access-policy that
    /// names the network's addresses decides instead.
    pub(super) fn denials(&self) -> Vec<AccessRule> {
        let overlaps = |one: &IpNet, other: &IpNet| one.contains(other) || other.contains(one);
        let is_listed = |network: &IpNet| self.listed.iter().any(|it| overlaps(it, network));
        let (listed, unlisted): (Vec<_>, Vec<_>) =
            self.networks.iter().partition(|it| is_listed(&it.0));
        let mut rules = Vec::new();
        for (network, tenants) in unlisted {
            let mut named = self
                .service
                .access_policies
                .iter()
                .filter_map(|it| it.source.prefix);
            if named.any(|it| network.contains(&it)) {
                continue;
            }
            let shared = tenants
                .iter()
                .filter(|tenant| listed.iter().any(|it| it.1.contains(tenant)));
            rules.extend(shared.map(|tenant| AccessRule {
                tenant: Some((*tenant).clone()),
                prefix: Some(*network),
                allow: false,
            }));
        }
        rules
    }
}

/// The tenants that the senders on `interface` can have.
fn tenants_of<'a>(authority: &'a Authority, interface: &'a NetworkInterface) -> Vec<&'a Name> {
    let by_source = authority.tenants.iter().filter(|tenant| {
        let mut members = tenant.members.iter();
        members.any(|it| interface.neighborhoods.contains(&it.neighborhood))
    });
    let own = interface.tenant.as_ref();
    own.map_or_else(|| by_source.map(|it| &it.name).collect(), |it| vec![it])
}

fn admits(service: &Service, tenant: &Name) -> bool {
    service.access_policies.iter().any(|it| {
        it.permission == Permission::Allow
            && it.source.prefix.is_none()
            && it.source.tenant.as_ref() == Some(tenant)
    })
}

/// The subnets of `interface`, and the prefixes of its static routes other than default routes.
fn networks_of(router: &Router, interface: &NetworkInterface) -> impl Iterator<Item = IpNet> {
    let leaving = router
        .static_routes
        .iter()
        .filter(move |it| match &it.target {
            StaticRouteTarget::Gateway { via, .. } | StaticRouteTarget::OnLink(via) => {
                via.iter().any(|it| it.giid == interface.giid)
            }
            StaticRouteTarget::Recursive(_) | StaticRouteTarget::Blackhole => false,
        });
    let subnets = interface
        .addresses
        .iter()
        .filter_map(|it| it.interface.subnet());
    let all = subnets.chain(leaving.map(|it| it.prefix));
    all.map(|it| it.trunc())
        .filter(|it| it.prefix_len() > 0 && !super::is_link_local(it.addr()))
}

#[cfg(test)]
mod tests {
    use session::policy::address_key;

    use super::*;

    #[test]
    fn network_of_another_tenant_is_closed_unless_it_is_listed() {
        let text = include_str!("../../../proto/config/examples/office.conf").to_owned()
            + "config authority service sites address 10.0.0.0/8\n\
               config authority service sites access-policy guest\n";
        let valid = config::load_committed(&text).unwrap();
        let (authority, router) = (valid.authority(), &valid.routers()[0]);
        let service = authority
            .services
            .iter()
            .find(|it| it.name.as_str() == "sites")
            .unwrap();
        let subnet_of = |is_guest: bool| {
            let tenant = |it: &&NetworkInterface| {
                it.tenant
                    .as_ref()
                    .is_some_and(|it| (it.as_str() == "guest") == is_guest)
            };
            networks_of(router, router.all_interfaces().find(tenant).unwrap())
                .next()
                .unwrap()
        };
        let (admitted, other) = (subnet_of(true), subnet_of(false));
        let closed = |listed: &[IpNet]| {
            let closed = Sharing::new(authority, router, service, listed).closed_networks();
            [admitted, other].map(|it| closed.contains(address_key(it.addr())))
        };
        assert_eq!(closed(&[]), [false, true]);
        assert_eq!(closed(&[other.supernet().unwrap()]), [false, true]);
        assert_eq!(closed(&[other]), [false, false]);
    }
}
