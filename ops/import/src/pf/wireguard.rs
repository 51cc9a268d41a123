//! Reads WireGuard tunnels from OPNsense and from pfSense's package.

use super::interfaces::prefix_of;
use super::{Reader, description};
use crate::report::ImportError;
use crate::site::interface::{Interface, wireguard_key};
use crate::site::names::UniqueNames;
use crate::site::parse_prefix;
use crate::source::Node;
use crate::statement::Statement;

impl Reader<'_> {
    pub(super) fn read_wireguard(&mut self) -> Result<(), ImportError> {
        let [switch, tunnels, peers] = if self.is_opnsense {
            [
                "general enabled",
                "server servers server",
                "client clients client",
            ]
            .map(|it| format!("OPNsense wireguard {it}"))
        } else {
            ["config enable", "tunnels item", "peers item"]
                .map(|it| format!("installedpackages wireguard {it}"))
        };
        if !self.root.flag(&switch) {
            return Ok(());
        }
        let peers = self.enabled_entries(&peers);
        for node in self.enabled_entries(&tunnels) {
            let device = node
                .value("instance")
                .map_or_else(|| node.text("name").to_owned(), |it| format!("wg{it}"));
            let mut tunnel = Interface::new(node, &device);
            tunnel.groups.extend(self.wireguard_group(&device));
            tunnel.addresses = prefixes_of(node);
            tunnel
                .settings
                .describe(node.value("descr").unwrap_or(node.text("name")));
            node.copy(&mut tunnel.settings, &[("mtu", "mtu")]);
            node.ignore("pubkey|publickey");
            let settings = tunnel.settings.add_block("wireguard", &[]);
            settings.set(
                "private-key",
                &wireguard_key(node.text("privkey|privatekey"), "private key"),
            );
            node.copy(settings, &[("port|listenport", "listen-port")]);
            if !self.is_opnsense || node.flag("disableroutes") {
                settings.set("route-allowed-ips", "false");
            }
            let (members, mut names) = (node.list("peers"), UniqueNames::default());
            for peer in peers
                .iter()
                .filter(|it| it.text("tun") == device || members.contains(&it.text("uuid")))
            {
                read_peer(
                    peer,
                    settings.add_block(
                        "peer",
                        &[&names.allocate(peer.value("name|descr").unwrap_or("peer"))],
                    ),
                );
            }
            self.site.add_interface(tunnel)?;
        }
        Ok(())
    }

    /// The interface group whose rules apply to the WireGuard `device`.
    pub(super) fn wireguard_group(&self, device: &str) -> Option<String> {
        let is_member = match self
            .root
            .text("installedpackages wireguard config interface_group")
        {
            "" | "all" => true,
            "unassigned" => !self.root.list("interfaces * if").contains(&device),
            _ => false,
        };
        is_member.then(|| {
            if self.is_opnsense {
                "wireguard"
            } else {
                "WireGuard"
            }
            .to_owned()
        })
    }
}

fn prefixes_of(node: &Node) -> Vec<ipnet::IpNet> {
    let rows = node
        .blocks("addresses|allowedips row")
        .into_iter()
        .filter_map(|it| prefix_of(it, "address", "mask"));
    rows.chain(
        node.list("tunneladdress")
            .into_iter()
            .filter_map(parse_prefix),
    )
    .collect()
}

fn read_peer(node: &Node, peer: &mut Statement) {
    peer.describe(description(node));
    peer.set(
        "public-key",
        &wireguard_key(node.text("pubkey|publickey"), "public key"),
    );
    if let Some(key) = node.value("psk|presharedkey") {
        peer.set("pre-shared-key", &wireguard_key(key, "pre-shared key"));
    }
    for prefix in prefixes_of(node) {
        peer.add_leaf("allowed-ip", &prefix.trunc().to_string());
    }
    node.copy(
        peer,
        &[
            ("serveraddress|endpoint", "endpoint"),
            ("keepalive|persistentkeepalive", "persistent-keepalive"),
        ],
    );
    if peer.child("endpoint").is_some() {
        node.copy(peer, &[("serverport|port", "endpoint-port")]);
    }
}
