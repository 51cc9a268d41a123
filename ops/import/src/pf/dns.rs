//! Reads the resolvers, and the interfaces and overrides of Unbound and dnsmasq.

use super::Reader;
use crate::site::Domain;
use crate::source::Node;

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
            }
            for node in self.enabled_entries(&format!("{section} {hosts}")) {
                self.read_record(node);
            }
            let mut overrides = self.enabled_entries(&format!("{section} {domains}"));
            overrides.sort_by_cached_key(|it| it.parse::<u32>("sequence"));
            for node in overrides {
                self.read_domain(node);
            }
            let mut filters = self
                .root
                .all(&format!("{section} acls default_action deny|refuse"));
            filters.extend(self.root.all(&format!(
                "{section} disable_auto_added_access_control|forward_tls_upstream"
            )));
            for path in ["custom_options", "acls acl|aclaction", "dnsbl blocklist"] {
                filters.extend(
                    self.enabled_entries(&format!("{section} {path}"))
                        .into_iter()
                        .filter(|it| !it.has("allow") && !it.has("action allow")),
                );
            }
            filters.extend(self.root.all(&format!("{section} dnsbl enabled 1")));
            filters.extend(settings.get("safesearch 1"));
            self.site
                .notes
                .drop_restrictions(filters, "the DNS forwarder works without this setting");
        }
        self.site.request_resolver();
    }

    /// Uplinks get no forwarder, because Unbound refuses the Internet even if it listens there.
    fn enable_forwarder(&mut self, settings: &Node) {
        let listed = settings.list("active_interface|interface");
        let id_of = |name: &&str| {
            self.virtual_address_called(name)
                .map_or(*name, |it| it.text("interface"))
                .to_owned()
        };
        let ids: Vec<_> = listed.iter().map(id_of).collect();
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

    fn read_record(&mut self, node: &Node) {
        if node.value("hwaddr").is_some() {
            return;
        }
        let name = format!("{}.{}", node.text("host|hostname"), node.text("domain"));
        if name.contains('*') || node.list("ip|server").is_empty() {
            return self
                .site
                .notes
                .drop_node(node, "only address records without a wildcard are imported");
        }
        node.ignore("rr");
        let record = self
            .site
            .dns()
            .add_block("record", &[name.to_lowercase().trim_matches('.')]);
        node.copy_lists(record, &[("ip|server", "address")]);
    }

    fn read_domain(&mut self, node: &Node) {
        let server = node.text("ip|server");
        if node.text("type") == "dot" || node.flag("forward_tls_upstream") {
            self.site
                .notes
                .require_decision(&node.origin, "these DNS queries are sent without TLS");
        } else if !matches!(node.text("port"), "" | "53") || server.contains('@') {
            return self
                .site
                .notes
                .drop_node(node, "the forwarder asks servers only on port 53");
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
