//! Route attributes and next hops. The million routes of a full table share a few dozen paths.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::digest::mix;
use types::{FlowKey, Giid, Hop};

/// The target, origin and age of a route.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(from = "Written", into = "Written")]
pub struct Path {
    /// Of all but the time; first, because it tells most paths apart.
    fingerprint: u64,
    origin: Origin,
    distance: u8,
    target: Target,
    since_unix_s: u32,
}

/// A path without what is derived from it.
#[derive(Deserialize, Serialize)]
struct Written(Origin, u8, Target, u32);

/// What happens to packets of a route.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Target {
    /// They leave by one of these, all packets of a session by the same.
    Hops(Vec<NextHop>),
    /// They are dropped on purpose.
    Blackhole,
}

/// A next hop of a route.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct NextHop {
    /// Egress network-interface.
    pub interface: Giid,
    /// The neighbour that gets the packets; `None` when the destination itself is on link.
    pub gateway: Option<IpAddr>,
    /// Its share of the sessions, beside the weights of the others; from 1.
    pub weight: u16,
}

/// Who put a route into the FIB. The order breaks ties between equal distances.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Origin {
    /// A subnet of one of our interfaces.
    Connected,
    /// Typed by hand.
    Static,
    /// BGP, internal or external.
    Bgp,
    /// OSPF of either version.
    Ospf,
    /// IS-IS.
    Isis,
    /// RIP of either family.
    Rip,
    /// Any other protocol, or one that the routing stack does not name.
    Other,
}

impl Origin {
    /// All of them, in their order.
    pub const ALL: [Self; 7] = [
        Self::Connected,
        Self::Static,
        Self::Bgp,
        Self::Ospf,
        Self::Isis,
        Self::Rip,
        Self::Other,
    ];

    /// The name operators read.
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
    /// One way out.
    pub fn hop(interface: Giid, gateway: Option<IpAddr>) -> Self {
        Self::Hops(vec![NextHop {
            interface,
            gateway,
            weight: 1,
        }])
    }

    /// The ways out; none of a blackhole.
    pub fn hops(&self) -> &[NextHop] {
        match self {
            Self::Hops(hops) => hops,
            Self::Blackhole => &[],
        }
    }
}

impl Path {
    /// A path of unknown age. The order of its next hops does not count.
    pub fn new(origin: Origin, distance: u8, mut target: Target) -> Self {
        if let Target::Hops(hops) = &mut target {
            hops.sort_unstable();
            hops.dedup_by_key(|hop| (hop.interface, hop.gateway));
        }
        let mut fingerprint = mix((origin as u64) << 8 | u64::from(distance));
        for hop in target.hops() {
            fingerprint = then(then(fingerprint, hop.identity()), u64::from(hop.weight));
        }
        Self {
            fingerprint,
            origin,
            distance,
            target,
            since_unix_s: 0,
        }
    }

    /// The same, learnt in this second of Unix time.
    #[must_use]
    pub const fn learnt_at(mut self, unix_s: u32) -> Self {
        self.since_unix_s = unix_s;
        self
    }

    /// Who says so.
    pub const fn origin(&self) -> Origin {
        self.origin
    }

    /// Administrative distance; of several paths to one prefix the lowest counts.
    pub const fn distance(&self) -> u8 {
        self.distance
    }

    /// What happens to packets.
    pub const fn target(&self) -> &Target {
        &self.target
    }

    /// The second of Unix time in which it was learnt; `None` of what the configuration says.
    pub fn since_unix_s(&self) -> Option<u32> {
        Some(self.since_unix_s).filter(|since| *since != 0)
    }

    /// Whether both say the same, since whenever.
    pub fn says_the_same(&self, other: &Self) -> bool {
        self.rank() == other.rank()
    }

    /// Of two paths to one prefix the lower one is the better one; none depends on the order in which they came.
    pub(crate) const fn rank(&self) -> (u8, Origin, &Target) {
        (self.distance, self.origin, &self.target)
    }

    pub(crate) const fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// The way of the session `key` to `destination`, among the next hops that `suit`; `None` if there is none.
    ///
    /// Each next hop draws a lot for the session, and the best lot wins (rendezvous hashing, RFC 2991 §4). So both nodes choose
    /// alike, and when a next hop comes or goes no session moves between the others.
    pub fn hop(
        &self,
        destination: IpAddr,
        key: &FlowKey,
        suit: impl Fn(Giid) -> bool,
    ) -> Option<Hop> {
        self.hop_where(destination, key, |hop| suit(hop.interface))
    }

    /// [`Path::hop`] with a condition on the neighbour as well as the interface.
    pub fn hop_where(
        &self,
        destination: IpAddr,
        key: &FlowKey,
        suit: impl Fn(Hop) -> bool,
    ) -> Option<Hop> {
        let resolved = |hop: &NextHop| Hop {
            interface: hop.interface,
            neighbor: hop.gateway.unwrap_or(destination),
        };
        let hops = self.target.hops();
        let mut suitable = hops.iter().filter(|hop| suit(resolved(hop)));
        let chosen = if hops.len() == 1 {
            suitable.next()
        } else {
            let ports = u64::from(key.src.port) << 16 | u64::from(key.dst.port);
            let session = mix(mix(hash(key.src.ip) ^ ports) ^ hash(key.dst.ip));
            let lots = suitable.map(|hop| (hop.lot(session), hop));
            let best = lots.min_by(|(one, _), (other, _)| one.total_cmp(other));
            best.map(|(_, hop)| hop)
        };
        chosen.map(resolved)
    }
}

impl NextHop {
    fn identity(&self) -> u64 {
        mix(self.gateway.map_or(0, hash) ^ u64::from(self.interface.0))
    }

    /// Exponentially distributed with the weight as its rate: the least of such lots is each one's in proportion to it.
    fn lot(&self, session: u64) -> f64 {
        let [a, b, c, d, ..] = mix(session ^ self.identity()).to_be_bytes();
        let uniform = (f64::from(u32::from_be_bytes([a, b, c, d])) + 0.5) / 2_f64.powi(32);
        -uniform.ln() / f64::from(self.weight)
    }
}

impl From<Written> for Path {
    fn from(Written(origin, distance, target, since): Written) -> Self {
        Self::new(origin, distance, target).learnt_at(since)
    }
}

impl From<Path> for Written {
    fn from(path: Path) -> Self {
        Self(path.origin, path.distance, path.target, path.since_unix_s)
    }
}

/// Two nodes must agree on these numbers, so there is no random seed and no standard hasher.
pub(crate) fn hash(address: IpAddr) -> u64 {
    match address {
        IpAddr::V4(ip) => mix(u64::from(ip.to_bits())),
        IpAddr::V6(ip) => {
            let octets = ip.octets();
            let (halves, _) = octets.as_chunks();
            let halves = halves.iter().map(|half| u64::from_be_bytes(*half));
            halves.fold(6, |sum, half| mix(sum ^ half))
        }
    }
}

/// Adds `next` to what `sum` is of. The two do not commute: else a distance and an interface that change places, or that
/// are equal, would leave the same number.
pub(crate) const fn then(sum: u64, next: u64) -> u64 {
    mix(sum.rotate_left(23).wrapping_mul(0xd6e8_feb8_6659_fd93) ^ next)
}
