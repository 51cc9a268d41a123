//! Reads WireGuard interfaces, and IPsec between sites.

use std::net::IpAddr;

use ipnet::IpNet;

use super::{Reader, entry, numbered};
use crate::report::ImportError;
use crate::site::interface::{Interface, secret, wireguard_key};
use crate::site::names::{UniqueNames, proposal};
use crate::source::Node;
use crate::statement::{Statement, placeholder};

impl<'a> Reader<'a> {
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
            self.add_ipsec_tunnel(peer)?;
        }
        self.root
            .ignore("vpn ipsec interface|ipsec-interfaces|log|logging");
        self.read_ikev2_servers()?;
        self.read_openvpn()
    }

    fn add_ipsec_tunnel(&mut self, peer: &'a Node) -> Result<(), ImportError> {
        let ike = entry(self.root, "vpn ipsec ike-group", peer.text("ike-group"))
            .filter(|it| it.text("key-exchange") != "ikev1");
        let vti = entry(self.root, "interfaces vti", peer.text("vti bind"));
        let selectors =
            self.enabled([numbered(peer, "tunnel"), peer.all("vti traffic-selector")].concat());
        let groups = selectors.iter().copied().chain(peer.get("vti")).map(|it| {
            it.value("esp-group")
                .unwrap_or(peer.text("default-esp-group"))
        });
        let groups: Vec<_> = groups
            .filter_map(|it| entry(self.root, "vpn ipsec esp-group", it))
            .collect();
        let pairs = subnet_pairs(&selectors).filter(|it| {
            (vti.is_some() || !it.is_empty())
                && groups.iter().all(|it| it.text("mode") != "transport")
        });
        let Some((ike, pairs)) = ike.zip(pairs) else {
            self.site.notes.drop_restrictions([peer], "this tunnel is left out, because it is not IKEv2 between whole networks, and its traffic may leave unencrypted");
            return Ok(());
        };
        let node = vti.unwrap_or(peer);
        if self.enabled(vec![node]).is_empty() {
            peer.mark_read();
            return Ok(());
        }
        if !ike.has("key-exchange") {
            self.site
                .notes
                .lose_reachability(&peer.origin, "the peer must use IKEv2");
        }
        let mut tunnel = Interface::new(node, node.word());
        if vti.is_none() {
            tunnel.groups.extend(self.carrier_of(peer));
        }
        tunnel.settings.describe(peer.text("description"));
        let ipsec = tunnel.settings.add_block("ipsec", &[]);
        ipsec.body = pairs;
        self.read_ipsec_peer(peer, ipsec);
        ike.copy(
            ipsec,
            &[
                ("lifetime", "ike-lifetime"),
                ("dead-peer-detection interval", "dpd-interval"),
            ],
        );
        read_proposals(ike, None, ipsec);
        for esp in groups {
            esp.copy(ipsec, &[("lifetime", "esp-lifetime")]);
            read_proposals(ike, Some(esp), ipsec);
        }
        peer.ignore("connection-type|ikev2-reauth");
        self.site
            .notes
            .drop_unread_restrictions(peer.all("authentication"));
        self.add_interface(node, tunnel)
    }

    /// The interface that carries a tunnel without a VTI. In the source's rules, its name also stands for the tunnel.
    pub(super) fn carrier_of(&self, tunnel: &Node) -> Option<String> {
        let (local, named) = (
            tunnel.text("local-address").parse().ok(),
            tunnel.text("dhcp-interface"),
        );
        let interfaces = || self.site.interfaces.iter().filter(|it| it.device.is_some());
        let own =
            interfaces().find(|it| it.id == named || local.is_some_and(|ip| it.has_address(ip)));
        own.or_else(|| interfaces().find(|it| self.leads_outside(it)))
            .map(|it| it.id.clone())
    }

    pub(super) fn read_local_address(&self, tunnel: &Node, block: &mut Statement) {
        let is_own = |ip: &IpAddr| {
            self.site
                .interfaces
                .iter()
                .any(|it| it.device.is_some() && it.has_address(*ip))
        };
        if let Some(address) = tunnel.text("local-address").parse().ok().filter(is_own) {
            block.set("local-address", &address.to_string());
        }
    }

    fn read_ipsec_peer(&mut self, peer: &Node, ipsec: &mut Statement) {
        // Up to 1.3, the name of a peer is its address or its identity.
        let remote = peer.value("remote-address").unwrap_or(peer.word());
        if remote.starts_with('@') {
            ipsec.set("remote-id", remote);
        } else if remote.contains(['.', ':']) && remote != "0.0.0.0" {
            ipsec.set("remote-address", remote);
        }
        self.read_local_address(peer, ipsec);
        peer.copy(
            ipsec,
            &[
                ("authentication id|local-id", "local-id"),
                ("authentication remote-id", "remote-id"),
            ],
        );
        ipsec.take_if("remote-id", |it| it.first_arg() == "%any");
        if peer.has("force-udp-encapsulation") || peer.text("force-encapsulation") == "enable" {
            ipsec.set("force-udp-encapsulation", "true");
        }
        if peer.text("authentication mode") != "pre-shared-secret" {
            let x509 = peer.get("authentication x509").unwrap_or(peer);
            x509.ignore("passphrase");
            self.read_certificate(x509, ipsec);
            self.read_authorities(x509, "ca-certificate", ipsec);
            return ipsec.set_default(
                "ca-certificate",
                &placeholder("the authority that signs the peer's certificate"),
            );
        }
        let keys = self.root.all("vpn ipsec authentication psk *");
        let mut identities = peer
            .value("authentication remote-id")
            .into_iter()
            .chain([remote]);
        let shared = identities.find_map(|id| keys.iter().find(|it| it.list("id").contains(&id)));
        let key = peer
            .value("authentication pre-shared-secret")
            .map(str::to_owned)
            .or_else(|| decode_secret(shared?));
        ipsec.set(
            "pre-shared-key",
            &secret(&key.unwrap_or_default(), "the pre-shared key"),
        );
    }
}

/// The secret of a `psk` entry; `None` unless it is printable ASCII or was typed as text.
fn decode_secret(psk: &Node) -> Option<String> {
    const BASE64: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let text = psk.value("secret")?;
    let (width, digits): (_, Option<Vec<_>>) = match psk.value("secret-type") {
        Some("base64") => (
            6,
            text.trim_end_matches('=')
                .chars()
                .map(|c| u32::try_from(BASE64.find(c)?).ok())
                .collect(),
        ),
        Some("hex") => (4, text.chars().map(|c| c.to_digit(16)).collect()),
        _ => return Some(text.to_owned()),
    };
    let bits: Vec<_> = digits?
        .into_iter()
        .flat_map(|it| (0..width).rev().map(move |bit| it >> bit & 1))
        .collect();
    let bytes = bits
        .as_chunks::<8>()
        .0
        .iter()
        .map(|it| it.iter().fold(0, |byte, bit| byte << 1 | bit));
    bytes
        .map(|it| char::from_u32(it).filter(|c| (' '..='~').contains(c)))
        .collect()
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
    for prefix in node.parse_all::<IpNet>("allowed-ips") {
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

/// One pair for each local and remote prefix of a selector. `None` if one has other conditions, such as ports.
fn subnet_pairs(selectors: &[&Node]) -> Option<Vec<Statement>> {
    let mut pairs = Vec::new();
    for selector in selectors {
        selector.ignore("priority");
        selector.ignore("protocol all");
        selector.ignore("allow-nat-networks|allow-public-networks disable");
        let [local, remote] =
            ["local prefix", "remote prefix"].map(|it| selector.parse_all::<IpNet>(it));
        if local.is_empty()
            || remote.is_empty()
            || pairs.len() + local.len() * remote.len() > 256
            || !selector.take_unread().is_empty()
        {
            return None;
        }
        for own in local {
            for far in remote
                .iter()
                .filter(|it| it.addr().is_ipv4() == own.addr().is_ipv4())
            {
                let mut pair =
                    Statement::block("subnet-pair", &[&format!("pair-{}", pairs.len() + 1)]);
                pair.set("local-network", &own.trunc().to_string());
                pair.set("remote-network", &far.trunc().to_string());
                pairs.push(pair);
            }
        }
    }
    Some(pairs)
}

pub(super) fn read_proposals(ike: &Node, esp: Option<&Node>, ipsec: &mut Statement) {
    let format = |node: &Node, group: &str| {
        proposal(
            node.value("encryption").unwrap_or("aes128"),
            node.value("hash").unwrap_or("sha1"),
            group,
        )
    };
    ike.ignore("lifetime|dead-peer-detection|close-action|ikev2-reauth|mobike|disable-mobike");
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
    esp.ignore("mode|lifetime|compression");
    let group = match esp.text("pfs") {
        "" | "enable" => first_group.unwrap_or_default(),
        "disable" => "",
        named => named.trim_start_matches("dh-group"),
    };
    for node in numbered(esp, "proposal") {
        ipsec.add_leaf("esp-proposal", &format(node, group));
    }
}
