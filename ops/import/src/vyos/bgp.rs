//! Reads BGP, and the settings that it shares with OSPF.

use std::net::IpAddr;

use ipnet::IpNet;

use super::interfaces::loopback_name;
use super::{Reader, entry};
use crate::site::Domain;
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
        self.local_as = node.value("system-as|local-as").unwrap_or(node.word());
        bgp.set("local-as", self.local_as);
        read_timers(node, &mut bgp);
        // Without it, neighbors withdraw the routes at every takeover.
        bgp.add_block("graceful-restart", &[])
            .set("mode", "enabled");
        node.ignore("parameters graceful-restart|log-neighbor-changes");
        let paths = [
            node.parse_all::<u16>(&format!("{FAMILIES} maximum-paths ebgp|ibgp")),
            node.parse_all("maximum-paths ebgp|ibgp"),
        ];
        if let Some(most) = paths.concat().into_iter().max() {
            bgp.set("maximum-paths", &most.min(64).to_string());
        }
        self.read_announcements(node, &mut bgp);
        self.read_neighbors(node, &mut bgp);
        self.site.notes.changed(&node.origin, "BGP sessions use the shared addresses; remove any neighbor that was the other machine of the pair");
        self.add_protocol(node, bgp);
    }

    /// Adds the block of a routing protocol. The first protocol supplies the router ID.
    pub(super) fn add_protocol(&mut self, node: &Node, protocol: Statement) {
        let shared = self
            .site
            .interfaces
            .iter()
            .flat_map(Interface::shared_addresses);
        let highest = shared.map(|it| it.0.addr()).filter(IpAddr::is_ipv4).max();
        let own = node.parse::<IpAddr>("parameters router-id");
        let id = own
            .or(highest)
            .map_or_else(|| placeholder("the router ID"), |it| it.to_string());
        let routing = self.site.routing();
        routing.set_default("router-id", &id);
        routing.body.push(protocol);
        if own.is_some() && routing.child_value("router-id") != Some(&id) {
            self.site
                .notes
                .changed(&node.origin, "all routing protocols have one router ID");
        }
    }

    fn read_announcements(&mut self, node: &Node, bgp: &mut Statement) {
        for network in node.all(&format!("{FAMILIES} network *")) {
            if network.has("route-map") {
                self.drop_reachability([network], "it is not announced, because a network has no policy; redistribute a static route");
            } else {
                bgp.add_block("network", &[network.word()]);
            }
        }
        let aggregates = node.all(&format!("{FAMILIES} aggregate-address * summary-only"));
        self.site
            .notes
            .drop_restrictions(aggregates, "the more specific routes are announced");
        for source in ["connected", "static", "ospf"] {
            let of = |family| {
                node.all(&format!(
                    "address-family {family}-unicast redistribute {source}|{source}v3"
                ))
                .pop()
            };
            let [ipv4, ipv6] = ["ipv4", "ipv6"].map(|it| of(it).map(|it| it.value("route-map")));
            let is_dual = Domain::FAMILIES
                .iter()
                .all(|family| self.site.interfaces.iter().any(|it| it.has_family(*family)));
            let policy = match (ipv4, ipv6) {
                (None, None) => continue,
                (Some(one), Some(two)) if one != two => {
                    Some(self.policy_for_families([one, two], source))
                }
                (Some(map), None) | (None, Some(map)) if is_dual => {
                    let only = ("family", if ipv4.is_some() { "ipv4" } else { "ipv6" });
                    Some(
                        self.policy_for(
                            &map.map(|it| ("route-map", it))
                                .into_iter()
                                .chain([only])
                                .collect::<Vec<_>>(),
                            source,
                        ),
                    )
                }
                (Some(map), _) | (None, Some(map)) => {
                    map.map(|it| self.policy_for(&[("route-map", it)], source))
                }
            };
            let block = bgp.add_block("redistribute", &[source]);
            block
                .body
                .extend(policy.map(|it| Statement::new("policy", &[&it])));
        }
    }

    fn read_neighbors(&mut self, node: &Node, bgp: &mut Statement) {
        let neighbors = node.all("neighbor *");
        for neighbor in &neighbors {
            let Ok(address) = neighbor.word().parse() else {
                self.drop_reachability(
                    [*neighbor],
                    "it is left out, because a BGP neighbor needs an address",
                );
                continue;
            };
            let name = neighbor
                .value("peer-group")
                .unwrap_or(neighbor.text(&format!("{FAMILIES} peer-group")));
            let levels: Vec<_> = entry(node, "peer-group", name)
                .into_iter()
                .chain([*neighbor])
                .collect();
            let block = bgp.add_block("neighbor", &[neighbor.word()]);
            for settings in &levels {
                self.read_neighbor(settings, address, block);
            }
            self.read_filters(&levels, address, block);
            let is_external = block.child_value("neighbor-as") != Some(self.local_as);
            if !is_external
                && self
                    .site
                    .interfaces
                    .iter()
                    .all(|it| !it.is_on_link(address))
            {
                block.set_default("multihop-ttl", "255");
            }
            if node.has("parameters ebgp-requires-policy") && is_external {
                for leaf in ["inbound-policy", "outbound-policy"] {
                    block.set_default(leaf, &self.closed_policy());
                }
            }
            // Without a policy, Tandem sends only the routes of its own AS.
            if neighbors.len() > 1 && block.child("outbound-policy").is_none() {
                block.set("outbound-policy", &self.policy_for(&[], ""));
            }
        }
    }

    fn read_neighbor(&mut self, node: &Node, address: IpAddr, block: &mut Statement) {
        node.copy(
            block,
            &[
                ("password", "auth-password"),
                ("ebgp-multihop", "multihop-ttl"),
            ],
        );
        match node.value("remote-as") {
            Some("internal") => block.set("neighbor-as", self.local_as),
            Some("external" | "auto") => block.set(
                "neighbor-as",
                &placeholder("the AS number of this neighbor"),
            ),
            Some(number) => block.set("neighbor-as", number),
            None => {}
        }
        block.describe(node.text("description"));
        read_timers(node, block);
        if node.has("shutdown") {
            block.set("shutdown", "true");
        }
        if node.has("passive") {
            block
                .get_or_add_block("transport", &[])
                .set("passive-mode", "true");
        }
        if node.has("disable-connected-check") {
            block.set_default("multihop-ttl", "2");
        }
        if let Some(bfd) = node.get("bfd") {
            self.read_bfd(
                bfd,
                entry(self.root, "protocols bfd peer", &address.to_string()),
                block,
            );
        }
        self.read_update_source(node, address, block);
        self.site.notes.drop_restrictions(
            node.all(
                "ttl-security|route-map|prefix-list|filter-list|distribute-list|maximum-prefix",
            ),
            "the BGP session works without this restriction",
        );
        node.ignore("capability dynamic");
        self.read_neighbor_family(node, address, block);
    }

    fn read_neighbor_family(&mut self, node: &Node, address: IpAddr, block: &mut Statement) {
        let Some(family) = node.get(family_path(address)) else {
            return;
        };
        family.copy(
            block,
            &[("maximum-prefix", "maximum-prefixes"), ("weight", "weight")],
        );
        family.ignore("soft-reconfiguration");
        for (keyword, leaf) in [
            ("nexthop-self", "next-hop-self"),
            ("remove-private-as", "remove-private-as"),
        ] {
            if family.has(keyword) {
                block.set(leaf, "true");
            }
        }
        family.ignore("remove-private-as all");
        let limits = family.all("conditionally-advertise|maximum-prefix-out");
        self.site
            .notes
            .drop_restrictions(limits, "routes are announced without this condition");
    }

    /// Reads the filters of a neighbor, each of which replaces the same kind of filter of its peer-group.
    fn read_filters(&mut self, levels: &[&Node], address: IpAddr, block: &mut Statement) {
        let families: Vec<_> = levels
            .iter()
            .filter_map(|it| it.get(family_path(address)))
            .collect();
        let is_inactive = families.is_empty() && levels.iter().any(|it| it.has("address-family"));
        let [prefixes, addresses] = if address.is_ipv4() {
            ["prefix-list", "access-list"]
        } else {
            ["prefix-list6", "access-list6"]
        };
        for (direction, leaf) in [("import", "inbound-policy"), ("export", "outbound-policy")] {
            let kinds = [
                ("prefix-list", prefixes),
                ("distribute-list", addresses),
                ("filter-list", "as-path-list"),
                ("route-map", "route-map"),
            ];
            let filters = kinds.into_iter().filter_map(|(keyword, kind)| {
                let names: Vec<_> = families
                    .iter()
                    .filter_map(|it| it.value(&format!("{keyword} {direction}")))
                    .collect();
                Some((kind, *names.last()?))
            });
            let filters: Vec<_> = filters.collect();
            if is_inactive {
                block.set(leaf, &self.closed_policy());
            } else if !filters.is_empty() {
                block.set(leaf, &self.policy_for(&filters, ""));
            }
        }
    }

    /// Adds a `bfd` block, with the timers of `peer` or else of the profile that `bfd` names.
    pub(super) fn read_bfd(&mut self, bfd: &Node, peer: Option<&Node>, block: &mut Statement) {
        let name = peer
            .and_then(|it| it.value("profile"))
            .unwrap_or(bfd.text("profile"));
        let timers = block.get_or_add_block("bfd", &[]);
        for node in entry(self.root, "protocols bfd profile", name)
            .into_iter()
            .chain(peer)
        {
            node.ignore("multihop|source");
            node.copy(timers, &[("interval multiplier", "multiplier")]);
            if let Some(interval) = node
                .parse_all::<u32>("interval receive|transmit")
                .into_iter()
                .max()
            {
                timers.set("interval", &interval.max(50).to_string());
            }
        }
        if timers.body.len() < 2 {
            self.site.notes.changed(
                &bfd.origin,
                "BFD timers that are not set have Tandem's defaults, which outlast a takeover",
            );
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
            } else if !self.site.interfaces.iter().any(|it| {
                it.is_on_link(address)
                    && (source.has(&it.id)
                        || it
                            .all_addresses()
                            .any(|own| source.has(&own.addr().to_string())))
            }) {
                self.drop_reachability([source], "the session uses the address of the interface towards the neighbor; give a tunnel without one an address");
            }
        }
    }
}

fn family_path(address: IpAddr) -> &'static str {
    if address.is_ipv4() {
        "address-family ipv4-unicast"
    } else {
        "address-family ipv6-unicast"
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
