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

/// The switches of the services that hosts may depend on.
const SERVICE_SWITCHES: [&str; 16] = [
    "igmpproxy igmpentry",
    "dhcrelay6|l2tp mode|enable",
    "pppoes pppoe",
    "proxyarp proxyarpnet",
    "dnsupdates * enable",
    "system tftpinterface",
    "installedpackages miniupnpd|tailscale|frr|frrbgp|frrospfd|siproxdsettings|ftpproxy config enable|proxy_enable",
    "installedpackages haproxy enable",
    "OPNsense HAProxy|Nginx|postfix|bind|freeradius|siproxd general enabled",
    "OPNsense tailscale settings enabled",
    "OPNsense zerotier|ndproxy enabled",
    "OPNsense ftpproxies ftpproxy enabled",
    "OPNsense quagga ospf6|rip|static enabled",
    "OPNsense unboundplus general dns64 1",
    "OPNsense Swanctl SPDs SPD enabled",
    "Pischem caddy general enabled",
];

impl Reader<'_> {
    fn report_switches(&mut self) {
        let (root, notes) = (self.root, &mut self.site.notes);
        let switched_on = |paths: &[&str]| {
            let switches = paths.iter().flat_map(|it| root.all(it));
            switches
                .filter(|it| it.all("0|off").is_empty())
                .collect::<Vec<_>>()
        };
        for switch in switched_on(&SERVICE_SWITCHES) {
            switch.mark_read();
            notes.lose_reachability(&switch.origin, "this service is not carried over");
        }
        for switch in switched_on(&[
            "system disablefilter",
            "OPNsense Firewall Filter settings filter disabled",
        ]) {
            notes.lose_reachability(
                &switch.origin,
                "the rules and NAT apply, although the source had turned them off",
            );
        }
        for switch in switched_on(&[
            "syslog enable",
            "OPNsense Syslog destinations destination enabled",
        ]) {
            notes.lose_protection(&switch.origin, "this server no longer gets the logs");
        }
        notes.drop_restrictions(
            switched_on(&FILTER_SWITCHES),
            "traffic passes without this filter",
        );
    }

    pub(super) fn report_unconverted(&mut self) {
        self.report_switches();
        let root = self.root;
        let notes = &mut self.site.notes;
        notes.drop_restrictions(
            root.blocks("bridges bridged"),
            "Tandem neither creates this bridge nor filters between its members",
        );
        for lagg in root.blocks("laggs lagg") {
            lagg.mark_read();
            notes.lose_reachability(
                &lagg.origin,
                "create a bond in Linux, and name it in 'interface-name'",
            );
        }
        for access in root.all("system webgui|ssh|enablesshd") {
            access.mark_read();
            notes.lose_reachability(
                &access.origin,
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
        for settings in root.all("OPNsense Firewall Filter settings") {
            notes.drop_node(
                settings,
                "the options of pf, such as its limits and logging, are not carried over",
            );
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
