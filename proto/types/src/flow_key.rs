//! The key that identifies one direction of a session, and the hash that spreads sessions over processors.

use core::fmt;
use core::hash::Hash;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

/// IP protocol number (IPv4 protocol, IPv6 next header).
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Protocol(pub u8);

impl Protocol {
    /// ICMP for IPv4 (RFC 792).
    pub const ICMP: Self = Self(1);
    /// IGMP (RFC 3376).
    pub const IGMP: Self = Self(2);
    /// TCP (RFC 9293).
    pub const TCP: Self = Self(6);
    /// UDP (RFC 768).
    pub const UDP: Self = Self(17);
    /// The Encapsulating Security Payload of IPsec (RFC 4303).
    pub const ESP: Self = Self(50);
    /// ICMP for IPv6 (RFC 4443).
    pub const ICMPV6: Self = Self(58);
    /// OSPF, version 2 or 3.
    pub const OSPF: Self = Self(89);
    /// Protocol Independent Multicast (PIM).
    pub const PIM: Self = Self(103);
    /// VRRP (RFC 9568).
    pub const VRRP: Self = Self(112);

    /// Whether sessions of this protocol are identified by their addresses alone, as for ESP and GRE.
    #[must_use]
    pub const fn is_portless(self) -> bool {
        !matches!(self, Self::TCP | Self::UDP | Self::ICMP | Self::ICMPV6)
    }

    /// Whether the protocol is ICMP or ICMPv6.
    pub const fn is_icmp(self) -> bool {
        matches!(self, Self::ICMP | Self::ICMPV6)
    }
}

impl core::str::FromStr for Protocol {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.to_ascii_lowercase().as_str() {
            "tcp" => Ok(Self::TCP),
            "udp" => Ok(Self::UDP),
            "icmp" => Ok(Self::ICMP),
            "gre" => Ok(Self(47)),
            "esp" => Ok(Self(50)),
            "icmpv6" => Ok(Self::ICMPV6),
            number => number
                .parse()
                .map(Self)
                .map_err(|_| "expected tcp, udp, icmp, icmpv6, gre, esp or a number from 0 to 255"),
        }
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::ICMP => f.pad("ICMP"),
            Self::TCP => f.pad("TCP"),
            Self::UDP => f.pad("UDP"),
            Self::ICMPV6 => f.pad("ICMPv6"),
            Self(other) => f.pad(&other.to_string()),
        }
    }
}

/// Address and port, or address and ICMP query identifier (RFC 5508 §3).
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Endpoint {
    /// The endpoint's IP address.
    pub ip: IpAddr,
    /// TCP or UDP port, or ICMP query identifier.
    pub port: u16,
}

impl Endpoint {
    /// Creates an endpoint from an IP address and a port.
    pub const fn new(ip: IpAddr, port: u16) -> Self {
        Self { ip, port }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        SocketAddr::new(self.ip, self.port).fmt(f)
    }
}

/// The five-tuple of one direction of a session, as the packet carries it on the wire.
///
/// ICMP echo has one identifier instead of two ports. It is the source port of a request and the destination port of a
/// reply; the other port is zero. The reply therefore has the request's [`reversed`] key, and an inbound request never
/// matches an outbound session.
///
/// [`reversed`]: FlowKey::reversed
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct FlowKey {
    /// The packet's source address and port.
    pub src: Endpoint,
    /// The packet's destination address and port.
    pub dst: Endpoint,
    /// The IP protocol. Both ports are zero if it [has none](Protocol::is_portless).
    pub protocol: Protocol,
}

impl FlowKey {
    /// The key of the opposite direction, without any translation.
    #[must_use]
    pub const fn reversed(&self) -> Self {
        Self {
            src: self.dst,
            dst: self.src,
            protocol: self.protocol,
        }
    }

    /// A hash that is equal for both directions of an untranslated flow, so that both reach the same session processor.
    pub fn symmetric_hash(&self, seed: &ahash::RandomState) -> u64 {
        let (low, high) = if self.src <= self.dst {
            (self.src, self.dst)
        } else {
            (self.dst, self.src)
        };
        seed.hash_one((low, high, self.protocol))
    }
}

impl fmt::Display for FlowKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} -> {}", self.protocol, self.src, self.dst)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn symmetric_hash_is_equal_for_both_directions(a: [u8; 4], b: [u8; 16], pa: u16, pb: u16, protocol: u8) {
            let seed = ahash::RandomState::with_seeds(1, 2, 3, 4);
            let key = FlowKey {
                src: Endpoint::new(a.into(), pa),
                dst: Endpoint::new(b.into(), pb),
                protocol: Protocol(protocol),
            };
            prop_assert_eq!(key.symmetric_hash(&seed), key.reversed().symmetric_hash(&seed));
        }
    }
}
