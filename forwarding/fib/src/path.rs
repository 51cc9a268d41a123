//! Route attributes and next hops. The million routes of a full table share a few dozen paths.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::digest::splitmix64;
use types::{FlowKey, Giid, Hop};

/// The target, origin and age of a route.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(from = "SerializedPath", into = "SerializedPath")]
pub struct Path {
    /// A hash of all fields except `since_unix_s`. It is the first field, so that a comparison of unequal paths usually
    /// needs no other field.
    fingerprint: u64,
    origin: Origin,
    distance: u8,
    target: Target,
    since_unix_s: u32,
}

/// The serialized form of a path, without the fingerprint.
#[derive(Deserialize, Serialize)]
struct SerializedPath(Origin, u8, Target, u32);

/// The forwarding action of a route.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Target {
    /// Forward to one of these next hops, the same for all packets of a session.
    Hops(Vec<NextHop>),
    /// Discard the packets.
    Blackhole,
}

/// A next hop of a route.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct NextHop {
    /// The egress interface.
    pub interface: Giid,
    /// The gateway's address; `None` if the destination is on link.
    pub gateway: Option<IpAddr>,
    /// The relative weight for multipath load sharing; at least 1.
    pub weight: u16,
}

/// The source protocol of a route. The order breaks ties between equal distances.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Origin {
    /// A subnet of one of the router's interfaces.
    Connected,
    /// A configured static route.
    Static,
    /// BGP, internal or external.
    Bgp,
    /// OSPF of either version.
    Ospf,
    /// IS-IS.
    Isis,
    /// RIP or its IPv6 variant.
    Rip,
    /// A route from any other or an unknown protocol.
    Other,
}

impl Origin {
    /// All origins, in order of preference.
    pub const ALL: [Self; 7] = [
        Self::Connected,
        Self::Static,
        Self::Bgp,
        Self::Ospf,
        Self::Isis,
        Self::Rip,
        Self::Other,
    ];

    /// The protocol's name, as shown to operators.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Connected => "connected",
            Self::Static => "static",
            Self::Bgp => "bgp",
            Self::Ospf => "ospf",
            Self::Isis => "isis",
            Self::Rip => "rip",
            Self::Other => "other",
        }
    }
}

impl Target {
    /// A target with a single next hop.
    pub fn single_hop(interface: Giid, gateway: Option<IpAddr>) -> Self {
        Self::Hops(vec![NextHop {
            interface,
            gateway,
            weight: 1,
        }])
    }

    /// The next hops; empty for a blackhole.
    pub fn hops(&self) -> &[NextHop] {
        match self {
            Self::Hops(hops) => hops,
            Self::Blackhole => &[],
        }
    }
}

impl Path {
    /// Creates a path of unknown age. Next hops are sorted and deduplicated, so their order is irrelevant.
    pub fn new(origin: Origin, distance: u8, mut target: Target) -> Self {
        if let Target::Hops(hops) = &mut target {
            hops.sort_unstable();
            hops.dedup_by_key(|hop| (hop.interface, hop.gateway));
        }
        let mut fingerprint = splitmix64((origin as u64) << 8 | u64::from(distance));
        for hop in target.hops() {
            fingerprint = hash_combine(fingerprint, hop.stable_hash());
            fingerprint = hash_combine(fingerprint, u64::from(hop.weight));
        }
        Self {
            fingerprint,
            origin,
            distance,
            target,
            since_unix_s: 0,
        }
    }

    /// Sets the time at which the path was learned, in seconds of Unix time.
    #[must_use]
    pub const fn with_learned_time(mut self, unix_s: u32) -> Self {
        self.since_unix_s = unix_s;
        self
    }

    /// The protocol that provided the route.
    pub const fn origin(&self) -> Origin {
        self.origin
    }

    /// The administrative distance. Among paths to one prefix, the lowest wins.
    pub const fn distance(&self) -> u8 {
        self.distance
    }

    /// The forwarding action.
    pub const fn target(&self) -> &Target {
        &self.target
    }

    /// When the path was learned, in seconds of Unix time; `None` for a configured route.
    pub fn learned_at_unix_s(&self) -> Option<u32> {
        Some(self.since_unix_s).filter(|since| *since != 0)
    }

    /// Whether both paths are equal, ignoring when they were learned.
    pub fn eq_ignoring_age(&self, other: &Self) -> bool {
        self.preference_key() == other.preference_key()
    }

    /// The sort key among paths to one prefix: lower is better. It is independent of arrival order.
    pub(crate) const fn preference_key(&self) -> (u8, Origin, &Target) {
        (self.distance, self.origin, &self.target)
    }

    pub(crate) const fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Selects the next hop of the flow `key` towards `destination`, among those whose interface `is_allowed` accepts.
    ///
    /// Each next hop gets a pseudo-random score for the flow, and the lowest wins (rendezvous hashing, RFC 2991 §4).
    /// Both nodes therefore choose alike, and adding or removing a next hop moves no flow between the others.
    pub fn select_hop_on_allowed_interface(
        &self,
        destination: IpAddr,
        key: &FlowKey,
        is_allowed: impl Fn(Giid) -> bool,
    ) -> Option<Hop> {
        self.select_hop_among_allowed(destination, key, |hop| is_allowed(hop.interface))
    }

    /// Selects the next hop of the flow `key` towards `destination` by rendezvous hashing, among the next hops that
    /// `is_allowed` accepts.
    pub fn select_hop_among_allowed(
        &self,
        destination: IpAddr,
        key: &FlowKey,
        is_allowed: impl Fn(Hop) -> bool,
    ) -> Option<Hop> {
        let resolved = |hop: &NextHop| Hop {
            interface: hop.interface,
            neighbor: hop.gateway.unwrap_or(destination),
        };
        let hops = self.target.hops();
        let mut suitable = hops.iter().filter(|hop| is_allowed(resolved(hop)));
        let chosen = if hops.len() == 1 {
            suitable.next()
        } else {
            let ports = u64::from(key.src.port) << 16 | u64::from(key.dst.port);
            let session =
                splitmix64(splitmix64(hash_address(key.src.ip) ^ ports) ^ hash_address(key.dst.ip));
            let scores = suitable.map(|hop| (hop.rendezvous_score(session), hop));
            let best = scores.min_by(|(one, _), (other, _)| one.total_cmp(other));
            best.map(|(_, hop)| hop)
        };
        chosen.map(resolved)
    }
}

impl NextHop {
    fn stable_hash(&self) -> u64 {
        splitmix64(self.gateway.map_or(0, hash_address) ^ u64::from(self.interface.0))
    }

    /// The rendezvous score for a flow hash. It is exponentially distributed with the weight as its rate, so a next hop
    /// has the lowest score with a probability proportional to its weight.
    fn rendezvous_score(&self, session: u64) -> f64 {
        let [a, b, c, d, ..] = splitmix64(session ^ self.stable_hash()).to_be_bytes();
        let uniform = (f64::from(u32::from_be_bytes([a, b, c, d])) + 0.5) / 2_f64.powi(32);
        -uniform.ln() / f64::from(self.weight)
    }
}

impl From<SerializedPath> for Path {
    fn from(SerializedPath(origin, distance, target, since): SerializedPath) -> Self {
        Self::new(origin, distance, target).with_learned_time(since)
    }
}

impl From<Path> for SerializedPath {
    fn from(path: Path) -> Self {
        Self(path.origin, path.distance, path.target, path.since_unix_s)
    }
}

/// Hashes an address. Both nodes must get the same value, so this uses neither a random seed nor the standard hasher.
pub(crate) fn hash_address(address: IpAddr) -> u64 {
    match address {
        IpAddr::V4(ip) => splitmix64(u64::from(ip.to_bits())),
        IpAddr::V6(ip) => {
            let octets = ip.octets();
            let (halves, _) = octets.as_chunks();
            let halves = halves.iter().map(|half| u64::from_be_bytes(*half));
            halves.fold(6, |sum, half| splitmix64(sum ^ half))
        }
    }
}

/// Combines `next` into the hash `sum`. It is not commutative, so that swapped or equal inputs do not collide.
pub(crate) const fn hash_combine(sum: u64, next: u64) -> u64 {
    splitmix64(sum.rotate_left(23).wrapping_mul(0xd6e8_feb8_6659_fd93) ^ next)
}
