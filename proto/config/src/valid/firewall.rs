//! The values of firewall conditions and sets.

use core::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use types::{Name, Protocol};

use super::{AddressSet, PortRange};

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
