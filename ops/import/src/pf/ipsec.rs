//! Reads IKEv2 tunnels, from phase 1 and 2 entries and from OPNsense's connections.

use std::net::IpAddr;
use std::rc::Rc;

use ipnet::IpNet;

use super::interfaces::prefix_of;
use super::{Reader, check_tunnel_count, description};
use crate::report::ImportError;
use crate::site::condition::{Condition, Term};
use crate::site::interface::{Interface, secret};
use crate::site::names::proposal;
use crate::site::rule::{Action, Match, Rule};
use crate::site::sets::{Member, SetKind};
use crate::site::{NatMapping, parse_prefix};
use crate::source::Node;
use crate::statement::Statement;

/// More than either product offers.
const MAX_CIPHERS: usize = 16;
/// One more than Tandem accepts, so that validation reports the excess.
const MAX_SUBNET_PAIRS: usize = 257;

impl<'a> Reader<'a> {
    pub(super) fn read_ipsec(&mut self) -> Result<(), ImportError> {
        if self.is_opnsense
            && !self.root.flag("ipsec enable")
            && !self.root.flag("OPNsense IPsec general enabled")
        {
            return Ok(());
        }
        let children = self.enabled_entries("ipsec phase2");
        let phases = self.enabled_entries("ipsec phase1");
        let connections = self.enabled_entries("OPNsense Swanctl Connections Connection");
        check_tunnel_count(phases.len() + connections.len())?;
        for ike in phases {
            let own: Vec<_> = children
                .iter()
                .copied()
                .filter(|it| it.text("ikeid") == ike.text("ikeid"))
                .collect();
            let is_supported = matches!(ike.text("iketype"), "ikev2" | "auto" | "ike")
                && own.iter().all(|it| it.text("protocol") != "ah");
            let tunnel = if !is_supported {
                None
            } else if ike.flag("mobile") {
                self.server_of_phases(ike, &own)
            } else {
                self.tunnel_of_phases(ike, &own)
            };
            if let Some(name) = self.add_ipsec_tunnel(ike, tunnel)? {
                self.read_translations(&own, &name);
            }
        }
        for (number, connection) in (1..).zip(connections) {
            let tunnel = self.tunnel_of_connection(connection, number);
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
            let source = match ike.text("remote-gateway") {
                "" | "0.0.0.0" | "::" => Condition::default(),
                peer => Condition::any_of(Term::address(peer).or_else(|| {
                    let members = vec![Member::HostName(peer.to_owned())];
                    self.site
                        .sets
                        .term_or_define(SetKind::Address, peer, members)
                })),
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
                    source: source.clone(),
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

    /// Returns the name of the tunnel, unless it is left out.
    fn add_ipsec_tunnel(
        &mut self,
        node: &Node,
        tunnel: Option<Interface>,
    ) -> Result<Option<String>, ImportError> {
        let Some(mut tunnel) = tunnel else {
            self.site.notes.drop_restrictions(
                [node],
                "this tunnel is left out for its IKE version, mode, networks or authentication, and its traffic may leave unencrypted",
            );
            return Ok(None);
        };
        tunnel.settings.describe(description(node));
        if !self.filters_ipsec_interfaces() {
            tunnel.groups.push("enc0".to_owned());
        }
        self.site.add_interface(tunnel)?;
        Ok(self.site.interfaces.last().map(|it| it.name.clone()))
    }

    /// The network that the `end` of a phase 2 entry names.
    pub(super) fn selector(&self, child: &Node, end: &str) -> Option<IpNet> {
        let end = child.get(end)?;
        let network = match end.text("type") {
            "address" => end.parse::<IpAddr>("address").map(IpNet::from),
            "network" => prefix_of(end, "address", "netbits"),
            id => {
                let interface = self.root.child("interfaces")?.child(id)?;
                let suffix = if child.text("mode") == "tunnel6" {
                    "v6"
                } else {
                    ""
                };
                prefix_of(
                    interface,
                    &format!("ipaddr{suffix}"),
                    &format!("subnet{suffix}"),
                )
            }
        };
        network.as_ref().map(IpNet::trunc)
    }

    /// Reads the NAT before encryption. A network of the same size is mapped in both directions.
    fn read_translations(&mut self, children: &[&Node], tunnel: &str) {
        let ends =
            |child: &Node| ["localid", "natlocalid", "remoteid"].map(|it| self.selector(child, it));
        let all: Vec<_> = children
            .iter()
            .take(MAX_SUBNET_PAIRS)
            .map(|it| (it, ends(it)))
            .collect();
        for (child, ends) in &all {
            let [Some(local), Some(public), Some(remote)] = *ends else {
                continue;
            };
            if local.prefix_len() != public.prefix_len() {
                let matching = Match {
                    source: Condition::any_of([Term::prefix(local)]),
                    destination: Condition::any_of([Term::prefix(remote)]),
                    ..Match::between(None, Some([tunnel.to_owned()].into()))
                };
                let address = public.hosts().next().unwrap_or(public.addr());
                self.site
                    .add_masquerade(&child.origin, description(child), matching)
                    .set("to-address", &address.to_string());
                continue;
            }
            if all
                .iter()
                .any(|(_, [other, nat, _])| *other == Some(local) && *nat != Some(public))
            {
                let message =
                    "its 1:1 NAT also applies to the tunnel's other pairs with this local network";
                self.site.notes.lose_reachability(&child.origin, message);
            }
            if self
                .site
                .mappings
                .iter()
                .all(|it| it.local != local || it.egress != tunnel)
            {
                let (origin, egress) = (Rc::clone(&child.origin), tunnel.to_owned());
                self.site.mappings.push(NatMapping {
                    origin,
                    local,
                    public,
                    egress,
                });
            }
        }
    }

    fn routed_device(&self, ike: &Node, esp: &Node) -> String {
        let old_name = format!("ipsec{}000", ike.text("ikeid"));
        if self
            .root
            .list("interfaces * if")
            .contains(&old_name.as_str())
        {
            old_name
        } else {
            format!("ipsec{}", esp.value("reqid").unwrap_or(ike.text("ikeid")))
        }
    }

    fn tunnel_of_phases(&mut self, ike: &Node, children: &[&Node]) -> Option<Interface> {
        let esp = children.first()?;
        let is_routed = children
            .iter()
            .all(|it| matches!(it.text("mode"), "vti" | "route-based"));
        let device = if is_routed {
            self.routed_device(ike, esp)
        } else {
            format!("con{}", ike.text("ikeid"))
        };
        let (mut tunnel, mut pairs) = (Interface::new(ike, &device), Vec::new());
        for child in children {
            if is_routed {
                let ends = [
                    ("tunnel_local", "localid address"),
                    ("tunnel_remote", "remoteid address"),
                ];
                tunnel.addresses.extend(transfer_network(
                    ends.map(|(one, other)| child.parse(one).or(child.parse(other))),
                ));
            } else if child.text("mode").starts_with("tunnel") {
                let local = self.selector(child, "localid")?;
                let local = self.selector(child, "natlocalid").unwrap_or(local);
                pairs.push((*child, local, self.selector(child, "remoteid")?));
            } else {
                return None;
            }
            child.ignore("uniqid|reqid|localid|remoteid");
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
        ipsec.take_if("remote-address", |it| {
            matches!(it.first_arg(), "0.0.0.0" | "::")
        });
        add_subnet_pairs(pairs, ipsec);
        read_identities(ike, ipsec);
        if let Some(address) = self.virtual_address_called(ike.text("interface")) {
            address.copy(ipsec, &[("subnet", "local-address")]);
        }
        if ike.text("nat_traversal") == "force" {
            ipsec.set("force-udp-encapsulation", "true");
        }
        self.read_phase_credentials(ike, ipsec);
        copy_phase_proposals(ike, children, ipsec);
        Some(tunnel)
    }

    fn read_phase_credentials(&mut self, ike: &Node, ipsec: &mut Statement) {
        if ike.text("authentication_method") == "pre_shared_key" {
            ipsec.set(
                "pre-shared-key",
                &secret(ike.text("pre-shared-key"), "the pre-shared key"),
            );
        } else {
            let issuer = self.copy_certificate(ike.text("certref"), ipsec);
            self.copy_peer_authority(ike.value("caref").unwrap_or(issuer), ipsec);
        }
    }

    /// The enabled entries of OPNsense's connections at `path` whose `key` has `value`.
    fn swanctl_entries(&mut self, path: &str, key: &str, value: &str) -> Vec<&'a Node> {
        let mut entries = self.enabled_entries(&format!("OPNsense Swanctl {path}"));
        entries.retain(|it| it.text(key) == value);
        entries
    }

    fn tunnel_of_connection(&mut self, ike: &Node, number: usize) -> Option<Interface> {
        let [locals, remotes, children] = ["locals local", "remotes remote", "children child"]
            .map(|it| self.swanctl_entries(it, "connection", ike.text("uuid")));
        let (&[local], &[remote], &[esp, ..]) = (&*locals, &*remotes, &*children) else {
            return None;
        };
        if ike.text("version") == "1"
            || children
                .iter()
                .any(|it| !matches!(it.text("mode"), "" | "tunnel"))
        {
            return None;
        }
        if ike.value("pools").is_some() {
            return self.server_of_connection(ike, [local, remote], &children);
        }
        if local.text("auth") != remote.text("auth")
            || !matches!(local.text("auth"), "psk" | "pubkey")
        {
            return None;
        }
        let mut tunnel = Interface::new(ike, &format!("connection{number}"));
        let mut settings = Statement::block("ipsec", &[]);
        let ipsec = &mut settings;
        if children.iter().all(|it| it.flag("policies")) {
            add_subnet_pairs(subnet_pairs_of(&children)?, ipsec);
        } else {
            let is_unrestricted = esp
                .list("local_ts|remote_ts")
                .iter()
                .all(|it| it.ends_with("/0"));
            let vti = self
                .swanctl_entries("VTIs VTI", "reqid", esp.text("reqid"))
                .pop();
            let vti = vti.filter(|_| is_unrestricted && children.len() == 1)?;
            tunnel = Interface::new(ike, &format!("ipsec{}", vti.text("reqid")));
            for ends in [
                ["tunnel_local", "tunnel_remote"],
                ["tunnel_local2", "tunnel_remote2"],
            ] {
                tunnel
                    .addresses
                    .extend(transfer_network(ends.map(|it| vti.parse(it))));
            }
            vti.copy(
                ipsec,
                &[("remote", "remote-address"), ("local", "local-address")],
            );
        }
        copy_connection_settings(ike, esp, ipsec);
        copy_connection_proposals(ike, &children, ipsec);
        local.copy(ipsec, &[("id", "local-id")]);
        remote.copy(ipsec, &[("id", "remote-id")]);
        self.read_credentials(local, remote, ipsec);
        tunnel.settings.body.push(settings);
        Some(tunnel)
    }

    fn read_credentials(&mut self, local: &Node, remote: &Node, ipsec: &mut Statement) {
        if local.text("auth") != "psk" {
            let issuer = self.copy_certificate(local.text("certs"), ipsec);
            for authority in remote.value("cacerts").unwrap_or(issuer).split(',') {
                self.copy_peer_authority(authority, ipsec);
            }
            return self.site.notes.drop_restrictions(
                remote.blocks("certs|pubkeys"),
                "the peer may use any certificate that the authority has signed for its identity",
            );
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

/// A child of a connection, or a phase 2 entry, with one of its local and one of its remote networks.
type SubnetPair<'a> = (&'a Node, IpNet, IpNet);

/// Pairs each local network of a child with each of its remote ones. `None` if a child lists none, or other selectors.
fn subnet_pairs_of<'a>(children: &[&'a Node]) -> Option<Vec<SubnetPair<'a>>> {
    let mut pairs = Vec::new();
    for &child in children {
        let [locals, remotes] = ["local_ts", "remote_ts"].map(|path| {
            let networks = child
                .list(path)
                .into_iter()
                .take(MAX_SUBNET_PAIRS)
                .map(parse_prefix);
            networks
                .collect::<Option<Vec<_>>>()
                .filter(|it| !it.is_empty())
        });
        let remotes = remotes?;
        for local in locals? {
            let same_family = remotes
                .iter()
                .filter(|it| it.addr().is_ipv4() == local.addr().is_ipv4());
            pairs.extend(same_family.map(|it| (child, local.trunc(), it.trunc())));
            pairs.truncate(MAX_SUBNET_PAIRS);
        }
    }
    Some(pairs).filter(|it| !it.is_empty())
}

fn add_subnet_pairs(pairs: Vec<SubnetPair<'_>>, ipsec: &mut Statement) {
    for (number, (child, local, remote)) in (1..).zip(pairs) {
        let pair = ipsec.add_block("subnet-pair", &[&format!("pair-{number}")]);
        pair.describe(description(child));
        pair.set("local-network", &local.to_string());
        pair.set("remote-network", &remote.to_string());
    }
}

pub(super) fn copy_phase_proposals(ike: &Node, children: &[&Node], target: &mut Statement) {
    for item in ike.blocks("encryption item").into_iter().chain([ike]) {
        read_proposals(item, "ike-proposal", target);
    }
    for child in children {
        read_proposals(child, "esp-proposal", target);
    }
}

fn copy_connection_settings(ike: &Node, esp: &Node, ipsec: &mut Statement) {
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
    ipsec
        .body
        .retain(|it| !matches!(it.first_arg(), "%any" | "0.0.0.0" | "0.0.0.0/0" | "::"));
    if ike.flag("encap") {
        ipsec.set("force-udp-encapsulation", "true");
    }
}

pub(super) fn copy_connection_proposals(ike: &Node, children: &[&Node], target: &mut Statement) {
    ike.copy_lists(target, &[("proposals", "ike-proposal")]);
    for child in children {
        child.copy_lists(target, &[("esp_proposals", "esp-proposal")]);
    }
    target
        .body
        .retain(|it| !it.name.ends_with("proposal") || it.first_arg() != "default");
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
