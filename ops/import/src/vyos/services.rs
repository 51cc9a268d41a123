//! Reads DHCP, DNS, NTP, router advertisements and the relays.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::IpNet;

use super::Reader;
use crate::site::Domain;
use crate::site::condition::{Condition, Term};
use crate::site::dhcp::DhcpServer;
use crate::site::rule::{Action, Match, Rule};
use crate::source::Node;
use crate::statement::Statement;

/// Raw options of the ISC server, which can refuse clients.
const RAW_DHCP_OPTIONS: &str = "global-parameters|shared-network-parameters|subnet-parameters";

impl Reader<'_> {
    pub(super) fn read_services(&mut self) {
        for service in self.enabled(self.root.all("service dhcp-server")) {
            for network in self.enabled(service.all("shared-network-name *")) {
                network.ignore("authoritative|description");
                for subnet in self.enabled(network.all("subnet *")) {
                    let raw = [service, network, subnet]
                        .map(|it| it.all(RAW_DHCP_OPTIONS))
                        .concat();
                    self.site
                        .notes
                        .drop_restrictions(raw, "the DHCP server works without these parameters");
                    self.read_dhcp_subnet(network, subnet);
                }
            }
        }
        for relay in self.enabled(self.root.all("service dhcp-relay")) {
            let (ids, servers) = (
                relay.list("interface|listen-interface"),
                relay.parse_all::<IpAddr>("server"),
            );
            for interface in self.site.interfaces.iter_mut().filter(|it| {
                ids.contains(&it.id.as_str()) && !servers.iter().any(|ip| it.is_on_link(*ip))
            }) {
                relay.copy_lists(&mut interface.settings, &[("server", "dhcp-relay")]);
            }
        }
        for repeater in self.enabled(self.root.all("service mdns repeater")) {
            for interface in self
                .site
                .interfaces
                .iter_mut()
                .filter(|it| repeater.has(&format!("interface {}", it.id)))
            {
                interface.settings.set("mdns-relay", "repeater");
            }
            self.site.notes.drop_restrictions(
                repeater.all("allow-service|browse-domain|ip-version"),
                "all mDNS messages are relayed",
            );
        }
        self.drop_reachability(
            self.root.all("service ssh|https|snmp"),
            "management access stays closed until you add a host-service",
        );
        self.read_router_advertisements();
        self.read_dns();
        self.read_dynamic_dns();
        self.read_ntp();
        self.read_broadcast_relays();
    }

    fn read_broadcast_relays(&mut self) {
        for service in self.enabled(self.root.all("service broadcast-relay")) {
            for node in self.enabled(service.all("id *")) {
                let mut relay =
                    Statement::block("broadcast-relay", &[&format!("relay-{}", node.word())]);
                relay.describe(node.text("description"));
                node.copy(&mut relay, &[("port", "port")]);
                for listed in node.all("interface *") {
                    match self
                        .site
                        .interface(listed.word())
                        .filter(|it| it.device.is_some() && !self.leads_outside(it))
                    {
                        Some(interface) => relay.add_leaf("interface", &interface.name),
                        None => self.drop_reachability(
                            [listed],
                            "broadcasts are relayed only between inner Ethernet networks",
                        ),
                    }
                }
                if relay.find_all("interface").len() > 1 {
                    self.site.router.body.push(relay);
                }
            }
        }
    }

    fn read_ntp(&mut self) {
        for node in self.root.all("service|system ntp") {
            for server in node.all("server *") {
                server.ignore("pool|prefer|dynamic");
                if server.has("nts") {
                    self.site.notes.lose_protection(
                        &server.origin,
                        "the time from this server is not authenticated",
                    );
                }
                if !server.has("noselect") {
                    self.site
                        .router
                        .get_or_add_block("system", &[])
                        .get_or_add_block("time", &[])
                        .add_leaf("server", server.word());
                }
            }
            let clients = node.parse_all::<IpNet>("allow-client|allow-clients address");
            let (addresses, ids) = (
                node.parse_all::<IpAddr>("listen-address"),
                node.list("interface"),
            );
            let serving = self.site.interface_names(|it| {
                let listens = addresses.is_empty()
                    || addresses
                        .iter()
                        .any(|ip| ip.is_unspecified() || it.has_address(*ip));
                let has_clients = it.all_addresses().any(|own| {
                    clients
                        .iter()
                        .any(|net| net.contains(&own.addr()) || own.contains(net))
                });
                listens
                    && has_clients
                    && (ids.is_empty() || ids.contains(&it.id.as_str()))
                    && it.device.is_some()
                    && !self.leads_outside(it)
            });
            for interface in self
                .site
                .interfaces
                .iter_mut()
                .filter(|it| serving.contains(&it.name))
            {
                interface.settings.set("ntp-server", "true");
            }
            if !clients.is_empty() {
                self.site.notes.lose_reachability(&node.origin, "the router serves the time only on the inner Ethernet networks that have such clients");
            }
            if !serving.is_empty() {
                self.refuse_other_clients(node, clients, "123", "NTP clients outside allow-client");
            }
        }
    }

    /// Drops the requests to a port of the router that do not come from `clients`.
    fn refuse_other_clients(
        &mut self,
        service: &Node,
        clients: Vec<IpNet>,
        port: &str,
        description: &str,
    ) {
        if Domain::FAMILIES
            .iter()
            .any(|it| !clients.contains(&it.default_route()))
        {
            let refused = Match {
                source: Condition::none_of(clients.into_iter().map(Term::prefix)),
                destination_port: Condition::any_of(Term::port(port)),
                ..Match::to_router()
            };
            self.site.rules.push(Rule::new(
                &service.origin,
                description,
                refused,
                Action::Drop,
            ));
        }
    }

    fn read_dynamic_dns(&mut self) {
        for node in self.root.all("service dns dynamic name *") {
            let uplink = self
                .site
                .interface(node.text("address interface"))
                .map(|it| it.name.clone());
            let Some(uplink) = uplink.filter(|_| node.text("protocol") == "dyndns2") else {
                self.drop_reachability([node], "the name is not updated; only dyndns2 for the address of an interface is converted");
                continue;
            };
            let server = node
                .value("server")
                .unwrap_or("members.dyndns.org")
                .trim_start_matches("https://");
            for name in node.list("host-name") {
                let block = self
                    .site
                    .router
                    .get_or_add_block("system", &[])
                    .add_block("dynamic-dns", &[name]);
                block.set("uplink", &uplink);
                block.set(
                    "ipv6",
                    &matches!(node.text("ip-version"), "ipv6" | "both").to_string(),
                );
                let account = block.add_block("dyndns2", &[]);
                account.set("url", &format!("https://{server}"));
                node.copy(account, &[("username", "user"), ("password", "password")]);
            }
        }
    }

    fn read_dhcp_subnet(&mut self, network: &Node, node: &Node) {
        let Ok(subnet) = node.word().parse::<IpNet>() else {
            return;
        };
        let mut server = DhcpServer::new(node, subnet.addr());
        node.ignore("subnet-id|description");
        node.copy(&mut server.settings, &[("lease", "max-lease-time")]);
        read_dhcp_options(network, &mut server.settings);
        read_dhcp_options(node, &mut server.settings);
        let mut excluded: Vec<Ipv4Addr> = node.parse_all("exclude");
        excluded.sort_unstable();
        for range in node.all("range *") {
            let Some((mut first, last)) = range.parse::<Ipv4Addr>("start").zip(range.parse("stop"))
            else {
                continue;
            };
            let whole = first..=last;
            for gap in excluded.extract_if(.., |it| whole.contains(it)) {
                if first < gap {
                    server.add_pool(
                        &first.to_string(),
                        &Ipv4Addr::from_bits(gap.to_bits() - 1).to_string(),
                    );
                }
                first = Ipv4Addr::from_bits(gap.to_bits().saturating_add(1));
            }
            if first <= last {
                server.add_pool(&first.to_string(), &last.to_string());
            }
        }
        for host in self.enabled(node.all("static-mapping *")) {
            if let Some(block) =
                server.add_reservation(host, ("ip-address", "mac|mac-address"), host.word())
            {
                block.describe(host.text("description"));
                read_dhcp_options(host, block);
            }
        }
        self.site.dhcp_servers.push(server);
    }

    fn read_router_advertisements(&mut self) {
        for node in self.root.all("service router-advert interface *") {
            let Some(interface) = self
                .site
                .interface_mut(node.word())
                .filter(|it| it.has_family(Domain::Ipv6) && !node.has("no-send-advert"))
            else {
                self.site.notes.drop_node(
                    node,
                    "it is disabled, or the interface has no imported IPv6 subnet",
                );
                continue;
            };
            interface.settings.set("router-advertisement", "true");
            let options = interface
                .settings
                .add_block("router-advertisement-options", &[]);
            node.copy(
                options,
                &[
                    ("prefix * valid-lifetime", "valid-lifetime"),
                    ("prefix * preferred-lifetime", "preferred-lifetime"),
                    ("default-lifetime", "router-lifetime"),
                    ("default-preference", "preference"),
                    ("interval max", "max-interval"),
                ],
            );
            for leaf in options
                .body
                .iter_mut()
                .filter(|it| it.first_arg() == "infinity")
            {
                leaf.args = vec![u32::MAX.to_string()];
            }
            for (keyword, leaf) in [
                ("managed-flag", "managed"),
                ("other-config-flag", "other-config"),
            ] {
                if node.has(keyword) {
                    options.set(leaf, "true");
                }
            }
            node.copy_lists(
                options,
                &[
                    ("name-server", "dns-server"),
                    ("dnssl", "dns-search-domain"),
                ],
            );
        }
    }

    fn read_dns(&mut self) {
        let mut servers: Vec<IpAddr> = self.root.parse_all("service dns forwarding name-server");
        if servers.is_empty() || self.root.has("service dns forwarding system") {
            servers.extend(self.root.parse_all::<IpAddr>("system name-server"));
        }
        for server in servers {
            self.site.dns().add_leaf("server", &server.to_string());
        }
        if let Some(node) = self.root.get("service dns forwarding") {
            self.read_dns_forwarding(node);
        }
        self.site.request_resolver();
    }

    fn read_dns_forwarding(&mut self, node: &Node) {
        for listening in node.all("listen-address *") {
            let address = listening.word().parse::<IpAddr>().ok();
            let mut is_served = false;
            for interface in &mut self.site.interfaces {
                if address.is_some_and(|it| {
                    interface.has_address(it)
                        || it.is_unspecified() && interface.has_family(Domain::of(it))
                }) {
                    interface.settings.set("dns-forwarder", "true");
                    is_served = true;
                }
            }
            if !is_served {
                self.site.notes.lose_reachability(&listening.origin, "the forwarder answers at the address of the clients' interface; set 'dns-forwarder' there");
            }
        }
        self.refuse_other_clients(
            node,
            node.parse_all("allow-from"),
            "53",
            "DNS clients outside allow-from",
        );
        node.ignore("cache-size|negative-ttl|timeout|dhcp");
        node.ignore("domain * addnta|recursion-desired");
        let zones = self.enabled(node.all("authoritative-domain *"));
        let dns = self.site.dns();
        // VyOS passes private addresses in public answers.
        dns.set("rebind-protection", "false");
        if node.text("dnssec") == "validate" {
            dns.set("dnssec", "true");
        }
        for zone in zones {
            read_zone(zone, dns);
        }
        for domain in node.all("domain *") {
            domain.copy_lists(
                dns.add_block("domain", &[domain.word()]),
                &[("server|name-server", "server")],
            );
        }
        if !node.has("ignore-hosts-file") {
            for host in self.root.all("system static-host-mapping host-name *") {
                for name in [host.word()].into_iter().chain(host.list("alias")) {
                    host.copy_lists(dns.add_block("record", &[name]), &[("inet", "address")]);
                }
            }
        }
    }
}

fn read_zone(zone: &Node, dns: &mut Statement) {
    dns.add_block("domain", &[zone.word()]).set("local", "true");
    for (kind, path, leaf) in [
        ("a|aaaa", "address", "address"),
        ("cname", "target", "alias-of"),
        ("txt|spf", "value", "text"),
    ] {
        for record in zone.all(&format!("records {kind} *")) {
            let name = if record.word() == "@" {
                zone.word().to_owned()
            } else {
                format!("{}.{}", record.word(), zone.word())
            };
            for value in record
                .all(&format!("{path} *"))
                .into_iter()
                .filter(|_| !record.has("disable"))
            {
                dns.add_block("record", &[&name])
                    .add_leaf(leaf, value.word());
            }
            record.ignore("ttl");
        }
    }
}

/// Reads the options of `node`, which replace those that `target` has.
fn read_dhcp_options(node: &Node, target: &mut Statement) {
    let node = node.get("option").unwrap_or(node);
    for (path, leaf) in [
        ("default-router", "router"),
        ("name-server|dns-server", "domain-server"),
        ("ntp-server", "ntp-server"),
        ("smtp-server", "smtp-server"),
        ("pop-server", "pop-server"),
        ("interface-mtu", "interface-mtu"),
        ("domain-name", "domain-name"),
        ("bootfile-server", "next-server"),
        ("bootfile-name", "boot-file"),
    ] {
        if !node.all(path).is_empty() {
            target.take(leaf);
            node.copy_lists(target, &[(path, leaf)]);
        }
    }
    for route in node.all("static-route *") {
        route.copy(
            target.add_block("static-route", &[route.word()]),
            &[("next-hop", "gateway")],
        );
    }
}
