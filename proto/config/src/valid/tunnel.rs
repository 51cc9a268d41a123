//! Validated WireGuard and IPsec tunnels.

use core::fmt;
use core::time::Duration;
use std::net::IpAddr;

use ipnet::IpNet;
use types::{Giid, Name};

use super::Secret;
use crate::key_pair::{PrivateKey, PublicKey};

/// A VPN tunnel. Each node also has a derived device-interface and network-interface of the same name, which hold the
/// tunnel's tenant, addresses and services.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Tunnel {
    /// The tunnel's name.
    pub name: Name,
    /// Whether the tunnel connects. A disabled one keeps its interface and routes, and is down.
    pub is_enabled: bool,
    /// The global ID of the interface that carries the decrypted packets.
    pub giid: Giid,
    /// The global ID of the link that carries the encrypted packets. It is not a network-interface.
    pub outer_giid: Giid,
    /// The largest IP packet inside the tunnel.
    pub mtu: u16,
    /// The network-interfaces that may carry the encrypted packets, in order of preference. Empty means any.
    pub uplinks: Vec<Name>,
    /// The networks that are routed into the tunnel, besides the `allowed_ips` of WireGuard peers.
    pub remote_networks: Vec<IpNet>,
    /// The VPN protocol and its settings.
    pub protocol: TunnelProtocol,
}

impl Tunnel {
    /// The name prefix of the data plane's device for decrypted packets. The global interface ID completes the name.
    pub const INNER_DEVICE_PREFIX: &str = "tandem-t";
    /// The name prefix of the data plane's device for encrypted packets.
    pub const OUTER_DEVICE_PREFIX: &str = "tandem-e";

    /// The name of the data plane's device for decrypted packets.
    pub fn inner_device_name(&self) -> String {
        format!("{}{}", Self::INNER_DEVICE_PREFIX, self.giid.0)
    }

    /// The name of the data plane's device for encrypted packets.
    pub fn outer_device_name(&self) -> String {
        format!("{}{}", Self::OUTER_DEVICE_PREFIX, self.giid.0)
    }

    /// The WireGuard settings, if the tunnel uses that protocol.
    pub fn wireguard(&self) -> Option<&WireGuard> {
        match &self.protocol {
            TunnelProtocol::WireGuard(settings) => Some(settings),
            TunnelProtocol::Ipsec(_) => None,
        }
    }

    /// The IPsec settings, if the tunnel uses that protocol.
    pub fn ipsec(&self) -> Option<&Ipsec> {
        match &self.protocol {
            TunnelProtocol::WireGuard(_) => None,
            TunnelProtocol::Ipsec(settings) => Some(settings),
        }
    }

    /// The configured addresses and host names of the remote ends.
    pub fn remote_hosts(&self) -> impl Iterator<Item = &TunnelHost> {
        let peers = self.wireguard().into_iter().flat_map(|it| &it.peers);
        let endpoints = peers.filter_map(|it| it.endpoint.as_ref());
        endpoints.chain(self.ipsec().and_then(|it| it.remote_address.as_ref()))
    }

    /// All networks that the configuration routes into the tunnel. A default route is never derived from
    /// `allowed_ips`, where it only lets a routing protocol decide.
    pub fn routed_networks(&self) -> impl Iterator<Item = IpNet> {
        let wireguard = self.wireguard().filter(|it| it.routes_allowed_ips);
        let peers = wireguard
            .into_iter()
            .flat_map(|it| it.peers.iter().chain(&it.disabled_peers));
        let allowed = peers.flat_map(|it| &it.allowed_ips);
        let allowed = allowed.filter(|it| is_routable(it));
        self.remote_networks.iter().chain(allowed).copied()
    }
}

impl super::Router {
    /// Whether `interface` carries the decrypted packets of a tunnel.
    pub fn is_tunnel(&self, interface: Giid) -> bool {
        self.tunnels.iter().any(|it| it.giid == interface)
    }
}

fn is_routable(prefix: &IpNet) -> bool {
    let is_link_local = matches!(prefix.addr(), IpAddr::V6(ip) if ip.is_unicast_link_local());
    prefix.prefix_len() > 0 && !prefix.addr().is_multicast() && !is_link_local
}

/// The VPN protocol of a tunnel.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum TunnelProtocol {
    /// WireGuard, with any number of peers.
    WireGuard(WireGuard),
    /// Route-based IKEv2, with one peer.
    Ipsec(Box<Ipsec>),
}

/// The address or host name of one end of a tunnel.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum TunnelHost {
    /// A fixed address.
    Address(IpAddr),
    /// A host name in lower case.
    Name(String),
}

impl fmt::Display for TunnelHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(ip) => ip.fmt(f),
            Self::Name(name) => f.pad(name),
        }
    }
}

/// The settings of a WireGuard interface.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct WireGuard {
    /// The pair's private key.
    pub private_key: PrivateKey,
    /// The UDP port of all encrypted packets, unique among the router's tunnels.
    pub listen_port: u16,
    /// The address or host name that generated client configurations connect to.
    pub public_address: Option<TunnelHost>,
    /// Whether the peers' `allowed_ips` are routed into the tunnel.
    pub routes_allowed_ips: bool,
    /// The enabled peers.
    pub peers: Vec<WireGuardPeer>,
    /// The disabled peers, whose addresses stay reserved and routed into the tunnel.
    pub disabled_peers: Vec<WireGuardPeer>,
}

/// A remote site or user of a WireGuard tunnel.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct WireGuardPeer {
    /// The peer's name.
    pub name: Name,
    /// The peer's public key, unique in the tunnel.
    pub public_key: PublicKey,
    /// An additional symmetric key.
    pub pre_shared_key: Option<PrivateKey>,
    /// The addresses that the peer may send from, and that select it as a destination.
    pub allowed_ips: Vec<IpNet>,
    /// The networks that the peer may reach, if it [is confined](Self::is_confined).
    pub allowed_networks: Vec<IpNet>,
    /// The interfaces through which the peer may reach any address, if it is confined.
    pub allowed_uplinks: Vec<Name>,
    /// Where the router first contacts the peer. Without it, the peer must connect first.
    pub endpoint: Option<TunnelHost>,
    /// The UDP port of `endpoint`.
    pub endpoint_port: u16,
    /// The interval of keepalive packets, if the router sends any. A peer with an `endpoint` has one by default.
    pub persistent_keepalive: Option<Duration>,
}

impl WireGuardPeer {
    /// Whether the peer reaches only its `allowed_networks` and `allowed_uplinks`.
    pub const fn is_confined(&self) -> bool {
        !self.allowed_networks.is_empty() || !self.allowed_uplinks.is_empty()
    }
}

/// The settings of a route-based IKEv2 tunnel.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Ipsec {
    /// The peer's address. `None` accepts any address that no other tunnel names.
    pub remote_address: Option<TunnelHost>,
    /// The router address to use, if not the first of the uplink.
    pub local_address: Option<IpAddr>,
    /// The router's IKE identity, if not its address or its certificate's subject.
    pub local_id: Option<String>,
    /// The IKE identity that the peer must prove, if not `remote_address`.
    pub remote_id: Option<String>,
    /// How both ends prove their identities.
    pub authentication: IpsecAuthentication,
    /// IKE proposals in strongSwan's notation, in order of preference. Empty means the defaults.
    pub ike_proposals: Vec<String>,
    /// ESP proposals in strongSwan's notation, in order of preference. Empty means the defaults.
    pub esp_proposals: Vec<String>,
    /// The time after which the IKE SA is rekeyed.
    pub ike_lifetime: Duration,
    /// The time after which a child SA is rekeyed.
    pub esp_lifetime: Duration,
    /// The silence after which the router checks that the peer is alive.
    pub dpd_interval: Duration,
    /// Whether ESP travels in UDP even where no NAT is detected.
    pub forces_udp_encapsulation: bool,
}

/// The credentials of an IPsec tunnel.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum IpsecAuthentication {
    /// A secret that both ends know.
    PreSharedKey(Secret),
    /// X.509 certificates.
    Certificates {
        /// The router's certificate.
        certificate: Der,
        /// The private key of `certificate`.
        private_key: Der,
        /// The certificates of the authorities that may sign the peer's, including intermediate ones.
        authorities: Vec<Der>,
    },
}

/// A certificate or private key in DER encoding. `Debug` output omits it.
#[derive(Clone, Eq, PartialEq)]
pub struct Der(pub Vec<u8>);

impl fmt::Debug for Der {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Der(..)")
    }
}
