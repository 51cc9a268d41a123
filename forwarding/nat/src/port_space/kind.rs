//! Protocols with a port space of their own.

use types::Protocol;

use crate::port_block::PortBlock;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum PortSpaceKind {
    Tcp,
    Udp,
    /// The NAT port space for the query identifiers of ICMP or, on IPv6 addresses, ICMPv6.
    Icmp,
}

impl PortSpaceKind {
    pub(crate) const COUNT: usize = 3;
    pub(crate) const ALL: [Self; Self::COUNT] = [Self::Tcp, Self::Udp, Self::Icmp];

    pub(crate) const fn of(protocol: Protocol) -> Option<Self> {
        match protocol {
            Protocol::TCP => Some(Self::Tcp),
            Protocol::UDP => Some(Self::Udp),
            Protocol::ICMP | Protocol::ICMPV6 => Some(Self::Icmp),
            Protocol(_) => None,
        }
    }

    /// Whether a session can keep `port`. The router's own echo requests use the identifiers below 1024.
    pub(crate) const fn is_preservable_port(self, port: u16) -> bool {
        match self {
            Self::Tcp | Self::Udp => port != 0,
            Self::Icmp => port >= PortBlock::FIRST_PORT,
        }
    }

    pub(crate) const fn index(self) -> usize {
        self as usize
    }
}
