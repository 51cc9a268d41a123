//! Reads IKEv2 servers for remote users, OpenVPN, and the certificates that tunnels name.

use std::net::IpAddr;

use ipnet::IpNet;

use super::tunnels::read_proposals;
use super::{Reader, entry};
use crate::report::ImportError;
use crate::site::condition::{Condition, Term};
use crate::site::interface::{Interface, secret};
use crate::site::rule::{Action, Match, Rule};
use crate::source::Node;
use crate::statement::Statement;

/// Raw options of OpenVPN that change neither who can connect nor what they reach.
const NEUTRAL_OPTIONS: [&str; 12] = [
    "persist-key",
    "persist-tun",
    "fast-io",
    "mute",
    "verb",
    "nobind",
    "mssfix",
    "route-nopull",
    "reneg-sec",
    "remote-random",
    "sndbuf",
    "rcvbuf",
];

impl Reader<'_> {
    /// Reads the certificate that `node` names, with its key.
    pub(super) fn read_certificate(&self, node: &Node, block: &mut Statement) {
        let own = entry(self.root, "pki certificate", node.text("certificate"));
        for (path, leaf) in [
            ("certificate", "certificate"),
            ("private key", "private-key"),
        ] {
            let value = own
                .filter(|it| leaf == "certificate" || !it.has("private password-protected"))
                .map(|it| it.text(path));
            block.set(
                leaf,
                &secret(
                    value.unwrap_or_default(),
                    &format!("the {leaf} of this tunnel"),
                ),
            );
        }
    }

    /// Reads the authorities that `node` names into `leaf`. Only a server has revocation lists.
    pub(super) fn read_authorities(&mut self, node: &Node, leaf: &str, block: &mut Statement) {
        for name in node.list("ca-certificate") {
            let authority = entry(self.root, "pki ca", name);
            let certificate = authority.map_or_default(|it| it.text("certificate"));
            block.add_leaf(
                leaf,
                &secret(
                    certificate,
                    &format!("the certificate of the authority {name}"),
                ),
            );
            let Some(authority) = authority.filter(|_| leaf != "issuer") else {
                continue;
            };
            if block.name.ends_with("-server") {
                authority.copy_lists(block, &[("crl", "revocation-list")]);
            } else {
                self.site.notes.drop_restrictions(
                    authority.all("crl"),
                    "this tunnel also accepts revoked certificates",
                );
            }
        }
    }

    pub(super) fn read_ikev2_servers(&mut self) -> Result<(), ImportError> {
        for node in self.enabled(self.root.all("vpn ipsec remote-access connection *")) {
            let ike = entry(self.root, "vpn ipsec ike-group", node.text("ike-group"))
                .filter(|it| it.text("key-exchange") != "ikev1");
            let has_certificate = node
                .value("authentication server-mode")
                .is_none_or(|it| it == "x509");
            let (Some(ike), Some(login), true) = (ike, node.get("authentication"), has_certificate)
            else {
                self.site.notes.drop_restrictions([node], "these users cannot connect, because Tandem's server needs IKEv2 and a certificate");
                continue;
            };
            let vti = entry(self.root, "interfaces vti", node.text("bind"));
            let mut tunnel = Interface::new(node, vti.unwrap_or(node).word());
            if vti.is_none() {
                tunnel.groups.extend(self.carrier_of(node));
            }
            let server = tunnel.settings.add_block("ikev2-server", &[]);
            self.read_local_address(node, server);
            let public = login
                .value("local-id|id")
                .or(node.value("local-address").filter(|it| *it != "any"));
            server.set(
                "public-address",
                &secret(
                    public.unwrap_or_default().trim_start_matches('@'),
                    "the name or address in the server's certificate",
                ),
            );
            self.read_logins(login, server);
            read_proposals(
                ike,
                entry(self.root, "vpn ipsec esp-group", node.text("esp-group")),
                server,
            );
            node.copy_lists(server, &[("local prefix", "client-route")]);
            for name in node.list("pool") {
                let Some(pool) = entry(self.root, "vpn ipsec remote-access pool", name) else {
                    continue;
                };
                pool.copy_lists(server, &[("name-server", "client-dns-server")]);
                if vti.is_none_or(|it| !it.has("address")) {
                    tunnel
                        .addresses
                        .extend(pool.parse("prefix").and_then(first_host));
                }
            }
            node.ignore("unique|timeout");
            self.add_interface(vti.unwrap_or(node), tunnel)?;
            self.confine_users(node);
            self.site
                .notes
                .drop_unread_restrictions(node.all("authentication|local"));
        }
        Ok(())
    }

    /// Lets the users of the last tunnel reach only the networks of its traffic selector.
    fn confine_users(&mut self, node: &Node) {
        let networks = node.parse_all::<IpNet>("local prefix");
        if let Some(tunnel) = self
            .site
            .interfaces
            .last()
            .filter(|_| networks.iter().any(|it| it.prefix_len() > 0))
        {
            let others = Match {
                destination: Condition::none_of(networks.into_iter().map(Term::prefix)),
                ..Match::between(Some([tunnel.name.clone()].into()), None)
            };
            self.site.rules.push(Rule::new(
                &node.origin,
                "remote users outside the local prefixes",
                others,
                Action::Drop,
            ));
        }
    }

    fn read_logins(&mut self, login: &Node, server: &mut Statement) {
        let (mode, x509) = (
            login.value("client-mode").unwrap_or("eap-mschapv2"),
            login.get("x509").unwrap_or(login),
        );
        login.ignore("always-send-cert");
        login.ignore("eap-id any");
        x509.ignore("passphrase");
        self.read_certificate(x509, server);
        self.read_authorities(x509, "issuer", server);
        if mode == "eap-mschapv2" {
            for node in login.all("local-users username *") {
                let user = add_user(node, server);
                user.set(
                    "password",
                    &secret(node.text("password"), "the password of this user"),
                );
            }
            return;
        }
        login.ignore("local-users");
        server.set("admit-unlisted-users", "true");
        if mode != "eap-radius" {
            if mode == "eap-tls" {
                self.site.notes.lose_reachability(
                    &login.origin,
                    "test the devices that log in by EAP-TLS; they may need machine certificates",
                );
            }
            return self.read_authorities(x509, "ca-certificate", server);
        }
        let radius = server.add_block("radius", &[]);
        for node in self.enabled(self.root.all("vpn ipsec remote-access radius server *")) {
            let (key, port) = (
                secret(node.text("key"), "the RADIUS secret"),
                node.value("port").unwrap_or("1812"),
            );
            radius.set_default("secret", &key);
            radius.set_default("port", port);
            if radius.child_value("secret") == Some(&key)
                && radius.child_value("port") == Some(port)
            {
                radius.add_leaf("server", node.word());
            } else {
                self.drop_reachability(
                    [node],
                    "it is left out, because all RADIUS servers need the same port and secret",
                );
            }
        }
    }

    pub(super) fn read_openvpn(&mut self) -> Result<(), ImportError> {
        for (spare_port, node) in
            (61_194..u16::MAX).zip(self.enabled(self.root.all("interfaces openvpn *")))
        {
            let mode = node.text("mode");
            let is_routed = node.value("device-type").is_none_or(|it| it == "tun");
            let Some(tls) = node
                .get("tls")
                .filter(|_| is_routed && matches!(mode, "server" | "client"))
            else {
                self.site.notes.drop_restrictions([node], "this tunnel is left out, because it is not a routed OpenVPN server or client, and its traffic may leave unencrypted");
                continue;
            };
            let mut tunnel = Interface::new(node, node.word());
            let block = tunnel.settings.add_block(&format!("openvpn-{mode}"), &[]);

            if node.text("protocol").starts_with("tcp") {
                block.set("transport", "tcp");
            }
            if mode == "server" {
                tunnel.addresses.extend(
                    node.parse_all("server subnet")
                        .into_iter()
                        .filter_map(first_host),
                );
                self.read_certificate(tls, block);
                self.read_authorities(tls, "issuer", block);
                read_openvpn_server(node, block);
            } else {
                block.set("listen-port", &spare_port.to_string());
                node.copy_lists(block, &[("remote-host", "remote-address")]);
                node.copy(
                    block,
                    &[
                        ("remote-port", "remote-port"),
                        ("authentication username", "user-name"),
                        ("authentication password", "password"),
                    ],
                );
                if tls.has("certificate") {
                    self.read_certificate(tls, block);
                }
                self.site.notes.lose_reachability(
                    &node.origin,
                    "routes that the server pushes are ignored; list them as remote-network",
                );
            }
            self.read_openvpn_security(node, tls, block);
            node.copy(block, &[("local-port", "listen-port")]);
            node.ignore("persistent-tunnel|keep-alive|offload");
            self.add_interface(node, tunnel)?;
        }
        Ok(())
    }

    fn read_openvpn_security(&mut self, node: &Node, tls: &Node, block: &mut Statement) {
        self.read_authorities(tls, "ca-certificate", block);
        block.set("digest", node.value("hash").unwrap_or("sha1"));
        let mut ciphers = node.list("encryption data-ciphers|ncp-ciphers");
        if ciphers.is_empty() && node.has("encryption") {
            ciphers = vec!["aes256gcm", "aes128gcm"];
        }
        for cipher in ciphers
            .into_iter()
            .chain(node.list("encryption cipher|data-ciphers-fallback"))
        {
            match cipher
                .strip_prefix("aes")
                .and_then(|it| it.split_at_checked(3))
            {
                Some((bits, mode)) => block.add_leaf(
                    "cipher",
                    &format!("aes-{bits}-{}", if mode.is_empty() { "cbc" } else { mode }),
                ),
                None if cipher.starts_with("chacha20") => {
                    block.add_leaf("cipher", "chacha20-poly1305");
                }
                None => self.site.notes.lose_reachability(
                    &node.origin,
                    "a far end that has only a cipher other than AES or ChaCha20 cannot connect",
                ),
            }
        }
        for (path, mode) in [("auth-key", "auth"), ("crypt-key", "crypt")] {
            if let Some(name) = tls.value(path) {
                let key =
                    entry(self.root, "pki openvpn shared-secret", name).map(|it| it.text("key"));
                block.set(
                    "tls-key",
                    &secret(key.unwrap_or_default(), "the static key of this tunnel"),
                );
                block.set("tls-key-mode", mode);
            }
        }
        tls.ignore("dh-params|role");
        tls.ignore("tls-version-min 1.0|1.1|1.2");
        let mut options = node.all("openvpn-option");
        options.retain(|it| {
            let mut names = it
                .all("*")
                .into_iter()
                .filter_map(|it| it.word().trim_start_matches('-').split(' ').next());
            names.any(|it| !NEUTRAL_OPTIONS.contains(&it))
        });
        options.extend(
            node.all("server mfa")
                .into_iter()
                .chain(node.all("local-host"))
                .chain(tls.take_unread()),
        );
        self.site
            .notes
            .drop_restrictions(options, "OpenVPN works without this setting");
    }
}

fn read_openvpn_server(node: &Node, block: &mut Statement) {
    let Some(server) = node.get("server") else {
        return;
    };
    server.ignore("topology");
    server.copy_lists(
        block,
        &[
            ("name-server", "client-dns-server"),
            ("domain-name", "client-dns-domain"),
        ],
    );
    block.set(
        "admit-unlisted-users",
        &(!server.has("reject-unconfigured-clients")).to_string(),
    );
    // Without client-route, devices send everything through the tunnel.
    let routes = [("subnet", "client-route"), ("push-route", "client-route")];
    let is_split = !node.has("replace-default-route");
    server.copy_lists(block, if is_split { &routes } else { &[] });
    for client in server.all("client *") {
        let user = add_user(client, block);
        client.copy_lists(user, &[("ip", "address"), ("subnet", "remote-network")]);
        if client.has("push-route") && is_split {
            server.copy_lists(user, &routes);
            client.copy_lists(user, &[("push-route", "client-route")]);
        }
    }
}

fn add_user<'s>(node: &Node, server: &'s mut Statement) -> &'s mut Statement {
    let user = server.add_block("user", &[node.word()]);
    if node.has("disable") {
        user.set("enabled", "false");
    }
    user
}

/// The first host address of a pool, which the router takes.
fn first_host(pool: IpNet) -> Option<IpNet> {
    let address: IpAddr = pool.hosts().find(|it| *it != pool.network())?;
    IpNet::new(address, pool.prefix_len()).ok()
}
