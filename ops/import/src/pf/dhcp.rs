//! Reads the DHCP servers (ISC, Kea and dnsmasq), the relay and router advertisements.

use std::net::IpAddr;

use ipnet::IpNet;

use super::credentials::decode_base64;
use super::{Reader, description};
use crate::site::dhcp::{ANY_CLIENT_GETS_A_LEASE, DhcpServer};
use crate::source::{Node, is_unprintable};
use crate::statement::Statement;

const LOST_OPTION: &str = "clients do not get this DHCP option; add it as a 'custom' one";

impl Reader<'_> {
    pub(super) fn read_dhcp(&mut self) {
        for node in self.root.blocks("dhcpd *") {
            if !node.flag("enable") || self.read_isc_server(node).is_none() {
                self.site
                    .notes
                    .drop_node(node, "it is disabled, or its interface is not imported");
            }
        }
        if let Some(kea) = self
            .root
            .get("OPNsense Kea dhcp4")
            .filter(|it| it.flag("general enabled"))
        {
            for node in kea.blocks("subnets subnet4") {
                self.read_kea_subnet(kea, node);
            }
        }
        if let Some(dnsmasq) = self.root.get("dnsmasq").filter(|it| it.flag("enable")) {
            self.read_dnsmasq_ranges(dnsmasq);
        }
        self.read_dhcp_relays();
    }

    fn read_dhcp_relays(&mut self) {
        let root = self.root;
        let mut relays = Vec::new();
        if let Some(relay) = root.get("dhcrelay").filter(|it| it.flag("enable")) {
            relays.push((relay, relay));
        }
        let destinations = root.blocks("OPNsense DHCRelay destinations");
        for relay in self.enabled_entries("OPNsense DHCRelay relays") {
            let servers = destinations
                .iter()
                .find(|it| it.text("uuid") == relay.text("destination"));
            relays.extend(servers.map(|it| (relay, *it)));
        }
        for (relay, servers) in relays {
            if servers.text("server").contains(':') {
                self.site
                    .notes
                    .lose_reachability(&relay.origin, "Tandem does not relay DHCPv6");
                continue;
            }
            for id in relay.list("interface") {
                if let Some(interface) = self.site.interface_mut(id) {
                    servers.copy_lists(&mut interface.settings, &[("server", "dhcp-relay")]);
                }
            }
        }
    }

    fn new_dhcp_server(&self, node: &Node, subnet_address: IpAddr) -> DhcpServer {
        let mut server = DhcpServer::new(node, subnet_address);
        self.root
            .copy(&mut server.settings, &[("system domain", "domain-name")]);
        server
    }

    fn read_isc_server(&mut self, node: &Node) -> Option<()> {
        let interface = self.site.interface_mut(node.word())?;
        interface
            .peer_addresses
            .extend(node.parse::<IpAddr>("failover_peerip"));
        let address = interface.addresses.first()?.addr();
        let mut server = self.new_dhcp_server(node, address);
        server.settings.set(
            "max-lease-time",
            node.value("defaultleasetime").unwrap_or("7200"),
        );
        read_options(node, &mut server.settings);
        for option in node.blocks("numberoptions item") {
            if read_custom_option(option, !self.is_opnsense, &mut server.settings).is_none() {
                self.site
                    .notes
                    .lose_reachability(&option.origin, LOST_OPTION);
            }
        }
        for pool in [node].into_iter().chain(node.blocks("pool")) {
            if pool.flag("denyunknown") {
                self.site.notes.changed(
                    &pool.origin,
                    "it denies unknown clients, so it has reservations but no address-pool",
                );
            } else if let Some((first, last)) = pool.value("range from").zip(pool.value("range to"))
            {
                let block = server.add_pool(first, last);
                if pool.word() == "pool" {
                    read_options(pool, block);
                }
            }
            self.site
                .notes
                .drop_restrictions(pool.blocks("mac_allow|mac_deny"), ANY_CLIENT_GETS_A_LEASE);
        }
        if node.flag("staticarp") {
            self.site.notes.drop_restrictions(
                node.get("staticarp"),
                "hosts without a static ARP entry can use the router",
            );
        }
        for host in node.blocks("staticmap") {
            if let Some(block) =
                server.add_reservation(host, ("ipaddr", "mac"), host.text("hostname"))
            {
                block.describe(description(host));
                if block.child("link-layer-address").is_none() {
                    host.copy(block, &[("cid", "client-identifier")]);
                }
                read_options(host, block);
            }
        }
        self.site.dhcp_servers.push(server);
        Some(())
    }

    fn read_kea_subnet(&mut self, kea: &Node, node: &Node) {
        let listening = kea.list("general interfaces");
        let is_served = |subnet: &IpNet| {
            listening
                .iter()
                .filter_map(|it| self.site.interface(it))
                .any(|it| it.is_on_link(subnet.addr()))
        };
        let Some(subnet) = node.parse("subnet").filter(is_served) else {
            return self
                .site
                .notes
                .drop_node(node, "Kea listens on no imported interface in this subnet");
        };
        let mut server = self.new_dhcp_server(node, subnet.addr());
        kea.copy(
            &mut server.settings,
            &[("general valid_lifetime", "max-lease-time")],
        );
        node.copy(
            &mut server.settings,
            &[("valid_lifetime", "max-lease-time")],
        );
        self.read_kea_options(node, &mut server.settings);
        let pools = node
            .list("pools")
            .join(" ")
            .replace(" -", "-")
            .replace("- ", "-");
        for pool in pools.split_whitespace() {
            let range = pool.parse::<IpNet>().map_or_else(
                |_| pool.to_owned(),
                |it| format!("{}-{}", it.network(), it.broadcast()),
            );
            let (first, last) = range.split_once('-').unwrap_or((&range, &range));
            server.add_pool(first, last);
        }
        for host in kea
            .blocks("reservations reservation")
            .into_iter()
            .filter(|it| it.text("subnet") == node.text("uuid"))
        {
            if let Some(block) =
                server.add_reservation(host, ("ip_address", "hw_address"), host.text("hostname"))
            {
                block.describe(description(host));
                self.read_kea_options(host, block);
            }
        }
        self.site.dhcp_servers.push(server);
    }

    fn read_kea_options(&mut self, node: &Node, target: &mut Statement) {
        for options in [node].into_iter().chain(node.get("option_data")) {
            read_options(options, target);
            for lost in
                options.blocks("option|static_routes|classless_static_route|tftp_server_name")
            {
                self.site.notes.lose_reachability(&lost.origin, LOST_OPTION);
            }
        }
    }

    fn read_dnsmasq_ranges(&mut self, dnsmasq: &Node) {
        let (ranges, excluded) = (
            dnsmasq.blocks("dhcp_ranges"),
            dnsmasq.list("dhcp no_interface"),
        );
        let (ignored, hosts): (Vec<_>, Vec<_>) = dnsmasq
            .blocks("hosts")
            .into_iter()
            .partition(|it| it.flag("ignore"));
        self.site
            .notes
            .drop_restrictions(ignored, ANY_CLIENT_GETS_A_LEASE);
        for interface in self
            .site
            .interfaces
            .iter()
            .filter(|it| !excluded.contains(&it.id.as_str()))
        {
            let address_of = |node: &Node, path| {
                node.parse(path)
                    .filter(|it: &IpAddr| it.is_ipv4() && interface.is_on_link(*it))
            };
            let mut server = None;
            for (range, first) in ranges
                .iter()
                .filter_map(|it| Some((it, address_of(it, "start_addr")?)))
            {
                let server = server.get_or_insert_with(|| self.new_dhcp_server(range, first));
                range.copy(
                    &mut server.settings,
                    &[("lease_time", "max-lease-time"), ("domain", "domain-name")],
                );
                if let Some(last) = range
                    .value("end_addr")
                    .filter(|_| range.text("mode") != "static")
                {
                    server.add_pool(&first.to_string(), last);
                }
            }
            let Some(mut server) = server else { continue };
            let is_own = |it: &&Node| ["", interface.id.as_str()].contains(&it.text("interface"));
            for option in dnsmasq
                .blocks("dhcp_options|dhcp_boot")
                .into_iter()
                .filter(is_own)
            {
                if read_dnsmasq_option(option, &mut server.settings).is_none() {
                    self.site
                        .notes
                        .lose_reachability(&option.origin, LOST_OPTION);
                }
            }
            for host in hosts
                .iter()
                .filter(|it| address_of(it, "ip").is_some() && it.value("hwaddr").is_some())
            {
                server.add_reservation(host, ("ip", "hwaddr"), host.text("host"));
            }
            self.site.dhcp_servers.push(server);
        }
    }
}

fn read_options(node: &Node, target: &mut Statement) {
    node.copy_lists(
        target,
        &[
            ("gateway|routers", "router"),
            ("dnsserver|domain_name_servers", "domain-server"),
            ("ntpserver|ntp_servers", "ntp-server"),
        ],
    );
    node.copy(
        target,
        &[
            ("domain|domain_name", "domain-name"),
            ("nextserver|next_server", "next-server"),
            ("filename|boot_file_name", "boot-file"),
        ],
    );
}

fn read_custom_option(option: &Node, is_base64: bool, target: &mut Statement) -> Option<()> {
    let stored = option.value("value")?;
    let value = if is_base64 {
        decode_base64(stored)?
    } else {
        stored.to_owned()
    };
    let kind = match option.text("type") {
        "text" => "string",
        "string" if value.starts_with('"') => "string",
        "ip-address" => "ipv4-address",
        "boolean" => "boolean",
        "unsigned integer 8" => "uint8",
        "unsigned integer 16" => "uint16",
        "unsigned integer 32" => "uint32",
        _ => return None,
    };
    let code = option
        .value("number")
        .filter(|_| !value.contains(is_unprintable))?;
    let custom = target.add_block("custom", &[code]);
    custom.set("encoded-type", kind);
    for item in value.split(|c| c == ',' && kind != "string") {
        custom.add_leaf("value", item.trim().trim_matches('"'));
    }
    Some(())
}

fn read_dnsmasq_option(option: &Node, target: &mut Statement) -> Option<()> {
    // dnsmasq reads 0.0.0.0 as its own address.
    if option.value("tag").is_some()
        || option.text("type") == "match"
        || option.list("value").contains(&"0.0.0.0")
    {
        return None;
    }
    if option.word() == "dhcp_boot" {
        option.copy(
            target,
            &[("filename", "boot-file"), ("address", "next-server")],
        );
        return Some(());
    }
    match option.text("option") {
        "3" => option.copy_lists(target, &[("value", "router")]),
        "6" => option.copy_lists(target, &[("value", "domain-server")]),
        "15" => option.copy(target, &[("value", "domain-name")]),
        "42" => option.copy_lists(target, &[("value", "ntp-server")]),
        _ => return None,
    }
    Some(())
}
