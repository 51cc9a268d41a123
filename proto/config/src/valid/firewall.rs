//! Validated firewall rules, assertions and sets.

use core::fmt;
use core::time::Duration;
use std::net::IpAddr;

use ipnet::IpNet;
use types::{MacAddr, Name, Protocol};

use super::PortRange;

/// The firewall's ordered rules and assertions, with the address-sets and port-sets that they refer to.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Firewall {
    /// The enabled rules, in ascending order of their numbers.
    pub rules: Vec<FirewallRule>,
    /// The assertions about allowed flows, which every commit must satisfy.
    pub assertions: Vec<ReachabilityAssertion>,
    /// Named sets of addresses. Their references have no cycle.
    pub address_sets: Vec<AddressSet>,
    /// Named sets of ports. Their references have no cycle.
    pub port_sets: Vec<PortSet>,
    /// The named hosts. No address-set has one of their names.
    pub hosts: Vec<Host>,
}

/// A machine that conditions name by its MAC addresses.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Host {
    /// The host's name.
    pub name: Name,
    /// The host's MAC addresses; at least one.
    pub macs: Vec<MacAddr>,
    /// The address that the DHCP server reserves for the first of `macs`.
    pub reservation: Option<IpAddr>,
}

/// A numbered firewall rule, with its conditions and action.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct FirewallRule {
    /// The rule's number; rules with lower numbers are evaluated first.
    pub number: u32,
    /// The operator's comment.
    pub description: Option<String>,
    /// The conditions that a flow must meet to match the rule.
    pub conditions: FlowConditions,
    /// The action for flows that match the rule.
    pub action: RuleAction,
    /// Whether each flow that matches the rule is logged.
    pub log: bool,
    /// The limit on new sessions per second. A rule with a limit admits nothing itself.
    pub max_new_sessions_per_second: Option<u32>,
    /// Whether `max_new_sessions_per_second` applies to the whole rule or to each source.
    pub rate_limit_scope: RateLimitScope,
    /// The priority and DSCP of the sessions that the rule allows.
    pub marking: types::shaping::Marking,
}

/// The action that a firewall rule takes on a matching flow.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RuleAction {
    /// Allows the flow, unless a denial holds that the rule does not name.
    Allow,
    /// Drops the flow's packets silently.
    Drop,
    /// Drops the flow's packets, and sends a TCP reset or an ICMP error.
    Reject,
}

/// Whether a firewall rule's rate limit applies to the whole rule or to each source.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RateLimitScope {
    /// One rate limit applies to all sources together.
    Rule,
    /// The rate limit applies separately to each IPv4 source address or IPv6 /64.
    Source,
}

/// A firewall assertion: a requirement on which flows are allowed, which every commit must meet.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ReachabilityAssertion {
    /// The assertion's name.
    pub name: Name,
    /// The operator's comment.
    pub description: Option<String>,
    /// The conditions that select the flows to which the assertion applies.
    pub conditions: FlowConditions,
    /// Whether none or all of the selected flows must be allowed.
    pub expectation: AssertionExpectation,
}

/// Whether a firewall assertion requires that none or all of its flows are allowed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AssertionExpectation {
    /// None of the assertion's flows may be allowed.
    Never,
    /// All of the assertion's flows must be allowed.
    Always,
}

/// The conditions of a firewall rule or assertion. A flow matches a list if it matches none of the negated terms, and
/// one of the plain terms if there are any. It must match every list.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct FlowConditions {
    /// The tenants to match, each including its children.
    pub tenants: Vec<Negatable<Name>>,
    /// The ingress network-interfaces to match.
    pub ingress_interfaces: Vec<Negatable<Name>>,
    /// The egress network-interfaces to match.
    pub egress_interfaces: Vec<Negatable<Name>>,
    /// Source addresses, before source NAT.
    pub sources: Vec<Negatable<AddressMatch>>,
    /// Destination addresses, after destination NAT.
    pub destinations: Vec<Negatable<AddressMatch>>,
    /// The IP protocols to match.
    pub protocols: Vec<Negatable<IpProtocol>>,
    /// Source ports. If there are any, only TCP and UDP match.
    pub source_ports: Vec<Negatable<PortMatch>>,
    /// Destination ports, after destination NAT. If there are any, only TCP and UDP match.
    pub destination_ports: Vec<Negatable<PortMatch>>,
    /// ICMP types. If there are any, only ICMP and ICMPv6 match.
    pub icmp_types: Vec<Negatable<IcmpType>>,
}

/// One value of a firewall condition, which may be negated.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Negatable<T> {
    /// The tenant, interface, addresses, ports, protocol or ICMP type to match.
    pub value: T,
    /// Whether the value was written with `!`, so that flows which match it are excluded.
    pub is_negated: bool,
}

/// An address value in a firewall condition or address-set.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum AddressMatch {
    /// A prefix or a single address.
    Prefix(IpNet),
    /// An inclusive range of addresses within one family.
    Range(IpAddr, IpAddr),
    /// The members of the address-set with this name, or the host with it.
    Set(Name),
    /// The subnets of a network-interface, or one host in them.
    Subnets(super::SubnetReference),
    /// The addresses of both nodes of the router.
    Router,
}

/// A port value in a firewall condition or port-set.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum PortMatch {
    /// One port or a range.
    Range(PortRange),
    /// The members of the port-set with this name.
    Set(Name),
}

/// An IP protocol in a firewall condition.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum IpProtocol {
    /// ICMP and ICMPv6.
    Icmp,
    /// The IP protocol with exactly this number.
    Number(Protocol),
}

/// An ICMP message type, by its number in each family.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct IcmpType {
    /// The type number in ICMP for IPv4, if the message exists there.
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
    /// The address-set's members that are listed in the configuration.
    pub addresses: Vec<AddressMatch>,
    /// DNS names whose addresses are members, in lower case and without a trailing dot.
    pub host_names: Vec<String>,
    /// The URL of an address list with further members.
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
    /// The set's ports, port ranges and nested port-sets.
    pub ports: Vec<PortMatch>,
}

impl AddressSet {
    /// Whether the address-set has members that the node obtains at run time, by DNS or download.
    pub const fn has_url_or_host_names(&self) -> bool {
        self.url.is_some() || !self.host_names.is_empty()
    }
}

impl IpProtocol {
    /// The IP protocols that have a keyword in firewall conditions.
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
    /// The ICMP types that have a keyword in firewall conditions.
    pub(crate) const NAMES: [(&'static str, Self); 6] = [
        ("echo-request", Self::new(Some(8), 128)),
        ("echo-reply", Self::new(Some(0), 129)),
        ("destination-unreachable", Self::new(Some(3), 1)),
        ("packet-too-big", Self::new(None, 2)),
        ("time-exceeded", Self::new(Some(11), 3)),
        ("parameter-problem", Self::new(Some(12), 4)),
    ];

    pub(crate) const fn new(v4: Option<u8>, v6: u8) -> Self {
        Self { v4, v6: Some(v6) }
    }
}

impl<T: fmt::Display> fmt::Display for Negatable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.is_negated { "!" } else { "" };
        write!(f, "{mark}{}", self.value)
    }
}

impl fmt::Display for AddressMatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Prefix(net) if net.prefix_len() == net.max_prefix_len() => net.addr().fmt(f),
            Self::Prefix(net) => net.fmt(f),
            Self::Range(first, last) => write!(f, "{first}-{last}"),
            Self::Set(name) => name.fmt(f),
            Self::Subnets(reference) => reference.fmt(f),
            Self::Router => f.write_str("router"),
        }
    }
}

impl fmt::Display for PortMatch {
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
