//! The protocols, ends and routed networks of tunnels.

use core::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use types::Giid;

use super::{Ipsec, Secret, Tunnel, WireGuard, WireGuardPeer};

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

impl WireGuardPeer {
    /// Whether the peer reaches only its `allowed_networks` and `allowed_uplinks`.
    pub const fn is_confined(&self) -> bool {
        !self.allowed_networks.is_empty() || !self.allowed_uplinks.is_empty()
    }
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
