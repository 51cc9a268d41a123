//! Writes static routes, and the services that choose among uplinks.

use std::collections::BTreeSet;

use crate::site::names::UniqueNames;
use crate::site::{Domain, Gateway, Route, Site, UplinkGroup};
use crate::statement::Statement;

pub(super) fn write_static_routes(site: &mut Site) {
    let mut routes = std::mem::take(&mut site.routes);
    routes.sort_by_key(|it| it.distance);
    let mut keys = BTreeSet::new();
    for route in &mut routes {
        let Some(target) = target_of(site, route) else {
            continue;
        };
        let distance = (route.distance..=u8::MAX)
            .find(|it| keys.insert((route.destination, *it)))
            .unwrap_or(u8::MAX);
        if distance != route.distance {
            site.notes.changed(
                &route.origin,
                &format!("static routes share no load, so it is a backup with distance {distance}"),
            );
        }
        site.routing()
            .add_block(
                "static-route",
                &[&route.destination.to_string(), &distance.to_string()],
            )
            .body = target.body;
    }
    site.routes = routes;
}

/// The body of the static route, or `None` if the provider's default route replaces it. Also fills in the route's
/// interface, and that interface's gateway.
fn target_of(site: &mut Site, route: &mut Route) -> Option<Statement> {
    let mut target = Statement::default();
    let interface = site
        .interfaces
        .iter_mut()
        .find(|it| match &route.interface {
            Some(name) => it.name == *name,
            None => route.gateway.is_some_and(|ip| it.is_on_link(ip)),
        });
    if let Some(gateway) = route.gateway {
        target.set("next-hop", &gateway.to_string());
    }
    let Some(interface) = interface else {
        target.set(
            if route.gateway.is_some() {
                "recursive"
            } else {
                "blackhole"
            },
            "true",
        );
        return Some(target);
    };
    route.interface = Some(interface.name.clone());
    if route.gateway.is_none() && interface.is_client(Domain::of(route.destination.addr())) {
        if route.destination.prefix_len() > 0 {
            site.notes.lose_reachability(
                &route.origin,
                "the default route of the provider replaces it",
            );
        }
        return None;
    }
    if route.destination.prefix_len() == 0 {
        interface.gateways.extend(route.gateway);
    }
    let is_link_local =
        matches!(route.gateway, Some(std::net::IpAddr::V6(ip)) if ip.is_unicast_link_local());
    if is_link_local || route.gateway.is_none_or(|it| !interface.is_on_link(it)) {
        target.add_block("next-hop-interface", &["a", &interface.name]);
    }
    Some(target)
}

pub(super) fn write_uplink_groups(site: &mut Site, authority: &mut Statement) {
    let mut names = UniqueNames::default();
    for (family, service) in [(Domain::Ipv4, "internet"), (Domain::Ipv6, "internet6")] {
        let mut groups: Vec<_> = site
            .uplink_groups
            .extract_if(.., |it| it.family == family)
            .collect();
        let defaults = default_gateways(site, family);
        let has_tunnel_default = defaults.iter().any(|it| is_tunnel(site, it));
        if defaults.len() < 2
            && groups
                .iter()
                .all(|it| it.ingress.is_none() && it.gateways.len() < 2)
        {
            continue;
        }
        if groups.iter().all(|it| it.ingress.is_some()) {
            groups.push(UplinkGroup {
                family,
                ingress: None,
                gateways: defaults,
            });
        }
        authority
            .add_block("service", &[service])
            .set("address", &family.default_route().to_string());
        for group in &groups {
            let has_tunnel =
                has_tunnel_default || group.gateways.iter().any(|it| is_tunnel(site, it));
            for gateway in &group.gateways {
                // The source names this uplink beside a tunnel.
                let is_direct = has_tunnel && !is_tunnel(site, gateway);
                let user = group.ingress.as_deref().unwrap_or(service);
                let route = write_service_route(
                    site,
                    &names.allocate(&format!("{user}-via-{}", gateway.interface)),
                    gateway,
                );
                route.set("service-name", service);
                if is_direct {
                    route.set("direct", "true");
                }
                if let Some(tenant) = &group.ingress {
                    route.set("tenant", tenant);
                }
            }
        }
        write_routed_service(site, family, authority);
    }
}

fn is_tunnel(site: &Site, gateway: &Gateway) -> bool {
    let mut interfaces = site.interfaces.iter();
    interfaces.any(|it| it.name == gateway.interface && it.device.is_none())
}

/// The gateways of the static and leased default routes, in order of preference. The source keeps a route into a
/// tunnel whose far end is silent, so no uplink follows a tunnel.
fn default_gateways(site: &Site, family: Domain) -> Vec<Gateway> {
    let routes = site
        .routes
        .iter()
        .filter(|it| it.destination == family.default_route());
    let mut gateways: Vec<_> = routes
        .filter_map(|it| {
            Some(Gateway {
                address: it.gateway,
                priority: it.distance.into(),
                ..Gateway::new(it.interface.as_ref()?, family)
            })
        })
        .collect();
    for (priority, client) in (256..).zip(site.interfaces.iter().filter(|it| it.is_client(family)))
    {
        if gateways.iter().all(|it| it.interface != client.name) {
            gateways.push(Gateway {
                priority,
                ..Gateway::new(&client.name, family)
            });
        }
    }
    let tunnels = gateways.iter().filter(|it| is_tunnel(site, it));
    let first_tunnel = tunnels.map(|it| it.priority).min();
    gateways
        .retain(|it| is_tunnel(site, it) || first_tunnel.is_none_or(|first| it.priority < first));
    gateways
}

fn write_service_route<'a>(site: &'a mut Site, name: &str, gateway: &Gateway) -> &'a mut Statement {
    let mut route = Statement::block("service-route", &[name]);
    route.set("priority", &gateway.priority.to_string());
    route.set("weight", &gateway.weight.to_string());
    let hop = route.add_block("next-hop", &["a", &gateway.interface]);
    if let Some(address) = gateway.address {
        hop.set("gateway-ip", &address.to_string());
        if !site.interfaces.iter().any(|it| it.is_on_link(address)) {
            hop.set("gateway-on-link", "true");
        }
    }
    for address in &gateway.probe_addresses {
        site.router
            .get_or_add_block("icmp-probe-profile", &[name])
            .add_leaf("probe-address", &address.to_string());
        route
            .get_or_add_block("reachability-detection", &[])
            .get_or_add_block("probe", &["monitor"])
            .set("icmp-probe-profile", name);
    }
    site.router.body.push_mut(route)
}

/// Keeps the connected subnets and static routes ahead of the Internet service, whose next hops ignore the FIB.
fn write_routed_service(site: &mut Site, family: Domain, authority: &mut Statement) {
    let connected = site
        .interfaces
        .iter()
        .flat_map(|it| it.shared_addresses().into_iter().map(|it| it.0.trunc()));
    let prefixes = connected.chain(site.routes.iter().map(|it| it.destination));
    for prefix in prefixes.filter(|it| it.prefix_len() > 0 && Domain::of(it.addr()) == family) {
        authority
            .get_or_add_block("service", &["routed"])
            .add_leaf("address", &prefix.to_string());
        let route = site.router.get_or_add_block("service-route", &["routed"]);
        route.set("service-name", "routed");
        route.set("use-learned-routes", "true");
    }
}
