//! Compact storage for the addresses and ports of a session.
//!
//! A table holds a million sessions, nearly all IPv4. Their addresses and ports take 32 bytes here, instead of 124 in
//! general form. Other sessions need an allocation when they are opened.

use std::net::{IpAddr, Ipv4Addr};

use types::{Direction, Endpoint, FlowKey, Protocol};

/// The ingress flow keys and next-hop addresses of both directions of a session.
#[derive(Debug)]
pub(super) enum SessionFlows {
    /// The inline form, if all addresses are IPv4 and both directions have the same protocol.
    V4(PackedV4Flows),
    /// The boxed general form, for all other sessions.
    General(Box<UnpackedFlows>),
}

#[derive(Debug)]
pub(super) struct PackedV4Flows {
    forward: PackedKey,
    reverse: PackedKey,
    forward_neighbor: u32,
    reverse_neighbor: u32,
    protocol: Protocol,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct PackedKey {
    src: u32,
    dst: u32,
    src_port: u16,
    dst_port: u16,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct UnpackedFlows {
    pub(super) forward: FlowKey,
    pub(super) reverse: FlowKey,
    pub(super) forward_neighbor: IpAddr,
    pub(super) reverse_neighbor: IpAddr,
}

impl PackedKey {
    const fn of(key: &FlowKey) -> Option<Self> {
        let (IpAddr::V4(src), IpAddr::V4(dst)) = (key.src.ip, key.dst.ip) else {
            return None;
        };
        Some(Self {
            src: src.to_bits(),
            dst: dst.to_bits(),
            src_port: key.src.port,
            dst_port: key.dst.port,
        })
    }

    const fn to_flow_key(self, protocol: Protocol) -> FlowKey {
        FlowKey {
            src: Endpoint::new(ipv4_from_bits(self.src), self.src_port),
            dst: Endpoint::new(ipv4_from_bits(self.dst), self.dst_port),
            protocol,
        }
    }
}

const fn ipv4_from_bits(bits: u32) -> IpAddr {
    IpAddr::V4(Ipv4Addr::from_bits(bits))
}

impl From<UnpackedFlows> for SessionFlows {
    fn from(wide: UnpackedFlows) -> Self {
        match PackedV4Flows::of(&wide) {
            Some(v4) => Self::V4(v4),
            None => Self::General(Box::new(wide)),
        }
    }
}

impl PackedV4Flows {
    fn of(wide: &UnpackedFlows) -> Option<Self> {
        let (IpAddr::V4(forward_neighbor), IpAddr::V4(reverse_neighbor)) =
            (wide.forward_neighbor, wide.reverse_neighbor)
        else {
            return None;
        };
        let protocol = wide.forward.protocol;
        if wide.reverse.protocol != protocol {
            return None;
        }
        Some(Self {
            forward: PackedKey::of(&wide.forward)?,
            reverse: PackedKey::of(&wide.reverse)?,
            forward_neighbor: forward_neighbor.to_bits(),
            reverse_neighbor: reverse_neighbor.to_bits(),
            protocol,
        })
    }

    const fn packed_key(&self, direction: Direction) -> PackedKey {
        match direction {
            Direction::Forward => self.forward,
            Direction::Reverse => self.reverse,
        }
    }
}

impl UnpackedFlows {
    const fn key(&self, direction: Direction) -> &FlowKey {
        match direction {
            Direction::Forward => &self.forward,
            Direction::Reverse => &self.reverse,
        }
    }
}

impl SessionFlows {
    /// The flow key with which a session's packets in `direction` arrive.
    #[inline]
    pub(super) fn key(&self, direction: Direction) -> FlowKey {
        match self {
            Self::V4(flows) => flows.packed_key(direction).to_flow_key(flows.protocol),
            Self::General(flows) => *flows.key(direction),
        }
    }

    #[inline]
    pub(super) fn matches(&self, direction: Direction, key: &FlowKey) -> bool {
        match self {
            Self::V4(flows) => {
                flows.protocol == key.protocol
                    && PackedKey::of(key) == Some(flows.packed_key(direction))
            }
            Self::General(flows) => flows.key(direction) == key,
        }
    }

    #[inline]
    pub(super) const fn neighbor(&self, direction: Direction) -> IpAddr {
        match (self, direction) {
            (Self::V4(flows), Direction::Forward) => ipv4_from_bits(flows.forward_neighbor),
            (Self::V4(flows), Direction::Reverse) => ipv4_from_bits(flows.reverse_neighbor),
            (Self::General(flows), Direction::Forward) => flows.forward_neighbor,
            (Self::General(flows), Direction::Reverse) => flows.reverse_neighbor,
        }
    }

    pub(super) fn with_neighbors(&self, forward: IpAddr, reverse: IpAddr) -> Self {
        Self::from(UnpackedFlows {
            forward: self.key(Direction::Forward),
            reverse: self.key(Direction::Reverse),
            forward_neighbor: forward,
            reverse_neighbor: reverse,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(ip: &str, port: u16) -> Endpoint {
        Endpoint::new(ip.parse().unwrap(), port)
    }

    fn unpacked_flows(
        inside: &str,
        outside: &str,
        peer: &str,
        neighbor: &str,
        back: Protocol,
    ) -> UnpackedFlows {
        let forward = FlowKey {
            src: endpoint(inside, 4000),
            dst: endpoint(peer, 443),
            protocol: Protocol::UDP,
        };
        UnpackedFlows {
            forward,
            reverse: FlowKey {
                src: forward.dst,
                dst: endpoint(outside, 5000),
                protocol: back,
            },
            forward_neighbor: neighbor.parse().unwrap(),
            reverse_neighbor: forward.src.ip,
        }
    }

    #[test]
    fn keys_and_neighbors_round_trip_through_compact_storage() {
        let (v4, v6) = ("192.0.2.1", "2001:db8::1");
        for (inside, peer, neighbor, back) in [
            (v4, "198.51.100.1", "203.0.113.1", Protocol::UDP),
            (v4, "198.51.100.1", "203.0.113.1", Protocol::TCP),
            (v4, "198.51.100.1", "2001:db8::9", Protocol::UDP),
            (v6, "2001:db8::2", "2001:db8::9", Protocol::UDP),
        ] {
            let wide = unpacked_flows(inside, inside, peer, neighbor, back);
            let flows = SessionFlows::from(wide);
            for (direction, other) in [
                (Direction::Forward, Direction::Reverse),
                (Direction::Reverse, Direction::Forward),
            ] {
                assert_eq!(flows.key(direction), *wide.key(direction));
                assert!(flows.matches(direction, wide.key(direction)));
                assert!(!flows.matches(direction, wide.key(other)));
            }
            assert_eq!(flows.neighbor(Direction::Forward), wide.forward_neighbor);
            let moved = flows.with_neighbors(wide.reverse_neighbor, wide.forward_neighbor);
            assert_eq!(moved.neighbor(Direction::Reverse), wide.forward_neighbor);
            assert_eq!(moved.neighbor(Direction::Forward), wide.reverse_neighbor);
            assert_eq!(moved.key(Direction::Reverse), wide.reverse);
        }
    }

    #[test]
    fn ipv4_flows_are_stored_inline_in_at_most_40_bytes() {
        let flows = SessionFlows::from(unpacked_flows(
            "192.0.2.1",
            "203.0.113.1",
            "198.51.100.1",
            "198.51.100.1",
            Protocol::UDP,
        ));
        assert!(matches!(flows, SessionFlows::V4(_)));
        assert!(size_of::<SessionFlows>() <= 40);
    }
}
