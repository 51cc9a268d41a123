//! Reads static routes and WAN load balancing.

use std::net::IpAddr;

use super::{Reader, entry, numbered};
use crate::site::rule::Match;
use crate::site::{Domain, Gateway, Route, UplinkGroup, parse_prefix};
use crate::source::Node;

impl Reader<'_> {
    pub(super) fn read_routes(&mut self) {
        for node in self
            .root
            .all("protocols static route|route6|interface-route|interface-route6 *")
        {
            let Some(destination) = parse_prefix(node.word()) else {
                self.site.notes.drop_restrictions(
                    [node],
                    "this route is left out, because its destination is not a prefix",
                );
                continue;
            };
            let first = self.site.routes.len();
            node.ignore("description");
            let blackhole = |it: &Node| Route {
                distance: it.parse("distance").unwrap_or(1),
                ..Route::blackhole(&it.origin, destination)
            };
            let discarding = self.enabled(node.all("blackhole|reject"));
            self.site
                .routes
                .extend(discarding.into_iter().map(blackhole));
            for hop in
                self.enabled(node.all("next-hop|interface|next-hop-interface|dhcp-interface *"))
            {
                let gateway: Option<IpAddr> = hop.word().parse().ok();
                let id = if gateway.is_some() {
                    hop.value("interface|next-hop-interface")
                } else {
                    Some(hop.word())
                };
                let interface = id
                    .and_then(|it| self.site.interface(it))
                    .map(|it| it.name.clone());
                if id.is_some() && interface.is_none() {
                    self.site.notes.lose_reachability(
                        &hop.origin,
                        "its interface is not imported, so it is a blackhole route",
                    );
                    self.site.routes.push(blackhole(hop));
                } else {
                    self.site.routes.push(Route {
                        gateway,
                        interface,
                        ..blackhole(hop)
                    });
                }
            }
            self.join_tunnel_routes(first);
        }
    }

    /// Joins the routes from position `first` on, which have one destination, if they lead into tunnels at one distance.
    /// Default routes share the load as service-routes.
    fn join_tunnel_routes(&mut self, first: usize) {
        let mut routes = self.site.routes.split_off(first);
        routes.sort_by_key(|it| it.distance);
        for equal in routes
            .chunk_by_mut(|a, b| a.distance == b.distance)
            .filter(|it| it.len() > 1)
        {
            let tunnel_of = |route: &Route| {
                let mut tunnels = self
                    .site
                    .interfaces
                    .iter()
                    .filter(|it| it.device.is_none() && route.destination.prefix_len() > 0);
                let tunnel = tunnels.find(|it| {
                    route
                        .interface
                        .as_ref()
                        .map_or(route.gateway.is_some_and(|ip| it.is_on_link(ip)), |name| {
                            *name == it.name
                        })
                });
                tunnel.map(|it| it.name.clone())
            };
            let Some(tunnels) = equal.iter().map(tunnel_of).collect::<Option<Vec<_>>>() else {
                continue;
            };
            for (route, tunnel) in equal.iter_mut().zip(&tunnels) {
                let keys = [route.destination.to_string(), route.distance.to_string()];
                self.site
                    .routing()
                    .add_block("static-route", &keys.each_ref().map(String::as_str))
                    .add_block("next-hop-interface", &["a", tunnel]);
                (route.gateway, route.interface) = (None, tunnels.first().cloned());
            }
        }
        routes.dedup_by_key(|it| (it.distance, it.gateway, it.interface.clone()));
        self.site.routes.extend(routes);
    }

    pub(super) fn read_load_balancing(&mut self) {
        let Some(wan) = self.root.get("load-balancing wan") else {
            return;
        };
        for rule in numbered(wan, "rule") {
            rule.ignore("description");
            rule.ignore("protocol all");
            let gateways: Option<Vec<_>> = rule
                .all("interface *")
                .into_iter()
                .map(|it| self.balanced_gateway(wan, it, rule.has("failover")))
                .collect();
            let ingress = self.interfaces_called(rule.text("inbound-interface"));
            let Some(gateways) =
                gateways.filter(|it| !it.is_empty() && rule.take_unread().is_empty())
            else {
                self.site.notes.drop_restrictions([rule], "this rule is left out, because Tandem chooses uplinks by the ingress interface only");
                continue;
            };
            for name in &ingress {
                if self
                    .site
                    .uplink_groups
                    .iter()
                    .all(|it| it.ingress.as_ref() != Some(name))
                {
                    self.site.uplink_groups.push(UplinkGroup {
                        family: Domain::Ipv4,
                        ingress: Some(name.clone()),
                        gateways: gateways.clone(),
                    });
                }
            }
            for interface in &mut self.site.interfaces {
                interface.gateways.extend(
                    gateways
                        .iter()
                        .filter(|it| it.interface == interface.name)
                        .filter_map(|it| it.address),
                );
            }
            if !wan.has("disable-source-nat") {
                let egress = gateways.into_iter().map(|it| it.interface).collect();
                self.site.add_masquerade(
                    &rule.origin,
                    "WAN load balancing",
                    Match {
                        family: Some(Domain::Ipv4),
                        ..Match::between(Some(ingress), Some(egress))
                    },
                );
            }
        }
    }

    fn balanced_gateway(&self, wan: &Node, member: &Node, is_failover: bool) -> Option<Gateway> {
        let health = entry(wan, "interface-health", member.word())?;
        let mut gateway = Gateway::new(&self.site.interface(member.word())?.name, Domain::Ipv4);
        gateway.address = health.text("nexthop").parse().ok();
        gateway.probe_addresses = health.parse_all("test * target");
        health.ignore("test * type ping");
        let weight = u16::from(member.parse("weight").unwrap_or(1_u8));
        if is_failover {
            gateway.priority = 256 - weight;
        } else {
            gateway.weight = weight;
        }
        Some(gateway)
    }
}
