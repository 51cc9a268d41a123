//! Validated source NAT pools and 1:1 mappings.

use ipnet::IpNet;
use types::Name;

/// A source NAT pool.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct NatPool {
    /// The NAT pool's name.
    pub name: Name,
    /// The pool's prefixes; a tenant has at most one per address family.
    pub entries: Vec<PoolEntry>,
}

/// One prefix of a source NAT pool, with the tenants that use it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PoolEntry {
    /// The addresses to which sources are translated.
    pub prefix: IpNet,
    /// How the entry assigns source ports.
    pub kind: PoolType,
    /// The tenants that use this entry; empty means all tenants that no other entry names.
    pub tenants: Vec<Name>,
}

/// How an entry of a source NAT pool assigns source ports.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PoolType {
    /// A session keeps its source port unless that is taken.
    Static,
    /// Ports are allocated from port blocks.
    Dynamic,
}

/// A 1:1 NAT mapping between an internal and a public prefix.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct BidirectionalNat {
    /// The internal addresses of the mapped hosts.
    pub local: IpNet,
    /// The hosts' public addresses; the same size as `local`.
    pub remote: IpNet,
    /// The network-interface on which sources are translated, if one is named.
    pub egress: Option<Name>,
}
