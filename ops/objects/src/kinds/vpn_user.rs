//! A VPN user: a WireGuard peer or the user of a server, with its address and access. The first one adds a tunnel, and the last one deletes it.

use std::net::SocketAddr;

use config::Entry;
use config::edit::Edit;
use config::key_pair::{PrivateKey, PublicKey};
use config::schema::firewall::{DESTINATION, EGRESS_INTERFACE, INGRESS_INTERFACE, SOURCE};
use config::schema::interface::{DNS_FORWARDER, GATEWAY};
use config::schema::openvpn::OPENVPN_TLS_KEY;
use config::schema::remote_access::{
    ADMIT_UNLISTED_USERS, CLIENT_ROUTE, IKEV2_SERVER, RADIUS, USER_AUTHORITY, USER_CLIENT_ROUTE,
    VPN_USER, VPN_USER_ADDRESS, VPN_USER_NAME, VPN_USER_PASSWORD,
};
use config::schema::tunnel::{
    ALLOWED_IP, ALLOWED_NETWORK, ALLOWED_UPLINK, ENDPOINT, EXPIRES, LISTEN_PORT, PUBLIC_ADDRESS,
    TUNNEL, TUNNEL_MTU, WIREGUARD, WIREGUARD_PEER, WIREGUARD_PEER_ENABLED, WIREGUARD_PRIVATE_KEY,
    WIREGUARD_PUBLIC_KEY,
};
use config::schema::{Branch, DESCRIPTION, Leaf};
use config::secrets::SECRET_MASK;
use data_encoding::BASE32_DNSSEC;
use ipnet::IpNet;

use super::tunnel::{self, PROTOCOL_FIELD, PUBLIC_ADDRESS_FIELD, SUBNET_FIELD};
use super::vpn_profile::{DEVICES, Profile};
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
    help: "One device that connects with WireGuard, IKEv2 or OpenVPN. The first one also adds a tunnel, and a rule that lets its users reach the LAN.",
    key: Field::typed("name", "Name", &VPN_USER_NAME).required().listed(),
    fields: &[
        PROTOCOL_FIELD,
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
        Field::stored("Expires", &EXPIRES).rare().listed().help("A date such as 2027-03-31, from which the user is refused."),
        Field::choice("profile", "Profile for", &DEVICES).transient().help("The kind of IKEv2 device. For an IKEv2 or OpenVPN user who exists, this makes the profile again."),
        Field::typed("password", "Password", &VPN_USER_PASSWORD).rare().help("For IKEv2 or OpenVPN; by default the router makes one, unless the tunnel has RADIUS or takes certificates."),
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

/// The WireGuard peers of `tunnel`, or the users of its server.
pub(super) fn peers_of(tunnel: &Entry) -> Vec<Entry> {
    tunnel::listener_of(tunnel).map_or_default(|it| it.all(users_branch(&it)))
}

fn users_branch(listener: &Entry) -> &'static Branch {
    if listener.is(&WIREGUARD) {
        &WIREGUARD_PEER
    } else {
        &VPN_USER
    }
}

fn address_leaf(peer: &Entry) -> &'static Leaf {
    if peer.is(&WIREGUARD_PEER) {
        &ALLOWED_IP
    } else {
        &VPN_USER_ADDRESS
    }
}

fn addresses_of_peer(peer: &Entry) -> Vec<String> {
    peer.values(address_leaf(peer))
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
            .with("address", addresses_of_peer(peer))
            .with("protocol", [tunnel::protocol_of(tunnel)])
            .with("password", peer.values(&VPN_USER_PASSWORD))
            .with("networks", peer.values(&ALLOWED_NETWORK))
            .with("all-traffic", [has_rule || peer.has(&ALLOWED_UPLINK)])
    };
    let tunnels = site.router().all(&TUNNEL);
    tunnels
        .iter()
        .flat_map(|tunnel| peers_of(tunnel).into_iter().map(|it| read(tunnel, &it)))
        .collect()
}

/// The only tunnel that is not just for sites, and has the `protocol` if one is given.
fn default_tunnel_name(site: &Site<'_>, protocol: Option<&str>) -> Result<String, String> {
    let mut tunnels = site.router().all(&TUNNEL);
    let is_first = tunnels.iter().all(|it| it.name() != DEFAULT_TUNNEL_NAME);
    tunnels.retain(|it| {
        tunnel::listener_of(it).is_some()
            && protocol.is_none_or(|protocol| tunnel::protocol_of(it) == protocol)
            && Some(peers_of(it))
                .is_some_and(|all| all.is_empty() || all.iter().any(|it| !it.has(&ENDPOINT)))
    });
    match names(&tunnels).as_slice() {
        [] => Ok(protocol
            .filter(|_| !is_first)
            .unwrap_or(DEFAULT_TUNNEL_NAME)
            .to_ascii_lowercase()),
        [only] => Ok(only.clone()),
        several => Err(format!(
            "Tunnel: name one of the tunnels {}",
            several.join(", ")
        )),
    }
}

/// Adds the tunnel of `user` if it is missing. Returns it as it was before.
fn ensure_tunnel(site: &mut Site<'_>, user: &Object) -> Result<Entry, String> {
    let name = user.one("tunnel").map_or_else(
        || default_tunnel_name(site, user.one("protocol")),
        |it| Ok(it.to_owned()),
    )?;
    let before = site.router().child(&TUNNEL, &[&name]);
    if !before.exists() {
        tunnel::add(site, &name, user)?;
        site.set(&before, &DESCRIPTION, [TUNNEL_DESCRIPTION]);
    } else if tunnel::listener_of(&before).is_none() {
        return Err(format!(
            "tunnel {name} does not use WireGuard, and is no server for users"
        ));
    } else if user
        .one("protocol")
        .is_some_and(|it| it != tunnel::protocol_of(&before))
    {
        return Err(format!(
            "Protocol: tunnel {name} uses {}",
            tunnel::protocol_of(&before)
        ));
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
    let listener = tunnel::listener_of(&tunnel).ok_or("the tunnel has no users")?;
    let (is_wireguard, peer) = (
        listener.is(&WIREGUARD),
        listener.child(users_branch(&listener), &[&change.new.name]),
    );
    check_fields_fit(&tunnel, is_wireguard, change)?;
    let key = (is_wireguard && change.new.one("public-key").is_none())
        .then(|| PrivateKey::from_bytes(rand::random()));
    change.new = std::mem::take(&mut change.new)
        .with("public-key", key.as_ref().map(PrivateKey::public_key));
    site.set_fields(&peer, KIND.fields, change);
    if addresses_of_peer(&peer).is_empty() && change.differs_in(&["networks", "all-traffic"]) {
        let written = |it: &IpNet| {
            if is_wireguard {
                it.to_string()
            } else {
                it.addr().to_string()
            }
        };
        let addresses: Vec<_> = free_addresses(&tunnel)?.iter().map(written).collect();
        site.set(&peer, address_leaf(&peer), &addresses);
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
    if !is_wireguard {
        return finish_server_user(site, &tunnel, &peer, change);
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
            extension: "conf",
        });
    } else if change.differs_in(&["networks", "all-traffic"]) {
        site.note("The device sends only what AllowedIPs in its file lists. Change that too, or clear the public key for a new file.".to_owned());
    }
    Ok(())
}

fn check_fields_fit(tunnel: &Entry, is_wireguard: bool, change: &Change) -> Result<(), String> {
    if is_wireguard {
        NAME_FIELD.parse(&change.new.name)?;
    }
    let foreign: &[_] = if is_wireguard {
        &["password", "profile"]
    } else {
        &["public-key"]
    };
    if let Some(field) = foreign.iter().find(|it| change.new.one(it).is_some()) {
        return Err(format!(
            "a user of {} has no {field}",
            tunnel::protocol_of(tunnel)
        ));
    }
    Ok(())
}

/// Sets the password and routes of an IKEv2 or OpenVPN user, and makes a profile if one is due.
fn finish_server_user(
    site: &mut Site<'_>,
    tunnel: &Entry,
    user: &Entry,
    change: &Change,
) -> Result<(), String> {
    let (server, new) = (site.parent_of(user), &change.new);
    let own_address = server
        .value(&PUBLIC_ADDRESS)
        .filter(|_| server.is(&IKEV2_SERVER));
    if let Some((own, _)) = own_address
        .zip(new.one("public-address"))
        .filter(|(own, typed)| !own.eq_ignore_ascii_case(typed))
    {
        return Err(format!(
            "Public address: the certificate of tunnel {} is for {own}",
            tunnel.name()
        ));
    }
    let has_other_proof = server.has(&USER_AUTHORITY) || server.child(&RADIUS, &[]).exists();
    let made = (!has_other_proof && new.one("password").is_none())
        .then(|| BASE32_DNSSEC.encode(&rand::random::<[u8; 15]>()));
    if made.is_some() || change.differs("password") {
        site.set(
            user,
            &VPN_USER_PASSWORD,
            made.as_deref().or_else(|| new.one("password")),
        );
    }
    if change.differs("all-traffic") {
        site.set(
            user,
            &USER_CLIENT_ROUTE,
            ["0.0.0.0/0", "::/0"]
                .into_iter()
                .filter(|_| new.is("all-traffic")),
        );
    }
    if change.old.is_some() && made.is_none() && new.one("profile").is_none() {
        return Ok(());
    }
    let config = with_tls_key(site, &server)?;
    let (host, valid) = (
        tunnel::public_host(site, tunnel, new.one("public-address"))?,
        config.with_dummy_secrets().validate().ok(),
    );
    let routers = valid
        .iter()
        .flat_map(config::Valid::routers)
        .filter(|it| it.name.as_str() == site.router().name());
    let found = routers
        .flat_map(|it| &it.tunnels)
        .find(|it| it.name.as_str() == tunnel.name());
    let profile = found.map(|tunnel| Profile {
        tunnel,
        host: &host,
        user: &new.name,
        password: made.as_deref(),
    });
    match profile.and_then(|it| it.for_device(new.one("profile").unwrap_or_default())) {
        Some(file) => site.reveal(file),
        None => site.note("The candidate has errors, so there is no profile. Correct them, and clear the user's password for one.".to_owned()),
    }
    Ok(())
}

/// The candidate, with the real `tls-key` of `server`.
fn with_tls_key(site: &Site<'_>, server: &Entry) -> Result<config::Candidate, String> {
    let mut config = site.config().clone();
    if server
        .values_with_secrets(&OPENVPN_TLS_KEY)
        .any(|it| it == SECRET_MASK)
    {
        let committed = site.facts.committed.entry(server.path());
        let key = committed
            .values_with_secrets(&OPENVPN_TLS_KEY)
            .next()
            .filter(|_| site.facts.may_reveal_keys);
        let key = key.ok_or("the profile has the tunnel's tls-key, which needs the right to change all of the configuration")?;
        config
            .apply(&Edit::Set(
                server.path().clone(),
                &OPENVPN_TLS_KEY,
                key.to_owned(),
            ))
            .map_err(|it| it.to_string())?;
    }
    Ok(config)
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
            if let Some(server) = tunnel::listener_of(tunnel).filter(|it| !it.is(&WIREGUARD)) {
                site.set(&server, &CLIENT_ROUTE, &networks);
            }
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
    let conditions = vec![(&SOURCE, addresses_of_peer(peer)), (&DESTINATION, networks)];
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
        addresses_of_peer(peer),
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
        .flat_map(|it| addresses_of_peer(&it))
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
    let (wireguard, host) = (
        tunnel.child(&WIREGUARD, &[]),
        tunnel::public_host(site, tunnel, user.one("public-address"))?,
    );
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
    if let Some(peer) = peers_of(&tunnel).iter().find(|it| it.name() == user.name) {
        site.delete(peer);
    }
    if tunnel::listener_of(&tunnel).is_some_and(|it| it.says(&ADMIT_UNLISTED_USERS, "true")) {
        return Err(
            "the tunnel admits unlisted users, so this one would still connect: disable it instead"
                .to_owned(),
        );
    }
    let mut addresses: Vec<_> = user
        .all("address")
        .iter()
        .filter_map(|it| parse_prefix(it))
        .collect();
    addresses.retain(|it| it.prefix_len() == it.max_prefix_len());
    site.forget(Gone::Hosts(&addresses))
}
