//! The protocols, ends and routed networks of tunnels.

use core::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use types::{Giid, Name, Protocol};

use super::{
    Address, Ikev2Server, Ipsec, OpenVpnClient, OpenVpnServer, OpenVpnTransport, Origin,
    RemoteAccess, Secret, Tunnel, WireGuard, WireGuardPeer,
};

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
    pub const fn wireguard(&self) -> Option<&WireGuard> {
        let TunnelProtocol::WireGuard(settings) = &self.protocol else {
            return None;
        };
        Some(settings)
    }

    /// The settings of an IPsec tunnel to one peer.
    pub fn ipsec(&self) -> Option<&Ipsec> {
        let TunnelProtocol::Ipsec(settings) = &self.protocol else {
            return None;
        };
        Some(settings)
    }

    /// The settings of an OpenVPN client.
    pub fn openvpn_client(&self) -> Option<&OpenVpnClient> {
        let TunnelProtocol::OpenVpnClient(settings) = &self.protocol else {
            return None;
        };
        Some(settings)
    }

    /// The users of an IKEv2 or OpenVPN server.
    pub fn remote_access(&self) -> Option<&RemoteAccess> {
        match &self.protocol {
            TunnelProtocol::Ikev2Server(server) => Some(&server.access),
            TunnelProtocol::OpenVpnServer(server) => Some(&server.access),
            TunnelProtocol::WireGuard(_)
            | TunnelProtocol::Ipsec(_)
            | TunnelProtocol::OpenVpnClient(_) => None,
        }
    }

    /// The keyword of the protocol's block.
    pub const fn protocol_name(&self) -> &'static str {
        match self.protocol {
            TunnelProtocol::WireGuard(_) => "wireguard",
            TunnelProtocol::Ipsec(_) => "ipsec",
            TunnelProtocol::Ikev2Server(_) => "ikev2-server",
            TunnelProtocol::OpenVpnServer(_) => "openvpn-server",
            TunnelProtocol::OpenVpnClient(_) => "openvpn-client",
        }
    }

    /// The port of the encrypted packets; `None` for IKEv2, whose ports are fixed.
    pub fn listen_port(&self) -> Option<(Protocol, u16)> {
        let openvpn = match &self.protocol {
            TunnelProtocol::WireGuard(settings) => {
                return Some((Protocol::UDP, settings.listen_port));
            }
            TunnelProtocol::Ipsec(_) | TunnelProtocol::Ikev2Server(_) => return None,
            TunnelProtocol::OpenVpnServer(server) => &server.common,
            TunnelProtocol::OpenVpnClient(client) => &client.common,
        };
        let protocol = match openvpn.transport {
            OpenVpnTransport::Udp => Protocol::UDP,
            OpenVpnTransport::Tcp => Protocol::TCP,
        };
        Some((protocol, openvpn.listen_port))
    }

    /// The only router address that an IKEv2 tunnel uses, if one is configured.
    pub fn local_address(&self) -> Option<IpAddr> {
        if let TunnelProtocol::Ikev2Server(server) = &self.protocol {
            return server.local_address;
        }
        self.ipsec()?.local_address
    }

    /// The configured addresses and host names of the remote ends.
    pub fn remote_hosts(&self) -> impl Iterator<Item = &TunnelHost> {
        let peers = self.wireguard().into_iter().flat_map(|it| &it.peers);
        let servers = self
            .openvpn_client()
            .into_iter()
            .flat_map(|it| &it.remote_addresses);
        let endpoints = peers.filter_map(|it| it.endpoint.as_ref()).chain(servers);
        endpoints.chain(self.ipsec().and_then(|it| it.remote_address.as_ref()))
    }

    /// The enabled WireGuard peers, or the enabled users of a server.
    pub fn remote_ends(&self) -> impl Iterator<Item = RemoteEnd<'_>> {
        let peers = self.wireguard().into_iter().flat_map(|it| &it.peers);
        let users = self
            .remote_access()
            .into_iter()
            .flat_map(|it| &it.users)
            .filter(|it| it.is_enabled);
        let users = users.map(|it| RemoteEnd {
            name: &it.name,
            prefixes: it
                .addresses
                .iter()
                .copied()
                .map(IpNet::from)
                .chain(it.remote_networks.iter().copied())
                .collect(),
            allowed_networks: &it.allowed_networks,
            allowed_uplinks: &it.allowed_uplinks,
        });
        let peers = peers.map(|it| RemoteEnd {
            name: &it.name,
            prefixes: it.allowed_ips.clone(),
            allowed_networks: &it.allowed_networks,
            allowed_uplinks: &it.allowed_uplinks,
        });
        peers.chain(users)
    }

    /// The networks that are named as remote by the tunnel, its subnet pairs and its users.
    pub fn named_remote_networks(&self) -> impl Iterator<Item = IpNet> {
        let pairs = self
            .ipsec()
            .into_iter()
            .flat_map(|it| &it.subnet_pairs)
            .map(|it| &it.remote);
        let users = self
            .remote_access()
            .into_iter()
            .flat_map(|it| &it.users)
            .flat_map(|it| &it.remote_networks);
        self.remote_networks
            .iter()
            .chain(pairs)
            .chain(users)
            .copied()
    }

    /// All networks that the configuration routes into the tunnel. A default route is never derived from
    /// `allowed_ips`, where it only lets a routing protocol decide.
    pub fn routed_networks(&self) -> impl Iterator<Item = IpNet> {
        let wireguard = self.wireguard().filter(|it| it.routes_allowed_ips);
        let peers = wireguard
            .into_iter()
            .flat_map(|it| it.peers.iter().chain(&it.disabled_peers));
        let allowed = peers.flat_map(|it| &it.allowed_ips).copied();
        self.named_remote_networks()
            .chain(allowed.filter(is_routable))
    }

    /// Disables the peers and users that have expired.
    pub fn disable_expired(&mut self, unix_ms: u64) {
        let users = match &mut self.protocol {
            TunnelProtocol::WireGuard(settings) => {
                let has_expired =
                    |it: &mut WireGuardPeer| it.expiry.is_some_and(|it| it.has_passed(unix_ms));
                return settings
                    .disabled_peers
                    .extend(settings.peers.extract_if(.., has_expired));
            }
            TunnelProtocol::Ikev2Server(server) => &mut server.access.users,
            TunnelProtocol::OpenVpnServer(server) => &mut server.access.users,
            TunnelProtocol::Ipsec(_) | TunnelProtocol::OpenVpnClient(_) => return,
        };
        for user in users {
            user.is_enabled &= !user.expiry.is_some_and(|it| it.has_passed(unix_ms));
        }
    }
}

impl super::Router {
    /// Whether `interface` carries the decrypted packets of a tunnel.
    pub fn is_tunnel(&self, interface: Giid) -> bool {
        self.tunnels.iter().any(|it| it.giid == interface)
    }

    /// Whether `interface` is the client of an OpenVPN server, which assigns its addresses.
    pub fn is_openvpn_client(&self, interface: Giid) -> bool {
        self.tunnels
            .iter()
            .any(|it| it.giid == interface && it.openvpn_client().is_some())
    }

    /// Gives an OpenVPN client an address from its server, without a subnet. A server cannot assign an address of
    /// another network, or of a resolver or gateway.
    pub(super) fn add_tunnel_address(&mut self, tunnel: Giid, ip: IpAddr) {
        if !self.is_openvpn_client(tunnel)
            || crate::validate::unusable_address_reason(ip).is_some()
            || self.is_in_connected_subnet(ip)
            || self.upstream_dns_servers.contains(&ip)
            || self.gateways_by_interface().iter().any(|it| it.1 == ip)
        {
            return;
        }
        let devices = self
            .nodes
            .iter_mut()
            .flat_map(|it| &mut it.device_interfaces);
        for interface in devices
            .flat_map(|it| &mut it.network_interfaces)
            .filter(|it| it.giid == tunnel)
        {
            interface.addresses.push(Address {
                interface: types::InterfaceAddress {
                    ip,
                    prefix_len: IpNet::from(ip).prefix_len(),
                    utility: None,
                },
                gateway: None,
                origin: Origin::Leased,
            });
        }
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
    /// IKEv2 with one peer.
    Ipsec(Box<Ipsec>),
    /// IKEv2 with remote users.
    Ikev2Server(Box<Ikev2Server>),
    /// OpenVPN with remote users and sites.
    OpenVpnServer(Box<OpenVpnServer>),
    /// OpenVPN with one server.
    OpenVpnClient(Box<OpenVpnClient>),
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

/// A WireGuard peer, or a user of an IKEv2 or OpenVPN server.
pub struct RemoteEnd<'a> {
    /// Its name within the tunnel.
    pub name: &'a Name,
    /// The addresses from which it may send.
    pub prefixes: Vec<IpNet>,
    /// The networks that it may reach.
    pub allowed_networks: &'a [IpNet],
    /// The interfaces through which it may reach any address.
    pub allowed_uplinks: &'a [Name],
}

impl RemoteEnd<'_> {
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

/// A static key of OpenVPN. `Debug` output omits it.
#[derive(Clone, Eq, PartialEq)]
pub struct StaticKey(pub(crate) Vec<u8>);

impl fmt::Debug for StaticKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("StaticKey(..)")
    }
}
