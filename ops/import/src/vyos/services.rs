//! Reads DHCP, DNS, router advertisements and the mDNS repeater.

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
                network.ignore("authoritative");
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
        for access in self.root.all("service ssh|https") {
            self.site.notes.drop_node(
                access,
                "management access stays closed until you add a host-service",
            );
        }
        self.read_router_advertisements();
        self.read_dns();
    }

    fn read_dhcp_subnet(&mut self, network: &Node, node: &Node) {
        let Ok(subnet) = node.word().parse::<IpNet>() else {
            return;
        };
        let mut server = DhcpServer::new(node, subnet.addr());
        node.ignore("subnet-id");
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
                self.site.notes.dropped(&listening.origin, "the forwarder answers at the address of the clients' interface; set 'dns-forwarder' there");
            }
        }
        let refused = Match {
            source: Condition::none_of(
                node.parse_all::<IpNet>("allow-from")
                    .into_iter()
                    .map(Term::prefix),
            ),
            destination_port: Condition::any_of(Term::port("53")),
            ..Match::to_router()
        };
        self.site.rules.push(Rule::new(
            &node.origin,
            "DNS clients outside allow-from",
            refused,
            Action::Drop,
        ));
        let dns = self.site.dns();
        for domain in node.all("domain *") {
            domain.copy_lists(
                dns.add_block("domain", &[domain.word()]),
                &[("server|name-server", "server")],
            );
        }
        if !node.has("ignore-hosts-file") {
            for host in self.root.all("system static-host-mapping host-name *") {
                host.copy_lists(
                    dns.add_block("record", &[host.word()]),
                    &[("inet", "address")],
                );
            }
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
        ("domain-name", "domain-name"),
        ("bootfile-server", "next-server"),
        ("bootfile-name", "boot-file"),
    ] {
        if !node.all(path).is_empty() {
            target.take(leaf);
            node.copy_lists(target, &[(path, leaf)]);
        }
    }
}
