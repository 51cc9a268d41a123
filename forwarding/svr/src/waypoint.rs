//! Allocates waypoint ports. The initiator's port is even and the responder's odd, so sessions
//! opened simultaneously from both ends cannot collide.
//!
//! The responder's port is derived from the session key. Packets between waypoints thus fall into
//! the same hash bucket ([`Lane`]) as the original packets, and both routers steer them to one
//! worker without a lookup.

use core::num::NonZeroU32;
use core::ops::RangeInclusive;
use std::net::IpAddr;

use types::digest::mix;
use types::peering::{FEWEST_WAYPORTS, PathId};
use types::{Endpoint, FlowKey, NodeId};

const FIRST_EVEN: u16 = 16_384;
const FIRST_ODD: u16 = 16_385;
const LAST_ODD: u16 = 65_533;
const ODD_PORTS: u16 = (LAST_ODD - FIRST_ODD) / 2 + 1;
/// The lowest one that a `port-range` may have.
const LOWEST: u16 = 1_025;
/// Even ports of one of two nodes.
const OWN_PORTS: u16 = ODD_PORTS / 2;
const TRIES: u16 = 64;

/// One of the 256 classes that sessions fall into. Any 512 ports in a row have an odd one of each.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Lane(u16);

impl Lane {
    /// Of the session between these two; their order does not count. Every router computes the same.
    #[inline]
    pub fn between(one: Endpoint, other: Endpoint) -> Self {
        Wayport::between(one, other).lane()
    }

    /// Of the session whose opener sends with `context`.
    #[inline]
    pub fn of(context: &FlowKey) -> Self {
        Wayport::of(context).lane()
    }

    /// Which of so many `shards` has it. Who does not know the `secret` cannot aim at a certain one.
    #[inline]
    pub fn among(self, shards: usize, secret: u8) -> usize {
        usize::from(self.0 ^ u16::from(secret)) * shards / usize::from(FEWEST_WAYPORTS / 2)
    }
}

/// The responder's port of a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Wayport(u16);

impl Wayport {
    /// `None` if `port` is no responder's.
    #[inline]
    pub fn new(port: u16) -> Option<Self> {
        (port >= LOWEST && !port.is_multiple_of(2)).then_some(Self(port))
    }

    /// Of the session whose opener sends with `context`, where no `port-range` is in the way.
    #[inline]
    pub fn of(context: &FlowKey) -> Self {
        Self::between(context.src, context.dst)
    }

    /// Of a packet that arrives with `key`, if it may be one between waypoints. Only the initiator's port may have been translated.
    #[inline]
    pub fn of_arriving(key: &FlowKey) -> Option<Self> {
        let as_initiator = || Self::new(key.src.port).filter(|_| key.dst.port >= FIRST_EVEN);
        let port = Self::new(key.dst.port).or_else(as_initiator);
        port.filter(|_| !key.protocol.is_icmp())
    }

    /// This one if it is among `ports`, else one of its lane there; `None` if they are too few to have any.
    pub fn within(self, ports: &RangeInclusive<u16>) -> Option<Self> {
        if ports.contains(&self.0) {
            return Some(self);
        }
        let ahead = self.0.wrapping_sub(*ports.start()) % FEWEST_WAYPORTS;
        let first = ports.start().checked_add(ahead)?;
        let count = ports.end().checked_sub(first)? / FEWEST_WAYPORTS + 1;
        Self::new(first + self.0 / FEWEST_WAYPORTS % count * FEWEST_WAYPORTS)
    }

    /// The lane of its sessions.
    #[inline]
    pub const fn lane(self) -> Lane {
        Lane(self.0 % FEWEST_WAYPORTS / 2)
    }

    /// Its number.
    pub const fn get(self) -> u16 {
        self.0
    }

    #[inline]
    fn between(one: Endpoint, other: Endpoint) -> Self {
        let sum = hash(one).wrapping_add(hash(other));
        let scaled = (u128::from(sum) * u128::from(ODD_PORTS)) >> 64;
        Self(FIRST_ODD + 2 * u16::try_from(scaled).unwrap_or_default())
    }
}

/// Of the path between two waypoints, each as the other router sees it; their order does not count.
pub fn path_id(ends: [IpAddr; 2]) -> PathId {
    let [one, other] = ends.map(|ip| hash(Endpoint::new(ip, 0)));
    let [a, b, c, d, ..] = one.wrapping_add(other).to_be_bytes();
    PathId(NonZeroU32::MIN | u32::from_be_bytes([a, b, c, d]))
}

/// Deals out the initiator's ports of one session processor, in turn: one comes again after twelve thousand others, and meets
/// its former session's late packets only if the other port is the same too.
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
        let mut ports = BTreeSet::new();
        for port in 0..=u16::MAX {
            let wayport = Wayport::of(&context(port));
            assert_eq!(Wayport::of(&context(port).reversed()), wayport);
            let between = |own| FlowKey {
                src: Endpoint::new([203, 0, 113, 1].into(), own),
                dst: Endpoint::new([203, 0, 113, 2].into(), wayport.get()),
                protocol: Protocol::UDP,
            };
            assert_eq!(Wayport::of_arriving(&between(port)), Some(wayport));
            assert_eq!(
                Wayport::of_arriving(&between(16_384).reversed()),
                Some(wayport)
            );
            ports.insert(wayport.get());
        }
        // By chance 22 868.
        assert!(ports.len() > 22_000, "{}", ports.len());
    }

    #[test]
    fn a_range_gives_each_session_a_port_of_its_lane_and_uses_all_odd_ones() {
        for range in [
            1_025..=1_536,
            2_000..=2_999,
            16_000..=17_999,
            65_024..=65_535,
        ] {
            let within = |port| {
                let wayport = Wayport::of(&context(port)).within(&range).unwrap();
                assert_eq!(wayport.lane(), Lane::of(&context(port)));
                wayport.get()
            };
            let used: BTreeSet<_> = (0..=u16::MAX).map(within).collect();
            assert!(range.filter(|it| it % 2 == 1).eq(used));
        }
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
