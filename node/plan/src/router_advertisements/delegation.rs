//! Adapts the router advertisements of a LAN to its delegated subnets (RFC 7084, RFC 9096).

use std::collections::BTreeSet;
use std::net::Ipv6Addr;

use config::valid::{
    Authority, DelegatedSubnet, ForwardingMethod, NetworkInterface, Node, OspfVersion, Router,
    StaticRouteTarget,
};
use ipnet::Ipv6Net;
use types::Hop;
use wire::build::{PrefixInformation, RouteInformation, RouterAdvertisement};

use crate::network_interfaces;

/// `ND_PREFERRED_LIMIT` of RFC 9096.
const PREFERRED_LIMIT_S: u16 = 2_700;
/// `ND_VALID_LIMIT` of RFC 9096.
const VALID_LIMIT_S: u32 = 5_400;
/// The length of a site's unique local prefix (RFC 4193).
const UNIQUE_LOCAL_SITE_LENGTH: u8 = 48;

/// The ways by which IPv6 traffic can leave the site.
#[derive(Debug, Default)]
pub struct Ipv6Exits {
    /// The IPv6 gateways, except those on LANs with router advertisements.
    pub gateways: Vec<Hop>,
    /// Whether a peer, a routing protocol or a static route without a fixed gateway carries IPv6.
    pub has_other_routes: bool,
}

impl Ipv6Exits {
    pub fn of(authority: &Authority, router: &Router, node: &Node) -> Self {
        let outer = network_interfaces(node).filter(|it| it.router_advertisement.is_none());
        let outer: BTreeSet<_> = outer.map(|it| it.giid).collect();
        let gateways = router.gateways_by_interface().into_iter();
        let gateways = gateways.filter(|(giid, ip)| ip.is_ipv6() && outer.contains(giid));
        let has_protocol = router.protocols.as_ref().is_some_and(|protocols| {
            let mut neighbors = protocols.bgp.iter().flat_map(|it| &it.neighbors);
            neighbors.any(|it| it.address.is_ipv6())
                || protocols
                    .ospf
                    .iter()
                    .any(|it| it.version == OspfVersion::V3)
        });
        let has_static_route = router.static_routes.iter().any(|it| {
            it.prefix.addr().is_ipv6()
                && matches!(
                    it.target,
                    StaticRouteTarget::OnLink(_) | StaticRouteTarget::Recursive(_)
                )
        });
        let has_peer = router.service_routes.iter().any(|route| {
            let services = authority
                .services
                .iter()
                .filter(|it| it.name == route.service);
            matches!(route.forwarding_method, ForwardingMethod::Peers(_))
                && services
                    .flat_map(|it| &it.addresses)
                    .any(|it| it.addr().is_ipv6())
        });
        Self {
            gateways: gateways
                .map(|(interface, neighbor)| Hop {
                    interface,
                    neighbor,
                })
                .collect(),
            has_other_routes: has_protocol || has_static_route || has_peer,
        }
    }
}

/// Whether the router's addresses in the delegated subnets of `lan` are its advertised resolvers.
pub(super) fn advertises_own_resolver(lan: &NetworkInterface) -> bool {
    let settings = lan.router_advertisement.as_ref();
    lan.dns_forwarder
        && settings.is_some_and(|it| it.dns_servers.is_empty() && it.dns_hosts.is_empty())
}

pub(super) fn adapt_to_delegation(
    contents: &mut RouterAdvertisement,
    node: &Node,
    lan: &NetworkInterface,
    has_ipv6_uplink: bool,
) {
    let leases = lan.delegated_subnets.iter().filter_map(|entry| {
        let uplink = network_interfaces(node).find(|it| it.name == entry.uplink)?;
        Some((entry, uplink.ipv6_lease.as_ref()?))
    });
    let leases: Vec<_> = leases.filter(|(it, _)| !it.is_translate_only).collect();
    // With these routes, hosts reach the other LANs even without a default route (RFC 7084 L-3).
    if contents.router_lifetime_s > 0 {
        let unique_local = lan
            .slaac_subnets()
            .filter(|it| it.addr().is_unique_local() && !is_delegated(lan, it.network()));
        let sites = unique_local.map(|it| Ipv6Net::new_assert(it.addr(), UNIQUE_LOCAL_SITE_LENGTH));
        let delegated = leases
            .iter()
            .filter_map(|(entry, lease)| entry.subnet.and(lease.prefix));
        for prefix in sites.chain(delegated) {
            add_route(contents, prefix, VALID_LIMIT_S);
        }
    }
    limit_lifetimes(contents, lan);
    // RFC 7084 G-4, G-5 and L-4.
    if !has_ipv6_uplink || contents.prefixes.is_empty() {
        contents.router_lifetime_s = 0;
        contents.router_preference = std::cmp::Ordering::Equal;
    }
    for (entry, lease) in leases {
        for &prefix in &lease.stale_prefixes {
            add_route(contents, prefix, 0);
            if let Some(subnet) = entry.subnet_in(prefix) {
                withdraw_subnet(contents, lan, subnet);
            }
        }
    }
}

fn is_delegated(lan: &NetworkInterface, network: Ipv6Addr) -> bool {
    let mut subnets = lan.delegated_subnets.iter().filter_map(|it| it.subnet);
    subnets.any(|it| it.network() == network)
}

/// Applies the limits of RFC 9096 L-16.
fn limit_lifetimes(contents: &mut RouterAdvertisement, lan: &NetworkInterface) {
    contents.router_lifetime_s = contents.router_lifetime_s.min(PREFERRED_LIMIT_S);
    for it in contents
        .prefixes
        .iter_mut()
        .filter(|it| is_delegated(lan, it.network))
    {
        it.preferred_lifetime_s = it.preferred_lifetime_s.min(PREFERRED_LIMIT_S.into());
        it.valid_lifetime_s = it.valid_lifetime_s.min(VALID_LIMIT_S);
    }
    let servers = contents.dns_servers.iter_mut().map(|it| &mut it.1);
    for lifetime_s in servers.chain(contents.search_domains.iter_mut().map(|it| &mut it.1)) {
        *lifetime_s = VALID_LIMIT_S.min(*lifetime_s);
    }
}

/// Adds a route unless `contents` has one for `prefix`. A /64 gets none, because it is on the link.
fn add_route(contents: &mut RouterAdvertisement, prefix: Ipv6Net, lifetime_s: u32) {
    let (network, length) = (prefix.network(), prefix.prefix_len());
    if length < 64
        && contents
            .routes
            .iter()
            .all(|it| (it.network, it.length) != (network, length))
    {
        contents.routes.push(RouteInformation {
            network,
            length,
            lifetime_s,
        });
    }
}

/// Advertises a stale `subnet` with zero lifetimes (RFC 9096 §3.5), unless the current prefix gives the LAN the same one.
fn withdraw_subnet(contents: &mut RouterAdvertisement, lan: &NetworkInterface, subnet: Ipv6Net) {
    let network = subnet.network();
    if contents.prefixes.iter().any(|it| it.network == network) {
        return;
    }
    contents.prefixes.push(PrefixInformation {
        network,
        length: subnet.prefix_len(),
        valid_lifetime_s: 0,
        preferred_lifetime_s: 0,
    });
    if advertises_own_resolver(lan) {
        let router = network.to_bits() | u128::from(DelegatedSubnet::ROUTER_INTERFACE_ID);
        contents.dns_servers.push((router.into(), 0));
    }
}
