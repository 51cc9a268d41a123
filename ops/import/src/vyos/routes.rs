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
            let blackhole = |it: &Node| Route {
                distance: it.parse("distance").unwrap_or(1),
                ..Route::blackhole(&it.origin, destination)
            };
            self.site
                .routes
                .extend(node.all("blackhole|reject").into_iter().map(blackhole));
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
                    self.site.notes.changed(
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
        }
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
