//! Validated DHCP settings.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;

use ipnet::Ipv4Net;
use types::{MacAddr, Name};

/// The DHCP role of a network-interface.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Dhcp {
    /// DHCP is not used.
    Disabled,
    /// A DHCP client. The interface has no IPv4 address until [`Valid::with_leases`](super::Valid::with_leases) adds
    /// one.
    Client,
    /// A relay agent.
    Relay(DhcpRelay),
    /// A server.
    Server(Box<DhcpServer>),
}

impl Dhcp {
    /// The settings of a server.
    pub fn server(&self) -> Option<&DhcpServer> {
        match self {
            Self::Server(server) => Some(server),
            Self::Disabled | Self::Client | Self::Relay(_) => None,
        }
    }
}

/// A relay agent.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DhcpRelay {
    /// `giaddr`: the interface's first IPv4 address.
    pub address: Ipv4Addr,
    /// The DHCP servers; each request is relayed to all of them.
    pub servers: Vec<Ipv4Addr>,
}

/// The server of one subnet.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DhcpServer {
    /// The server identifier and the subnet's prefix length.
    pub address: Ipv4Net,
    /// The lease time.
    pub lease_seconds: u32,
    /// The `sname` field.
    pub name: Option<Name>,
    /// Options for all clients.
    pub options: DhcpOptions,
    /// Disjoint ranges, without the router's addresses.
    pub pools: Vec<DhcpPool>,
    /// Static assignments, inside or outside the pools.
    pub assignments: BTreeMap<Ipv4Addr, DhcpAssignment>,
}

/// A range of dynamic addresses.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DhcpPool {
    /// The addresses.
    pub range: RangeInclusive<Ipv4Addr>,
    /// Options that override the server's.
    pub options: DhcpOptions,
}

/// An address reserved for one host.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DhcpAssignment {
    /// The host.
    pub host: DhcpHost,
    /// Options that override the server's, including those of an enclosing pool.
    pub options: DhcpOptions,
}

/// How a static assignment recognises its host.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum DhcpHost {
    /// By hardware address (`chaddr`).
    Mac(MacAddr),
    /// By client identifier (option 61).
    Identifier(Vec<u8>),
}

/// Options for clients.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct DhcpOptions {
    /// Lists of routers and servers, by option code.
    pub servers: BTreeMap<u8, Vec<Ipv4Addr>>,
    /// The domain name (option 15).
    pub domain_name: Option<Name>,
    /// The interface MTU (option 26).
    pub mtu: Option<u16>,
    /// Option 121: the gateway for each prefix.
    pub routes: BTreeMap<Ipv4Net, Ipv4Addr>,
    /// Other options, encoded.
    pub custom: BTreeMap<u8, Vec<u8>>,
}

impl DhcpOptions {
    pub(crate) fn overridden_by(&self, inner: &Self) -> Self {
        let (mut merged, inner) = (self.clone(), inner.clone());
        merged.servers.extend(inner.servers);
        merged.domain_name = inner.domain_name.or(merged.domain_name);
        merged.mtu = inner.mtu.or(merged.mtu);
        merged.routes.extend(inner.routes);
        merged.custom.extend(inner.custom);
        merged
    }
}

impl DhcpServer {
    /// Whether any client may get `address`.
    pub fn is_dynamic(&self, address: Ipv4Addr) -> bool {
        !self.assignments.contains_key(&address)
            && self.pools.iter().any(|it| it.range.contains(&address))
    }

    /// The options for `address`: the server's, overridden by those of its assignment or pool.
    pub fn options_for(&self, address: Ipv4Addr) -> DhcpOptions {
        let pool = self.pools.iter().find(|it| it.range.contains(&address));
        let assigned = self.assignments.get(&address).map(|it| &it.options);
        match assigned.or(pool.map(|it| &it.options)) {
            Some(inner) => self.options.overridden_by(inner),
            None => self.options.clone(),
        }
    }

    /// The result of [`DhcpServer::options_for`] for each pool, each assignment and the subnet.
    pub(crate) fn scopes(&self) -> impl Iterator<Item = DhcpOptions> {
        let pools = self.pools.iter().filter_map(|pool| {
            pool.range
                .clone()
                .find(|it| !self.assignments.contains_key(it))
        });
        pools
            .chain(self.assignments.keys().copied())
            .chain([self.address.addr()])
            .map(|it| self.options_for(it))
    }
}
