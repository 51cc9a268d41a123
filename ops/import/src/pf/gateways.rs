//! Reads gateways, gateway groups and static routes.

use ipnet::IpNet;

use super::Reader;
use crate::site::condition::Condition;
use crate::site::interface::Interface;
use crate::site::sets::SetKind;
use crate::site::{Domain, Gateway, Route, UplinkGroup, parse_prefix};
use crate::source::Node;

/// The names of an interface's automatic gateways end with these.
const AUTOMATIC_GATEWAYS: [(&str, Domain); 8] = [
    ("DHCP", Domain::Ipv4),
    ("PPPOE", Domain::Ipv4),
    ("VTIV4", Domain::Ipv4),
    ("VPNV4", Domain::Ipv4),
    ("VPNV6", Domain::Ipv6),
    ("DHCP6", Domain::Ipv6),
    ("SLAAC", Domain::Ipv6),
    ("VTIV6", Domain::Ipv6),
];

impl Reader<'_> {
    pub(super) fn read_gateways_and_routes(&mut self) {
        self.add_automatic_gateways();
        let mut items = self.enabled_entries("gateways gateway_item");
        items.extend(self.enabled_entries("OPNsense Gateways gateway_item"));
        for item in &items {
            self.read_gateway(item);
        }
        for group in self.root.blocks("gateways gateway_group") {
            // An item of the older form, NAME|TIER, names its own tier.
            let member = |(tier, item): (u16, &str)| {
                let mut fields = item.split('|');
                let gateway = self.gateways.get(fields.next()?)?.first()?.clone();
                Some(Gateway {
                    priority: fields.next().map_or(Ok(tier), str::parse).ok()?,
                    ..gateway
                })
            };
            let tiers = (1..).zip(["item", "item2", "item3", "item4", "item5"]);
            let items = tiers
                .flat_map(|(tier, path)| group.list(path).into_iter().map(move |it| (tier, it)));
            let members: Vec<_> = items.map(member).collect();
            if members.contains(&None) {
                self.site
                    .notes
                    .lose_reachability(&group.origin, "a gateway of this group is not imported");
            }
            let mut members: Vec<_> = members.into_iter().flatten().collect();
            members.sort_by_key(|it| it.priority);
            self.gateways.insert(group.text("name").to_owned(), members);
        }
        items.sort_by_key(|it| {
            (
                !it.flag("defaultgw"),
                it.parse("priority").unwrap_or(u8::MAX),
            )
        });
        for (family, path) in [
            (Domain::Ipv4, "gateways defaultgw4"),
            (Domain::Ipv6, "gateways defaultgw6"),
        ] {
            self.read_default_route(family, path, &items);
        }
        for node in self.enabled_entries("staticroutes route") {
            self.read_route(node);
        }
    }

    fn add_automatic_gateways(&mut self) {
        for node in self.root.blocks("interfaces *") {
            let label = node.value("descr").unwrap_or(node.word()).to_uppercase();
            for (suffix, family) in AUTOMATIC_GATEWAYS {
                if let Some(interface) = self
                    .site
                    .interface(node.word())
                    .filter(|it| it.is_client(family) || it.device.is_none())
                {
                    self.gateways.insert(
                        format!("{label}_{suffix}"),
                        vec![Gateway::new(&interface.name, family)],
                    );
                }
            }
        }
    }

    fn read_gateway(&mut self, node: &Node) {
        let (name, id) = (node.text("name"), node.text("interface"));
        let Some(interface) = self
            .site
            .interface_mut(id)
            .filter(|_| !node.flag("force_down"))
        else {
            return self.site.notes.drop_node(
                node,
                "it is marked as down, or its interface is not imported",
            );
        };
        let address = node
            .text("gateway")
            .split('%')
            .next()
            .and_then(|it| it.parse().ok());
        let family = if node.text("ipprotocol") == "inet6" {
            Domain::Ipv6
        } else {
            Domain::Ipv4
        };
        let mut gateway = Gateway::new(&interface.name, address.map_or(family, Domain::of));
        gateway.address = address;
        gateway.weight = node.parse("weight").unwrap_or(1);
        if !node.flag("monitor_disable") {
            gateway.probe_addresses = node.parse_all("monitor");
        }
        if self
            .root
            .list(&format!("interfaces {id} gateway|gatewayv6"))
            .contains(&name)
        {
            interface.gateways.extend(address);
        }
        node.ignore("fargw|nonlocalgateway");
        self.gateways.insert(name.to_owned(), vec![gateway]);
    }

    /// `path` names the default gateway of pfSense. Otherwise the first upstream gateway of `items` is the default.
    fn read_default_route(&mut self, family: Domain, path: &str, items: &[&Node]) {
        let selected = self.root.value(path);
        let mut gateways = match selected {
            Some(name) => self.gateways.get(name).cloned().unwrap_or_default(),
            None => self.upstream_gateways(family, items),
        };
        if let Some(node) = self
            .root
            .get(path)
            .filter(|_| gateways.is_empty() && selected.is_some_and(|it| it != "-"))
        {
            self.site.notes.require_decision(
                &node.origin,
                "the default gateway is left out, so traffic may leave by another uplink",
            );
        }
        gateways.retain(|it| it.family == family);
        for (distance, gateway) in (1..u8::MAX).zip(&gateways) {
            self.site.routes.push(Route {
                distance,
                ..route_via(self.root, family.default_route(), Some(gateway))
            });
        }
        if !gateways.is_empty() {
            self.site.uplink_groups.push(UplinkGroup {
                family,
                ingress: None,
                gateways,
            });
        }
    }

    fn upstream_gateways(&self, family: Domain, items: &[&Node]) -> Vec<Gateway> {
        let uplinks = self.site.interface_names(Interface::is_uplink);
        let upstream = items.iter().filter_map(|item| {
            let gateway = self.gateways.get(item.text("name"))?.first()?;
            (gateway.family == family
                && (item.flag("defaultgw") || uplinks.contains(&gateway.interface)))
            .then_some(gateway)
        });
        let last = if self.root.flag("system gw_switch_default") {
            255
        } else {
            1
        };
        (1..=last)
            .zip(upstream)
            .map(|(priority, it)| Gateway {
                priority,
                ..it.clone()
            })
            .collect()
    }

    fn read_route(&mut self, node: &Node) {
        let (network, name) = (node.text("network"), node.text("gateway"));
        let term = SetKind::Address
            .parse_literal(network)
            .or_else(|| self.site.sets.term(SetKind::Address, network));
        let literals = term.and_then(|it| Condition::any_of([it]).literals());
        let Some(prefixes) = literals.and_then(|all| {
            all.iter()
                .map(|it| parse_prefix(it))
                .collect::<Option<Vec<_>>>()
        }) else {
            return self.site.notes.drop_restrictions(
                [node],
                "this route is left out, so its traffic follows the default route",
            );
        };
        let gateway = self.gateways.get(name).and_then(|it| it.first());
        if gateway.is_none() && !name.starts_with("Null") {
            self.site.notes.lose_reachability(
                &node.origin,
                "its gateway is not imported, so it is a blackhole route",
            );
        }
        self.site
            .routes
            .extend(prefixes.into_iter().map(|it| route_via(node, it, gateway)));
    }
}

fn route_via(node: &Node, destination: IpNet, gateway: Option<&Gateway>) -> Route {
    Route {
        gateway: gateway.and_then(|it| it.address),
        interface: gateway.map(|it| it.interface.clone()),
        ..Route::blackhole(&node.origin, destination)
    }
}
