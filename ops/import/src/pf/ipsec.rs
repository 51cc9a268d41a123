//! Reads route-based IKEv2 tunnels, from phase 1 and 2 entries and from OPNsense's connections.

use std::net::IpAddr;
use std::rc::Rc;

use ipnet::IpNet;

use super::{Reader, description};
use crate::report::ImportError;
use crate::site::condition::{Condition, Term};
use crate::site::interface::{Interface, UNSUPPORTED_IPSEC, request_certificates, secret};
use crate::site::names::proposal;
use crate::site::rule::{Action, Match, Rule};
use crate::source::Node;
use crate::statement::Statement;

/// More than either product offers.
const MAX_CIPHERS: usize = 16;

impl Reader<'_> {
    pub(super) fn read_ipsec(&mut self) -> Result<(), ImportError> {
        if self.is_opnsense
            && !self.root.flag("ipsec enable")
            && !self.root.flag("OPNsense IPsec general enabled")
        {
            return Ok(());
        }
        let children = self.enabled_entries("ipsec phase2");
        for ike in self.enabled_entries("ipsec phase1") {
            let own: Vec<_> = children
                .iter()
                .copied()
                .filter(|it| it.text("ikeid") == ike.text("ikeid"))
                .collect();
            let tunnel = self.tunnel_of_phases(ike, &own);
            self.add_ipsec_tunnel(ike, tunnel)?;
        }
        for connection in self.enabled_entries("OPNsense Swanctl Connections Connection") {
            let tunnel = self.tunnel_of_connection(connection);
            self.add_ipsec_tunnel(connection, tunnel)?;
        }
        Ok(())
    }

    /// The rules by which both products admit the peer of each phase 1 entry.
    pub(super) fn automatic_ipsec_rules(&mut self) -> Vec<Rule> {
        if self.root.flag("system disablevpnrules")
            || self.root.flag("OPNsense IPsec general disablevpnrules")
        {
            return Vec::new();
        }
        let mut rules = Vec::new();
        for ike in self.root.blocks("ipsec phase1") {
            if !self
                .site
                .interfaces
                .iter()
                .any(|it| Rc::ptr_eq(&it.origin, &ike.origin))
            {
                continue;
            }
            let Some(peer) = Term::address(ike.text("remote-gateway")) else {
                self.site.notes.changed(
                    &ike.origin,
                    "add a rule that allows UDP 500, UDP 4500 and ESP from its peer to the router",
                );
                continue;
            };
            let id = self
                .virtual_address_called(ike.text("interface"))
                .unwrap_or(ike)
                .text("interface");
            let ike_ports = Condition::any_of(["500", "4500"].into_iter().filter_map(Term::port));
            for (protocol, destination_port) in [("udp", ike_ports), ("esp", Condition::default())]
            {
                let matching = Match {
                    ingress: Some(self.site.interface_names(|it| it.id == id)),
                    source: Condition::any_of([peer.clone()]),
                    protocol: Condition::protocol(protocol).unwrap_or_default(),
                    destination_port,
                    ..Match::to_router()
                };
                rules.push(Rule::new(
                    &ike.origin,
                    "IPsec peer",
                    matching,
                    Action::Allow,
                ));
            }
        }
        rules
    }

    /// Whether pf filters a tunnel's packets on its own interface, instead of `enc0`.
    pub(super) fn filters_ipsec_interfaces(&self) -> bool {
        let is_tunable = |it: &&Node| {
            it.text("tunable") == "net.inet.ipsec.filtertunnel" && it.text("value") == "1"
        };
        self.root.text("ipsec filtermode") == "if_ipsec"
            || self.is_opnsense && self.root.blocks("sysctl item").iter().any(is_tunable)
    }

    fn add_ipsec_tunnel(
        &mut self,
        node: &Node,
        tunnel: Option<Interface>,
    ) -> Result<(), ImportError> {
        let Some(mut tunnel) = tunnel else {
            self.site.notes.drop_restrictions([node], UNSUPPORTED_IPSEC);
            return Ok(());
        };
        tunnel.settings.describe(description(node));
        if !self.filters_ipsec_interfaces() {
            tunnel.groups.push("enc0".to_owned());
        }
        self.site.add_interface(tunnel)
    }

    fn tunnel_of_phases(&self, ike: &Node, children: &[&Node]) -> Option<Interface> {
        let is_routed = children
            .iter()
            .all(|it| matches!(it.text("mode"), "vti" | "route-based"));
        let esp = children
            .first()
            .filter(|_| is_routed && matches!(ike.text("iketype"), "ikev2" | "auto" | "ike"))?;
        let old_name = format!("ipsec{}000", ike.text("ikeid"));
        let device = if self
            .root
            .list("interfaces * if")
            .contains(&old_name.as_str())
        {
            old_name
        } else {
            format!("ipsec{}", esp.value("reqid").unwrap_or(ike.text("ikeid")))
        };
        let mut tunnel = Interface::new(ike, &device);
        for child in children {
            let ends = [
                ("tunnel_local", "localid address"),
                ("tunnel_remote", "remoteid address"),
            ];
            tunnel.addresses.extend(transfer_network(
                ends.map(|(one, other)| child.parse(one).or(child.parse(other))),
            ));
            child.ignore("uniqid|localid|remoteid");
        }
        let ipsec = tunnel.settings.add_block("ipsec", &[]);
        ike.copy(
            ipsec,
            &[
                ("remote-gateway", "remote-address"),
                ("lifetime", "ike-lifetime"),
                ("dpd_delay", "dpd-interval"),
            ],
        );
        esp.copy(ipsec, &[("lifetime", "esp-lifetime")]);
        read_identities(ike, ipsec);
        if let Some(address) = self.virtual_address_called(ike.text("interface")) {
            address.copy(ipsec, &[("subnet", "local-address")]);
        }
        if ike.text("nat_traversal") == "force" {
            ipsec.set("force-udp-encapsulation", "true");
        }
        if ike.text("authentication_method") == "pre_shared_key" {
            ipsec.set(
                "pre-shared-key",
                &secret(ike.text("pre-shared-key"), "the pre-shared key"),
            );
        } else {
            request_certificates(ipsec);
        }
        for item in ike.blocks("encryption item").into_iter().chain([ike]) {
            read_proposals(item, "ike-proposal", ipsec);
        }
        read_proposals(esp, "esp-proposal", ipsec);
        Some(tunnel)
    }

    fn tunnel_of_connection(&mut self, ike: &Node) -> Option<Interface> {
        let mut only = |path: &str, key: &str, value: &str| {
            let mut entries = self.enabled_entries(&format!("OPNsense Swanctl {path}"));
            entries.retain(|it| it.text(key) == value);
            entries.pop().filter(|_| entries.is_empty())
        };
        let [local, remote, esp] = ["locals local", "remotes remote", "children child"]
            .map(|it| only(it, "connection", ike.text("uuid")));
        let (local, remote, esp) = (
            local?,
            remote?,
            esp.filter(|it| !it.flag("policies") && ike.text("version") != "1")?,
        );
        let vti = only("VTIs VTI", "reqid", esp.text("reqid"))?;
        let is_unrestricted = esp
            .list("local_ts|remote_ts")
            .iter()
            .all(|it| it.ends_with("/0"));
        let mut tunnel = Interface::new(ike, &format!("ipsec{}", vti.text("reqid")));
        for ends in [
            ["tunnel_local", "tunnel_remote"],
            ["tunnel_local2", "tunnel_remote2"],
        ] {
            tunnel
                .addresses
                .extend(transfer_network(ends.map(|it| vti.parse(it))));
        }
        let ipsec = tunnel.settings.add_block("ipsec", &[]);
        vti.copy(
            ipsec,
            &[("remote", "remote-address"), ("local", "local-address")],
        );
        ike.copy(
            ipsec,
            &[
                ("remote_addrs", "remote-address"),
                ("local_addrs", "local-address"),
                ("rekey_time", "ike-lifetime"),
                ("dpd_delay", "dpd-interval"),
            ],
        );
        esp.copy(ipsec, &[("rekey_time", "esp-lifetime")]);
        ike.copy_lists(ipsec, &[("proposals", "ike-proposal")]);
        esp.copy_lists(ipsec, &[("esp_proposals", "esp-proposal")]);
        ipsec.body.retain(|it| it.first_arg() != "default");
        local.copy(ipsec, &[("id", "local-id")]);
        remote.copy(ipsec, &[("id", "remote-id")]);
        if ike.flag("encap") {
            ipsec.set("force-udp-encapsulation", "true");
        }
        self.read_credentials(local, remote, ipsec);
        is_unrestricted.then_some(tunnel)
    }

    fn read_credentials(&self, local: &Node, remote: &Node, ipsec: &mut Statement) {
        if local.text("auth") != "psk" || remote.text("auth") != "psk" {
            return request_certificates(ipsec);
        }
        let mut keys = self
            .root
            .blocks("OPNsense IPsec preSharedKeys preSharedKey");
        keys.retain(|it| {
            it.text("ident") == local.text("id")
                && ["", remote.text("id")].contains(&it.text("remote_ident"))
        });
        let key = keys
            .iter()
            .max_by_key(|it| it.text("remote_ident"))
            .map_or("", |it| it.text("Key"));
        ipsec.set("pre-shared-key", &secret(key, "the pre-shared key"));
    }
}

/// The local end of a tunnel, in the smallest subnet that has both ends.
fn transfer_network([local, remote]: [Option<IpAddr>; 2]) -> Option<IpNet> {
    let (local, remote) = local.zip(remote)?;
    (1..128)
        .rev()
        .filter_map(|length| IpNet::new(local, length).ok())
        .find(|it| it.contains(&remote))
}

/// Adds one proposal for each cipher of `node`. strongSwan accepts several hashes and groups in one.
fn read_proposals(node: &Node, leaf: &str, ipsec: &mut Statement) {
    let hashes = node
        .list("hash-algorithm|hash-algorithm-option")
        .join("-")
        .replace("hmac_", "");
    let groups: Vec<_> = node
        .list("dhgroup|pfsgroup")
        .iter()
        .map(|it| proposal("", "", it))
        .collect();
    for algorithm in node
        .blocks("encryption-algorithm|encryption-algorithm-option")
        .into_iter()
        .take(MAX_CIPHERS)
    {
        let cipher = match (algorithm.text("name"), algorithm.text("keylen")) {
            ("aes", "auto" | "") => "aes256-aes192-aes128".to_owned(),
            (name, "auto" | "") if name.ends_with("gcm") => format!("{name}128"),
            (name, length) => format!("{name}{length}"),
        };
        let is_aead = cipher.contains("gcm") || cipher.contains("poly");
        let hashes = if is_aead && leaf == "esp-proposal" {
            ""
        } else {
            &hashes
        };
        ipsec.add_leaf(leaf, &proposal(&cipher, hashes, &groups.join("-")));
    }
}

fn read_identities(ike: &Node, ipsec: &mut Statement) {
    for (kind, data, leaf) in [
        ("myid_type", "myid_data", "local-id"),
        ("peerid_type", "peerid_data", "remote-id"),
    ] {
        if !matches!(ike.text(kind), "myaddress" | "peeraddress") {
            ike.copy(ipsec, &[(data, leaf)]);
        }
    }
}
