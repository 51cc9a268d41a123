//! Reads OpenVPN servers and clients, from the older entries and from OPNsense's instances.

use std::net::IpAddr;

use config::schema::openvpn::OPENVPN_CIPHERS;
use ipnet::IpNet;

use super::credentials::decode_base64;
use super::{Reader, check_tunnel_count, description, first_host, is_enabled};
use crate::report::ImportError;
use crate::site::interface::{Interface, secret};
use crate::site::parse_prefix;
use crate::source::Node;
use crate::statement::{Statement, placeholder};

const DEFAULT_CIPHERS: [&str; 3] = ["aes-256-gcm", "aes-128-gcm", "chacha20-poly1305"];
const SUBNETS: [&str; 2] = ["tunnel_network|server", "tunnel_networkv6|server_ipv6"];
const LOCAL_NETWORKS: &str = "local_network|local_networkv6|local_networks|push_route";
const REMOTE_NETWORKS: &str = "remote_network|remote_networkv6|remote_networks|route";
/// Each tunnel needs a port of its own, so the clients without one count up from here.
const FIRST_CLIENT_PORT: usize = 11_940;

/// The settings whose loss can keep the far end from connecting, or from passing traffic.
const LOST_OPTIONS: &str = "compression|compress_migrate|fragment|proxy_addr|http-proxy|port-share|duplicate_cn|\
    various_flags|push_excluded_routes";

impl Reader<'_> {
    pub(super) fn read_openvpn(&mut self) -> Result<(), ImportError> {
        let mut nodes = self.enabled_entries("openvpn openvpn-server|openvpn-client");
        nodes.extend(self.enabled_entries("OPNsense OpenVPN Instances Instance"));
        let mut overrides = self.enabled_entries("openvpn openvpn-csc");
        overrides.extend(self.enabled_entries("OPNsense OpenVPN Overwrites Overwrite"));
        check_tunnel_count(nodes.len())?;
        for node in nodes {
            let subnets = SUBNETS.map(|it| self.networks(node, it).pop());
            let is_point_to_point = matches!(subnets, [Some(it), _] if it.prefix_len() > 29);
            if node.text("dev_mode|dev_type") == "tap"
                || node.text("mode") == "p2p_shared_key"
                || is_point_to_point
            {
                self.site.notes.drop_restrictions(
                    [node],
                    "this TAP or point-to-point OpenVPN tunnel is left out, and its traffic may leave unencrypted",
                );
                continue;
            }
            let is_client = node.word() == "openvpn-client" || node.text("role") == "client";
            let id = format!(
                "ovpn{}{}",
                if is_client { 'c' } else { 's' },
                node.text("vpnid")
            );
            let mut tunnel = Interface::new(node, &id);
            tunnel.groups.push("openvpn".to_owned());
            tunnel.settings.describe(description(node));
            let mut settings = if is_client {
                self.read_openvpn_client(node)
            } else {
                tunnel
                    .addresses
                    .extend(subnets.into_iter().flatten().filter_map(first_host));
                self.read_openvpn_server(node, &overrides, &tunnel.addresses)
            };
            self.read_openvpn_channel(node, is_client, &mut settings);
            for network in self.networks(node, REMOTE_NETWORKS) {
                let network = network.to_string();
                if settings
                    .first_args_at_path("user remote-network")
                    .all(|it| it != network)
                {
                    tunnel.settings.add_leaf("remote-network", &network);
                }
            }
            tunnel.settings.body.push(settings);
            self.site.add_interface(tunnel)?;
        }
        Ok(())
    }

    /// The prefixes at `path`, where pfSense also accepts aliases.
    fn networks(&mut self, node: &Node, path: &str) -> Vec<IpNet> {
        let mut networks = Vec::new();
        for item in node.list(path) {
            match self.fixed_prefixes(item) {
                Some(prefixes) => networks.extend(prefixes.iter().map(IpNet::trunc)),
                None => self.site.notes.require_decision(
                    &node.origin,
                    "a network of this tunnel is left out, and its traffic may leave unencrypted",
                ),
            }
        }
        networks
    }

    /// Reads the settings that servers and clients share.
    fn read_openvpn_channel(&mut self, node: &Node, is_client: bool, settings: &mut Statement) {
        if node
            .text("protocol|proto")
            .to_lowercase()
            .starts_with("tcp")
        {
            settings.set("transport", "tcp");
        }
        if let Some(port @ 1..) = node.parse::<u16>("local_port|port") {
            settings.set("listen-port", &port.to_string());
        }
        node.copy(settings, &[("reneg-sec", "key-lifetime")]);
        let digest = node.value("digest|auth").unwrap_or("sha1");
        settings.set("digest", &digest.to_lowercase());
        let mut ciphers = node.list("data_ciphers|data-ciphers|ncp-ciphers");
        if ciphers.is_empty() {
            ciphers.extend(DEFAULT_CIPHERS);
        }
        ciphers.extend(node.list("data_ciphers_fallback|data-ciphers-fallback|crypto"));
        for cipher in ciphers.into_iter().map(str::to_lowercase) {
            if OPENVPN_CIPHERS.contains(&cipher.as_str()) {
                settings.add_leaf("cipher", &cipher);
            } else {
                let message = "its ciphers other than AES-GCM, AES-CBC and ChaCha20 are left out";
                self.site.notes.lose_reachability(&node.origin, message);
            }
        }
        self.read_tls_key(node, is_client, settings);
        for option in node.blocks(LOST_OPTIONS) {
            if option.all("0|no|none").is_empty() {
                option.mark_read();
                let message =
                    "the tunnel works without this option, which the far end must not need";
                self.site.notes.lose_reachability(&option.origin, message);
            }
        }
        let checks = node.blocks("custom_options|ocspcheck|use_ocsp|strictusercn");
        self.site.notes.drop_restrictions(
            checks.into_iter().filter(|it| !it.has("0")),
            "the tunnel works without this option",
        );
    }

    fn read_tls_key(&self, node: &Node, is_client: bool, settings: &mut Statement) {
        let (file, mode) = if let Some(id) = node.value("tls_key") {
            let keys = self.root.blocks("OPNsense OpenVPN StaticKeys StaticKey");
            let key = keys.into_iter().find(|it| it.text("uuid") == id);
            key.map_or_default(|it| (it.text("key").to_owned(), it.text("mode")))
        } else if let Some(key) = node.value("tls") {
            (
                decode_base64(key).unwrap_or_default(),
                node.text("tls_type|tlsmode"),
            )
        } else {
            return;
        };
        let is_digits = |it: &&str| it.len() == 32 && it.bytes().all(|it| it.is_ascii_hexdigit());
        let mut lines: Vec<_> = file.split_whitespace().filter(is_digits).collect();
        if lines.len() != 16 {
            return settings.set(
                "tls-key",
                &placeholder("a static key for tls-auth or tls-crypt"),
            );
        }
        let mode = match (mode, node.text("tlsauth_keydir"), is_client) {
            ("crypt", ..) => "crypt",
            (_, "2", _) => "auth-without-direction",
            // Each direction uses one half of the key.
            (_, "0", true) | (_, "1", false) => {
                lines.rotate_left(8);
                "auth"
            }
            _ => "auth",
        };
        settings.set("tls-key", &lines.concat());
        settings.set("tls-key-mode", mode);
    }

    fn read_openvpn_client(&mut self, node: &Node) -> Statement {
        let mut client = Statement::block("openvpn-client", &[]);
        let port = FIRST_CLIENT_PORT + self.site.interfaces.len();
        client.set("listen-port", &port.to_string());
        let ports = node
            .list("server_port")
            .into_iter()
            .chain(std::iter::repeat("1194"));
        for (remote, port) in node.list("server_addr|remote").into_iter().zip(ports) {
            let split = remote
                .rsplit_once(':')
                .filter(|_| remote.parse::<IpAddr>().is_err());
            let (host, port) = split.unwrap_or((remote, port));
            client.set_default("remote-port", port);
            if client.child_value("remote-port") == Some(port) {
                client.add_leaf("remote-address", host.trim_matches(['[', ']']));
            } else {
                let message = "its servers with another port than the first are left out";
                self.site.notes.lose_reachability(&node.origin, message);
            }
        }
        let certificate = node.value("certref|cert");
        let issuer = certificate.map(|it| self.copy_certificate(it, &mut client));
        let authority = node.value("caref|ca").or(issuer).unwrap_or_default();
        self.copy_authorities(authority, "ca-certificate", &mut client);
        node.copy(&mut client, &[("verify-x509-name", "remote-id")]);
        if let Some(name) = node.value("auth_user|username") {
            client.set("user-name", name);
            client.set(
                "password",
                &secret(node.text("auth_pass|password"), "the OpenVPN password"),
            );
        }
        let is_routed_locally = node.value("route_no_pull|route_no_exec").is_some()
            || node.text("various_flags").contains("route-no");
        if !is_routed_locally {
            self.site.notes.require_decision(
                &node.origin,
                "the routes that the server pushes are ignored, so only each remote-network uses this tunnel",
            );
        }
        self.site.notes.drop_restrictions(
            node.blocks("crlref|crl"),
            "the client does not check whether the server's certificate is revoked",
        );
        client
    }

    fn read_openvpn_server(
        &mut self,
        node: &Node,
        overrides: &[&Node],
        own: &[IpNet],
    ) -> Statement {
        let mut server = Statement::block("openvpn-server", &[]);
        let mode = node.text("mode");
        let issuer = self.copy_server_certificate(node.text("certref|cert"), &mut server);
        if mode != "server_user" && node.text("verify_client_cert") != "none" {
            let authority = node.value("caref|ca").unwrap_or(issuer);
            self.copy_authorities(authority, "ca-certificate", &mut server);
            if let Some(id) = node.value("crlref|crl") {
                self.copy_revocation_list(id, &mut server);
            }
        }
        let sources = node
            .value("authmode")
            .or(mode.ends_with("user").then_some("Local Database"));
        match sources.filter(|_| !mode.ends_with("tls")) {
            Some(sources) => self.read_logins(node, sources, &mut server),
            None => server.set("admit-unlisted-users", "true"),
        }
        node.copy_lists(
            &mut server,
            &[
                (
                    "dns_server1|dns_server2|dns_server3|dns_server4|dns_servers",
                    "client-dns-server",
                ),
                ("dns_domain|dns_domain_search", "client-dns-domain"),
            ],
        );
        let mut routes = self.networks(node, LOCAL_NETWORKS);
        routes.extend(own.iter().map(IpNet::trunc));
        if redirects_gateway(node) {
            routes.clear();
        }
        for route in &routes {
            server.add_leaf("client-route", &route.to_string());
        }
        for &entry in overrides {
            let servers = entry.list("server_list|ovpn_servers|servers");
            if servers.is_empty()
                || ["vpnid", "uuid"]
                    .iter()
                    .any(|it| servers.contains(&node.text(it)))
            {
                self.read_override(entry, (own, &routes), &mut server);
            }
        }
        server
    }

    /// Reads who checks passwords. The file has only hashes of the local users' ones.
    fn read_logins(&mut self, node: &Node, sources: &str, server: &mut Statement) {
        let group = node.value("local_group");
        for source in sources.split(',') {
            if source != "Local Database" {
                self.copy_radius_server(source, server);
                if group.is_some() {
                    self.site.notes.require_decision(
                        &node.origin,
                        "everyone whom RADIUS accepts may connect, in any group",
                    );
                }
                continue;
            }
            let groups = self.root.blocks("system group").into_iter();
            let members: Vec<_> = groups
                .filter(|it| group.is_some_and(|id| id == it.text("name") || id == it.text("gid")))
                .flat_map(|it| it.list("member"))
                .collect();
            for entry in self.root.blocks("system user") {
                let is_member = group.map_or(entry.text("scope") != "system", |_| {
                    members.contains(&entry.text("uid"))
                });
                if is_member && is_enabled(entry) {
                    let user = server.add_block("user", &[entry.text("name")]);
                    user.set(
                        "password",
                        &placeholder(
                            "the password of this user, of which the file has only a hash",
                        ),
                    );
                    if let [month, day, year] = entry
                        .text("expires")
                        .split('/')
                        .collect::<Vec<_>>()
                        .as_slice()
                    {
                        user.set("expires", &format!("{year}-{month:0>2}-{day:0>2}"));
                    }
                }
            }
        }
    }

    fn read_override(
        &mut self,
        entry: &Node,
        (own, routes): (&[IpNet], &[IpNet]),
        server: &mut Statement,
    ) {
        let name = entry.text("common_name");
        // A new entry would admit the user without a password.
        if server.child("admit-unlisted-users").is_none()
            && server.first_args_at_path("user").all(|it| it != name)
        {
            return self.site.notes.lose_reachability(
                &entry.origin,
                "it is left out, because no user has this name",
            );
        }
        let user = server.get_or_add_block("user", &[name]);
        user.describe(description(entry));
        if !matches!(entry.text("block"), "" | "0") {
            user.set("enabled", "false");
        }
        for prefix in entry
            .list("tunnel_network|tunnel_networkv6")
            .into_iter()
            .filter_map(parse_prefix)
        {
            // In the net30 topology, the client has the second host of its /30.
            let address = if prefix.prefix_len() == 30 {
                prefix.hosts().last()
            } else {
                Some(prefix.addr())
            };
            if let Some(address) = address.filter(|ip| own.iter().any(|it| it.contains(ip))) {
                user.add_leaf("address", &address.to_string());
            } else {
                let message = "its address is left out where it is outside the server's subnet";
                self.site.notes.lose_reachability(&entry.origin, message);
            }
        }
        for network in self.networks(entry, REMOTE_NETWORKS) {
            user.add_leaf("remote-network", &network.to_string());
        }
        let mut further = self.networks(entry, LOCAL_NETWORKS);
        if redirects_gateway(entry) {
            further = vec![IpNet::default()];
        }
        if !further.is_empty() && !routes.is_empty() {
            for route in routes.iter().chain(&further) {
                user.add_leaf("client-route", &route.to_string());
            }
        }
    }
}

fn redirects_gateway(node: &Node) -> bool {
    !matches!(node.text("gwredir|gwredir6|redirect_gateway"), "" | "0")
}
