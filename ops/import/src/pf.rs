//! Imports the `config.xml` of OPNsense or pfSense. The two share most of their format.

mod advertisements;
mod aliases;
mod block_lists;
mod conditions;
mod credentials;
mod dhcp;
mod dns;
mod gateways;
mod interfaces;
mod ipsec;
mod ipsec_users;
mod nat;
mod openvpn;
mod routing;
mod rules;
mod schedules;
mod sequence;
mod services;
mod unconverted;
mod wireguard;
mod xml;

use std::collections::BTreeMap;

use ipnet::IpNet;

use crate::report::{ImportError, ImportResult};
use crate::site::rule::Rule;
use crate::site::{Gateway, Site};
use crate::source::{Node, normalize_text};

/// Bounds the work, because each tunnel looks through the file's certificates and users.
const MAX_TUNNELS: usize = 256;

struct Reader<'a> {
    root: &'a Node,
    is_opnsense: bool,
    /// The gateways and gateway groups by name.
    gateways: BTreeMap<String, Vec<Gateway>>,
    /// The name in the output of each schedule.
    schedules: BTreeMap<String, String>,
    /// The rules that OPNsense derives from port forwards. They follow all others.
    forward_rules: Vec<Rule>,
    site: Site,
}

/// Converts the `config.xml` of OPNsense to a Tandem configuration.
pub fn convert_opnsense(text: &str) -> Result<ImportResult, ImportError> {
    convert(text, "opnsense")
}

/// Converts the `config.xml` of pfSense to a Tandem configuration.
pub fn convert_pfsense(text: &str) -> Result<ImportResult, ImportError> {
    convert(text, "pfsense")
}

fn convert(text: &str, product: &str) -> Result<ImportResult, ImportError> {
    let root = xml::parse(&normalize_text(text)?, product)?;
    let mut reader = Reader {
        root: &root,
        is_opnsense: product == "opnsense",
        gateways: BTreeMap::new(),
        schedules: BTreeMap::new(),
        forward_rules: Vec::new(),
        site: Site::default(),
    };
    reader.read_wireguard()?;
    reader.read_ipsec()?;
    reader.read_openvpn()?;
    reader.read_interfaces()?;
    reader.read_aliases();
    reader.read_schedules();
    reader.read_gateways_and_routes();
    reader.read_routing();
    reader.read_nat();
    reader.read_rules()?;
    reader.read_dhcp();
    reader.read_advertisements();
    reader.read_dns();
    reader.read_services();
    reader.report_unconverted();
    reader.site.write()
}

fn description(node: &Node) -> &str {
    node.text("descr|description")
}

/// Whether an entry is in use. Older entries have a `disabled` flag, and newer ones an `enabled` value.
fn is_enabled(node: &Node) -> bool {
    let is_on = !node.has("enabled") || node.flag("enabled");
    !node.flag("disabled|disable") && is_on
}

/// The first host address of `subnet`, with its length.
fn first_host(subnet: IpNet) -> Option<IpNet> {
    let address = subnet.hosts().find(|it| *it != subnet.network())?;
    IpNet::new(address, subnet.prefix_len()).ok()
}

fn check_tunnel_count(count: usize) -> Result<(), ImportError> {
    if count > MAX_TUNNELS {
        return Err(ImportError::TooLarge("256 tunnels of one kind"));
    }
    Ok(())
}

impl<'a> Reader<'a> {
    /// The enabled entries at `path`. The others are reported.
    fn enabled_entries(&mut self, path: &str) -> Vec<&'a Node> {
        let (enabled, disabled): (Vec<_>, Vec<_>) = self
            .root
            .blocks(path)
            .into_iter()
            .partition(|it| is_enabled(it));
        for entry in disabled {
            self.site.notes.drop_node(entry, "it is disabled");
        }
        enabled
    }

    /// The enabled rules at `path`, in the order in which they apply.
    fn enabled_rules(&mut self, path: &str) -> Vec<&'a Node> {
        sequence::sort_rules(self.enabled_entries(path))
    }
}
