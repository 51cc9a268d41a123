//! A tunnel with its tenant and rules. A new one is a WireGuard tunnel for users.

use std::net::Ipv4Addr;

use config::Entry;
use config::key_pair::PrivateKey;
use config::schema::interface::{DNS_FORWARDER, INTERFACE_TENANT, PREFIX_LENGTH};
use config::schema::routing::{DESTINATION_PREFIX, ROUTING, STATIC_ROUTE};
use config::schema::tunnel::{
    ALLOWED_IP, IPSEC, LISTEN_PORT, PUBLIC_ADDRESS, REMOTE_NETWORK, TUNNEL, TUNNEL_ADDRESS,
    TUNNEL_ENABLED, WIREGUARD, WIREGUARD_PEER, WIREGUARD_PRIVATE_KEY,
};
use ipnet::IpNet;

use crate::change::Change;
use crate::field::{DESCRIPTION_FIELD, NAME_FIELD};
use crate::policy::open_router_port;
use crate::references::Gone;
use crate::site::names;
use crate::topology::{parse_prefix, subnets_of};
use crate::{Field, Kind, Object, Site};

const FIRST_LISTEN_PORT: u16 = 51_820;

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
    help: "A VPN interface. A new one is a WireGuard tunnel for users.",
    key: NAME_FIELD,
    fields: &[
        Field::shown("protocol", "Protocol"),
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

fn read(tunnel: &Entry) -> Object {
    let wireguard = Some(tunnel.child(&WIREGUARD, &[])).filter(Entry::exists);
    Object::read(tunnel, KIND.fields)
        .with(
            "protocol",
            [if tunnel.child(&IPSEC, &[]).exists() {
                "IPsec"
            } else {
                "WireGuard"
            }],
        )
        .with("subnet", subnets_of(tunnel).first())
        .with(
            "public-address",
            wireguard.as_ref().and_then(|it| it.value(&PUBLIC_ADDRESS)),
        )
        .with(
            "listen-port",
            wireguard.as_ref().and_then(|it| it.value(&LISTEN_PORT)),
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
        add(site, &new.name, new.one("subnet"))?;
    }
    site.set_fields(&tunnel, KIND.fields, change);
    let wireguard = site.reread(&tunnel).child(&WIREGUARD, &[]);
    if !change.differs_in(&["public-address", "listen-port"]) {
        return Ok(());
    }
    if !wireguard.exists() {
        return Err("only a WireGuard tunnel has a public address and a port".to_owned());
    }
    site.set(&wireguard, &PUBLIC_ADDRESS, new.all("public-address"));
    if let Some(port) = new.one("listen-port") {
        site.set(&wireguard, &LISTEN_PORT, [port]);
        open_router_port(site, &port_rule_description(&new.name), Some(port));
    }
    if !wireguard.all(&WIREGUARD_PEER).is_empty() {
        site.note("The tunnel's users keep the Endpoint that their files have.".to_owned());
    }
    Ok(())
}

/// Adds a WireGuard tunnel without peers.
pub(super) fn add(site: &mut Site<'_>, name: &str, subnet: Option<&str>) -> Result<(), String> {
    if site.interface_names().iter().any(|it| it == name) {
        return Err(format!(
            "a network or uplink is called {name}: choose another name for the tunnel"
        ));
    }
    let subnet = subnet
        .map_or_else(|| free_subnet(site), parse_prefix)
        .ok_or("Subnet: 10.200.0.0/16 is in use; name another")?;
    let address = subnet
        .hosts()
        .find(|it| *it != subnet.network())
        .ok_or("Subnet: it is too small")?;
    let others = site.router().below(&[&TUNNEL, &WIREGUARD]);
    let mut ports = (FIRST_LISTEN_PORT..u16::MAX).map(|it| it.to_string());
    let port = ports
        .find(|port| others.iter().all(|it| !it.says(&LISTEN_PORT, port)))
        .unwrap_or_default();
    let (tunnel, has_dns) = (
        site.router().child(&TUNNEL, &[name]),
        site.has_dns_forwarder(),
    );
    let wireguard = tunnel.child(&WIREGUARD, &[]);
    site.add_tenant(name)?;
    site.set(&tunnel, &INTERFACE_TENANT, [name]);
    site.set(&tunnel, &DNS_FORWARDER, [has_dns]);
    site.set(
        &tunnel.child(&TUNNEL_ADDRESS, &[&address.to_string()]),
        &PREFIX_LENGTH,
        [subnet.prefix_len()],
    );
    site.set(
        &wireguard,
        &WIREGUARD_PRIVATE_KEY,
        [PrivateKey::from_bytes(rand::random()).to_base64()],
    );
    site.set(&wireguard, &LISTEN_PORT, [&port]);
    open_router_port(site, &port_rule_description(name), Some(&port));
    site.set_dns_rule(name, has_dns);
    site.note(format!(
        "The tunnel {name} is new, with the subnet {subnet} and UDP port {port}."
    ));
    Ok(())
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
