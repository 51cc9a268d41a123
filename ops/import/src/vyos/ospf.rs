//! Reads OSPFv2 and OSPFv3.

use std::net::Ipv4Addr;

use ipnet::IpNet;

use super::{Reader, entry};
use crate::site::Domain;
use crate::source::Node;
use crate::statement::Statement;

impl Reader<'_> {
    pub(super) fn read_ospf(&mut self) {
        for (keyword, version, old) in [
            ("ospf", "ospfv2", "ip ospf"),
            ("ospfv3", "ospfv3", "ipv6 ospfv3"),
        ] {
            let Some(node) = self.root.get(&format!("protocols {keyword}")) else {
                continue;
            };
            let mut ospf = Statement::block("ospf", &[version]);
            ospf.add_block("graceful-restart", &[])
                .set("mode", "enabled");
            node.ignore("log-adjacency-changes|graceful-restart|capability");
            node.ignore("parameters abr-type cisco");
            node.ignore("area * area-type normal");
            for (id, interface) in self.interface_nodes.clone() {
                // Up to 1.3, the settings are below the interface.
                let own = entry(node, "interface", &id).or_else(|| interface.get(old));
                self.read_ospf_interface(node, &id, own, &mut ospf);
            }
            self.read_ospf_routes(node, &mut ospf);
            let restrictions = [
                "area * export-list|import-list",
                "area * range * not-advertise",
                "summary-address * no-advertise",
            ];
            self.site.notes.drop_restrictions(
                restrictions.map(|it| node.all(it)).concat(),
                "OSPF announces routes without this filter",
            );
            self.site.notes.drop_restrictions(
                node.all("area * area-type stub|nssa"),
                "the area is a normal one, which its other routers must match",
            );
            if self
                .root
                .all("interfaces loopback|dummy *")
                .iter()
                .any(|it| it.has("address"))
            {
                self.site.notes.lose_reachability(
                    &node.origin,
                    "OSPF announces a loopback address only if it is now on an OSPF interface",
                );
            }
            self.add_protocol(node, ospf);
        }
    }

    fn read_ospf_interface(
        &mut self,
        node: &Node,
        id: &str,
        own: Option<&Node>,
        ospf: &mut Statement,
    ) {
        let family = if node.word() == "ospf" {
            Domain::Ipv4
        } else {
            Domain::Ipv6
        };
        let Some(interface) = self.site.interface(id).filter(|it| it.has_family(family)) else {
            return;
        };
        // A host address may be that of a loopback, which has moved here.
        let addresses: Vec<_> = interface
            .all_addresses()
            .filter(|it| interface.device.is_none() || it.prefix_len() < it.max_prefix_len())
            .collect();
        let contains = |area: &&Node| {
            let networks = area.parse_all::<IpNet>("network");
            entry(area, "interface", id).is_some()
                || networks
                    .iter()
                    .any(|net| addresses.iter().any(|it| net.contains(&it.addr())))
        };
        let areas = node.all("area *");
        let listing: Vec<_> = areas.iter().copied().filter(contains).collect();
        let Some(area) = own
            .and_then(|it| it.value("area"))
            .or(listing.first().map(|it| it.word()))
            .map(area_id)
        else {
            return;
        };
        let block = ospf
            .get_or_add_block("area", &[&area])
            .add_block("interface", &["a", &interface.name]);
        let is_listed = |path| entry(node, path, id).is_some();
        let is_passive = own.and_then(|it| it.get("passive")).map_or(
            is_listed("passive-interface")
                || node.has("passive-interface default") && !is_listed("passive-interface-exclude"),
            |it| !it.has("disable"),
        );
        if is_passive {
            block.set("passive", "true");
        }
        for settings in areas.iter().filter(|it| area_id(it.word()) == area) {
            if let Some(kind) = settings.value("authentication").filter(|_| !is_passive) {
                block.set(
                    "authentication-type",
                    if kind == "md5" { "md5" } else { "simple" },
                );
            }
        }
        let Some(own) = own else { return };
        self.read_ospf_link(own, block);
    }

    fn read_ospf_link(&mut self, own: &Node, block: &mut Statement) {
        own.copy(
            block,
            &["cost", "priority", "hello-interval", "dead-interval"].map(|it| (it, it)),
        );
        own.ignore("retransmit-interval|transmit-delay");
        for kind in own.all("network broadcast|point-to-point") {
            block.set("network-type", kind.word());
        }
        if let Some(password) = own.value("authentication plaintext-password") {
            block.set("authentication-type", "simple");
            block.set("auth-password", password);
        }
        for key in own.all("authentication md5 key-id *") {
            block.set("authentication-type", "md5");
            key.copy(
                block.add_block("message-digest-key", &[key.word()]),
                &[("md5-key", "secret")],
            );
        }
        self.site
            .notes
            .drop_unread_restrictions(own.all("authentication"));
        if let Some(bfd) = own.get("bfd") {
            self.read_bfd(bfd, None, block);
        }
    }

    fn read_ospf_routes(&mut self, node: &Node, ospf: &mut Statement) {
        if let Some(default) = node.get("default-information originate") {
            if default.has("route-map") {
                self.drop_reachability(
                    [default],
                    "no default route is announced, because it has a condition",
                );
            } else {
                ospf.set("advertise-default", "true");
                default.ignore("metric-type 2");
                if !default.has("always") {
                    self.site.notes.lose_reachability(
                        &default.origin,
                        "the default route is announced also while the router has none",
                    );
                }
            }
        }
        let protocol = if node.word() == "ospf" {
            "ip protocol ospf"
        } else {
            "ipv6 protocol ospfv3"
        };
        if let Some(map) = node
            .value("route-map")
            .or_else(|| self.root.value(&format!("system {protocol} route-map")))
        {
            ospf.set(
                "inbound-policy",
                &self.policy_for(&[("route-map", map)], ""),
            );
        }
        for source in node.all("redistribute connected|static|bgp") {
            source.ignore("metric-type 2");
            let lists = node
                .all("access-list *")
                .into_iter()
                .filter(|it| entry(it, "export", source.word()).is_some());
            let filters = lists
                .map(|it| ("access-list", it.word()))
                .chain(source.value("route-map").map(|it| ("route-map", it)));
            let (filters, block): (Vec<_>, _) = (
                filters.collect(),
                ospf.add_block("redistribute", &[source.word()]),
            );
            if !filters.is_empty() {
                block.set("policy", &self.policy_for(&filters, source.word()));
            }
        }
    }
}

fn area_id(text: &str) -> String {
    text.parse().map_or_else(
        |_| text.to_owned(),
        |it| Ipv4Addr::from_bits(it).to_string(),
    )
}
