//! Imports the `config.xml` of OPNsense or pfSense. The two share most of their format.

mod aliases;
mod conditions;
mod dhcp;
mod dns;
mod gateways;
mod interfaces;
mod ipsec;
mod nat;
mod rules;
mod sequence;
mod unconverted;
mod wireguard;
mod xml;

use std::collections::BTreeMap;

use crate::report::{ImportError, ImportResult};
use crate::site::{Gateway, Site};
use crate::source::{Node, normalize_text};

struct Reader<'a> {
    root: &'a Node,
    is_opnsense: bool,
    /// The gateways and gateway groups by name.
    gateways: BTreeMap<String, Vec<Gateway>>,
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
        site: Site::default(),
    };
    reader.read_wireguard()?;
    reader.read_ipsec()?;
    reader.read_interfaces()?;
    reader.read_aliases();
    reader.read_gateways_and_routes();
    reader.read_rules()?;
    reader.read_nat();
    reader.read_dhcp();
    reader.read_dns();
    reader.report_unconverted();
    reader.site.write()
}

fn description(node: &Node) -> &str {
    node.text("descr|description")
}

/// Whether an entry is in use. Older entries have a `disabled` flag, and newer ones an `enabled` value.
fn is_enabled(node: &Node) -> bool {
    let is_on = !node.has("enabled") || node.flag("enabled");
    !node.flag("disabled") && is_on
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
