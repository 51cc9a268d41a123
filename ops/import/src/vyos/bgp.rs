//! Reads BGP neighbors and their prefix lists.

use std::net::IpAddr;

use ipnet::IpNet;

use super::interfaces::loopback_name;
use super::{Reader, entry, numbered};
use crate::site::interface::Interface;
use crate::source::Node;
use crate::statement::{Statement, placeholder};

const FAMILIES: &str = "address-family ipv4-unicast|ipv6-unicast";

impl Reader<'_> {
    pub(super) fn read_bgp(&mut self) {
        let Some(section) = self.root.get("protocols bgp") else {
            return;
        };
        // Up to 1.3, the settings are below the AS number.
        let old = section
            .children
            .iter()
            .find(|it| it.word().parse::<u32>().is_ok());
        let node = old
            .and_then(|it| section.child(it.word()))
            .unwrap_or(section);
        let mut bgp = Statement::block("routing-protocol", &["bgp"]);
        bgp.set(
            "local-as",
            node.value("system-as|local-as").unwrap_or(node.word()),
        );
        read_timers(node, &mut bgp);
        // Without it, neighbors withdraw the routes at every takeover.
        bgp.add_block("graceful-restart", &[])
            .set("mode", "enabled");
        self.read_announcements(node, &mut bgp);
        for neighbor in node.all("neighbor *") {
            let Ok(address) = neighbor.word().parse() else {
                self.site
                    .notes
                    .drop_node(neighbor, "a BGP neighbor needs an address");
                continue;
            };
            let name = neighbor
                .value("peer-group")
                .unwrap_or(neighbor.text(&format!("{FAMILIES} peer-group")));
            let block = bgp.add_block("neighbor", &[neighbor.word()]);
            for settings in entry(node, "peer-group", name)
                .into_iter()
                .chain([neighbor])
            {
                self.read_neighbor(settings, address, block);
            }
        }
        let highest = self
            .site
            .interfaces
            .iter()
            .flat_map(Interface::shared_addresses)
            .map(|it| it.0.addr())
            .filter(IpAddr::is_ipv4)
            .max();
        let id = node
            .parse("parameters router-id")
            .or(highest)
            .map_or_else(|| placeholder("the BGP router ID"), |it| it.to_string());
        self.site.notes.changed(&node.origin, "BGP sessions use the shared addresses; remove any neighbor that was the other machine of the pair");
        self.site.routing().set("router-id", &id);
        self.site.routing().body.push(bgp);
    }

    fn read_announcements(&mut self, node: &Node, bgp: &mut Statement) {
        for (keyword, path) in [
            ("network", "network *"),
            ("redistribute", "redistribute connected|static"),
        ] {
            for announced in node.all(&format!("{FAMILIES} {path}")) {
                if announced.has("route-map") {
                    self.site.notes.drop_node(
                        announced,
                        "it is not announced, because route-maps are not converted",
                    );
                } else {
                    bgp.add_block(keyword, &[announced.word()]);
                }
            }
        }
        self.site.notes.drop_restrictions(
            node.all(&format!("{FAMILIES} aggregate-address * summary-only")),
            "the more specific routes are announced",
        );
    }

    fn read_neighbor(&mut self, node: &Node, address: IpAddr, block: &mut Statement) {
        node.copy(
            block,
            &[
                ("remote-as", "neighbor-as"),
                ("password", "auth-password"),
                ("ebgp-multihop", "multihop-ttl"),
            ],
        );
        block.describe(node.text("description"));
        read_timers(node, block);
        if node.has("shutdown") {
            block.set("shutdown", "true");
        }
        self.read_update_source(node, address, block);
        let lost = "the BGP session works without this restriction";
        self.site.notes.drop_restrictions(
            node.all(
                "ttl-security|route-map|prefix-list|filter-list|distribute-list|maximum-prefix",
            ),
            lost,
        );
        let (path, lists) = if address.is_ipv4() {
            ("address-family ipv4-unicast", "prefix-list")
        } else {
            ("address-family ipv6-unicast", "prefix-list6")
        };
        let Some(family) = node.get(path) else { return };
        family.copy(block, &[("maximum-prefix", "maximum-prefixes")]);
        if family.has("nexthop-self") {
            block.set("next-hop-self", "true");
        }
        for (direction, leaf) in [("import", "inbound-policy"), ("export", "outbound-policy")] {
            let is_open = |it: &str| it.starts_with(config::MISSING_IMPORT_VALUE_PREFIX);
            let other = family.value(&format!(
                "route-map|filter-list|distribute-list {direction}"
            ));
            if let Some(name) = other.or(family.value(&format!("prefix-list {direction}")))
                && !block.child_value(leaf).is_some_and(is_open)
            {
                let policy = other
                    .is_none()
                    .then(|| self.add_prefix_policy(lists, name))
                    .flatten();
                block.set(
                    leaf,
                    &policy.unwrap_or_else(|| {
                        placeholder(&format!(
                            "a route policy that replaces {name} and the other {direction} filters"
                        ))
                    }),
                );
            }
        }
    }

    fn read_update_source(&mut self, node: &Node, address: IpAddr, block: &mut Statement) {
        if let Some(source) = node.get("update-source") {
            let loopbacks = self.root.all("interfaces loopback|dummy *");
            let mut addresses = loopbacks.iter().flat_map(|it| {
                it.parse_all::<IpNet>("address")
                    .into_iter()
                    .map(|prefix| (it.word(), prefix.addr()))
            });
            if let Some((_, own)) = addresses.find(|(name, own)| {
                own.is_ipv4() == address.is_ipv4()
                    && (source.has(name) || source.has(&own.to_string()))
            }) {
                block
                    .get_or_add_block("transport", &[])
                    .get_or_add_block("local-address", &[])
                    .set("routing-interface", &loopback_name(own));
            } else {
                self.site.notes.drop_node(source, "the session uses the address of the interface towards the neighbor; give a tunnel without one an address");
            }
        }
    }

    /// Converts a prefix list to a route policy, and returns its name. `None` if Tandem cannot express it.
    fn add_prefix_policy(&mut self, lists: &str, name: &str) -> Option<String> {
        let list = entry(self.root, &format!("policy {lists}"), name)?;
        let name = format!("{name}{}", if lists.ends_with('6') { "-ipv6" } else { "" });
        let mut policy = Statement::block("policy", &[&name]);
        for (sequence, rule) in (1_u32..).zip(numbered(list, "rule")) {
            let statement = policy.add_block("statement", &[&sequence.to_string()]);
            statement.describe(rule.text("description"));
            statement.set(
                "permission",
                if rule.text("action") == "permit" {
                    "allow"
                } else {
                    "deny"
                },
            );
            rule.copy(
                statement.add_block("match", &[rule.value("prefix")?]),
                &[("le", "up-to")],
            );
            if rule.children.iter().any(|it| !it.is_read()) {
                return None;
            }
        }
        self.site
            .routing()
            .get_or_add_block("policy", &[&name])
            .body = policy.body;
        Some(name)
    }
}

fn read_timers(node: &Node, block: &mut Statement) {
    if let Some(timers) = node.get("timers") {
        timers.copy(
            block.get_or_add_block("timers", &[]),
            &[
                ("holdtime", "hold-time"),
                ("keepalive", "keepalive-interval"),
                ("connect", "connect-retry"),
            ],
        );
    }
}
