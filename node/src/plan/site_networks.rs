//! Compiles which interfaces and addresses are inside a router's site, on its WAN, and behind its peers.

use std::collections::BTreeSet;

use config::valid::{
    ForwardingMethod, NetworkInterface, Router, Service, StaticRoute, StaticRouteTarget, Valid,
};
use forwarding::model::site_networks::{SiteNetworks, is_internet_wide, is_public};
use ipnet::IpNet;
use session::policy::RangeSet;
use types::{Giid, Name};

/// Compiles the site networks of `router`. They are empty if no service is encrypted and no tunnel exists.
pub(crate) fn compile(valid: &Valid, router: &Router) -> SiteNetworks {
    let services = valid.authority().services.iter();
    let encrypted: Vec<_> = services.filter(|it| it.security_policy.is_some()).collect();
    if encrypted.is_empty() && router.tunnels.is_empty() {
        return SiteNetworks::default();
    }
    let configured = configured_routes(router);
    if encrypted.is_empty() {
        return configured;
    }
    let is_other_site = |it: &&Router| {
        it.name_known_to_peers != router.name_known_to_peers && !it.adjacencies.is_empty()
    };
    let others = valid.routers().iter().filter(is_other_site);
    let inner = others.flat_map(|it| inner_prefixes(valid, it));
    let claimed = router
        .peers
        .iter()
        .flat_map(|it| it.prefixes.iter().copied());
    let peers = router.adjacencies.iter().map(|it| &it.peer);
    let has_prefixes = |name: &Name| {
        router
            .peers
            .iter()
            .any(|it| it.name == *name && !it.prefixes.is_empty())
    };
    let peers_without_prefixes: BTreeSet<_> =
        peers.filter(|it| !has_prefixes(it)).cloned().collect();
    let unknown = peers_without_prefixes.iter();
    let unknown = unknown.filter(|it| !is_site_described(valid, router, it, &encrypted));
    SiteNetworks {
        wan_interfaces: wan_interfaces(valid, router),
        local_addresses: local_addresses(inner_prefixes(valid, router), &encrypted),
        remote_addresses: site_addresses(inner.chain(claimed)),
        encrypted_addresses: site_addresses(
            encrypted
                .iter()
                .flat_map(|it| router.prefixes_of_service(it)),
        ),
        peers_with_unknown_networks: unknown.cloned().collect(),
        peers_without_prefixes,
        ..configured
    }
}

/// The part of the site networks that describes the routes of `router`.
fn configured_routes(router: &Router) -> SiteNetworks {
    let statics = router.static_routes.iter();
    let defaults = statics.clone().filter(|it| it.prefix.prefix_len() == 0);
    let configured = statics.filter(|it| !it.has_lease_distance());
    SiteNetworks {
        static_route_prefixes: configured.map(|it| it.prefix.trunc()).collect(),
        tunnel_routes: super::tunnel_routes::all_routes(router),
        default_route_interfaces: defaults.flat_map(interfaces_of_route).collect(),
        ..SiteNetworks::default()
    }
}

/// The addresses of those `prefixes` that do not stand for the Internet.
fn site_addresses(prefixes: impl Iterator<Item = IpNet>) -> RangeSet {
    RangeSet::of_prefixes(prefixes.filter(|it| !is_internet_wide(*it)))
}

/// The addresses of the site with the `inner` prefixes. If it numbers the servers of one of the `encrypted` services from
/// public addresses, the other public prefixes of that service and family are taken to be its own too.
fn local_addresses(mut inner: Vec<IpNet>, encrypted: &[&Service]) -> RangeSet {
    let public = site_addresses(inner.iter().copied().filter(|it| is_public(it.addr())));
    for service in encrypted {
        for is_ipv4 in [true, false] {
            let prefixes = service.addresses.iter().copied();
            let prefixes = prefixes.filter(|it| it.addr().is_ipv4() == is_ipv4);
            if site_addresses(prefixes.clone()).intersects(&public) {
                inner.extend(prefixes);
            }
        }
    }
    site_addresses(inner.into_iter())
}

/// Whether the configuration has the router `peer`, or `router` sends one of the `encrypted` services to it.
fn is_site_described(valid: &Valid, router: &Router, peer: &Name, encrypted: &[&Service]) -> bool {
    valid
        .routers()
        .iter()
        .any(|it| it.name_known_to_peers == *peer)
        || router.service_routes.iter().any(|route| {
            matches!(&route.forwarding_method, ForwardingMethod::Peers(all) if all.contains(peer))
                && encrypted.iter().any(|it| it.name == route.service)
        })
}

/// The interfaces of `router` that lead to its peers, or with source NAT to the Internet. An interface with a tenant
/// and neither source NAT nor a gateway is a LAN, even if a peer is on it.
pub(crate) fn wan_interfaces(valid: &Valid, router: &Router) -> BTreeSet<Giid> {
    let is_wan = |interface: &&NetworkInterface| {
        let has_peers = router
            .adjacencies
            .iter()
            .any(|it| it.via.giid == interface.giid);
        let has_nat = interface.source_nat || interface.egress_nat_pool.is_some();
        has_peers && (has_nat || interface.tenant.is_none())
            || (has_peers || has_nat) && leads_to_internet(valid, router, interface)
    };
    router
        .all_interfaces()
        .filter(is_wan)
        .map(|it| it.giid)
        .collect()
}

/// Whether `interface` has a gateway, a default route, or the next hop of a service for all addresses.
fn leads_to_internet(valid: &Valid, router: &Router, interface: &NetworkInterface) -> bool {
    let is_default_route = |it: &StaticRoute| {
        is_internet_wide(it.prefix) && interfaces_of_route(it).any(|giid| giid == interface.giid)
    };
    let is_internet_service = |name: &Name| {
        let services = valid
            .authority()
            .services
            .iter()
            .filter(|it| it.name == *name);
        services
            .flat_map(|it| &it.addresses)
            .any(|it| is_internet_wide(*it))
    };
    interface.is_leased_uplink()
        || interface.addresses.iter().any(|it| it.gateway.is_some())
        || router.static_routes.iter().any(is_default_route)
        || router.service_routes.iter().any(|route| {
            matches!(&route.forwarding_method, ForwardingMethod::NextHops(hops) if hops.iter().any(|it| it.via.giid == interface.giid))
                && route.options.dnat_address.is_none()
                && is_internet_service(&route.service)
        })
}

/// The subnets of the interfaces of `router` that are not on the WAN.
pub(crate) fn inner_subnets(valid: &Valid, router: &Router) -> Vec<IpNet> {
    let wan = wan_interfaces(valid, router);
    let inner = router.all_interfaces().filter(|it| !wan.contains(&it.giid));
    let addresses = inner.flat_map(|it| &it.addresses).map(|it| it.interface);
    let routable = addresses.filter(|it| !super::is_link_local(it.ip));
    routable.filter_map(|it| it.subnet()).collect()
}

/// The inner subnets of `router`, its delegated prefixes, and the prefixes of its static routes through inner interfaces.
fn inner_prefixes(valid: &Valid, router: &Router) -> Vec<IpNet> {
    let wan = wan_interfaces(valid, router);
    let statics = router.static_routes.iter();
    let statics = statics.filter(|it| interfaces_of_route(it).any(|giid| !wan.contains(&giid)));
    let mut all = inner_subnets(valid, router);
    all.extend(router.delegated_prefixes());
    all.extend(
        statics
            .map(|it| it.prefix)
            .filter(|it| !is_internet_wide(*it)),
    );
    all
}

pub(crate) fn interfaces_of_route(route: &StaticRoute) -> impl Iterator<Item = Giid> {
    let via = match &route.target {
        StaticRouteTarget::Gateway { via, .. } | StaticRouteTarget::OnLink(via) => via.as_slice(),
        StaticRouteTarget::Recursive(_) | StaticRouteTarget::Blackhole => &[],
    };
    via.iter().map(|it| it.giid)
}

#[cfg(test)]
mod tests {
    use session::policy::address_key;

    use super::*;

    const EXAMPLE: &str = include_str!("../../../proto/config/examples/peers-shared-key.conf");
    const ENCRYPTED: &str = "service files security sites";
    const HUB_LAN: &str = "router hub node a device-interface lan network-interface lan";

    fn hub_networks(lines: &[&str]) -> SiteNetworks {
        let mut text = EXAMPLE.replace("replace-me", &"5e".repeat(32));
        text.extend(lines.iter().flat_map(|it| ["config authority ", it, "\n"]));
        let valid = config::check(&text).unwrap();
        compile(&valid, valid.router("hub").unwrap())
    }

    fn contains(set: &RangeSet, address: &str) -> bool {
        set.contains(address_key(address.parse().unwrap()))
    }

    #[test]
    fn clients_are_known_from_other_routers_and_prefixes_only_if_a_service_is_encrypted() {
        assert!(hub_networks(&[]).peers_without_prefixes.is_empty());
        let networks = hub_networks(&[ENCRYPTED]);
        assert_eq!(networks.wan_interfaces, [Giid(2)].into());
        assert!(contains(&networks.remote_addresses, "192.0.2.10"));
        assert!(!contains(&networks.remote_addresses, "203.0.113.10"));
        assert_eq!(networks.peers_without_prefixes, ["branch".into()].into());
        assert!(networks.peers_with_unknown_networks.is_empty());

        let prefixes = [
            "router hub peer branch prefix 198.18.0.0/24",
            "router hub peer branch prefix ::/0",
        ];
        let networks = hub_networks(&[&[ENCRYPTED][..], &prefixes].concat());
        assert!(contains(&networks.remote_addresses, "198.18.0.10"));
        assert!(!contains(&networks.remote_addresses, "2001:db8::1"));
        assert!(networks.peers_without_prefixes.is_empty());
    }

    #[test]
    fn public_prefix_is_local_if_its_service_has_public_servers_of_that_family() {
        let networks = hub_networks(&[
            ENCRYPTED,
            "service files address 2001:db8:4::/64",
            "service files address 2001:db8:5::/64",
            "service files address 203.0.113.128/25",
            &format!("{HUB_LAN} address 2001:db8:4::1 prefix-length 64"),
        ]);
        assert!(contains(&networks.local_addresses, "2001:db8:5::9"));
        assert!(!contains(&networks.local_addresses, "203.0.113.200"));
    }

    #[test]
    fn interface_with_peers_is_on_the_wan_unless_it_has_a_tenant() {
        let adjacency = format!("{HUB_LAN} adjacency 198.19.0.2 twin");
        let security = format!("{HUB_LAN} inter-router-security sites");
        let networks = hub_networks(&[ENCRYPTED, &adjacency, &security]);
        assert_eq!(networks.wan_interfaces, [Giid(1), Giid(2)].into());
        assert_eq!(networks.peers_with_unknown_networks, ["twin".into()].into());
        let networks = hub_networks(&[
            ENCRYPTED,
            &adjacency,
            &security,
            &format!("{HUB_LAN} tenant staff"),
        ]);
        assert_eq!(networks.wan_interfaces, [Giid(2)].into());
    }
}
