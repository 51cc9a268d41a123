//! Allocates waypoint ports. The initiator's port is even and the responder's odd, so sessions
//! opened simultaneously from both ends cannot collide.
//!
//! The responder's port is derived from the session key. Packets between waypoints thus fall into the same hash bucket
//! ([`HashBucket`]) as the original packets, and both routers steer them to one worker without a lookup.

use core::num::NonZeroU32;
use core::ops::RangeInclusive;
use std::net::{IpAddr, Ipv6Addr};

use types::digest::splitmix64;
use types::peering::{MIN_WAYPOINT_PORT_COUNT, PathId, WaypointPair};
use types::{Endpoint, FlowKey, NodeId};

const FIRST_INITIATOR_PORT: u16 = 16_384;
const FIRST_RESPONDER_PORT: u16 = 16_385;
const LAST_RESPONDER_PORT: u16 = 65_533;
const RESPONDER_PORT_COUNT: u16 = (LAST_RESPONDER_PORT - FIRST_RESPONDER_PORT) / 2 + 1;
const MIN_PORT_RANGE_START: u16 = 1_025;
const INITIATOR_PORTS_PER_NODE: u16 = RESPONDER_PORT_COUNT / 2;
const MAX_ALLOCATION_ATTEMPTS: u16 = 64;
/// This router's address in virtual waypoints. It is in the discard-only prefix of RFC 6666, which no host uses.
/// The peer's address is in the same /64, and ends with the ID of the path.
const VIRTUAL_OWN_ADDRESS: Ipv6Addr = Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, 0);

/// One of the 256 hash buckets by which sessions are assigned to shards. Any 512 consecutive ports contain an odd port
/// of each bucket.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct HashBucket(u16);

impl HashBucket {
    /// The bucket of the session between two endpoints, in either order. Every router computes the same value.
    #[inline]
    pub fn for_endpoints(one: Endpoint, other: Endpoint) -> Self {
        WaypointPort::for_endpoints(one, other).hash_bucket()
    }

    /// The bucket of the session whose forward flow key is `context`.
    #[inline]
    pub fn for_flow(context: &FlowKey) -> Self {
        WaypointPort::for_flow(context).hash_bucket()
    }

    /// The index of the shard that owns this bucket, out of `shards`. `secret` hides the mapping from attackers.
    #[inline]
    pub fn shard_index(self, shards: usize, secret: u8) -> usize {
        usize::from(self.0 ^ u16::from(secret)) * shards / usize::from(MIN_WAYPOINT_PORT_COUNT / 2)
    }
}

/// The responder's waypoint port of an SVR session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct WaypointPort(u16);

impl WaypointPort {
    /// Wraps `port`; `None` if it is not a valid responder port.
    #[inline]
    pub fn new(port: u16) -> Option<Self> {
        (port >= MIN_PORT_RANGE_START && !port.is_multiple_of(2)).then_some(Self(port))
    }

    /// The responder port of the session whose forward flow key is `context`, before any `port-range` is applied.
    #[inline]
    pub fn for_flow(context: &FlowKey) -> Self {
        Self::for_endpoints(context.src, context.dst)
    }

    /// The responder port of an arriving packet with `key`, if the packet could be one between waypoints. Only the
    /// initiator's port may have been translated.
    #[inline]
    pub fn of_arriving_packet(key: &FlowKey) -> Option<Self> {
        let as_initiator =
            || Self::new(key.src.port).filter(|_| key.dst.port >= FIRST_INITIATOR_PORT);
        let port = Self::new(key.dst.port).or_else(as_initiator);
        port.filter(|_| !key.protocol.is_icmp())
    }

    /// Returns this port if it is in `ports`, or else a port of the same hash bucket in that range, if any.
    pub fn fit_into_range(self, ports: &RangeInclusive<u16>) -> Option<Self> {
        if ports.contains(&self.0) {
            return Some(self);
        }
        let ahead = self.0.wrapping_sub(*ports.start()) % MIN_WAYPOINT_PORT_COUNT;
        let first = ports.start().checked_add(ahead)?;
        let count = ports.end().checked_sub(first)? / MIN_WAYPOINT_PORT_COUNT + 1;
        Self::new(first + self.0 / MIN_WAYPOINT_PORT_COUNT % count * MIN_WAYPOINT_PORT_COUNT)
    }

    /// The hash bucket of the sessions that use this port.
    #[inline]
    pub const fn hash_bucket(self) -> HashBucket {
        HashBucket(self.0 % MIN_WAYPOINT_PORT_COUNT / 2)
    }

    /// The waypoint port as a number.
    pub const fn get(self) -> u16 {
        self.0
    }

    #[inline]
    fn for_endpoints(one: Endpoint, other: Endpoint) -> Self {
        let sum = hash_endpoint(one).wrapping_add(hash_endpoint(other));
        let scaled = (u128::from(sum) * u128::from(RESPONDER_PORT_COUNT)) >> 64;
        Self(FIRST_RESPONDER_PORT + 2 * u16::try_from(scaled).unwrap_or_default())
    }
}

/// The ID of the path between two waypoint addresses, each as seen by the other router, in either order.
pub fn path_id(ends: [IpAddr; 2]) -> PathId {
    let [one, other] = ends.map(|ip| hash_endpoint(Endpoint::new(ip, 0)));
    let [a, b, c, d, ..] = one.wrapping_add(other).to_be_bytes();
    PathId(NonZeroU32::MIN | u32::from_be_bytes([a, b, c, d]))
}

/// The virtual waypoints of a session that is multiplexed in the UDP flow of the path with `stable_path_id`. They are
/// never sent in an IP header, and each router has its own addresses for them.
pub fn virtual_waypoints(stable_path_id: u64, own_port: u16, peer_port: u16) -> WaypointPair {
    let peer = Ipv6Addr::from_bits(VIRTUAL_OWN_ADDRESS.to_bits() | u128::from(stable_path_id));
    WaypointPair {
        own: Endpoint::new(VIRTUAL_OWN_ADDRESS.into(), own_port),
        peer: Endpoint::new(peer.into(), peer_port),
    }
}

/// Whether `address` is either address of [`virtual_waypoints`].
#[inline]
pub fn is_virtual(address: IpAddr) -> bool {
    address == VIRTUAL_OWN_ADDRESS || multiplexed_path_id(address).is_some()
}

/// The stable path ID in the peer's address of [`virtual_waypoints`]; `None` for any other address.
#[inline]
pub fn multiplexed_path_id(peer: IpAddr) -> Option<u64> {
    let IpAddr::V6(peer) = peer else { return None };
    let id = u64::try_from(peer.to_bits() ^ VIRTUAL_OWN_ADDRESS.to_bits());
    id.ok().filter(|it| *it != 0)
}

/// Allocates the initiator ports of one session processor round-robin. A port is reused after about 12,000 others, and
/// receives late packets of its former session only if the responder port is equal too.
#[derive(Clone, Debug)]
pub struct InitiatorPortAllocator {
    first: u16,
    cursor: u16,
}

impl InitiatorPortAllocator {
    /// Creates the allocator of `node`. Nodes with even and odd IDs use disjoint ports.
    pub fn new(node: NodeId, seed: u64) -> Self {
        Self {
            first: FIRST_INITIATOR_PORT + 2 * u16::from(node.0 % 2),
            cursor: u16::try_from(seed % u64::from(INITIATOR_PORTS_PER_NODE)).unwrap_or_default(),
        }
    }

    /// Returns the next port for which `is_free` holds. The attempts are limited, so that deliberately filling a hash
    /// bucket does not make allocation expensive.
    pub fn allocate(&mut self, mut is_free: impl FnMut(u16) -> bool) -> Option<u16> {
        (0..MAX_ALLOCATION_ATTEMPTS).find_map(|_| {
            self.cursor = (self.cursor + 1) % INITIATOR_PORTS_PER_NODE;
            Some(self.first + 4 * self.cursor).filter(|port| is_free(*port))
        })
    }
}

#[inline]
fn hash_endpoint(endpoint: Endpoint) -> u64 {
    let port = u64::from(endpoint.port);
    match endpoint.ip {
        IpAddr::V4(ip) => splitmix64(u64::from(ip.to_bits()) << 16 | port),
        IpAddr::V6(ip) => {
            let octets = ip.octets();
            let (halves, _) = octets.as_chunks();
            let halves = halves.iter().map(|half| u64::from_be_bytes(*half));
            halves.fold(splitmix64(port), |sum, half| splitmix64(sum ^ half))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use types::Protocol;

    use super::*;

    fn flow_from_port(port: u16) -> FlowKey {
        FlowKey {
            src: Endpoint::new([192, 0, 2, 10].into(), port),
            dst: Endpoint::new([198, 51, 100, 53].into(), 53),
            protocol: Protocol::UDP,
        }
    }

    #[test]
    fn all_four_flow_keys_map_to_one_waypoint_port_even_behind_nat() {
        let mut ports = BTreeSet::new();
        for port in 0..=u16::MAX {
            let waypoint_port = WaypointPort::for_flow(&flow_from_port(port));
            assert_eq!(
                WaypointPort::for_flow(&flow_from_port(port).reversed()),
                waypoint_port
            );
            let between = |own| FlowKey {
                src: Endpoint::new([203, 0, 113, 1].into(), own),
                dst: Endpoint::new([203, 0, 113, 2].into(), waypoint_port.get()),
                protocol: Protocol::UDP,
            };
            assert_eq!(
                WaypointPort::of_arriving_packet(&between(port)),
                Some(waypoint_port)
            );
            assert_eq!(
                WaypointPort::of_arriving_packet(&between(16_384).reversed()),
                Some(waypoint_port)
            );
            ports.insert(waypoint_port.get());
        }
        // A uniform hash would give about 22,868 distinct ports.
        assert!(ports.len() > 22_000, "{}", ports.len());
    }

    #[test]
    fn port_range_preserves_the_hash_bucket_and_uses_all_odd_ports() {
        for range in [
            1_025..=1_536,
            2_000..=2_999,
            16_000..=17_999,
            65_024..=65_535,
        ] {
            let within = |port| {
                let waypoint_port = WaypointPort::for_flow(&flow_from_port(port))
                    .fit_into_range(&range)
                    .unwrap();
                assert_eq!(
                    waypoint_port.hash_bucket(),
                    HashBucket::for_flow(&flow_from_port(port))
                );
                waypoint_port.get()
            };
            let used: BTreeSet<_> = (0..=u16::MAX).map(within).collect();
            assert!(range.filter(|it| it % 2 == 1).eq(used));
        }
    }

    #[test]
    fn nodes_allocate_disjoint_ports_and_use_all_before_reusing_one() {
        let all = |node| {
            let mut ports = InitiatorPortAllocator::new(NodeId(node), 77);
            let taken = (0..INITIATOR_PORTS_PER_NODE).filter_map(|_| ports.allocate(|_| true));
            taken.collect::<BTreeSet<_>>()
        };
        let (one, other) = (all(1), all(2));
        assert_eq!((one.len(), other.len()), (12_287, 12_287));
        assert!(one.is_disjoint(&other));
        let is_ours = |port: &u16| port.is_multiple_of(2) && (16_384..65_533).contains(port);
        assert!(one.union(&other).all(is_ours));
        assert_eq!(
            InitiatorPortAllocator::new(NodeId(1), 0).allocate(|_| false),
            None
        );
    }
}
