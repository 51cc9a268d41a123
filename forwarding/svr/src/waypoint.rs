//! The ports between which a session goes: the initiator's is even and the responder's odd, so that sessions which both routers
//! open at once never meet (svr.md §6).
//!
//! The responder's port follows from the session's own key. So a packet between waypoints names the same *lane* as the packets of
//! client and server do, and on both routers all of them come to one session processor without a table that says so.

use std::net::IpAddr;

use types::digest::mix;
use types::{Endpoint, FlowKey, NodeId};

const FIRST_EVEN: u16 = 16_384;
const FIRST_ODD: u16 = 16_385;
const LAST_ODD: u16 = 65_533;
const LANES: u16 = (LAST_ODD - FIRST_ODD) / 2 + 1;
/// Even ports of one of two nodes.
const OWN_PORTS: u16 = LANES / 2;
const TRIES: u16 = 64;

/// One of the 24 575 classes that sessions fall into.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Lane(u16);

impl Lane {
    /// Of the session between these two; their order does not count. Every router computes the same.
    #[inline]
    pub fn between(one: Endpoint, other: Endpoint) -> Self {
        let sum = hash(one).wrapping_add(hash(other));
        let scaled = (u128::from(sum) * u128::from(LANES)) >> 64;
        Self(u16::try_from(scaled).unwrap_or_default())
    }

    /// Of the session whose opener sends with `context`.
    #[inline]
    pub fn of(context: &FlowKey) -> Self {
        Self::between(context.src, context.dst)
    }

    /// Of the sessions whose responder has `port`; `None` if that is no responder's.
    #[inline]
    pub const fn of_wayport(port: u16) -> Option<Self> {
        if port >= FIRST_ODD && port <= LAST_ODD && !port.is_multiple_of(2) {
            Some(Self((port - FIRST_ODD) / 2))
        } else {
            None
        }
    }

    /// Of a packet that arrives with `key`, if it may be one between waypoints. Only the initiator's port may have been translated.
    #[inline]
    pub fn of_arriving(key: &FlowKey) -> Option<Self> {
        let as_initiator = || Self::of_wayport(key.src.port).filter(|_| key.dst.port >= FIRST_EVEN);
        let has_ports = !key.protocol.is_icmp();
        let lane = Self::of_wayport(key.dst.port).or_else(as_initiator);
        lane.filter(|_| has_ports)
    }

    /// The responder's port.
    pub const fn wayport(self) -> u16 {
        FIRST_ODD + 2 * self.0
    }
}

/// Deals out the initiator's ports of one session processor, in turn: one comes again after twelve thousand others, and meets
/// its former session's late packets only if the lane is the same too.
#[derive(Clone, Debug)]
pub struct Ports {
    first: u16,
    turn: u16,
}

impl Ports {
    /// Those of `node`. Nodes with even and odd numbers have none in common.
    pub fn new(node: NodeId, seed: u64) -> Self {
        Self {
            first: FIRST_EVEN + 2 * u16::from(node.0 % 2),
            turn: u16::try_from(seed % u64::from(OWN_PORTS)).unwrap_or_default(),
        }
    }

    /// The next one that `is_free`, among a few: who fills a lane on purpose is not to cost more than others.
    pub fn take(&mut self, mut is_free: impl FnMut(u16) -> bool) -> Option<u16> {
        (0..TRIES).find_map(|_| {
            self.turn = (self.turn + 1) % OWN_PORTS;
            Some(self.first + 4 * self.turn).filter(|port| is_free(*port))
        })
    }
}

#[inline]
fn hash(endpoint: Endpoint) -> u64 {
    let port = u64::from(endpoint.port);
    match endpoint.ip {
        IpAddr::V4(ip) => mix(u64::from(ip.to_bits()) << 16 | port),
        IpAddr::V6(ip) => {
            let octets = ip.octets();
            let (halves, _) = octets.as_chunks();
            let halves = halves.iter().map(|half| u64::from_be_bytes(*half));
            halves.fold(mix(port), |sum, half| mix(sum ^ half))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use types::Protocol;

    use super::*;

    fn context(port: u16) -> FlowKey {
        FlowKey {
            src: Endpoint::new([192, 0, 2, 10].into(), port),
            dst: Endpoint::new([198, 51, 100, 53].into(), 53),
            protocol: Protocol::UDP,
        }
    }

    #[test]
    fn all_four_keys_of_a_session_name_one_lane_whatever_becomes_of_the_initiators_port() {
        let mut lanes = BTreeSet::new();
        for port in 0..=u16::MAX {
            let lane = Lane::of(&context(port));
            assert_eq!(Lane::of(&context(port).reversed()), lane);
            let between = |own| FlowKey {
                src: Endpoint::new([203, 0, 113, 1].into(), own),
                dst: Endpoint::new([203, 0, 113, 2].into(), lane.wayport()),
                protocol: Protocol::UDP,
            };
            assert_eq!(Lane::of_arriving(&between(port)), Some(lane));
            assert_eq!(Lane::of_arriving(&between(16_384).reversed()), Some(lane));
            lanes.insert(lane.wayport());
        }
        // By chance 22 868.
        assert!(lanes.len() > 22_000, "{}", lanes.len());
    }

    #[test]
    fn two_nodes_never_take_one_port_and_each_takes_all_of_its_own_before_the_first_again() {
        let all = |node| {
            let mut ports = Ports::new(NodeId(node), 77);
            let taken = (0..OWN_PORTS).filter_map(|_| ports.take(|_| true));
            taken.collect::<BTreeSet<_>>()
        };
        let (one, other) = (all(1), all(2));
        assert_eq!((one.len(), other.len()), (12_287, 12_287));
        assert!(one.is_disjoint(&other));
        let is_ours = |port: &u16| port.is_multiple_of(2) && (16_384..65_533).contains(port);
        assert!(one.union(&other).all(is_ours));
        assert_eq!(Ports::new(NodeId(1), 0).take(|_| false), None);
    }
}
