//! Reports the parts of `config.xml` that no reader converted.

use super::Reader;
use crate::source::Node;

/// The switches of the features that filter traffic outside the firewall rules.
const FILTER_SWITCHES: [&str; 8] = [
    "captiveportal * enable",
    "OPNsense captiveportal zones zone enabled",
    "OPNsense IDS|proxy general enabled",
    "OPNsense crowdsec general firewall_bouncer_enabled",
    "OPNsense Zenarmor|Sensei",
    "installedpackages snortglobal|suricata rule enable",
    "installedpackages pfblockerng|pfblockerngdnsblsettings config enable_cb|pfb_dnsbl on",
    "installedpackages squid config enable_squid on",
];

impl Reader<'_> {
    pub(super) fn report_unconverted(&mut self) {
        let root = self.root;
        let mut tunnels = self.enabled_entries("openvpn openvpn-server|openvpn-client");
        tunnels.extend(self.enabled_entries("OPNsense OpenVPN Instances Instance"));
        tunnels.retain(|it| !it.flag("disable"));
        let notes = &mut self.site.notes;
        notes.drop_restrictions(
            tunnels,
            "this OpenVPN tunnel is left out, and its traffic may leave unencrypted",
        );
        let switches = FILTER_SWITCHES
            .iter()
            .flat_map(|it| root.all(it))
            .filter(|it| it.all("0|off").is_empty());
        notes.drop_restrictions(switches, "traffic passes without this filter");
        notes.drop_restrictions(
            root.blocks("bridges bridged"),
            "Tandem neither creates this bridge nor filters between its members",
        );
        for lagg in root.blocks("laggs lagg") {
            notes.drop_node(
                lagg,
                "create a bond in Linux, and name it in 'interface-name'",
            );
        }
        for access in root.all("system webgui|ssh|enablesshd") {
            notes.drop_node(
                access,
                "management access stays closed until you add a host-service and a rule",
            );
        }
        for option in root
            .all("filter scrub|bypassstaticroutes")
            .into_iter()
            .chain(root.blocks("sysctl"))
        {
            notes.drop_node(option, "not carried over");
        }
        root.ignore("version|revision|lastchange");
        root.ignore("filter|nat separator");
        ignore_unset(root, self.is_opnsense);
        for path in ["filter|nat|ethernet", "OPNsense Firewall Filter"] {
            notes.drop_unread_restrictions(root.all(path));
        }
        notes.list_unread(root);
    }
}

/// Marks the settings that are not in use as read, and returns whether `node` is one. Inside a section of pfSense, an
/// empty element may be a flag that is set.
fn ignore_unset(node: &Node, is_opnsense: bool) -> bool {
    let mut is_unset = !node.is_text || node.word() == "0";
    for child in &node.children {
        let may_be_flag = !is_opnsense
            && node.origin.line.is_some()
            && child.children.is_empty()
            && !child.is_text;
        if !may_be_flag && ignore_unset(child, is_opnsense) {
            child.mark_read();
        } else {
            is_unset = false;
        }
    }
    is_unset
}
