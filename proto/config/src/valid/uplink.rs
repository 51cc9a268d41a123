//! What providers have assigned to the uplinks of a router.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::Ipv6Net;
use types::{Giid, MacAddr};

use super::{DhcpRole, LeasedAddress, NetworkInterface, Router};

/// The gateway of a PPPoE session whose provider names no usable address of its own: the dummy address of RFC 7600.
/// Every packet goes to the access concentrator, so the address only identifies the next hop.
const UNNUMBERED_PPP_GATEWAY: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 8);

/// An established PPPoE session.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct PppoeSession {
    /// The session ID (RFC 2516 §4).
    pub id: u16,
    /// The MAC address of the access concentrator.
    pub concentrator: MacAddr,
    /// The pair's LCP magic number (RFC 1661 §6.4); 0 if none was negotiated.
    pub magic_number: u32,
    /// The largest IP packet that the session carries.
    pub mtu: u16,
    /// The result of IPCP: a /32 address, with the provider's address as its gateway.
    pub ipv4: Option<LeasedAddress>,
}

/// What an IPv6 uplink has learned from router advertisements and DHCP.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Ipv6Lease {
    /// The pair's link-local address on the uplink, to which the provider routes the delegated prefix.
    pub link_local: Ipv6Addr,
    /// The link-local address of the default router.
    pub router: Option<Ipv6Addr>,
    /// The uplink's global addresses, the preferred one first. An address whose prefix is not on-link is a /128.
    pub addresses: Vec<Ipv6Net>,
    /// The delegated prefix.
    pub prefix: Option<Ipv6Net>,
    /// Formerly delegated prefixes, in which hosts may still have addresses (RFC 9096 §3.5).
    pub stale_prefixes: Vec<Ipv6Net>,
    /// The provider's DNS resolvers.
    pub resolvers: Vec<Ipv6Addr>,
    /// The advertised MTU.
    pub mtu: Option<u16>,
}

/// Everything that providers have assigned to the uplinks of a router.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct UplinkLeases {
    /// The leases of the IPv4 DHCP clients.
    pub dhcp: BTreeMap<Giid, LeasedAddress>,
    /// The established PPPoE sessions.
    pub pppoe: BTreeMap<Giid, PppoeSession>,
    /// The IPv4 leases of ended PPPoE sessions, which their interfaces keep while they dial again.
    pub held_pppoe_addresses: BTreeMap<Giid, LeasedAddress>,
    /// The state of the IPv6 clients that have a link-local address.
    pub ipv6: BTreeMap<Giid, Ipv6Lease>,
    /// The resolvers of each interface's last PPPoE session. The router uses them while it has no other IPv4 resolver,
    /// so that its DHCP server offers resolvers during an outage.
    pub last_pppoe_resolvers: BTreeMap<Giid, Vec<Ipv4Addr>>,
    /// The addresses that OpenVPN servers have last assigned to the tunnels that are their clients.
    pub tunnel_addresses: BTreeMap<Giid, Vec<IpAddr>>,
}

impl UplinkLeases {
    /// Only the leases of IPv4 DHCP clients.
    pub fn of_dhcp(leases: impl IntoIterator<Item = (Giid, LeasedAddress)>) -> Self {
        Self {
            dhcp: leases.into_iter().collect(),
            ..Self::default()
        }
    }
}

impl NetworkInterface {
    /// Whether a provider assigns the interface's IPv4 address, by DHCP or PPPoE.
    pub const fn leases_ipv4(&self) -> bool {
        matches!(self.dhcp, DhcpRole::Client) || self.pppoe.is_some()
    }

    /// Whether a provider assigns the interface's IPv4 or IPv6 address.
    pub const fn is_leased_uplink(&self) -> bool {
        self.leases_ipv4() || self.ipv6_client.is_some()
    }
}

impl Router {
    /// Returns this configured router as it runs with `leases`: its uplinks have what their providers assigned, and its
    /// LANs have their subnets of the delegated prefixes. A lease for an interface without that client is ignored.
    #[must_use]
    pub fn with_leases(&self, leases: &UplinkLeases) -> Self {
        let learns_resolvers = self.upstream_dns_servers.is_empty();
        let mut router = self.clone();
        router.add_ipv4_leases(&self.ipv4_leases(leases), learns_resolvers);
        router.add_pppoe_sessions(leases);
        for (giid, lease) in &leases.ipv6 {
            router.add_ipv6_lease(*giid, lease, learns_resolvers);
        }
        router.add_delegated_prefixes();
        for (giid, addresses) in &leases.tunnel_addresses {
            for address in addresses {
                router.add_tunnel_address(*giid, *address);
            }
        }
        router
    }

    /// The IPv4 lease of each DHCP and PPPoE client.
    fn ipv4_leases(&self, leases: &UplinkLeases) -> BTreeMap<Giid, LeasedAddress> {
        let lease_of = |interface: &NetworkInterface| {
            if interface.pppoe.is_none() {
                return leases.dhcp.get(&interface.giid).cloned();
            }
            let current = leases
                .pppoe
                .get(&interface.giid)
                .and_then(|it| it.ipv4.as_ref());
            let mut lease = current
                .or(leases.held_pppoe_addresses.get(&interface.giid))?
                .clone();
            let own = lease.address.addr();
            let is_at_provider =
                |ip: &Ipv4Addr| *ip != own && !self.is_in_connected_subnet((*ip).into());
            lease.resolvers.retain(is_at_provider);
            lease.gateway = lease
                .gateway
                .filter(is_at_provider)
                .or(Some(UNNUMBERED_PPP_GATEWAY));
            Some(lease)
        };
        let interfaces = self.all_interfaces();
        interfaces
            .filter_map(|it| Some((it.giid, lease_of(it)?)))
            .collect()
    }

    pub(super) fn is_in_connected_subnet(&self, ip: IpAddr) -> bool {
        let addresses = self.all_interfaces().flat_map(|it| &it.addresses);
        let mut subnets = addresses.filter_map(|it| it.interface.subnet());
        subnets.any(|it| it.contains(&ip))
    }

    fn add_pppoe_sessions(&mut self, leases: &UplinkLeases) {
        let devices = self
            .nodes
            .iter_mut()
            .flat_map(|it| &mut it.device_interfaces);
        let interfaces = devices.flat_map(|it| &mut it.network_interfaces);
        let mut last_resolvers = Vec::new();
        for interface in interfaces.filter(|it| it.pppoe.is_some()) {
            if let Some(session) = leases.pppoe.get(&interface.giid) {
                interface.mtu = interface.mtu.min(session.mtu);
                interface.pppoe_session = Some(session.clone());
            }
            let resolvers = leases.last_pppoe_resolvers.get(&interface.giid);
            last_resolvers.extend(resolvers.into_iter().flatten().copied().map(IpAddr::V4));
        }
        if self.upstream_dns_servers.is_empty() {
            last_resolvers.retain(|it| !self.is_in_connected_subnet(*it));
            self.add_upstream_resolvers(last_resolvers);
        }
    }
}
