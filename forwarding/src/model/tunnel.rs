//! Identifies the encrypted packets of VPN tunnels.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use types::{Endpoint, FlowKey, Giid, Protocol};

use super::plan::{Interface, InterfacePlan, Topology};
use super::scope::is_link_local_v6;

/// IKE, ESP in UDP (RFC 7296 §2.23) and ESP.
const IPSEC_PORTS: [(Protocol, u16); 3] = [
    (Protocol::UDP, 500),
    (Protocol::UDP, 4_500),
    (Protocol::ESP, 0),
];

/// The settings for the encrypted packets of one tunnel.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TunnelPlan {
    /// The interface of the decrypted packets.
    pub inner: Giid,
    /// The interfaces that may carry the encrypted packets, in order of preference; `None` allows all.
    pub uplinks: Option<Vec<Giid>>,
    /// The protocol and its endpoints.
    pub transport: TunnelTransport,
}

/// The protocol and endpoints of a tunnel's encrypted packets.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum TunnelTransport {
    /// WireGuard or OpenVPN from [`TunnelPlan::TRANSLATED_ADDRESSES`], which are translated to an uplink's address.
    Translated {
        /// UDP, or TCP for OpenVPN.
        protocol: Protocol,
        /// The local port, before and after translation.
        port: u16,
        /// The configured endpoints of peers. The router chooses the uplink for these; other peers choose their own.
        endpoints: BTreeSet<Endpoint>,
    },
    /// IKE and ESP from a router address, without translation.
    Ipsec {
        /// The only router address that the tunnel uses, if one is configured.
        local_address: Option<IpAddr>,
        /// The addresses of the peer; `None` accepts any that no other tunnel lists.
        remote_addresses: Option<Vec<IpAddr>>,
    },
}

impl TunnelPlan {
    /// The IPv4 and IPv6 address of WireGuard and OpenVPN in the namespace of each tunnel.
    pub const TRANSLATED_ADDRESSES: [IpAddr; 2] = [
        IpAddr::V4(Ipv4Addr::new(198, 19, 240, 3)),
        IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0xffff, 0xffff, 0, 0, 0, 3)),
    ];

    /// The local protocols and ports. ESP has port 0.
    pub fn ports(&self) -> impl Iterator<Item = (Protocol, u16)> {
        let ports = match self.transport {
            TunnelTransport::Translated { protocol, port, .. } => {
                [Some((protocol, port)), None, None]
            }
            TunnelTransport::Ipsec { .. } => IPSEC_PORTS.map(Some),
        };
        ports.into_iter().flatten()
    }

    pub(crate) fn has_port(&self, protocol: Protocol, port: u16) -> bool {
        self.ports().any(|it| it == (protocol, port))
    }

    /// Whether `interface` may carry the encrypted packets.
    pub fn may_use(&self, interface: &InterfacePlan) -> bool {
        let uplinks = self.uplinks.as_ref();
        !interface.encapsulation.is_point_to_point()
            && uplinks.is_none_or(|it| it.contains(&interface.giid))
    }

    pub(crate) const fn local_address(&self) -> Option<IpAddr> {
        match self.transport {
            TunnelTransport::Translated { .. } => None,
            TunnelTransport::Ipsec { local_address, .. } => local_address,
        }
    }

    /// The only addresses that the tunnel exchanges packets with; `None` if it accepts any.
    pub fn remote_addresses(&self) -> Option<&[IpAddr]> {
        match &self.transport {
            TunnelTransport::Translated { .. } => None,
            TunnelTransport::Ipsec {
                remote_addresses, ..
            } => remote_addresses.as_deref(),
        }
    }

    /// The key with which the VPN program answers the flow `inbound`.
    pub(crate) const fn outbound_key(&self, inbound: &FlowKey) -> FlowKey {
        let (mut key, [v4, v6]) = (inbound.reversed(), Self::TRANSLATED_ADDRESSES);
        if matches!(self.transport, TunnelTransport::Translated { .. }) {
            key.src.ip = if key.src.ip.is_ipv4() { v4 } else { v6 };
        }
        key
    }
}

/// A tunnel with its outer link: the hidden interface between the data plane and the sockets of the VPN program.
#[derive(Clone, Copy)]
pub struct Tunnel<'a> {
    pub(crate) link: &'a Interface,
    /// The settings for the encrypted packets.
    pub plan: &'a TunnelPlan,
}

impl<'a> Tunnel<'a> {
    /// The tunnel whose outer link is `link`.
    pub(crate) fn of_link(link: &'a Interface) -> Option<Self> {
        let plan = link.plan.outer_link_of.as_deref()?;
        Some(Self { link, plan })
    }
}

impl Topology {
    /// The tunnels that have an outer link.
    pub fn tunnels(&self) -> impl Iterator<Item = Tunnel<'_>> {
        let links = self.outer_links.iter();
        links.filter_map(|it| Tunnel::of_link(self.interface(*it)?))
    }

    pub(crate) fn tunnel_with_outer_link(&self, link: Giid) -> Option<Tunnel<'_>> {
        self.has_tunnels
            .then(|| Tunnel::of_link(self.by_giid(link)?))?
    }

    /// Whether `giid` is the hidden interface of a tunnel's encrypted packets.
    pub fn is_outer_link(&self, giid: Giid) -> bool {
        self.tunnel_with_outer_link(giid).is_some()
    }

    /// Whether the ports of `tunnel` are open on `address`. They never are on a utility, pool or link-local address.
    pub fn is_tunnel_address(&self, tunnel: &TunnelPlan, address: IpAddr) -> bool {
        let home = self.interface_with_address(address).map(|it| &it.plan);
        home.is_some_and(|home| {
            let has_uplink = tunnel.uplinks.as_ref().is_none_or(|it| !it.is_empty());
            let only = tunnel.local_address().filter(|_| has_uplink);
            only.map_or_else(|| tunnel.may_use(home), |it| it == address)
                && home.addresses.iter().any(|it| it.ip == address)
                && !is_link_local_v6(address)
        })
    }

    fn tunnels_listening_on(
        &self,
        protocol: Protocol,
        local: Endpoint,
    ) -> impl Iterator<Item = Tunnel<'_>> {
        self.tunnels().filter(move |it| {
            it.plan.has_port(protocol, local.port) && self.is_tunnel_address(it.plan, local.ip)
        })
    }

    /// The tunnel that the flow `key` addresses if it arrives on `ingress`.
    pub(crate) fn tunnel_receiving(
        &self,
        ingress: &Interface,
        key: &FlowKey,
    ) -> Option<Tunnel<'_>> {
        let candidates = self
            .tunnels_listening_on(key.protocol, key.dst)
            .filter(|it| {
                let remotes = it.plan.remote_addresses();
                it.plan.may_use(&ingress.plan)
                    && remotes.is_none_or(|all| all.contains(&key.src.ip))
            });
        candidates.min_by_key(|it| it.plan.remote_addresses().is_none())
    }

    /// Whether a host's session must not have the replies `reply`, because they address a tunnel's port, or are ESP
    /// from a tunnel's configured peer.
    pub(crate) fn is_reserved_for_tunnel(&self, reply: &FlowKey) -> bool {
        self.tunnels_listening_on(reply.protocol, reply.dst)
            .any(|it| {
                let remotes = it.plan.remote_addresses().unwrap_or_default();
                reply.protocol != Protocol::ESP || remotes.contains(&reply.src.ip)
            })
    }
}
