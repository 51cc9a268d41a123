//! The DHCP role of an interface, and lookups in a server's pools.

use std::net::Ipv4Addr;

use types::{MacAddr, Name};

use super::{DhcpOptions, DhcpPool, DhcpServer};

/// The DHCP role of a network-interface.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum DhcpRole {
    /// The interface does not use DHCP.
    Disabled,
    /// The interface is a DHCP client. It has no IPv4 address until [`Router::with_leases`](super::Router::with_leases)
    /// adds one.
    Client,
    /// The interface relays DHCP requests to other servers.
    Relay(DhcpRelay),
    /// The interface runs a DHCP server for its subnet.
    Server(Box<DhcpServer>),
}

impl DhcpRole {
    /// The DHCP server settings, if the interface runs a server.
    pub fn server(&self) -> Option<&DhcpServer> {
        match self {
            Self::Server(server) => Some(server),
            Self::Disabled | Self::Client | Self::Relay(_) => None,
        }
    }
}

/// The settings of a DHCP relay agent on one interface.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct DhcpRelay {
    /// The relay agent address (`giaddr`): the interface's first IPv4 address.
    pub address: Ipv4Addr,
    /// The DHCP servers; each request is relayed to all of them.
    pub servers: Vec<Ipv4Addr>,
}

/// How a static DHCP assignment identifies its host.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum DhcpClientIdentity {
    /// The host is identified by its hardware address (`chaddr`).
    Mac(MacAddr),
    /// The host is identified by its client identifier (option 61).
    Identifier(Vec<u8>),
}

impl DhcpOptions {
    pub(crate) fn overridden_by(&self, inner: &Self) -> Self {
        let (mut merged, inner) = (self.clone(), inner.clone());
        merged
            .address_list_options
            .extend(inner.address_list_options);
        merged.domain_name = inner.domain_name.or(merged.domain_name);
        merged.mtu = inner.mtu.or(merged.mtu);
        merged.next_server = inner.next_server.or(merged.next_server);
        if inner.boot_file.is_some() {
            merged.boot_file = inner.boot_file;
            merged.boot_file_by_client_type.clear();
        }
        merged
            .boot_file_by_client_type
            .extend(inner.boot_file_by_client_type);
        merged.routes.extend(inner.routes);
        merged.custom_by_code.extend(inner.custom_by_code);
        merged
    }
}

impl DhcpServer {
    /// Whether `address` is in a pool and not reserved by a static assignment, so that any client may lease it.
    pub fn is_dynamic_address(&self, address: Ipv4Addr) -> bool {
        !self.static_assignments.contains_key(&address)
            && self.pools.iter().any(|it| it.range.contains(&address))
    }

    /// The options for `address`: the server's, overridden by those of its assignment or pool.
    pub fn options_for(&self, address: Ipv4Addr) -> DhcpOptions {
        match self.assignment_or_pool_options(address) {
            Some(inner) => self.options.overridden_by(inner),
            None => self.options.clone(),
        }
    }

    /// The domain name in the options for `address`.
    pub fn domain_name_for(&self, address: Ipv4Addr) -> Option<&Name> {
        let inner = self.assignment_or_pool_options(address);
        let inner = inner.and_then(|it| it.domain_name.as_ref());
        inner.or(self.options.domain_name.as_ref())
    }

    /// The `host-name` of the static assignment of `address`.
    pub fn host_name_for(&self, address: Ipv4Addr) -> Option<&Name> {
        self.static_assignments.get(&address)?.host_name.as_ref()
    }

    /// The number of addresses for which [`DhcpServer::is_dynamic_address`] holds.
    pub fn pool_size(&self) -> u64 {
        let size = |pool: &DhcpPool| {
            let all = u64::from(pool.range.end().to_bits() - pool.range.start().to_bits()) + 1;
            all - self.static_assignments.range(pool.range.clone()).count() as u64
        };
        let pools = self.pools.iter().filter(|it| !it.range.is_empty());
        pools.map(size).sum()
    }

    fn assignment_or_pool_options(&self, address: Ipv4Addr) -> Option<&DhcpOptions> {
        let pool = self.pools.iter().find(|it| it.range.contains(&address));
        let assigned = self.static_assignments.get(&address).map(|it| &it.options);
        assigned.or(pool.map(|it| &it.options))
    }

    /// The result of [`DhcpServer::options_for`] for each pool, each assignment and the subnet.
    pub(crate) fn all_option_sets(&self) -> impl Iterator<Item = DhcpOptions> {
        let pools = self.pools.iter().filter_map(|pool| {
            pool.range
                .clone()
                .find(|it| !self.static_assignments.contains_key(it))
        });
        pools
            .chain(self.static_assignments.keys().copied())
            .chain([self.address.addr()])
            .map(|it| self.options_for(it))
    }
}
