//! Prepares the edits and the client configuration of a new WireGuard user. It stores nothing.

mod new_tunnel;

use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};

use config::edit::Edit;
use config::key_pair::{PrivateKey, PublicKey};
use config::schema::Kind;
use config::valid::{NetworkInterface, Router, Tunnel, WireGuard, WireGuardPeer};
use config::{Candidate, Valid};
use context::format::refused;
use features::uplinks::local_uplinks;
use ipnet::IpNet;
use ops::ApiError;
use proto::ops::{PrepareTunnelUserReply, PrepareTunnelUserRequest, Uplink};
use qrcode::{EcLevel, QrCode};
use types::Revision;

use super::configure::history::{history_record, parse_config_record, validated_revision};
use crate::status::{NodeView, Query};

const DEFAULT_TUNNEL_NAME: &str = "vpn";
/// Keeps the mapping in the client's NAT, through which a new active node starts its handshake.
const CLIENT_KEEPALIVE_SECONDS: u8 = 25;
/// How many addresses of a subnet are searched for a free one.
const MAX_SEARCHED_ADDRESSES: usize = 4_096;

impl Query for PrepareTunnelUserRequest {
    async fn answer(self, ctx: &NodeView) -> Result<PrepareTunnelUserReply, ApiError> {
        let ctx = ctx.clone();
        let prepare = move || {
            let state = ctx.cluster.control.state();
            let base = self.base.map_or(state.revision(), Revision);
            let candidate = match &self.text {
                Some(text) => config::parse(text)
                    .map_err(|_| refused("the candidate's text has syntax errors"))?,
                None => parse_config_record(history_record(&state, base)?)?.with_secrets_masked(),
            };
            let committed = validated_revision(&state, base, &ctx.config_cache);
            let site = Site {
                router: &ctx.identity.router,
                committed: committed.as_deref(),
                uplinks: local_uplinks(&ctx.features.uplinks)
                    .into_iter()
                    .map(|it| it.1)
                    .collect(),
            };
            let reply = site
                .prepare_user(candidate.with_dummy_secrets(), &self)
                .map_err(|it| refused(&it))?;
            Ok(PrepareTunnelUserReply {
                base: base.0,
                ..reply
            })
        };
        tokio::task::spawn_blocking(prepare)
            .await
            .map_err(|_| refused("the node is stopping"))?
    }
}

struct Site<'a> {
    router: &'a str,
    /// The base revision, which has the secrets that the candidate hides.
    committed: Option<&'a Valid>,
    uplinks: Vec<Uplink>,
}

impl Site<'_> {
    fn prepare_user(
        &self,
        mut candidate: Candidate,
        request: &PrepareTunnelUserRequest,
    ) -> Result<PrepareTunnelUserReply, String> {
        let named = check_request(request)?;
        let mut networks = named.clone();
        let mut router = self.validate(&candidate)?;
        let mut reply = PrepareTunnelUserReply {
            tunnel: request
                .tunnel
                .clone()
                .map_or_else(|| default_tunnel_name(&router), Ok)?,
            ..PrepareTunnelUserReply::default()
        };
        if router
            .tunnels
            .iter()
            .all(|it| it.name.as_str() != reply.tunnel)
        {
            self.add_tunnel_edits((&candidate, &router), request, &mut networks, &mut reply)?;
            for line in &reply.edits {
                let edit = Edit::read(line).map_err(|it| it.to_string())?;
                candidate.apply(&edit).map_err(|it| it.to_string())?;
            }
            router = self.validate(&candidate)?;
        } else if request.subnet.is_some() {
            return Err(format!("tunnel {} already has its subnet", reply.tunnel));
        } else if named.is_empty() {
            reply.notes.push(format!(
                "The firewall rules of tunnel {} decide what the user reaches.",
                reply.tunnel
            ));
        }
        let found = find_wireguard(&router, &reply.tunnel);
        let (tunnel, wireguard, interface) =
            found.ok_or_else(|| format!("tunnel {} does not use WireGuard", reply.tunnel))?;
        let key = add_peer_edits(&router, (tunnel, wireguard, interface), request, &mut reply)?;
        if named.is_empty() {
            check_admits_unconfined_user(&candidate, tunnel, &wireguard.peers)?;
        } else {
            self.add_network_edits(&named, request, &mut reply);
        }
        if networks.is_empty() {
            networks.extend(self.inner_interfaces(&router).flat_map(subnets_of));
        }
        networks.extend(subnets_of(interface));
        let networks: Vec<_> = IpNet::aggregate(&networks)
            .iter()
            .map(ToString::to_string)
            .collect();
        let allowed = if request.all_traffic {
            "0.0.0.0/0, ::/0".to_owned()
        } else {
            networks.join(", ")
        };
        let endpoint = self.endpoint((tunnel, wireguard), request, &mut reply.notes)?;
        reply.client_config = format!(
            "{}\n[Peer]\nPublicKey = {}\nEndpoint = {endpoint}\nAllowedIPs = {allowed}\nPersistentKeepalive = {CLIENT_KEEPALIVE_SECONDS}\n",
            interface_section(&key, &reply.addresses, interface),
            self.public_key(tunnel, wireguard)?,
        );
        reply.qr_rows = qr_rows(&reply.client_config);
        Ok(reply)
    }

    /// Adds the edits that confine the user to `networks`, and with `all_traffic` to the uplinks.
    fn add_network_edits(
        &self,
        networks: &[IpNet],
        request: &PrepareTunnelUserRequest,
        reply: &mut PrepareTunnelUserReply,
    ) {
        let peer = format!(
            "authority router {} tunnel {} wireguard peer {}",
            self.router, reply.tunnel, request.name
        );
        let uplinks = self.uplinks.iter().filter(|_| request.all_traffic);
        let values = networks
            .iter()
            .map(|it| ("allowed-network", it.to_string()));
        let values = values.chain(uplinks.map(|it| ("allowed-uplink", it.name.clone())));
        let (edits, shown): (Vec<_>, Vec<_>) = values
            .map(|(leaf, it)| (format!("{peer} {leaf} {it}"), it))
            .unzip();
        reply.edits.extend(edits);
        reply.notes.push(format!(
            "The router lets the user reach only {}.",
            shown.join(", ")
        ));
    }

    fn validate(&self, candidate: &Candidate) -> Result<Router, String> {
        let valid = candidate.validate().map_err(|problems| {
            let first = problems.iter().find(|it| it.is_error());
            first.map_or_default(|it| format!("{}: {}", it.path, it.reason))
        })?;
        let router = valid.router(self.router).cloned();
        router.ok_or_else(|| format!("the configuration has no router {}", self.router))
    }

    fn inner_interfaces<'a>(
        &self,
        router: &'a Router,
    ) -> impl Iterator<Item = &'a NetworkInterface> {
        router.all_interfaces().filter(|interface| {
            self.uplinks
                .iter()
                .all(|it| it.name != interface.name.as_str())
                && router.tunnels.iter().all(|it| it.giid != interface.giid)
        })
    }

    /// The tunnel's public key. In the candidate, a hidden private key is all zero.
    fn public_key(&self, tunnel: &Tunnel, wireguard: &WireGuard) -> Result<PublicKey, String> {
        if wireguard.private_key.as_bytes().iter().any(|it| *it != 0) {
            return Ok(wireguard.private_key.public_key());
        }
        let committed = self
            .committed
            .and_then(|it| find_wireguard(it.router(self.router)?, tunnel.name.as_str()));
        committed
            .map(|it| it.1.private_key.public_key())
            .ok_or_else(|| format!("tunnel {} has no private-key", tunnel.name))
    }

    fn endpoint(
        &self,
        (tunnel, wireguard): (&Tunnel, &WireGuard),
        request: &PrepareTunnelUserRequest,
        notes: &mut Vec<String>,
    ) -> Result<String, String> {
        let of_uplink = || {
            let rank = |uplink: &Uplink| {
                tunnel
                    .uplinks
                    .iter()
                    .position(|it| it.as_str() == uplink.name)
            };
            let allowed = self
                .uplinks
                .iter()
                .filter(|it| tunnel.uplinks.is_empty() || rank(it).is_some());
            let uplink = allowed
                .filter(|it| !it.addresses.is_empty())
                .min_by_key(|it| (rank(it), !it.in_use))?;
            let address = uplink
                .addresses
                .iter()
                .filter_map(|it| it.parse::<IpNet>().ok())
                .min_by_key(|it| it.addr().is_ipv6())?
                .addr();
            if uplink.kind != "static" || matches!(address, IpAddr::V4(ip) if ip.is_private()) {
                notes.push(format!("The endpoint {address} is private or may change. Set the tunnel's public-address to a DNS name."));
            }
            Some(address.to_string())
        };
        let configured = || wireguard.public_address.as_ref().map(ToString::to_string);
        let host = request
            .public_address
            .clone()
            .or_else(configured)
            .or_else(of_uplink);
        let (host, port) = (
            host.ok_or("no uplink has an address; name the public address")?,
            wireguard.listen_port,
        );
        Ok(host.parse().map_or_else(
            |_| format!("{host}:{port}"),
            |ip| SocketAddr::new(ip, port).to_string(),
        ))
    }
}

/// Fails if a user without networks would reach nothing: all `peers` of `tunnel` are confined, and it has no rule.
fn check_admits_unconfined_user(
    candidate: &Candidate,
    tunnel: &Tunnel,
    peers: &[WireGuardPeer],
) -> Result<(), String> {
    let is_exclusive = !peers.is_empty() && peers.iter().all(WireGuardPeer::is_confined);
    if is_exclusive && !has_rule_for(candidate, tunnel) {
        return Err(format!(
            "tunnel {} has no firewall rule; name the user's networks with --network",
            tunnel.name
        ));
    }
    Ok(())
}

/// Whether a firewall rule of `candidate` names `tunnel` as its ingress interface.
fn has_rule_for(candidate: &Candidate, tunnel: &Tunnel) -> bool {
    candidate.validate().is_ok_and(|valid| {
        let rules = valid.authority().firewall.rules.iter();
        let mut interfaces = rules.flat_map(|it| &it.conditions.ingress_interfaces);
        interfaces.any(|it| it.value == tunnel.name)
    })
}

/// Adds the edits for the new peer to `reply`, and returns its private key.
fn add_peer_edits(
    router: &Router,
    (tunnel, wireguard, interface): (&Tunnel, &WireGuard, &NetworkInterface),
    request: &PrepareTunnelUserRequest,
    reply: &mut PrepareTunnelUserReply,
) -> Result<PrivateKey, String> {
    if wireguard
        .peers
        .iter()
        .chain(&wireguard.disabled_peers)
        .any(|it| it.name.as_str() == request.name)
    {
        return Err(format!(
            "tunnel {} already has a peer {}; remove it first to replace its key",
            tunnel.name, request.name
        ));
    }
    let key = random_key();
    reply.public_key = key.public_key().to_string();
    reply.addresses = free_addresses(interface, wireguard)?;
    let peer = format!(
        "authority router {} tunnel {} wireguard peer {}",
        router.name, tunnel.name, request.name
    );
    reply
        .edits
        .push(format!("{peer} public-key {}", reply.public_key));
    reply.edits.extend(
        reply
            .addresses
            .iter()
            .map(|it| format!("{peer} allowed-ip {it}")),
    );
    Ok(key)
}

/// Checks every text that goes into an edit or into the client's file, and returns the requested networks.
fn check_request(request: &PrepareTunnelUserRequest) -> Result<Vec<IpNet>, String> {
    let names = request
        .tunnel
        .iter()
        .chain([&request.name])
        .map(|it| (Kind::Name, it));
    let prefixes = request
        .networks
        .iter()
        .chain(&request.subnet)
        .map(|it| (Kind::Prefix, it));
    for (kind, text) in names.chain(prefixes).chain(
        request
            .public_address
            .iter()
            .map(|it| (Kind::AddressOrHostName, it)),
    ) {
        kind.check(text)
            .map_err(|it| format!("{text:?}: {}; {}", it.reason, it.next_step))?;
    }
    Ok(request
        .networks
        .iter()
        .filter_map(|it| parse_prefix(it))
        .collect())
}

fn parse_prefix(text: &str) -> Option<IpNet> {
    text.parse()
        .ok()
        .or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

fn random_key() -> PrivateKey {
    PrivateKey::from_bytes(rand::random())
}

/// The only WireGuard tunnel that is not just for sites.
fn default_tunnel_name(router: &Router) -> Result<String, String> {
    let is_for_users =
        |it: &WireGuard| it.peers.is_empty() || it.peers.iter().any(|peer| peer.endpoint.is_none());
    let tunnels = router
        .tunnels
        .iter()
        .filter(|it| it.wireguard().is_some_and(is_for_users));
    match tunnels
        .map(|it| it.name.as_str())
        .collect::<Vec<_>>()
        .as_slice()
    {
        [] => Ok(DEFAULT_TUNNEL_NAME.to_owned()),
        [only] => Ok((*only).to_owned()),
        several => Err(format!("name one of the tunnels {}", several.join(", "))),
    }
}

fn find_wireguard<'a>(
    router: &'a Router,
    name: &str,
) -> Option<(&'a Tunnel, &'a WireGuard, &'a NetworkInterface)> {
    let tunnel = router.tunnels.iter().find(|it| it.name.as_str() == name)?;
    Some((
        tunnel,
        tunnel.wireguard()?,
        router.all_interfaces().find(|it| it.giid == tunnel.giid)?,
    ))
}

fn subnets_of(interface: &NetworkInterface) -> impl Iterator<Item = IpNet> {
    let subnets = interface
        .addresses
        .iter()
        .filter_map(|it| it.interface.subnet());
    subnets
        .filter(|it| !matches!(it.addr(), IpAddr::V6(ip) if ip.is_unicast_link_local()))
        .map(|it| it.trunc())
}

/// The lowest free address of each IP version in the tunnel's subnets, as host prefixes.
fn free_addresses(
    interface: &NetworkInterface,
    wireguard: &WireGuard,
) -> Result<Vec<String>, String> {
    let peers = wireguard.peers.iter().chain(&wireguard.disabled_peers);
    let own = interface
        .addresses
        .iter()
        .flat_map(|it| it.gateway.into_iter().chain([it.interface.ip]));
    let taken: Vec<_> = peers
        .flat_map(|it| it.allowed_ips.iter().copied())
        .chain(own.map(IpNet::from))
        .collect();
    let taken = IpNet::aggregate(&taken);
    let free_in = |subnet: IpNet| {
        let mut hosts = subnet.hosts().take(MAX_SEARCHED_ADDRESSES);
        hosts.find(|ip| *ip != subnet.network() && !taken.iter().any(|it| it.contains(ip)))
    };
    let (v4, v6): (Vec<_>, Vec<_>) = subnets_of(interface).partition(|it| it.addr().is_ipv4());
    let families = [v4, v6].into_iter().filter(|it| !it.is_empty());
    let found: Option<Vec<_>> = families
        .map(|it| Some(IpNet::from(it.into_iter().find_map(free_in)?).to_string()))
        .collect();
    let found = found.filter(|it| !it.is_empty());
    found.ok_or_else(|| {
        format!(
            "tunnel {} has no free address; give it another or a larger subnet",
            interface.name
        )
    })
}

fn interface_section(
    key: &PrivateKey,
    addresses: &[String],
    interface: &NetworkInterface,
) -> String {
    let mut text = format!(
        "[Interface]\nPrivateKey = {}\nAddress = {}\nMTU = {}\n",
        key.to_base64(),
        addresses.join(", "),
        interface.mtu
    );
    if let Some(resolver) = interface
        .addresses
        .first()
        .filter(|_| interface.dns_forwarder)
    {
        let _infallible = writeln!(text, "DNS = {}", resolver.interface.ip);
    }
    text
}

fn qr_rows(text: &str) -> Vec<String> {
    let Ok(code) = QrCode::with_error_correction_level(text, EcLevel::L) else {
        return Vec::new();
    };
    let modules = code.to_colors();
    modules
        .chunks(code.width())
        .map(|row| row.iter().map(|it| it.select('1', '0')).collect())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(name: &str) -> PrepareTunnelUserRequest {
        PrepareTunnelUserRequest {
            name: name.to_owned(),
            ..PrepareTunnelUserRequest::default()
        }
    }

    fn pair() -> Candidate {
        config::parse(include_str!("../../../proto/config/examples/pair.conf")).unwrap()
    }

    fn add_user(
        config: &mut Candidate,
        request: &PrepareTunnelUserRequest,
    ) -> Result<String, String> {
        let committed = config.validate().unwrap();
        let uplink = Uplink {
            name: "wan".into(),
            addresses: vec!["203.0.113.1/24".into()],
            ..Uplink::default()
        };
        let site = Site {
            router: "pair",
            committed: Some(&committed),
            uplinks: vec![uplink],
        };
        let reply =
            site.prepare_user(config.with_secrets_masked().with_dummy_secrets(), request)?;
        for line in &reply.edits {
            config.apply(&Edit::read(line).unwrap()).unwrap();
        }
        Ok(reply.client_config)
    }

    fn value<'a>(file: &'a str, key: &str) -> &'a str {
        file.lines()
            .find_map(|it| it.strip_prefix(key)?.strip_prefix(" = "))
            .unwrap()
    }

    #[test]
    fn first_user_creates_the_tunnel_and_the_second_joins_it() {
        let mut config = pair();
        let files = ["phone", "laptop"].map(|name| add_user(&mut config, &request(name)).unwrap());
        let valid = config.validate().unwrap();
        let wireguard = valid.routers()[0].tunnels[0].wireguard().unwrap();
        assert_eq!(
            files.each_ref().map(|it| value(it, "Address")),
            ["10.200.0.2/32", "10.200.0.3/32"]
        );
        for (file, peer) in files.iter().zip(&wireguard.peers) {
            assert_eq!(
                value(file, "PublicKey"),
                wireguard.private_key.public_key().to_string()
            );
            assert_eq!(
                PrivateKey::parse(value(file, "PrivateKey"))
                    .unwrap()
                    .public_key(),
                peer.public_key
            );
            assert_eq!(value(file, "Endpoint"), "203.0.113.1:51820");
            assert!(!config::render(&config).contains(value(file, "PrivateKey")));
        }
        assert_eq!(valid.authority().firewall.rules.len(), 1);
    }

    #[test]
    fn named_networks_belong_to_the_user_and_not_to_the_tunnel() {
        let mut config = pair();
        let confined = PrepareTunnelUserRequest {
            networks: vec!["192.0.2.11/32".into()],
            all_traffic: true,
            ..request("contractor")
        };
        add_user(&mut config, &confined).unwrap();
        let valid = config.validate().unwrap();
        let peer = &valid.routers()[0].tunnels[0].wireguard().unwrap().peers[0];
        assert_eq!(
            peer.allowed_networks,
            ["192.0.2.11/32".parse::<IpNet>().unwrap()]
        );
        assert_eq!(peer.allowed_uplinks, [types::Name::from("wan")]);
        assert!(valid.authority().firewall.rules.is_empty());
        let error = add_user(&mut config, &request("phone")).unwrap_err();
        assert!(error.contains("--network"), "{error}");
    }

    #[test]
    fn repeated_names_full_subnets_and_injected_lines_are_refused() {
        let mut config = pair();
        let small = PrepareTunnelUserRequest {
            subnet: Some("198.19.7.0/30".into()),
            ..request("phone")
        };
        add_user(&mut config, &small).unwrap();
        let injected = PrepareTunnelUserRequest {
            public_address: Some("a.example\nPostUp = x".into()),
            ..request("x")
        };
        for (request, reason) in [
            (request("phone"), "already has a peer"),
            (request("laptop"), "no free address"),
            (request("a\" b"), "not allowed in a name"),
            (injected, "nor a DNS name"),
        ] {
            let error = add_user(&mut config, &request).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
