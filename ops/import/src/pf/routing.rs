//! Reads BGP and OSPF from OPNsense's FRR plugin. Prefix lists and route-maps become route policies.

use std::net::Ipv4Addr;

use ipnet::IpNet;

use super::interfaces::prefix_of;
use super::{Reader, description, is_enabled};
use crate::site::names::UniqueNames;
use crate::source::Node;
use crate::statement::{Statement, placeholder};

/// These bound the output, in which each use of a list repeats it.
const MAX_LIST_ENTRIES: usize = 256;
const MAX_POLICIES: usize = 64;

/// The policies of the output, each with the entries of the source that name it.
#[derive(Default)]
struct Policies {
    names: UniqueNames,
    blocks: Vec<(String, Statement)>,
}

impl Reader<'_> {
    pub(super) fn read_routing(&mut self) {
        let Some(frr) = self
            .root
            .get("OPNsense quagga")
            .filter(|it| it.flag("general enabled"))
        else {
            return;
        };
        if frr.flag("general manual_config") {
            return self
                .site
                .notes
                .lose_reachability(&frr.origin, "FRR's own configuration is not in the file");
        }
        let mut policies = Policies::default();
        if let Some(bgp) = frr.get("bgp").filter(|it| it.flag("enabled")) {
            self.read_bgp(bgp, &mut policies);
        }
        if let Some(ospf) = frr.get("ospf").filter(|it| it.flag("enabled")) {
            self.read_ospf(ospf, &mut policies);
        }
        self.site
            .routing()
            .body
            .extend(policies.blocks.into_iter().map(|it| it.1));
    }

    fn read_bgp(&mut self, node: &Node, policies: &mut Policies) {
        let mut bgp = Statement::block("routing-protocol", &["bgp"]);
        node.copy(
            &mut bgp,
            &[("asnumber", "local-as"), ("maximumpaths", "maximum-paths")],
        );
        for network in node.list("networks") {
            bgp.add_block("network", &[network]).set("prefix", network);
        }
        if node.flag("graceful") {
            bgp.add_block("graceful-restart", &[])
                .set("mode", "enabled");
        }
        for entry in self.enabled_entries("OPNsense quagga bgp neighbors neighbor") {
            let neighbor = bgp.add_block("neighbor", &[entry.text("address")]);
            read_neighbor(entry, node.text("asnumber"), neighbor);
            for (leaf, suffix) in [("inbound-policy", "In"), ("outbound-policy", "Out")] {
                let [list, map] = ["linkedPrefixlist", "linkedRoutemap"]
                    .map(|it| entry.value(&format!("{it}{suffix}")));
                if entry.value("peergroup").is_some()
                    && !node
                        .blocks(&format!(
                            "peergroups peergroup linkedPrefixlist{suffix}|linkedRoutemap{suffix}"
                        ))
                        .is_empty()
                {
                    neighbor.set(
                        leaf,
                        &placeholder("a policy that replaces the filters of the peer group"),
                    );
                } else if let Some(name) = policies.name_for(node, list, map) {
                    neighbor.set(leaf, &name);
                }
            }
            self.report_lost_settings(entry);
        }
        for group in self.enabled_entries("OPNsense quagga bgp peergroups peergroup") {
            group.mark_read();
            self.site.notes.lose_reachability(
                &group.origin,
                "Tandem has no peer groups, so give each neighbor its settings",
            );
        }
        self.add_protocol(node, bgp, policies);
    }

    fn read_ospf(&mut self, node: &Node, policies: &mut Policies) {
        let mut ospf = Statement::block("ospf", &["ospfv2"]);
        if node.flag("originate") {
            ospf.set("advertise-default", "true");
        }
        let networks = self.enabled_entries("OPNsense quagga ospf networks network");
        let entries = self.enabled_entries("OPNsense quagga ospf interfaces interface");
        let passive = node.list("passiveinterfaces");
        for interface in &self.site.interfaces {
            let entry = entries
                .iter()
                .find(|it| it.text("interfacename") == interface.id);
            let contains = |network: IpNet| {
                interface
                    .all_addresses()
                    .any(|it| network.contains(&it.addr()))
            };
            let network = networks
                .iter()
                .find(|it| prefix_of(it, "ipaddr", "netmask").is_some_and(contains));
            let Some(area) = entry
                .into_iter()
                .chain(network)
                .find_map(|it| it.value("area"))
            else {
                continue;
            };
            let area = area.parse().map_or_else(
                |_| area.to_owned(),
                |it| Ipv4Addr::from_bits(it).to_string(),
            );
            let block = ospf
                .get_or_add_block("area", &[&area])
                .add_block("interface", &["a", &interface.name]);
            if passive.contains(&interface.id.as_str())
                || entry.is_some_and(|it| it.flag("passive"))
            {
                block.set("passive", "true");
            }
            if let Some(entry) = entry {
                read_ospf_interface(entry, block);
            }
        }
        let others = self.enabled_entries("OPNsense quagga ospf areas|neighbors *");
        for entry in [networks, entries, others].concat() {
            self.report_lost_settings(entry);
        }
        self.add_protocol(node, ospf, policies);
    }

    /// Adds `protocol` with its router ID and redistributions.
    fn add_protocol(&mut self, node: &Node, mut protocol: Statement, policies: &mut Policies) {
        let entries = node.blocks("redistributions redistribution").into_iter();
        for entry in entries.filter(|it| is_enabled(it)).chain([node]) {
            for source in entry.list("redistribute") {
                // The static routes of OPNsense are kernel routes to FRR.
                let block = protocol
                    .get_or_add_block("redistribute", &[&source.replace("kernel", "static")]);
                if let Some(name) =
                    policies.name_for(node, None, entry.value("linkedRoutemap|redistributemap"))
                {
                    block.set("policy", &name);
                }
            }
        }
        let routing = self.site.routing();
        routing.body.push(protocol);
        if let Some(id) = node.value("routerid") {
            routing.set_default("router-id", id);
            if routing.child_value("router-id") != Some(id) {
                self.site
                    .notes
                    .changed(&node.origin, "it uses the router ID of BGP");
            }
        }
    }

    fn report_lost_settings(&mut self, entry: &Node) {
        entry.ignore("description|family|soft_reconfiguration_inbound|authkey_id");
        for field in entry.take_unread() {
            if field.children.iter().any(|it| it.word() != "0") {
                self.site
                    .notes
                    .lose_reachability(&field.origin, "routing works without this setting");
            }
        }
    }
}

fn read_neighbor(entry: &Node, local_as: &str, neighbor: &mut Statement) {
    neighbor.describe(description(entry));
    if entry.text("remote_as_mode") == "internal" {
        neighbor.set("neighbor-as", local_as);
    }
    entry.copy(
        neighbor,
        &[
            ("remoteas", "neighbor-as"),
            ("password", "auth-password"),
            ("weight", "weight"),
        ],
    );
    for (flag, leaf, value) in [
        ("nexthopself", "next-hop-self", "true"),
        ("multihop", "multihop-ttl", "255"),
        ("removeprivateas", "remove-private-as", "true"),
    ] {
        if !matches!(entry.text(flag), "" | "0") {
            neighbor.set(leaf, value);
        }
    }
    if entry.value("holddown|connecttimer").is_some() {
        entry.copy(
            neighbor.add_block("timers", &[]),
            &[("holddown", "hold-time"), ("connecttimer", "connect-retry")],
        );
    }
    entry.ignore("keepalive");
    read_bfd(entry, neighbor);
}

/// Sets the default timers of FRR.
fn read_bfd(entry: &Node, target: &mut Statement) {
    if entry.flag("bfd") {
        let bfd = target.add_block("bfd", &[]);
        bfd.set("interval", "300");
        bfd.set("multiplier", "3");
    }
}

fn read_ospf_interface(entry: &Node, block: &mut Statement) {
    entry.copy(
        block,
        &[
            ("cost", "cost"),
            ("hellointerval", "hello-interval"),
            ("deadinterval", "dead-interval"),
            ("priority", "priority"),
            ("networktype", "network-type"),
        ],
    );
    match entry.text("authtype") {
        "" => {}
        "plain" => {
            block.set("authentication-type", "simple");
            entry.copy(block, &[("authkey", "auth-password")]);
        }
        _ => {
            block.set("authentication-type", "md5");
            let key = block.add_block(
                "message-digest-key",
                &[entry.value("authkey_id").unwrap_or("1")],
            );
            entry.copy(key, &[("authkey", "secret")]);
        }
    }
    read_bfd(entry, block);
}

impl Policies {
    /// The policy that replaces a prefix list or route-map of `protocol`, or a placeholder. `None` if there is neither.
    fn name_for(
        &mut self,
        protocol: &Node,
        list: Option<&str>,
        map: Option<&str>,
    ) -> Option<String> {
        let key = format!("{} {}", protocol.word(), list.or(map)?);
        if let Some((_, block)) = self
            .blocks
            .iter()
            .find(|it| it.0 == key && list.and(map).is_none())
        {
            return Some(block.first_arg().to_owned());
        }
        let policy = match (list, map) {
            _ if self.blocks.len() >= MAX_POLICIES => None,
            (Some(list), None) => {
                self.policy_of(linked_entries(protocol, "prefixlists", list), add_prefix)
            }
            (None, Some(map)) => self.policy_of(
                linked_entries(protocol, "routemaps", map),
                |entry, statement| read_route_map_entry(protocol, entry, statement),
            ),
            _ => None,
        };
        let Some(policy) = policy else {
            return Some(placeholder(
                "a policy that replaces this prefix list or route-map",
            ));
        };
        Some(self.blocks.push_mut((key, policy)).1.first_arg().to_owned())
    }

    fn policy_of(
        &mut self,
        entries: Vec<&Node>,
        read: impl Fn(&Node, &mut Statement) -> Option<()>,
    ) -> Option<Statement> {
        let name = self.names.allocate(entries.first()?.text("name"));
        let mut policy = Statement::block("policy", &[&name]);
        for (number, entry) in (1..).zip(entries) {
            let statement = policy.add_block("statement", &[&number.to_string()]);
            statement.describe(description(entry));
            statement.set(
                "permission",
                if entry.text("action") == "permit" {
                    "allow"
                } else {
                    "deny"
                },
            );
            read(entry, statement)?;
        }
        Some(policy)
    }
}

/// The entries, in order, of the list in `section` that the entries `ids` belong to. Empty unless that is one list.
fn linked_entries<'a>(protocol: &'a Node, section: &str, ids: &str) -> Vec<&'a Node> {
    let mut entries = protocol.blocks(&format!("{section} *"));
    let list_of = |entry: &'a Node| entry.text("name|number");
    let linked = entries
        .iter()
        .filter(|it| ids.split(',').any(|id| id == it.text("uuid")));
    let mut names: Vec<_> = linked.map(|it| list_of(it)).collect();
    names.dedup();
    entries.retain(|it| names == [list_of(it)] && is_enabled(it));
    entries.sort_by_cached_key(|it| it.parse::<u32>("seqnumber|id"));
    if entries.len() > MAX_LIST_ENTRIES {
        entries.clear();
    }
    entries
}

/// Adds the `PREFIX [ge N] [le N]` of an entry of a prefix list.
fn add_prefix(entry: &Node, statement: &mut Statement) -> Option<()> {
    let any = if entry.text("version") == "IPv6" {
        "::/0 le 128"
    } else {
        "0.0.0.0/0 le 32"
    };
    let text = entry.text("network").replace("any", any);
    let words: Vec<_> = text.split_whitespace().collect();
    let (prefix, bounds) = words.split_first()?;
    let prefix = prefix.parse::<IpNet>().ok()?.trunc();
    if statement
        .first_args_at_path("match")
        .any(|it| it == prefix.to_string())
    {
        return None;
    }
    let block = statement.add_block("match", &[&prefix.to_string()]);
    for bound in bounds.chunks(2) {
        match bound {
            ["le", length] => block.set("up-to", length),
            ["ge", length] => {
                block.set("from", length);
                block.set_default("up-to", &prefix.max_prefix_len().to_string());
            }
            _ => return None,
        }
    }
    Some(())
}

/// `None` unless Tandem has the entry's `set` action, and each list that it matches only permits.
fn read_route_map_entry(protocol: &Node, entry: &Node, statement: &mut Statement) -> Option<()> {
    for (field, section) in [
        ("match", "aspaths"),
        ("match2", "prefixlists"),
        ("match3", "communitylists"),
    ] {
        let Some(ids) = entry.value(field) else {
            continue;
        };
        let items = linked_entries(protocol, section, ids);
        if items.is_empty() || items.iter().any(|it| it.text("action") != "permit") {
            return None;
        }
        for item in items {
            match field {
                "match" => statement.add_leaf("match-as-path", item.text("as")),
                "match2" => add_prefix(item, statement)?,
                _ => statement.add_leaf("match-community", item.text("community")),
            }
        }
    }
    let words: Vec<_> = entry.text("set").split_whitespace().collect();
    let (leaf, values) = match words.as_slice() {
        [] => return Some(()),
        [leaf @ ("local-preference" | "weight"), value] => (*leaf, vec![(*value).to_owned()]),
        ["metric", value] if !value.starts_with(['+', '-']) => ("med", vec![(*value).to_owned()]),
        ["as-path", "prepend", all @ ..]
            if all.iter().all(|it| *it == protocol.text("asnumber")) =>
        {
            ("prepend", vec![all.len().to_string()])
        }
        ["community", all @ .., "additive"] | ["community", all @ ..] => {
            ("community", all.iter().map(|it| (*it).to_owned()).collect())
        }
        _ => return None,
    };
    let set = statement.add_block("set", &[]);
    for value in &values {
        set.add_leaf(leaf, value);
    }
    Some(())
}
