//! Imports a VyOS 1.3 or 1.4 configuration, given as `set` commands or as `config.boot`.

mod bgp;
mod chains;
mod conditions;
mod firewall;
mod interfaces;
mod nat;
mod parse;
mod routes;
mod services;
mod tunnels;

use crate::report::{ImportError, ImportResult};
use crate::site::Site;
use crate::source::{Node, normalize_text};

struct Reader<'a> {
    root: &'a Node,
    /// The imported interfaces by their VyOS names, with their settings.
    interface_nodes: Vec<(String, &'a Node)>,
    site: Site,
}

/// Converts a VyOS configuration to a Tandem configuration.
pub fn convert_vyos(text: &str) -> Result<ImportResult, ImportError> {
    let root = parse::parse(&normalize_text(text)?)?;
    let mut reader = Reader {
        root: &root,
        interface_nodes: Vec::new(),
        site: Site::default(),
    };
    reader.site.has_linux_devices = true;
    reader.read_interfaces()?;
    reader.read_routes();
    reader.read_bgp();
    reader.read_groups();
    reader.read_services();
    reader.read_nat();
    reader.read_firewall()?;
    reader.read_load_balancing();
    let notes = &mut reader.site.notes;
    notes.drop_restrictions(root.all("vrf"), "all interfaces share one routing table");
    notes.drop_restrictions(
        root.all("policy route|route6|ipv6-route|local-route|local-route6 *"),
        "traffic follows the routing table, without this policy",
    );
    notes.drop_restrictions(
        root.all("service webproxy|ids|suricata"),
        "traffic passes without this filter",
    );
    notes.drop_restrictions(
        root.all("system ip|ipv6 disable|disable-forwarding"),
        "Tandem forwards this IP version",
    );
    notes.drop_unread_restrictions(root.all("firewall|zone-policy|nat|nat66"));
    notes.list_unread(&root);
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
    /// Reports and removes the disabled ones of `entries`.
    fn enabled<'n>(&mut self, mut entries: Vec<&'n Node>) -> Vec<&'n Node> {
        for entry in entries.extract_if(.., |it| it.has("disable")) {
            self.site.notes.drop_node(entry, "it is disabled");
        }
        entries
    }
}
