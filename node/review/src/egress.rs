//! Refuses the configurations that leave open whether traffic may use an uplink in the clear, and names the choices.
//!
//! A stored configuration of this kind still runs: the egress rule then keeps the traffic off the uplink.

use config::valid::{
    NetworkInterface, NextHop, OspfVersion, Permission, PolicyStatement, Router, ServiceRoute,
    Tunnel, UplinkLeases,
};
use config::{Problem, Severity, Valid};
use forwarding::model::site_networks::is_internet_wide;
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use plan::site_networks::{
    PrivateNetwork, RoutedService, Site, interfaces_of_route, next_hops_of, overlap,
    routable_subnets,
};
use session::policy::RangeSet;

use super::messages::warning;

fn error(path: &str, reason: String, next_step: String) -> Problem {
    Problem {
        severity: Severity::Error,
        ..warning(path, reason, next_step)
    }
}

/// Returns the errors about the uplinks of `router`, and a warning about resolvers that a tunnel makes unusable.
pub(super) fn egress_problems(valid: &Valid, router: &Router) -> Vec<Problem> {
    let site = Site::new(valid, router);
    let networks = site.private_networks();
    let review = EgressReview {
        private: site.addresses_of(networks.iter()),
        networks,
        defaults: router
            .tunnels
            .iter()
            .flat_map(|it| tunnel_defaults(router, it))
            .collect(),
        site: &site,
    };
    let mut problems = Vec::new();
    for routed in site.services.iter().filter(|it| it.is_enabled) {
        problems.extend(
            routed
                .routes
                .iter()
                .filter_map(|it| review.check_route(routed, it)),
        );
    }
    for peer in site.peers_with_unknown_clients() {
        problems.push(error(
            &format!("router {} peer {peer}", router.name),
            "its networks are unknown, so an encrypted server's replies to its clients look like Internet traffic".to_owned(),
            format!("add 'peer {peer} prefix PREFIX' to the router for each of its networks"),
        ));
    }
    problems.extend(review.check_resolvers());
    problems
}

/// Returns an error for each configured subnet of `router` that would make a DHCP client give up its current lease.
pub fn lease_conflicts(valid: &Valid, router: &str, leases: &UplinkLeases) -> Vec<Problem> {
    let interfaces = || {
        valid
            .router(router)
            .into_iter()
            .flat_map(Router::all_interfaces)
    };
    let mut problems = Vec::new();
    for (giid, lease) in &leases.dhcp {
        let Some(uplink) = interfaces().find(|it| it.giid == *giid && it.leases_ipv4()) else {
            continue;
        };
        let taken = IpNet::V4(lease.address.trunc());
        let gateway = lease.gateway.map(|it| IpNet::V4(it.into()));
        for interface in interfaces().filter(|it| it.giid != *giid) {
            let conflicts = |subnet: &IpNet| {
                gateway
                    .into_iter()
                    .chain([taken])
                    .any(|it| overlap(it, *subnet))
            };
            for subnet in interface.subnets().filter(conflicts) {
                let problem = error(
                    &format!("router {router} network-interface {}", interface.name),
                    format!(
                        "its subnet {subnet} overlaps the lease of uplink {} in {taken}, which would go offline",
                        uplink.name
                    ),
                    "give the network another subnet".to_owned(),
                );
                super::push_if_absent(&mut problems, problem);
            }
        }
    }
    problems
}

/// A prefix that stands for the Internet, and that a tunnel carries or seems to carry.
struct TunnelDefault<'a> {
    tunnel: &'a Tunnel,
    prefix: IpNet,
    source: DefaultSource,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum DefaultSource {
    Configured,
    Learnable,
    /// A WireGuard peer has it as an `allowed-ip`, and nothing is routed into the tunnel. `wg-quick` would add a route.
    AllowedIp,
}

struct EgressReview<'s, 'a> {
    site: &'s Site<'a>,
    networks: Vec<PrivateNetwork>,
    private: RangeSet,
    defaults: Vec<TunnelDefault<'a>>,
}

impl<'a> EgressReview<'_, 'a> {
    fn check_route(&self, routed: &RoutedService<'a>, route: &'a ServiceRoute) -> Option<Problem> {
        let hop = self.site.uplink_hop(route)?;
        let (reason, choices) = self
            .fallback(routed, route, hop)
            .or_else(|| self.private_destination(routed, route, hop))
            .or_else(|| self.bypassed_default(routed, route, hop))?;
        let path = format!(
            "router {} service-route {}",
            self.site.router.name, route.name
        );
        Some(error(&path, reason, choices))
    }

    fn fallback(
        &self,
        routed: &RoutedService<'a>,
        route: &ServiceRoute,
        hop: &NextHop,
    ) -> Option<(String, String)> {
        let preferred = self.site.encrypted_route_before(routed, route)?;
        let (name, uplink) = (&route.name, &hop.via.interface);
        Some((
            format!(
                "service {} is encrypted by service-route {}, and would fall back to {uplink} in the clear",
                route.service, preferred.name
            ),
            format!(
                "to drop its traffic instead, type '{}'; to allow clear text, type 'set service-route {name} direct true'",
                removal(route, hop)
            ),
        ))
    }

    fn private_destination(
        &self,
        routed: &RoutedService<'a>,
        route: &ServiceRoute,
        hop: &NextHop,
    ) -> Option<(String, String)> {
        let prefixes = self.site.router.prefixes_of_service(routed.service);
        let mut prefixes = prefixes
            .into_iter()
            .filter(|it| self.private.intersects(&RangeSet::of_prefixes([*it])));
        let (prefix, network) = prefixes.find_map(|prefix| {
            let covering = self
                .networks
                .iter()
                .filter(|it| it.prefix.contains(&prefix));
            let network = covering.max_by_key(|it| it.prefix.prefix_len())?;
            // A prefix that an uplink's route takes may contain private networks of its own.
            let own = self.site.addresses_of([network].into_iter());
            own.intersects(&RangeSet::of_prefixes([prefix]))
                .then_some((prefix, network))
        })?;
        let (uplink, owner) = (&hop.via.interface, &network.owner);
        let exception = if network.prefix == prefix {
            format!("if it is on the Internet, take {prefix} out of {owner}")
        } else {
            let gateway = if prefix.addr().is_ipv4() {
                hop.gateway_v4.map(|it| it.to_string())
            } else {
                hop.gateway_v6.map(|it| it.to_string())
            };
            let is_leased = self
                .site
                .router
                .all_interfaces()
                .any(|it| it.giid == hop.via.giid && it.is_leased_uplink());
            let target = gateway.filter(|_| !is_leased).map_or_else(
                || format!("next-hop-interface {} {uplink}", hop.via.node),
                |it| format!("next-hop {it}"),
            );
            format!(
                "to place it on the uplink, type 'set routing default-instance static-route {prefix} 1 {target}'"
            )
        };
        Some((
            format!(
                "it sends {prefix} to {uplink} in the clear, although {owner} makes {} private",
                network.prefix
            ),
            format!(
                "to keep it private, type '{}' and 'set service-route {} use-learned-routes true'; {exception}",
                removal(route, hop),
                route.name
            ),
        ))
    }

    /// A service for some ports and a route for some tenants are deliberate exceptions.
    fn bypassed_default(
        &self,
        routed: &RoutedService<'a>,
        route: &ServiceRoute,
        hop: &NextHop,
    ) -> Option<(String, String)> {
        let is_general = !route.options.is_direct
            && route.options.tenants.is_empty()
            && routed.service.transports.is_empty();
        let addresses = routed
            .service
            .addresses
            .iter()
            .filter(|it| is_general && is_internet_wide(**it));
        let TunnelDefault {
            tunnel,
            prefix,
            source,
        } = self
            .defaults
            .iter()
            .find(|default| addresses.clone().any(|it| overlap(*it, default.prefix)))?;
        let (name, tunnel) = (&route.name, &tunnel.name);
        let verb = match source {
            DefaultSource::Configured | DefaultSource::AllowedIp => "leads to",
            DefaultSource::Learnable => "can learn a route to",
        };
        let encrypted = match source {
            DefaultSource::Configured | DefaultSource::AllowedIp => {
                format!("next-hop {} {tunnel}", hop.via.node)
            }
            DefaultSource::Learnable => "use-learned-routes true".to_owned(),
        };
        Some((
            format!(
                "service {} leaves unencrypted by {}, although tunnel {tunnel} {verb} {prefix}",
                route.service, hop.via.interface
            ),
            format!(
                "to use the tunnel, type '{}' and 'set service-route {name} {encrypted}'; to use the uplink, type 'set service-route {name} direct true'; to use it for one tenant, type 'set service-route {name} tenant NAME'",
                removal(route, hop)
            ),
        ))
    }

    fn check_resolvers(&self) -> Option<Problem> {
        let router = self.site.router;
        let uses_leased_resolvers = router.upstream_dns_servers.is_empty()
            && router
                .all_interfaces()
                .any(NetworkInterface::is_leased_uplink)
            && router.all_interfaces().any(|it| it.dns_forwarder);
        let services = self.site.services.iter();
        let mut general = services.filter(|it| {
            uses_leased_resolvers
                && it.is_enabled
                && it.is_internet_wide()
                && it.service.transports.is_empty()
        });
        let tunnel = general.find_map(|entry| {
            let untenanted = entry
                .routes
                .iter()
                .filter(|it| it.options.tenants.is_empty());
            let preferred = untenanted.min_by_key(|it| it.options.priority)?;
            let Some(hop) = next_hops_of(preferred).first() else {
                let mut defaults = self.defaults.iter();
                return defaults
                    .find(|it| it.source == DefaultSource::Configured)
                    .map(|it| it.tunnel);
            };
            router.tunnels.iter().find(|it| it.giid == hop.via.giid)
        })?;
        Some(warning(
            &format!("router {} dns", router.name),
            format!(
                "tunnel {} carries the Internet traffic and the DNS queries, which the provider's resolvers may not answer from there",
                tunnel.name
            ),
            "set a dns server that answers through the tunnel",
        ))
    }
}

/// The shell's line that takes `hop` out of `route`.
fn removal(route: &ServiceRoute, hop: &NextHop) -> String {
    format!(
        "delete service-route {} next-hop {} {}",
        route.name, hop.via.node, hop.via.interface
    )
}

fn tunnel_defaults<'a>(router: &'a Router, tunnel: &'a Tunnel) -> Vec<TunnelDefault<'a>> {
    let statics = router.static_routes.iter();
    let statics = statics.filter(|route| interfaces_of_route(route).any(|it| it == tunnel.giid));
    let networks: Vec<_> = statics
        .map(|it| it.prefix)
        .chain(tunnel.routed_networks())
        .collect();
    let default = |prefix, source| TunnelDefault {
        tunnel,
        prefix,
        source,
    };
    let configured = networks.iter().filter(|it| is_internet_wide(**it));
    let mut all: Vec<_> = configured
        .map(|it| default(*it, DefaultSource::Configured))
        .collect();
    let mut hops = router.service_routes.iter().flat_map(next_hops_of);
    let is_unused = router.protocols.is_none()
        && networks.is_empty()
        && hops.all(|it| it.via.giid != tunnel.giid);
    for prefix in [IpNet::V4(Ipv4Net::default()), IpNet::V6(Ipv6Net::default())] {
        let is_allowed = tunnel.wireguard().map(|it| {
            it.peers
                .iter()
                .any(|peer| peer.allowed_ips.contains(&prefix))
        });
        if can_learn_default(router, (tunnel, &networks), prefix) {
            all.push(default(prefix, DefaultSource::Learnable));
        } else if is_unused && is_allowed == Some(true) {
            all.push(default(prefix, DefaultSource::AllowedIp));
        }
    }
    all
}

/// Whether a routing neighbour behind `tunnel`, which leads to `networks`, can announce the route `default`.
fn can_learn_default(
    router: &Router,
    (tunnel, networks): (&Tunnel, &[IpNet]),
    default: IpNet,
) -> bool {
    let Some(protocols) = &router.protocols else {
        return false;
    };
    let interfaces = router.all_interfaces().filter(|it| it.giid == tunnel.giid);
    let specific = networks.iter().copied().filter(|it| !is_internet_wide(*it));
    let behind: Vec<_> = interfaces
        .flat_map(routable_subnets)
        .chain(specific)
        .collect();
    let is_ipv4 = default.addr().is_ipv4();
    let mut neighbors = protocols.bgp.iter().flat_map(|it| &it.neighbors);
    neighbors.any(|neighbor| {
        neighbor.address.is_ipv4() == is_ipv4
            && behind.iter().any(|it| it.contains(&neighbor.address))
            && may_import(neighbor.import_policy.as_deref(), default)
    }) || protocols.ospf.iter().any(|ospf| {
        (ospf.version == OspfVersion::V2) == is_ipv4
            && ospf
                .interfaces
                .iter()
                .any(|it| it.giid == tunnel.giid && !it.is_passive)
            && may_import(ospf.import_policy.as_deref(), default)
    })
}

/// Whether the route `policy` accepts the route `default` with some attributes.
fn may_import(policy: Option<&[PolicyStatement]>, default: IpNet) -> bool {
    policy.is_none_or(|statements| {
        let deciding = statements.iter().filter(|it| {
            let (prefixes, is_allowed) = (
                &it.prefixes_with_lengths,
                it.permission == Permission::Allow,
            );
            (prefixes.is_empty() || prefixes.iter().any(|(prefix, _)| *prefix == default))
                && (is_allowed
                    || it.matched_communities.is_empty() && it.as_path_regexes.is_empty())
        });
        deciding
            .min_by_key(|it| it.sequence)
            .is_some_and(|it| it.permission == Permission::Allow)
    })
}
