//! Validated source NAT pools, 1:1 mappings and NAT rules.

use std::net::IpAddr;

use ipnet::IpNet;
use types::Name;

use super::FlowConditions;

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
    pub port_allocation: PoolPortAllocation,
    /// The tenants that use this entry; empty means all tenants that no other entry names.
    pub tenants: Vec<Name>,
}

/// How an entry of a source NAT pool assigns source ports.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PoolPortAllocation {
    /// A session keeps its source port unless that is taken.
    Static,
    /// Ports are chosen as for the address of an interface.
    Dynamic,
}

/// A 1:1 NAT mapping between an internal and a public prefix.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct BidirectionalNat {
    /// The internal addresses of the mapped hosts.
    pub internal_prefix: IpNet,
    /// The hosts' public addresses; the same size as `local`.
    pub public_prefix: IpNet,
    /// The network-interface on which sources are translated, if one is named.
    pub egress_interface: Option<Name>,
}

/// A numbered NAT rule, with its conditions and action.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct NatRule {
    /// The rule's number; rules with lower numbers are evaluated first.
    pub number: u32,
    /// The conditions that a flow must meet. `redirect` and `destination-nat` match the original destination.
    pub conditions: FlowConditions,
    /// What the rule does with a matching flow.
    pub action: NatAction,
    /// The new address of a `source-nat` or `destination-nat` rule, which then matches only flows of that family.
    pub to_address: Option<IpAddr>,
    /// How a `source-nat` rule chooses source ports.
    pub source_port_mode: SourcePortMode,
    /// The new port of a `redirect` or `destination-nat` rule; `None` keeps the destination port.
    pub to_port: Option<u16>,
}

/// What a NAT rule does with a matching flow.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum NatAction {
    /// The source is not translated.
    NoNat,
    /// The source is translated. The rule names its egress interfaces.
    SourceNat,
    /// The flow is delivered to the router itself. The rule names its destination ports.
    Redirect,
    /// The destination is translated. The rule names the new address.
    DestinationNat,
}

/// How a NAT rule chooses source ports.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SourcePortMode {
    /// The source port is kept unless another host uses it.
    Keep,
    /// The source port is kept unless another host uses it for the same destination.
    Static,
    /// The port is random.
    Random,
}
