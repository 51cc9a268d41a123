//! Validated source NAT pools and 1:1 mappings.

use ipnet::IpNet;
use types::Name;

/// A source NAT pool.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct NatPool {
    /// Its name.
    pub name: Name,
    /// Its prefixes; a tenant has at most one per address family.
    pub entries: Vec<PoolEntry>,
}

/// One prefix of a pool.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PoolEntry {
    /// The translated addresses.
    pub prefix: IpNet,
    /// How it assigns ports.
    pub kind: PoolType,
    /// The tenants that use this entry; empty means all tenants that no other entry names.
    pub tenants: Vec<Name>,
}

/// How a pool entry assigns ports.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PoolType {
    /// A session keeps its source port unless that is taken.
    Static,
    /// Ports are allocated from port blocks.
    Dynamic,
}

/// A 1:1 mapping.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct BidirectionalNat {
    /// The hosts' own addresses.
    pub local: IpNet,
    /// The hosts' public addresses; the same size as `local`.
    pub remote: IpNet,
    /// The network-interface on which sources are translated, if one is named.
    pub egress: Option<Name>,
}
