//! Reads WireGuard interfaces, and the IPsec peers that are bound to a VTI.

use std::net::IpAddr;

use super::{Reader, entry, numbered};
use crate::report::ImportError;
use crate::site::interface::{
    Interface, UNSUPPORTED_IPSEC, request_certificates, secret, wireguard_key,
};
use crate::site::names::{UniqueNames, proposal};
use crate::source::Node;
use crate::statement::Statement;

impl Reader<'_> {
    pub(super) fn read_tunnels(&mut self) -> Result<(), ImportError> {
        for (spare_port, node) in
            (61_820..u16::MAX).zip(self.enabled(self.root.all("interfaces wireguard *")))
        {
            let mut tunnel = Interface::new(node, node.word());
            let settings = tunnel.settings.add_block("wireguard", &[]);
            settings.set(
                "private-key",
                &wireguard_key(node.text("private-key"), "private key"),
            );
            // Without a port, VyOS takes a random one.
            settings.set(
                "listen-port",
                &node.parse("port").unwrap_or(spare_port).to_string(),
            );
            settings.set("route-allowed-ips", "false");
            let mut names = UniqueNames::default();
            for peer in self.enabled(node.all("peer *")) {
                read_wireguard_peer(
                    peer,
                    settings.add_block("peer", &[&names.allocate(peer.word())]),
                );
            }
            self.add_interface(node, tunnel)?;
        }
        for peer in self.enabled(self.root.all("vpn ipsec site-to-site peer *")) {
            let ike = entry(self.root, "vpn ipsec ike-group", peer.text("ike-group"));
            let ike = ike.filter(|it| {
                it.text("key-exchange") != "ikev1"
                    && !peer.has("tunnel")
                    && !peer.has("vti traffic-selector")
            });
            let Some((ike, vti)) = ike.and_then(|it| {
                Some((
                    it,
                    entry(self.root, "interfaces vti", peer.value("vti bind")?)?,
                ))
            }) else {
                self.site.notes.drop_restrictions([peer], UNSUPPORTED_IPSEC);
                continue;
            };
            if self.enabled(vec![vti]).is_empty() {
                continue;
            }
            if !ike.has("key-exchange") {
                self.site
                    .notes
                    .changed(&peer.origin, "the peer must use IKEv2");
            }
            let mut tunnel = Interface::new(vti, vti.word());
            let ipsec = tunnel.settings.add_block("ipsec", &[]);
            self.read_ipsec_peer(peer, ipsec);
            let esp = peer
                .value("vti esp-group")
                .unwrap_or(peer.text("default-esp-group"));
            read_proposals(ike, entry(self.root, "vpn ipsec esp-group", esp), ipsec);
            self.add_interface(vti, tunnel)?;
        }
        Ok(())
    }

    fn read_ipsec_peer(&self, peer: &Node, ipsec: &mut Statement) {
        // Up to 1.3, the name of a peer is its address or its identity.
        let remote = peer.value("remote-address").unwrap_or(peer.word());
        if remote.starts_with('@') {
            ipsec.set("remote-id", remote);
        } else if remote.contains(['.', ':']) && remote != "0.0.0.0" {
            ipsec.set("remote-address", remote);
        }
        let is_own = |ip: &IpAddr| {
            self.site.interfaces.iter().any(|it| it.has_address(*ip))
                || self.root.has("high-availability")
        };
        if let Some(address) = peer.text("local-address").parse().ok().filter(is_own) {
            ipsec.set("local-address", &address.to_string());
        }
        peer.copy(
            ipsec,
            &[
                ("authentication id|local-id", "local-id"),
                ("authentication remote-id", "remote-id"),
            ],
        );
        if peer.has("force-udp-encapsulation") || peer.text("force-encapsulation") == "enable" {
            ipsec.set("force-udp-encapsulation", "true");
        }
        if peer.text("authentication mode") != "pre-shared-secret" {
            return request_certificates(ipsec);
        }
        let keys = self.root.all("vpn ipsec authentication psk *");
        let mut identities = peer
            .value("authentication remote-id")
            .into_iter()
            .chain([remote]);
        let shared = identities.find_map(|id| keys.iter().find(|it| it.list("id").contains(&id)));
        let key = peer.value("authentication pre-shared-secret").or_else(|| {
            shared
                .filter(|it| !it.has("secret-type base64"))?
                .value("secret")
        });
        ipsec.set(
            "pre-shared-key",
            &secret(key.unwrap_or_default(), "the pre-shared key"),
        );
    }
}

fn read_wireguard_peer(node: &Node, peer: &mut Statement) {
    peer.describe(node.text("description"));
    peer.set(
        "public-key",
        &wireguard_key(node.text("pubkey|public-key"), "public key"),
    );
    if let Some(key) = node.value("preshared-key") {
        peer.set("pre-shared-key", &wireguard_key(key, "pre-shared key"));
    }
    for prefix in node.parse_all::<ipnet::IpNet>("allowed-ips") {
        peer.add_leaf("allowed-ip", &prefix.trunc().to_string());
    }
    node.copy(
        peer,
        &[
            ("address|host-name", "endpoint"),
            ("port", "endpoint-port"),
            ("persistent-keepalive", "persistent-keepalive"),
        ],
    );
}

fn read_proposals(ike: &Node, esp: Option<&Node>, ipsec: &mut Statement) {
    let format = |node: &Node, group: &str| {
        proposal(
            node.value("encryption").unwrap_or("aes128"),
            node.value("hash").unwrap_or("sha1"),
            group,
        )
    };
    ike.copy(
        ipsec,
        &[
            ("lifetime", "ike-lifetime"),
            ("dead-peer-detection interval", "dpd-interval"),
        ],
    );
    let mut first_group = None;
    for node in numbered(ike, "proposal") {
        let group = node.value("dh-group").unwrap_or("2");
        first_group.get_or_insert(group);
        ipsec.add_leaf(
            "ike-proposal",
            &proposal(&format(node, ""), node.text("prf"), group),
        );
    }
    let Some(esp) = esp else { return };
    esp.copy(ipsec, &[("lifetime", "esp-lifetime")]);
    esp.ignore("mode tunnel");
    let group = match esp.text("pfs") {
        "" | "enable" => first_group.unwrap_or_default(),
        "disable" => "",
        named => named.trim_start_matches("dh-group"),
    };
    for node in numbered(esp, "proposal") {
        ipsec.add_leaf("esp-proposal", &format(node, group));
    }
}
