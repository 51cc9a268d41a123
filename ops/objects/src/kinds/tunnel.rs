//! A tunnel with its tenant and rules. A new one is for users.

use std::net::{IpAddr, Ipv4Addr};

use config::Entry;
use config::key_pair::PrivateKey;
use config::schema::interface::{DNS_FORWARDER, INTERFACE_TENANT, PREFIX_LENGTH};
use config::schema::openvpn::{OPENVPN_CLIENT, OPENVPN_PORT, OPENVPN_SERVER};
use config::schema::remote_access::IKEV2_SERVER;
use config::schema::routing::{DESTINATION_PREFIX, ROUTING, STATIC_ROUTE};
use config::schema::tunnel::{
    ALLOWED_IP, IPSEC, LISTEN_PORT, PUBLIC_ADDRESS, REMOTE_NETWORK, TUNNEL, TUNNEL_ADDRESS,
    TUNNEL_ENABLED, TUNNEL_UPLINK, WIREGUARD, WIREGUARD_PEER, WIREGUARD_PRIVATE_KEY,
};
use config::schema::{Branch, Leaf};
use ipnet::IpNet;

use super::vpn_user::peers_of;
use crate::change::Change;
use crate::field::{DESCRIPTION_FIELD, NAME_FIELD};
use crate::policy::{open_router_port, words};
use crate::references::Gone;
use crate::site::names;
use crate::topology::{parse_prefix, subnets_of};
use crate::{Field, Kind, Object, Site};

const FIRST_LISTEN_PORT: u16 = 51_820;

const FIRST_OPENVPN_PORT: u16 = 1_194;
const IKE_PORTS: [&str; 2] = ["500", "4500"];
/// The protocols by which users connect, as typed and as blocks.
pub(super) static USER_PROTOCOLS: [(&str, &Branch); 3] = [
    ("WireGuard", &WIREGUARD),
    ("IKEv2", &IKEV2_SERVER),
    ("OpenVPN", &OPENVPN_SERVER),
];

pub(super) const PROTOCOL_FIELD: Field =
    Field::choice("protocol", "Protocol", &["WireGuard", "IKEv2", "OpenVPN"])
        .only_when_new()
        .listed()
        .help("By default WireGuard. Phones and laptops have IKEv2 built in.");
pub(super) const SUBNET_FIELD: Field = Field::typed("subnet", "Subnet", &DESTINATION_PREFIX)
    .only_when_new()
    .rare()
    .help("Of a new tunnel; by default a free /24 in 10.200.0.0/16.");
pub(super) const PUBLIC_ADDRESS_FIELD: Field = Field::typed(
    "public-address",
    "Public address or host name",
    &PUBLIC_ADDRESS,
)
.help("What devices connect to; by default the uplink's address.");

pub(super) static KIND: Kind = Kind {
    name: "tunnel",
    noun: "tunnel",
    help: "A VPN interface. A new one is for users.",
    key: NAME_FIELD,
    fields: &[
        PROTOCOL_FIELD,
        SUBNET_FIELD.listed(),
        PUBLIC_ADDRESS_FIELD,
        Field::typed("listen-port", "UDP port", &LISTEN_PORT)
            .rare()
            .listed(),
        Field::stored("Enabled", &TUNNEL_ENABLED).listed(),
        DESCRIPTION_FIELD,
    ],
    list: |site| site.router().all(&TUNNEL).iter().map(read).collect(),
    write,
    delete: |site, tunnel| delete(site, &site.router().child(&TUNNEL, &[&tunnel.name])),
};

/// The block of `tunnel` that users connect to.
pub(super) fn listener_of(tunnel: &Entry) -> Option<Entry> {
    USER_PROTOCOLS
        .iter()
        .map(|it| tunnel.child(it.1, &[]))
        .find(Entry::exists)
}

pub(super) fn protocol_of(tunnel: &Entry) -> &'static str {
    let others = [("IPsec", &IPSEC), ("OpenVPN client", &OPENVPN_CLIENT)];
    USER_PROTOCOLS
        .iter()
        .chain(&others)
        .find(|it| tunnel.child(it.1, &[]).exists())
        .map_or("", |it| it.0)
}

/// The setting for the port of `listener`. Those of IKEv2 are fixed.
fn port_leaf(listener: &Entry) -> Option<&'static Leaf> {
    (!listener.is(&IKEV2_SERVER)).then(|| {
        if listener.is(&WIREGUARD) {
            &LISTEN_PORT
        } else {
            &OPENVPN_PORT
        }
    })
}

fn read(tunnel: &Entry) -> Object {
    let listener = listener_of(tunnel);
    Object::read(tunnel, KIND.fields)
        .with("protocol", [protocol_of(tunnel)])
        .with("subnet", subnets_of(tunnel).first())
        .with(
            "public-address",
            listener.as_ref().and_then(|it| it.value(&PUBLIC_ADDRESS)),
        )
        .with(
            "listen-port",
            listener.and_then(|it| it.value(port_leaf(&it)?)),
        )
}

fn port_rule_description(tunnel: &str) -> String {
    format!("Port of tunnel {tunnel}")
}

fn write(site: &mut Site<'_>, change: &mut Change) -> Result<(), String> {
    let (new, tunnel) = (
        &change.new,
        site.router().child(&TUNNEL, &[&change.new.name]),
    );
    if change.old.is_none() {
        add(site, &new.name, new)?;
    }
    site.set_fields(&tunnel, KIND.fields, change);
    if !change.differs_in(&["public-address", "listen-port"]) {
        return Ok(());
    }
    let listener = listener_of(&site.reread(&tunnel))
        .ok_or("only a tunnel for users has a public address and a port")?;
    if change.old.is_some() {
        site.set(&listener, &PUBLIC_ADDRESS, new.all("public-address"));
    }
    if let Some(port) = new.one("listen-port") {
        site.set(
            &listener,
            port_leaf(&listener).ok_or("UDP port: those of IKEv2 are fixed")?,
            [port],
        );
        open_router_port(
            site,
            &port_rule_description(&new.name),
            new.all("listen-port"),
        );
    }
    if listener.is(&IKEV2_SERVER) && change.old.is_some() {
        site.note(
            "Devices connect only if the server's certificate has the public address.".to_owned(),
        );
    } else if !peers_of(&tunnel).is_empty() {
        site.note("The tunnel's users keep the Endpoint that their files have.".to_owned());
    }
    Ok(())
}

/// The name or address by which devices reach `tunnel`: `typed`, its own, or that of its best uplink.
pub(super) fn public_host(
    site: &mut Site<'_>,
    tunnel: &Entry,
    typed: Option<&str>,
) -> Result<String, String> {
    if let Some(host) = typed
        .map(str::to_owned)
        .or_else(|| listener_of(tunnel)?.value(&PUBLIC_ADDRESS))
    {
        return Ok(host);
    }
    let allowed = tunnel.values(&TUNNEL_UPLINK);
    let rank = |uplink: &String| allowed.iter().position(|it| it == uplink);
    let usable = site
        .facts
        .uplink_addresses
        .iter()
        .filter(|it| allowed.is_empty() || rank(&it.uplink).is_some());
    let uplink = usable
        .min_by_key(|it| rank(&it.uplink))
        .ok_or("no uplink has an address; name the public address")?;
    let address = uplink.address;
    if !uplink.is_static || matches!(address, IpAddr::V4(ip) if ip.is_private()) {
        site.note(format!("The endpoint {address} is private or may change. Set the tunnel's public-address to a DNS name."));
    }
    Ok(address.to_string())
}

/// Adds a tunnel without users, with the protocol, subnet and public address that `fields` has.
pub(super) fn add(site: &mut Site<'_>, name: &str, fields: &Object) -> Result<(), String> {
    if site.interface_names().iter().any(|it| it == name) {
        return Err(format!(
            "a network or uplink is called {name}: choose another name for the tunnel"
        ));
    }
    let subnet = fields
        .one("subnet")
        .map_or_else(|| free_subnet(site), parse_prefix)
        .ok_or("Subnet: 10.200.0.0/16 is in use; name another")?;
    let address = subnet
        .hosts()
        .find(|it| *it != subnet.network())
        .ok_or("Subnet: it is too small")?;
    let (tunnel, has_dns) = (
        site.router().child(&TUNNEL, &[name]),
        site.has_dns_forwarder(),
    );
    let branch = USER_PROTOCOLS
        .iter()
        .find(|it| fields.one("protocol") == Some(it.0))
        .map_or(&WIREGUARD, |it| it.1);
    let listener = tunnel.child(branch, &[]);
    let ports = port_leaf(&listener).map_or_else(
        || words(IKE_PORTS),
        |_| free_port(site, &listener).into_iter().collect(),
    );
    site.add_tenant(name)?;
    site.set(&tunnel, &INTERFACE_TENANT, [name]);
    site.set(&tunnel, &DNS_FORWARDER, [has_dns]);
    site.set(
        &tunnel.child(&TUNNEL_ADDRESS, &[&address.to_string()]),
        &PREFIX_LENGTH,
        [subnet.prefix_len()],
    );
    site.set(&listener, &PUBLIC_ADDRESS, fields.all("public-address"));
    if listener.is(&WIREGUARD) {
        site.set(
            &listener,
            &WIREGUARD_PRIVATE_KEY,
            [PrivateKey::from_bytes(rand::random()).to_base64()],
        );
    } else {
        let host = public_host(site, &tunnel, fields.one("public-address"))?;
        site.set(&listener, &PUBLIC_ADDRESS, [&host]);
        super::vpn_server::add_credentials(site, &listener, &host)?;
    }
    if let Some(leaf) = port_leaf(&listener) {
        site.set(&listener, leaf, &ports);
    }
    open_router_port(site, &port_rule_description(name), &ports);
    let port = ports.join(" and ");
    site.set_dns_rule(name, has_dns);
    site.note(format!(
        "The tunnel {name} is new, with the subnet {subnet} and UDP port {port}."
    ));
    Ok(())
}

fn free_port(site: &Site<'_>, listener: &Entry) -> Option<String> {
    let blocks = [
        (&WIREGUARD, &LISTEN_PORT),
        (&OPENVPN_SERVER, &OPENVPN_PORT),
        (&OPENVPN_CLIENT, &OPENVPN_PORT),
    ];
    let of_kind = |(branch, leaf)| {
        site.router()
            .below(&[&TUNNEL, branch])
            .into_iter()
            .filter_map(move |it| it.value(leaf))
    };
    let used: Vec<_> = blocks.into_iter().flat_map(of_kind).collect();
    let first = if listener.is(&WIREGUARD) {
        FIRST_LISTEN_PORT
    } else {
        FIRST_OPENVPN_PORT
    };
    (first..u16::MAX)
        .map(|it| it.to_string())
        .find(|it| !used.contains(it))
}

fn free_subnet(site: &Site<'_>) -> Option<IpNet> {
    let (router, interfaces) = (site.router(), site.interfaces());
    let mut reached = names(&router.below(&[&ROUTING, &STATIC_ROUTE]));
    reached.extend(
        router
            .all(&TUNNEL)
            .iter()
            .flat_map(|it| it.values(&REMOTE_NETWORK)),
    );
    reached.extend(
        router
            .below(&[&TUNNEL, &WIREGUARD, &WIREGUARD_PEER])
            .iter()
            .flat_map(|it| it.values(&ALLOWED_IP)),
    );
    let mut used: Vec<_> = reached
        .iter()
        .filter_map(|it| parse_prefix(it))
        .filter(|it| it.prefix_len() > 0)
        .collect();
    used.extend(
        interfaces
            .iter()
            .map(|it| &it.entry)
            .chain(&router.all(&TUNNEL))
            .flat_map(subnets_of),
    );
    let mut subnets = (0..=u8::MAX)
        .filter_map(|third| IpNet::new(Ipv4Addr::new(10, 200, third, 0).into(), 24).ok());
    subnets.find(|subnet| {
        !used
            .iter()
            .any(|it| it.contains(subnet) || subnet.contains(it))
    })
}

pub(super) fn delete(site: &mut Site<'_>, tunnel: &Entry) -> Result<(), String> {
    site.set_rule(&port_rule_description(tunnel.name()), None);
    site.delete(tunnel);
    site.forget_interface(tunnel)?;
    site.forget(Gone::Hosts(&subnets_of(tunnel)))
}
