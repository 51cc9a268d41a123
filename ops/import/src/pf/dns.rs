//! Reads the resolvers, and the interfaces, protections and overrides of Unbound and dnsmasq.

use std::net::IpAddr;

use super::Reader;
use crate::site::Domain;
use crate::source::Node;
use crate::statement::placeholder;

impl Reader<'_> {
    pub(super) fn read_dns(&mut self) {
        self.root
            .copy_lists(self.site.dns(), &[("system dnsserver", "server")]);
        for (section, general, hosts, domains) in [
            ("unbound", "", "hosts", "domainoverrides"),
            ("dnsmasq", "", "hosts", "domainoverrides"),
            ("OPNsense unboundplus", " general", "hosts host", "dots dot"),
        ] {
            let Some(settings) = self
                .root
                .get(&format!("{section}{general}"))
                .filter(|it| it.flag("enable|enabled"))
            else {
                continue;
            };
            if matches!(settings.text("port"), "" | "53") {
                self.enable_forwarder(settings);
                self.read_protections(settings);
            }
            let aliases = self.enabled_entries(&format!("{section} aliases alias"));
            for node in self.enabled_entries(&format!("{section} {hosts}")) {
                self.read_record(node, &aliases);
            }
            let mut overrides = self.enabled_entries(&format!("{section} {domains}"));
            overrides.sort_by_cached_key(|it| it.parse::<u32>("sequence"));
            for node in overrides {
                self.read_domain(node);
            }
            let mut filters = self
                .root
                .all(&format!("{section} acls default_action deny|refuse"));
            filters.extend(settings.all("disable_auto_added_access_control"));
            for path in ["custom_options", "acls acl|aclaction"] {
                filters.extend(
                    self.enabled_entries(&format!("{section} {path}"))
                        .into_iter()
                        .filter(|it| !it.has("allow") && !it.has("action allow")),
                );
            }
            filters.extend(self.root.get(&format!("{section} dnsbl safesearch 1")));
            filters.extend(settings.blocks("safesearch_providers"));
            filters.extend(settings.get("safesearch 1"));
            self.site
                .notes
                .drop_restrictions(filters, "the DNS forwarder works without this setting");
        }
        if self.root.flag("OPNsense unboundplus general enabled") {
            self.read_block_lists();
            for domain in self
                .root
                .list("OPNsense unboundplus advanced privatedomain")
            {
                self.site.dns().get_or_add_block("domain", &[domain]);
            }
        }
        let dns = self.site.dns();
        if dns.child("tls-server").is_some() {
            dns.take("server");
        }
        self.site.request_resolver();
    }

    fn read_protections(&mut self, settings: &Node) {
        let (root, dns) = (self.root, self.site.dns());
        if settings.flag("dnssec") {
            dns.set("dnssec", "true");
        }
        if root.flag("system webgui nodnsrebindcheck") {
            dns.set("rebind-protection", "false");
        }
        if settings.flag("forward_tls_upstream") {
            let servers = dns.take("server");
            for (number, server) in (1..).zip(&servers) {
                let block = dns.add_block("tls-server", &[server.first_arg()]);
                root.copy(block, &[(&format!("system dns{number}host"), "host-name")]);
            }
            if servers.is_empty() {
                dns.add_block("tls-server", &[&placeholder("a resolver that offers TLS")]);
            }
        }
    }

    /// Uplinks get no forwarder, because Unbound refuses the Internet even if it listens there.
    fn enable_forwarder(&mut self, settings: &Node) {
        let listed = settings.list("active_interface|interface");
        let ids = self.interface_ids(&listed);
        for interface in self
            .site
            .interfaces
            .iter_mut()
            .filter(|it| !it.is_uplink() && it.id != "wan" && it.has_family(Domain::Ipv4))
        {
            if ids.is_empty() || listed.contains(&"all") || ids.contains(&interface.id) {
                interface.settings.set("dns-forwarder", "true");
            }
        }
    }

    fn read_record(&mut self, node: &Node, aliases: &[&Node]) {
        if node.value("hwaddr").is_some() {
            return;
        }
        let name = host_name(node, node.text("host|hostname"));
        if name.contains('*') || node.value("ip|server|mx|txtdata").is_none() {
            node.mark_read();
            return self.site.notes.lose_reachability(
                &node.origin,
                "a record with a wildcard or without data is left out",
            );
        }
        node.ignore("rr");
        let dns = self.site.dns();
        let record = dns.add_block("record", &[&name]);
        node.copy_lists(record, &[("ip|server", "address")]);
        node.copy(record, &[("txtdata", "text")]);
        if let Some(host) = node.value("mx") {
            node.copy(
                record.add_block("mail-exchanger", &[host]),
                &[("mxprio", "priority")],
            );
        }
        let linked = aliases
            .iter()
            .filter(|it| it.text("host") == node.text("uuid"));
        let others = linked.map(|it| host_name(it, it.text("hostname")));
        let others = others.chain(
            node.blocks("aliases item")
                .into_iter()
                .map(|it| host_name(it, it.text("host"))),
        );
        for other in others.chain(node.list("cnames").into_iter().map(str::to_owned)) {
            node.copy_lists(
                dns.add_block("record", &[&other]),
                &[("ip|server", "address")],
            );
        }
    }

    fn read_domain(&mut self, node: &Node) {
        let mut server = node.text("ip|server");
        let uses_tls = node.text("type") == "dot" || node.flag("forward_tls_upstream");
        if uses_tls && node.value("domain").is_none() {
            let block = self.site.dns().add_block("tls-server", &[server]);
            return node.copy(block, &[("verify", "host-name"), ("port", "port")]);
        } else if uses_tls {
            self.site
                .notes
                .require_decision(&node.origin, "these DNS queries are sent without TLS");
        } else if node.value("domain").is_some()
            && server.parse().is_ok_and(|it: IpAddr| it.is_loopback())
        {
            // Unbound asks dnsmasq for the names of DHCP clients, which the forwarder has itself.
            server = "";
        } else if !matches!(node.text("port"), "" | "53") || server.contains('@') {
            node.mark_read();
            return self
                .site
                .notes
                .lose_reachability(&node.origin, "the forwarder asks servers only on port 53");
        }
        let dns = self.site.dns();
        let block = match node.value("domain") {
            Some(domain) => dns.add_block("domain", &[domain]),
            None => dns,
        };
        match server {
            "" | "!" => block.set("local", "true"),
            "#" => block.set("local", "false"),
            _ => block.add_leaf("server", server),
        }
    }
}

fn host_name(node: &Node, host: &str) -> String {
    let name = format!("{host}.{}", node.text("domain"));
    name.trim_matches('.').to_lowercase()
}
