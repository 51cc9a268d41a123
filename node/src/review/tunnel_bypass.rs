//! Warns about settings that keep Internet traffic out of a tunnel that is meant to carry it.

use config::valid::{ForwardingMethod, NetworkInterface, NextHop, Router, ServiceRoute, Tunnel};
use config::{Problem, Valid};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use super::messages::warning;
use crate::plan::site_networks::interfaces_of_route;

pub(super) fn bypass_warnings(valid: &Valid, router: &Router) -> Vec<Problem> {
    let mut warnings = Vec::new();
    for tunnel in &router.tunnels {
        let mut carries_internet = false;
        for default in [Ipv4Net::default().into(), Ipv6Net::default().into()] {
            let service_routes = general_service_routes(valid, router, default);
            let is_routed = routed_prefixes(router, tunnel).any(|it| it == default);
            if is_routed || is_unused_exit(router, tunnel, default) {
                let bypasses = service_routes.iter().filter(|route| {
                    next_hops(route)
                        .iter()
                        .any(|it| !router.is_tunnel(it.via.giid))
                });
                warnings.extend(bypasses.map(|it| bypass_warning(router, it, tunnel, default)));
            }
            let preferred = service_routes.iter().min_by_key(|it| it.options.priority);
            let first_hop = preferred.and_then(|it| next_hops(it).first());
            carries_internet |= first_hop.map_or(is_routed, |it| it.via.giid == tunnel.giid);
        }
        if carries_internet && uses_leased_resolvers(router) {
            warnings.push(warning(
                &format!("router {} dns", router.name),
                format!(
                    "tunnel {} carries the Internet traffic, but the provider's resolvers get the DNS queries, and may refuse those from the tunnel",
                    tunnel.name
                ),
                "set a dns server that answers through the tunnel",
            ));
        }
    }
    warnings
}

fn bypass_warning(
    router: &Router,
    route: &ServiceRoute,
    tunnel: &Tunnel,
    default: IpNet,
) -> Problem {
    warning(
        &format!("router {} service-route {}", router.name, route.name),
        format!(
            "service {} leaves unencrypted by this next-hop, although tunnel {} leads to {default}",
            route.service, tunnel.name
        ),
        "to encrypt it, make the tunnel the service's only next-hop",
    )
}

/// The routes of the services for all traffic to `default`. A service for some ports and a route for some tenants are
/// deliberate exceptions, and are left out.
fn general_service_routes<'a>(
    valid: &Valid,
    router: &'a Router,
    default: IpNet,
) -> Vec<&'a ServiceRoute> {
    let services = valid.authority().services.iter();
    services
        .filter(|it| it.addresses.contains(&default) && it.transports.is_empty())
        .flat_map(|service| {
            router
                .service_routes
                .iter()
                .filter(|it| it.service == service.name)
        })
        .filter(|it| it.options.tenants.is_empty())
        .collect()
}

fn next_hops(route: &ServiceRoute) -> &[NextHop] {
    if let ForwardingMethod::NextHops(hops) = &route.forwarding_method {
        hops
    } else {
        &[]
    }
}

fn routed_prefixes(router: &Router, tunnel: &Tunnel) -> impl Iterator<Item = IpNet> {
    let static_routes = router.static_routes.iter();
    static_routes
        .filter(|route| interfaces_of_route(route).any(|it| it == tunnel.giid))
        .map(|it| it.prefix)
        .chain(tunnel.routed_networks())
}

/// Whether a WireGuard peer has the `allowed-ip` `default`, and nothing is routed into its tunnel. `wg-quick` would add
/// a default route for it.
fn is_unused_exit(router: &Router, tunnel: &Tunnel, default: IpNet) -> bool {
    let mut peers = tunnel.wireguard().into_iter().flat_map(|it| &it.peers);
    let mut hops = router.service_routes.iter().flat_map(next_hops);
    peers.any(|it| it.allowed_ips.contains(&default))
        && router.protocols.is_none()
        && routed_prefixes(router, tunnel).next().is_none()
        && hops.all(|it| it.via.giid != tunnel.giid)
}

fn uses_leased_resolvers(router: &Router) -> bool {
    router.upstream_dns_servers.is_empty()
        && router
            .all_interfaces()
            .any(NetworkInterface::is_leased_uplink)
        && router.all_interfaces().any(|it| it.dns_forwarder)
}
