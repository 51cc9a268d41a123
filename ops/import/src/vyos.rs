//! Imports a VyOS 1.3 to 1.5 configuration, given as `set` commands or as `config.boot`.

mod bgp;
mod chains;
mod conditions;
mod firewall;
mod interfaces;
mod nat;
mod ospf;
mod parse;
mod policies;
mod remote_access;
mod routes;
mod schedules;
mod services;
mod tunnels;

use std::collections::BTreeMap;

use crate::report::{ImportError, ImportResult};
use crate::site::Site;
use crate::site::names::UniqueNames;
use crate::source::{Node, normalize_text};

/// The services that hosts need to reach others.
const NETWORK_SERVICES: &str = "service dhcp-server|dhcpv6-server|dhcp-relay|dhcpv6-relay|dns|router-advert|ndp-proxy|broadcast-relay|\
    pppoe-server|ipoe-server|tftp-server|upnp";

/// Settings of the network sections that only tune, describe, or define what nothing uses.
const WITHOUT_EFFECT_ON_REACHABILITY: [&str; 7] = [
    "vpn ipsec esp-group|ike-group *",
    "vpn ipsec authentication psk *",
    "load-balancing wan interface-health * failure-count|success-count",
    "high-availability vrrp sync-group|global-parameters",
    "high-availability vrrp group * priority|preempt-delay|no-preempt|advertise-interval|description|hello-source-address|garp",
    "interfaces * * duplex|speed|smp-affinity|smp_affinity|no-peer-dns|traffic-policy",
    "interfaces bridge|bonding * member|mode|hash-policy|lacp-rate|stp",
];

struct Reader<'a> {
    root: &'a Node,
    /// The imported interfaces by their VyOS names, with their settings.
    interface_nodes: Vec<(String, &'a Node)>,
    /// The AS number of BGP, or an empty string.
    local_as: &'a str,
    /// The name or placeholder of each converted combination of route filters.
    policies: BTreeMap<String, String>,
    policy_names: UniqueNames,
    site: Site,
}

/// Converts a VyOS configuration to a Tandem configuration.
pub fn convert_vyos(text: &str) -> Result<ImportResult, ImportError> {
    let root = parse::parse(&normalize_text(text)?)?;
    let mut reader = Reader {
        root: &root,
        interface_nodes: Vec::new(),
        local_as: "",
        policies: BTreeMap::new(),
        policy_names: UniqueNames::default(),
        site: Site::default(),
    };
    reader.site.has_linux_devices = true;
    reader.read_interfaces()?;
    reader.read_routes();
    reader.read_bgp();
    reader.read_ospf();
    reader.read_groups();
    reader.read_services();
    reader.read_nat();
    reader.read_firewall()?;
    reader.read_load_balancing();
    reader.report_rest();
    reader.site.write()
}

/// The numbered entries at `path`, in ascending order.
fn numbered<'a>(parent: &'a Node, path: &str) -> Vec<&'a Node> {
    let mut entries = parent.all(&format!("{path} *"));
    entries.sort_by_key(|it| it.word().parse::<u32>().ok());
    entries
}

/// The entry `name` of the list at `path`.
fn entry<'a>(parent: &'a Node, path: &str, name: &str) -> Option<&'a Node> {
    parent.all(path).into_iter().find_map(|it| it.child(name))
}

impl Reader<'_> {
    /// Reports what no reader has converted, by its effect.
    fn report_rest(&mut self) {
        let root = self.root;
        for (path, consequence) in [
            ("vrf", "all interfaces share one routing table"),
            (
                "policy route|route6|ipv6-route|local-route|local-route6 *",
                "traffic follows the routing table, without this policy",
            ),
            (
                "service webproxy|ids|suricata",
                "traffic passes without this filter",
            ),
            (
                "system ip|ipv6 disable|disable-forwarding",
                "Tandem forwards this IP version",
            ),
            (
                "protocols bgp route-map",
                "routes are installed without this filter",
            ),
            (
                "system ip|ipv6 protocol any|bgp|static",
                "routes are installed without this filter",
            ),
        ] {
            self.site
                .notes
                .drop_restrictions(root.all(path), consequence);
        }
        self.site
            .notes
            .drop_unread_restrictions(root.all("firewall|zone-policy|nat|nat66|nat64"));
        root.ignore("protocols bgp peer-group * description");
        for path in WITHOUT_EFFECT_ON_REACHABILITY {
            for node in root
                .all(path)
                .into_iter()
                .filter(|it| !it.children.iter().any(Node::is_read))
            {
                self.site.notes.drop_node(node, "not carried over");
            }
        }
        let sections = [
            root.all("protocols|vpn|high-availability|load-balancing|interfaces"),
            root.all(NETWORK_SERVICES),
        ]
        .concat();
        let unread = sections.into_iter().flat_map(Node::take_unread);
        self.drop_reachability(unread, "not carried over");
        self.drop_reachability(
            root.all("system conntrack modules"),
            "Tandem has no helpers for FTP, TFTP, SIP and similar protocols",
        );
        self.site.notes.list_unread(root);
    }

    /// Reports `nodes` as a loss of reachability, with everything below them.
    fn drop_reachability<'n>(&mut self, nodes: impl IntoIterator<Item = &'n Node>, message: &str) {
        for node in nodes {
            node.mark_read();
            self.site.notes.lose_reachability(&node.origin, message);
        }
    }

    /// Reports and removes the disabled ones of `entries`.
    fn enabled<'n>(&mut self, mut entries: Vec<&'n Node>) -> Vec<&'n Node> {
        for entry in entries.extract_if(.., |it| it.has("disable")) {
            self.site.notes.drop_node(entry, "it is disabled");
        }
        entries
    }
}
