//! A VPN user: a WireGuard peer with its address and access. The first one adds a tunnel, and the last one deletes it.

use std::net::{IpAddr, SocketAddr};

use config::Entry;
use config::key_pair::{PrivateKey, PublicKey};
use config::schema::DESCRIPTION;
use config::schema::firewall::{DESTINATION, EGRESS_INTERFACE, INGRESS_INTERFACE, SOURCE};
use config::schema::interface::{DNS_FORWARDER, GATEWAY};
use config::schema::tunnel::{
    ALLOWED_IP, ALLOWED_NETWORK, ALLOWED_UPLINK, ENDPOINT, LISTEN_PORT, PUBLIC_ADDRESS, TUNNEL,
    TUNNEL_MTU, TUNNEL_UPLINK, WIREGUARD, WIREGUARD_PEER, WIREGUARD_PEER_ENABLED,
    WIREGUARD_PRIVATE_KEY, WIREGUARD_PUBLIC_KEY,
};
use ipnet::IpNet;

use super::tunnel::{self, PUBLIC_ADDRESS_FIELD, SUBNET_FIELD};
use crate::change::Change;
use crate::field::{DESCRIPTION_FIELD, NAME_FIELD};
use crate::policy::{Exit, denies, words};
use crate::references::Gone;
use crate::site::{names, qr_rows};
use crate::topology::{addresses_of, parse_prefix, subnets_of};
use crate::{Field, Kind, Object, Secret, Site};

const DEFAULT_TUNNEL_NAME: &str = "vpn";
/// The description of a tunnel that exists only for its users.
const TUNNEL_DESCRIPTION: &str = "VPN users";
const DEFAULT_MTU: &str = "1420";
/// Keeps the mapping in the client's NAT, through which a new active node starts its handshake.
const CLIENT_KEEPALIVE_SECONDS: u8 = 25;
/// How many addresses of a subnet are searched for a free one.
const MAX_SEARCHED_ADDRESSES: usize = 4_096;

pub(super) static KIND: Kind = Kind {
    name: "vpn-user",
    noun: "VPN user",
    help: "One device that connects with WireGuard. The first one also adds a tunnel, and a rule that lets its users reach the LAN.",
    key: NAME_FIELD,
    fields: &[
        PUBLIC_ADDRESS_FIELD.only_when_new().transient(),
        Field::flag("all-traffic", "Send Internet traffic through the VPN"),
        Field::typed("tunnel", "Tunnel", &config::schema::authority::NAME)
            .only_when_new()
            .rare()
            .listed()
            .help("A new name adds a tunnel.")
            .suggest(|site| names(&site.router().all(&TUNNEL))),
        Field::shown("address", "Address"),
        Field::typed("networks", "Networks", &ALLOWED_NETWORK).rare().listed().help("The only prefixes that this user may reach; by default what the tunnel's rules allow, or the LAN if it has none."),
        Field::stored("Enabled", &WIREGUARD_PEER_ENABLED).rare().listed(),
        Field::stored("Public key", &WIREGUARD_PUBLIC_KEY).rare().help("Of a device that has its own key; by default the router makes one."),
        SUBNET_FIELD.transient(),
        DESCRIPTION_FIELD,
    ],
    list,
    write,
    delete,
};

fn internet_rule_description(tunnel: &str, user: &str) -> String {
    format!("Internet access of {user} in {tunnel}")
}

fn network_rule_description(tunnel: &str, user: &str) -> String {
    format!("Networks of {user} in {tunnel}")
}

fn peers_of(tunnel: &Entry) -> Vec<Entry> {
    tunnel.below(&[&WIREGUARD, &WIREGUARD_PEER])
}

fn list(site: &Site<'_>) -> Vec<Object> {
    let described: std::collections::HashSet<_> = site
        .rules()
        .iter()
        .filter_map(|it| it.value(&DESCRIPTION))
        .collect();
    let read = |tunnel: &Entry, peer: &Entry| {
        let has_rule = described.contains(&internet_rule_description(tunnel.name(), peer.name()));
        Object::read(peer, KIND.fields)
            .with("tunnel", [tunnel.name()])
            .with("address", peer.values(&ALLOWED_IP))
            .with("networks", peer.values(&ALLOWED_NETWORK))
            .with("all-traffic", [has_rule || peer.has(&ALLOWED_UPLINK)])
    };
    let tunnels = site.router().all(&TUNNEL);
    tunnels
        .iter()
        .flat_map(|tunnel| peers_of(tunnel).into_iter().map(|it| read(tunnel, &it)))
        .collect()
}

/// The only WireGuard tunnel that is not just for sites.
fn default_tunnel_name(site: &Site<'_>) -> Result<String, String> {
    let mut tunnels = site.router().all(&TUNNEL);
    tunnels.retain(|it| {
        it.child(&WIREGUARD, &[]).exists()
            && Some(peers_of(it))
                .is_some_and(|all| all.is_empty() || all.iter().any(|it| !it.has(&ENDPOINT)))
    });
    match names(&tunnels).as_slice() {
        [] => Ok(DEFAULT_TUNNEL_NAME.to_owned()),
        [only] => Ok(only.clone()),
        several => Err(format!(
            "Tunnel: name one of the tunnels {}",
            several.join(", ")
        )),
    }
}

/// Adds the tunnel of `user` if it is missing. Returns it as it was before.
fn ensure_tunnel(site: &mut Site<'_>, user: &Object) -> Result<Entry, String> {
    let name = user
        .one("tunnel")
        .map_or_else(|| default_tunnel_name(site), |it| Ok(it.to_owned()))?;
    let before = site.router().child(&TUNNEL, &[&name]);
    if !before.exists() {
        tunnel::add(site, &name, user.one("subnet"))?;
        site.set(&before, &DESCRIPTION, [TUNNEL_DESCRIPTION]);
        site.set(
            &before.child(&WIREGUARD, &[]),
            &PUBLIC_ADDRESS,
            user.all("public-address"),
        );
    } else if !before.child(&WIREGUARD, &[]).exists() {
        return Err(format!("tunnel {name} does not use WireGuard"));
    } else if user
        .one("subnet")
        .is_some_and(|it| parse_prefix(it).as_ref() != subnets_of(&before).first())
    {
        return Err(format!("Subnet: tunnel {name} already has its subnet"));
    }
    Ok(before)
}

fn write(site: &mut Site<'_>, change: &mut Change) -> Result<(), String> {
    let before = ensure_tunnel(site, &change.new)?;
    let tunnel = site.reread(&before);
    let peer = tunnel
        .child(&WIREGUARD, &[])
        .child(&WIREGUARD_PEER, &[&change.new.name]);
    let key = change
        .new
        .one("public-key")
        .is_none()
        .then(|| PrivateKey::from_bytes(rand::random()));
    change.new = std::mem::take(&mut change.new)
        .with("public-key", key.as_ref().map(PrivateKey::public_key));
    site.set_fields(&peer, KIND.fields, change);
    if change.old.is_none() {
        let addresses = free_addresses(&tunnel)?;
        site.set(&peer, &ALLOWED_IP, &addresses);
        change.new = std::mem::take(&mut change.new)
            .with("address", addresses)
            .with("tunnel", [tunnel.name()]);
    }
    if change.differs_in(&["networks", "all-traffic"]) {
        set_access(
            site,
            &tunnel,
            &site.reread(&peer),
            &change.new,
            before.exists(),
        )?;
    }
    if change.old.is_none() || key.is_some() {
        let text = client_file(
            site,
            &tunnel,
            &site.reread(&peer),
            key.as_ref(),
            &change.new,
        )?;
        site.reveal(Secret {
            qr_rows: key.map_or_default(|_| qr_rows(&text)),
            text,
        });
    } else if change.differs_in(&["networks", "all-traffic"]) {
        site.note("The device sends only what AllowedIPs in its file lists. Change that too, or clear the public key for a new file.".to_owned());
    }
    Ok(())
}

/// Whether a user of `tunnel` without networks of their own would reach nothing.
fn admits_nobody(site: &Site<'_>, tunnel: &Entry, peer: &Entry) -> bool {
    let is_for_all = |rule: &Entry| {
        !denies(rule)
            && !rule.has(&SOURCE)
            && rule
                .values(&INGRESS_INTERFACE)
                .iter()
                .any(|it| it == tunnel.name())
            && !rule.says(&DESTINATION, "router")
    };
    let is_confined = |it: &Entry| {
        it.name() == peer.name() || it.has(&ALLOWED_NETWORK) || it.has(&ALLOWED_UPLINK)
    };
    !site.rules().iter().any(is_for_all) && peers_of(tunnel).iter().all(is_confined)
}

fn lan_prefixes(site: &Site<'_>) -> Result<Vec<String>, String> {
    let subnets: Vec<_> = site
        .lan()
        .iter()
        .flat_map(|it| subnets_of(&it.entry))
        .collect();
    if subnets.is_empty() {
        return Err(
            "Networks: the router has no LAN; name the networks that the user may reach".to_owned(),
        );
    }
    Ok(IpNet::aggregate(&subnets)
        .iter()
        .map(ToString::to_string)
        .collect())
}

fn set_access(
    site: &mut Site<'_>,
    tunnel: &Entry,
    peer: &Entry,
    user: &Object,
    is_old_tunnel: bool,
) -> Result<(), String> {
    let (name, ingress, uplinks) = (tunnel.name(), words([tunnel.name()]), site.uplink_names());
    let inner: Vec<_> = site
        .interface_names()
        .into_iter()
        .filter(|it| !uplinks.contains(it))
        .collect();
    let (mut networks, way) = (
        user.all("networks").to_vec(),
        (&*ingress, Exit::Via(&inner)),
    );
    if networks.is_empty() && admits_nobody(site, tunnel, peer) {
        networks = lan_prefixes(site)?;
        if !is_old_tunnel {
            site.note(format!(
                "A firewall rule lets its users reach {}.",
                networks.join(", ")
            ));
            let wanted = site.allowance(
                way,
                true,
                vec![(&DESTINATION, std::mem::take(&mut networks))],
            );
            site.set_rule(&format!("Users of tunnel {name}"), wanted);
        }
    } else if networks.is_empty() {
        site.note(format!(
            "The firewall rules of tunnel {name} decide what the user reaches."
        ));
    }
    let (is_confined, has_internet) = (!networks.is_empty(), user.is("all-traffic"));
    let own_uplinks = if is_confined && has_internet {
        uplinks.as_slice()
    } else {
        &[]
    };
    site.set(peer, &ALLOWED_NETWORK, &networks);
    site.set(peer, &ALLOWED_UPLINK, own_uplinks);
    if is_confined {
        let reached = [&networks, own_uplinks].concat().join(", ");
        site.note(format!("The router lets the user reach only {reached}."));
    }
    let conditions = vec![
        (&SOURCE, peer.values(&ALLOWED_IP)),
        (&DESTINATION, networks),
    ];
    let wanted = site
        .allowance(way, false, conditions)
        .filter(|_| is_confined);
    site.set_rule(&network_rule_description(name, peer.name()), wanted);
    set_internet_access(site, name, &site.reread(peer), has_internet);
    Ok(())
}

fn set_internet_access(site: &mut Site<'_>, tunnel: &str, peer: &Entry, is_wanted: bool) {
    let (description, sources, uplinks) = (
        internet_rule_description(tunnel, peer.name()),
        peer.values(&ALLOWED_IP),
        site.uplink_names(),
    );
    let ipv4: Vec<_> = sources
        .iter()
        .filter(|it| is_wanted && !it.contains(':'))
        .cloned()
        .collect();
    site.set_translation(&description, tunnel, &ipv4);
    let conditions = vec![(&SOURCE, sources), (&EGRESS_INTERFACE, uplinks.clone())];
    let wanted = site.allowance(
        (&words([tunnel]), Exit::Via(&uplinks)),
        !peer.has(&ALLOWED_NETWORK),
        conditions,
    );
    site.set_rule(
        &description,
        wanted.filter(|_| is_wanted && !uplinks.is_empty()),
    );
}

/// The lowest free address of each IP version in the tunnel's subnets, as host prefixes.
fn free_addresses(tunnel: &Entry) -> Result<Vec<IpNet>, String> {
    let own = addresses_of(tunnel)
        .into_iter()
        .flat_map(|(it, _)| [it.values(&GATEWAY), words([it.name()])].concat());
    let taken = peers_of(tunnel)
        .into_iter()
        .flat_map(|it| it.values(&ALLOWED_IP))
        .chain(own);
    let taken = IpNet::aggregate(&taken.filter_map(|it| parse_prefix(&it)).collect());
    let free_in = |subnet: IpNet| {
        let mut hosts = subnet.hosts().take(MAX_SEARCHED_ADDRESSES);
        hosts.find(|ip| *ip != subnet.network() && !taken.iter().any(|it| it.contains(ip)))
    };
    let (v4, v6): (Vec<_>, Vec<_>) = subnets_of(tunnel)
        .into_iter()
        .partition(|it| it.addr().is_ipv4());
    let families = [v4, v6].into_iter().filter(|it| !it.is_empty());
    let found: Option<Vec<_>> = families
        .map(|it| it.into_iter().find_map(free_in).map(IpNet::from))
        .collect();
    let found = found.filter(|it| !it.is_empty());
    found.ok_or_else(|| {
        format!(
            "tunnel {} has no free address; give it another or a larger subnet",
            tunnel.name()
        )
    })
}

/// The file for wg-quick and the WireGuard apps. It lacks the private key of a device that has its own.
fn client_file(
    site: &mut Site<'_>,
    tunnel: &Entry,
    peer: &Entry,
    key: Option<&PrivateKey>,
    user: &Object,
) -> Result<String, String> {
    let wireguard = tunnel.child(&WIREGUARD, &[]);
    let public_key = |it: &Entry| {
        Some(
            PrivateKey::parse(it.values_with_secrets(&WIREGUARD_PRIVATE_KEY).next()?)?.public_key(),
        )
    };
    let own_key: Option<PublicKey> = public_key(&wireguard)
        .or_else(|| public_key(&site.facts.committed.entry(wireguard.path())));
    let mut networks: Vec<_> = peer
        .values_with_secrets(&ALLOWED_NETWORK)
        .filter_map(parse_prefix)
        .collect();
    if networks.is_empty() {
        let rule = site.described_rule(&format!("Users of tunnel {}", tunnel.name()));
        networks.extend(
            rule.iter()
                .flat_map(|it| it.values(&DESTINATION))
                .filter_map(|it| parse_prefix(&it)),
        );
    }
    if networks.is_empty() || !peer.has(&ALLOWED_NETWORK) && !peers_of(tunnel).is_empty() {
        networks.extend(site.networks().iter().flat_map(|it| subnets_of(&it.entry)));
    }
    networks.extend(subnets_of(tunnel));
    let networks: Vec<_> = IpNet::aggregate(&networks)
        .iter()
        .map(ToString::to_string)
        .collect();
    let resolver = addresses_of(tunnel)
        .into_iter()
        .next()
        .filter(|_| tunnel.says(&DNS_FORWARDER, "true"));
    Ok(format!(
        "[Interface]\n{}Address = {}\nMTU = {}\n{}\n[Peer]\nPublicKey = {}\nEndpoint = {}\nAllowedIPs = {}\nPersistentKeepalive = {CLIENT_KEEPALIVE_SECONDS}\n",
        key.map_or_default(|it| format!("PrivateKey = {}\n", it.to_base64())),
        peer.values(&ALLOWED_IP).join(", "),
        tunnel.value(&TUNNEL_MTU).as_deref().unwrap_or(DEFAULT_MTU),
        resolver.map_or_default(|it| format!("DNS = {}\n", it.1.addr())),
        own_key.ok_or_else(|| format!("tunnel {} has no private-key", tunnel.name()))?,
        endpoint(site, tunnel, user)?,
        if user.is("all-traffic") {
            "0.0.0.0/0, ::/0".to_owned()
        } else {
            networks.join(", ")
        },
    ))
}

fn endpoint(site: &mut Site<'_>, tunnel: &Entry, user: &Object) -> Result<String, String> {
    let (wireguard, allowed) = (tunnel.child(&WIREGUARD, &[]), tunnel.values(&TUNNEL_UPLINK));
    let mut host = user
        .one("public-address")
        .map(str::to_owned)
        .or_else(|| wireguard.value(&PUBLIC_ADDRESS));
    let rank = |uplink: &String| allowed.iter().position(|it| it == uplink);
    let usable = site
        .facts
        .uplink_addresses
        .iter()
        .filter(|it| allowed.is_empty() || rank(&it.uplink).is_some());
    if let Some(uplink) = usable
        .min_by_key(|it| rank(&it.uplink))
        .filter(|_| host.is_none())
    {
        let address = uplink.address;
        if !uplink.is_static || matches!(address, IpAddr::V4(ip) if ip.is_private()) {
            site.note(format!("The endpoint {address} is private or may change. Set the tunnel's public-address to a DNS name."));
        }
        host = Some(address.to_string());
    }
    let host = host.ok_or("no uplink has an address; name the public address")?;
    let port = wireguard
        .value(&LISTEN_PORT)
        .and_then(|it| it.parse().ok())
        .unwrap_or_default();
    Ok(host.parse().map_or_else(
        |_| format!("{host}:{port}"),
        |ip| SocketAddr::new(ip, port).to_string(),
    ))
}

fn delete(site: &mut Site<'_>, user: &Object) -> Result<(), String> {
    let tunnel = site
        .router()
        .child(&TUNNEL, &[user.one("tunnel").unwrap_or_default()]);
    let description = internet_rule_description(tunnel.name(), &user.name);
    site.set_translation(&description, tunnel.name(), &[]);
    site.set_rule(&description, None);
    site.set_rule(&network_rule_description(tunnel.name(), &user.name), None);
    if tunnel.says(&DESCRIPTION, TUNNEL_DESCRIPTION) && peers_of(&tunnel).len() == 1 {
        site.note(format!(
            "This also deletes tunnel {}, which has no other user.",
            tunnel.name()
        ));
        return tunnel::delete(site, &tunnel);
    }
    site.delete(
        &tunnel
            .child(&WIREGUARD, &[])
            .child(&WIREGUARD_PEER, &[&user.name]),
    );
    let mut addresses: Vec<_> = user
        .all("address")
        .iter()
        .filter_map(|it| parse_prefix(it))
        .collect();
    addresses.retain(|it| it.prefix_len() == it.max_prefix_len());
    site.forget(Gone::Hosts(&addresses))
}
