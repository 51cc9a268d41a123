//! Validated firewall rules, assertions and sets.

use core::fmt;
use core::time::Duration;
use std::net::IpAddr;

use ipnet::IpNet;
use types::{Name, Protocol};

use super::PortRange;

/// The ordered rules of the authority, with the sets that they name.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Firewall {
    /// The enabled rules, in ascending order of their numbers.
    pub rules: Vec<FirewallRule>,
    /// What every committed policy must satisfy.
    pub assertions: Vec<Assertion>,
    /// Named sets of addresses. Their references have no cycle.
    pub address_sets: Vec<AddressSet>,
    /// Named sets of ports. Their references have no cycle.
    pub port_sets: Vec<PortSet>,
}

/// One ordered rule.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct FirewallRule {
    /// Lower numbers are evaluated first.
    pub number: u32,
    /// The operator's comment.
    pub description: Option<String>,
    /// The flows that it decides.
    pub conditions: FlowConditions,
    /// What happens to them.
    pub action: RuleAction,
    /// Whether each decision is logged.
    pub log: bool,
    /// New sessions per second that an `allow` rule admits.
    pub rate_limit: Option<u32>,
    /// What shares one allowance of `rate_limit`.
    pub rate_limit_per: RateScope,
}

/// What a rule does with a flow.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RuleAction {
    /// Admits it, whatever the access policy says.
    Allow,
    /// Discards it silently.
    Drop,
    /// Discards it, and sends a TCP reset or an ICMP error.
    Reject,
}

/// What shares one allowance of a rate limit.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RateScope {
    /// All sources together.
    Rule,
    /// Each IPv4 address or IPv6 /64.
    Source,
}

/// A statement about the policy that a commit must not break.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Assertion {
    /// The assertion's name.
    pub name: Name,
    /// The operator's comment.
    pub description: Option<String>,
    /// The flows that it is about.
    pub conditions: FlowConditions,
    /// Whether none or all of them must be allowed.
    pub reaches: Reaches,
}

/// What an assertion requires of its flows.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Reaches {
    /// None is allowed.
    Never,
    /// All are allowed.
    Always,
}

/// Selects flows. Each list must be satisfied: by one of its plain terms, if it has any, and by none of its negated ones.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct FlowConditions {
    /// Tenants, each with its children.
    pub tenants: Vec<Term<Name>>,
    /// Ingress network-interfaces.
    pub ingress: Vec<Term<Name>>,
    /// Egress network-interfaces.
    pub egress: Vec<Term<Name>>,
    /// Source addresses, before source NAT.
    pub sources: Vec<Term<Addresses>>,
    /// Destination addresses, after destination NAT.
    pub destinations: Vec<Term<Addresses>>,
    /// IP protocols.
    pub protocols: Vec<Term<IpProtocol>>,
    /// Source ports. If there are any, only TCP and UDP match.
    pub source_ports: Vec<Term<Ports>>,
    /// Destination ports, after destination NAT. If there are any, only TCP and UDP match.
    pub destination_ports: Vec<Term<Ports>>,
    /// ICMP types. If there are any, only ICMP and ICMPv6 match.
    pub icmp_types: Vec<Term<IcmpType>>,
}

/// One value of a condition.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Term<T> {
    /// What it names.
    pub value: T,
    /// It was typed with `!`, and excludes the value.
    pub is_negated: bool,
}

/// Addresses in a rule or a set.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Addresses {
    /// A prefix or a single address.
    Prefix(IpNet),
    /// An inclusive range within one family.
    Range(IpAddr, IpAddr),
    /// An address-set.
    Set(Name),
    /// The subnets of a network-interface.
    Subnets(Name),
    /// The addresses of both nodes of the router.
    Router,
}

/// Ports in a rule or a set.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Ports {
    /// One port or a range.
    Range(PortRange),
    /// A port-set.
    Set(Name),
}

/// An IP protocol in a rule.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum IpProtocol {
    /// ICMP and ICMPv6.
    Icmp,
    /// Exactly this protocol.
    Number(Protocol),
}

/// An ICMP message type, by its number in each family.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct IcmpType {
    /// The ICMP type, if there is one.
    pub v4: Option<u8>,
    /// The ICMPv6 type, if there is one.
    pub v6: Option<u8>,
}

/// A named set of addresses.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct AddressSet {
    /// The set's name.
    pub name: Name,
    /// The configured members.
    pub addresses: Vec<Addresses>,
    /// DNS names whose addresses are members, in lower case and without a trailing dot.
    pub host_names: Vec<String>,
    /// The location of a list of further members.
    pub url: Option<String>,
    /// The time between two downloads of `url`.
    pub refresh_interval: Duration,
}

/// A named set of ports.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct PortSet {
    /// The set's name.
    pub name: Name,
    /// Its members.
    pub ports: Vec<Ports>,
}

impl AddressSet {
    /// Whether it has members that the node obtains at run time.
    pub const fn is_fetched(&self) -> bool {
        self.url.is_some() || !self.host_names.is_empty()
    }
}

impl IpProtocol {
    /// The protocols that have a keyword.
    pub(crate) const NAMES: [(&'static str, Self); 8] = [
        ("tcp", Self::Number(Protocol::TCP)),
        ("udp", Self::Number(Protocol::UDP)),
        ("icmp", Self::Icmp),
        ("icmpv6", Self::Number(Protocol::ICMPV6)),
        ("gre", Self::Number(Protocol(47))),
        ("esp", Self::Number(Protocol(50))),
        ("ah", Self::Number(Protocol(51))),
        ("sctp", Self::Number(Protocol(132))),
    ];
}

impl IcmpType {
    /// The types that have a keyword.
    pub(crate) const NAMES: [(&'static str, Self); 6] = [
        ("echo-request", Self::new(Some(8), 128)),
        ("echo-reply", Self::new(Some(0), 129)),
        ("destination-unreachable", Self::new(Some(3), 1)),
        ("packet-too-big", Self::new(None, 2)),
        ("time-exceeded", Self::new(Some(11), 3)),
        ("parameter-problem", Self::new(Some(12), 4)),
    ];

    const fn new(v4: Option<u8>, v6: u8) -> Self {
        Self { v4, v6: Some(v6) }
    }
}

impl<T: fmt::Display> fmt::Display for Term<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.is_negated { "!" } else { "" };
        write!(f, "{mark}{}", self.value)
    }
}

impl fmt::Display for Addresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Prefix(net) if net.prefix_len() == net.max_prefix_len() => net.addr().fmt(f),
            Self::Prefix(net) => net.fmt(f),
            Self::Range(first, last) => write!(f, "{first}-{last}"),
            Self::Set(name) => name.fmt(f),
            Self::Subnets(name) => write!(f, "subnet:{name}"),
            Self::Router => f.write_str("router"),
        }
    }
}

impl fmt::Display for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range(range) if range.first == range.last => range.first.fmt(f),
            Self::Range(range) => write!(f, "{}-{}", range.first, range.last),
            Self::Set(name) => name.fmt(f),
        }
    }
}

impl fmt::Display for IpProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (Self::NAMES.iter().find(|(_, it)| it == self), self) {
            (Some((name, _)), _) => f.write_str(name),
            (None, Self::Number(Protocol(number))) => number.fmt(f),
            (None, Self::Icmp) => f.write_str("icmp"),
        }
    }
}

impl fmt::Display for IcmpType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Self::NAMES.iter().find(|(_, it)| it == self) {
            Some((name, _)) => f.write_str(name),
            None => self.v6.unwrap_or_default().fmt(f),
        }
    }
}
