//! Reads the time servers, dynamic DNS, SNMP, and the relays of broadcasts and mDNS.

use super::credentials::decode_base64;
use super::{Reader, description};
use crate::site::Domain;
use crate::site::interface::{Interface, secret};
use crate::source::{Node, is_unprintable};

/// Whether `interface` is one of the site's own Ethernet networks.
pub(super) fn is_inner_network(interface: &Interface) -> bool {
    interface.device.is_some()
        && interface.id != "wan"
        && !interface.is_uplink()
        && interface.has_family(Domain::Ipv4)
}

impl Reader<'_> {
    pub(super) fn read_services(&mut self) {
        let root = self.root;
        self.read_time();
        self.read_dynamic_dns();
        if let Some(snmpd) = root.get("snmpd").filter(|it| it.flag("enable")) {
            snmpd.copy(
                self.site
                    .router
                    .get_or_add_block("system", &[])
                    .add_block("snmp", &[]),
                &[
                    ("rocommunity", "v2c-community"),
                    ("syscontact", "contact"),
                    ("syslocation", "location"),
                ],
            );
            self.site.notes.lose_reachability(
                &snmpd.origin,
                "SNMP stays closed until you add a host-service",
            );
        }
        let mut relays = self.enabled_entries("OPNsense udpbroadcastrelays udpbroadcastrelay");
        for package in root.blocks("installedpackages udpbroadcastrelay") {
            if package.flag("enable") || package.flag("config enable") {
                let items = [package.blocks("item"), package.blocks("config item")].concat();
                relays.extend(items.into_iter().filter(|it| it.flag("enable")));
            }
        }
        let repeaters = [
            root.blocks("OPNsense MDNSRepeater"),
            root.blocks("installedpackages avahi config"),
        ];
        let repeaters = repeaters.concat().into_iter();
        relays.extend(
            repeaters.filter(|it| it.flag("enabled") || it.flag("enable") && it.flag("reflection")),
        );
        for (number, node) in (1..).zip(relays) {
            self.read_relay(node, &format!("relay-{number}"));
        }
    }

    fn read_time(&mut self) {
        let root = self.root;
        if root.list("system timeservers").is_empty() {
            return;
        }
        let system = self.site.router.get_or_add_block("system", &[]);
        root.copy_lists(
            system.add_block("time", &[]),
            &[("system timeservers", "server")],
        );
        if root.text("ntpd enable") == "disabled" || root.flag("ntpd clientmode") {
            return;
        }
        let ids = self.interface_ids(&root.list("ntpd interface"));
        for interface in &mut self.site.interfaces {
            if is_inner_network(interface) && (ids.is_empty() || ids.contains(&interface.id)) {
                interface.settings.set("ntp-server", "true");
            }
        }
    }

    fn read_dynamic_dns(&mut self) {
        let mut accounts = self.root.blocks("dyndnses dyndns");
        accounts.retain(|it| it.flag("enable"));
        if self.root.flag("OPNsense DynDNS general enabled") {
            accounts.extend(self.enabled_entries("OPNsense DynDNS accounts account"));
        }
        for account in accounts {
            let server = match account.text("service|type") {
                "dyndns" | "dyndns2" => "members.dyndns.org",
                "noip" | "noip-free" => "dynupdate.no-ip.com",
                "custom" if account.text("protocol") == "dyndns2" => account.text("server"),
                _ => {
                    account.mark_read();
                    let message = "its name is no longer updated; add a dynamic-dns if the provider offers dyndns2 or nsupdate";
                    self.site.notes.lose_reachability(&account.origin, message);
                    continue;
                }
            };
            let stored = account.text("password");
            let password = if self.is_opnsense {
                Some(stored.to_owned())
            } else {
                decode_base64(stored)
            };
            let password = password
                .filter(|it| !it.contains(is_unprintable))
                .unwrap_or_default();
            let uplink = self
                .site
                .interface(account.text("interface"))
                .map(|it| it.name.clone());
            for name in account.list("hostnames|host") {
                let system = self.site.router.get_or_add_block("system", &[]);
                let entry = system.add_block("dynamic-dns", &[name]);
                if let Some(uplink) = &uplink {
                    entry.set("uplink", uplink);
                }
                entry.set("ipv6", "false");
                let provider = entry.add_block("dyndns2", &[]);
                provider.set(
                    "url",
                    &format!("https://{}", server.trim_start_matches("https://")),
                );
                account.copy(provider, &[("username", "user")]);
                provider.set(
                    "password",
                    &secret(&password, "the password for dynamic DNS"),
                );
            }
        }
    }

    fn read_relay(&mut self, node: &Node, name: &str) {
        let ids = node.list("interfaces");
        let is_member = |it: &Interface| is_inner_network(it) && ids.contains(&it.id.as_str());
        let members = self.site.interface_names(is_member);
        if members.len() < ids.len() || ids.is_empty() {
            let message = "only the listed inner Ethernet networks take part in the relay";
            self.site.notes.lose_reachability(&node.origin, message);
        }
        let filters = node.blocks("blocklist|reflect_filters");
        self.site
            .notes
            .drop_restrictions(filters, "the relay repeats all packets");
        if members.len() < 2 {
            return;
        }
        let Some(port) = node.value("listenport|port").filter(|it| *it != "5353") else {
            for interface in self.site.interfaces.iter_mut().filter(|it| is_member(it)) {
                interface.settings.add_leaf("mdns-relay", name);
            }
            return;
        };
        let relay = self.site.router.add_block("broadcast-relay", &[name]);
        relay.describe(description(node));
        relay.set("port", port);
        for member in &members {
            relay.add_leaf("interface", member);
        }
        node.copy_lists(relay, &[("multicastaddress|multicast", "multicast-group")]);
    }
}
