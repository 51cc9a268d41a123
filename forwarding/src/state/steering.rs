//! Maps packets to the shard that owns their session.
//!
//! Both directions must reach the same shard, with or without NAT. The shard is chosen by a
//! symmetric hash bucket ([`Lane`]) of the initiator's inside endpoint and the remote endpoint. For
//! a packet to a NAT address, the lock-free NAT directory supplies the inside endpoint. Between
//! waypoints, a port encodes the bucket. Other translated packets are found by the aliases of their session.
//!
//! From [`Steering::begin_resharding`] to [`Steering::settle`], a flow also has a previous shard,
//! which may still hold its session.

use core::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;

use ahash::RandomState;
use arc_swap::ArcSwap;
use nat::Directory;
use svr::waypoint::Lane;
use types::{Endpoint, FlowKey};

use super::aliases::Aliases;

/// Number of a session processor.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ShardIndex(pub usize);

/// Whether a packet's destination may be one of NAT's ports.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Arrival {
    /// Its keys are what the inside knows, as on every interface without source NAT.
    Inside,
    /// It came in where sessions are translated on their way out.
    Outside,
    /// It is a peer's, and its port says which sessions it is of.
    Waypoint(Lane),
    /// Its key is an alias of a session in this bucket.
    Aliased(Lane),
}

/// Maps flows to shards, identically on all workers.
pub struct Steering {
    hasher: RandomState,
    secret: u8,
    /// How many shards there are and, in the upper half, how many there were while sessions move; zero when none does.
    cut: AtomicU64,
    directory: ArcSwap<Directory>,
    pub(crate) aliases: Aliases,
}

impl Steering {
    /// A rule for `shards` processors.
    pub fn new(seed: u64, shards: usize, directory: Arc<Directory>) -> Self {
        let [secret, ..] = types::digest::mix(seed).to_be_bytes();
        Self {
            secret,
            hasher: RandomState::with_seeds(seed, 0x7461_6e64, 0x656d_2073, 0x6861_7264),
            cut: AtomicU64::new(shards.max(1) as u64),
            directory: ArcSwap::new(directory),
            aliases: Aliases::new(seed),
        }
    }

    /// From now on `directory` says who is behind a port.
    pub fn set_directory(&self, directory: Arc<Directory>) {
        self.directory.store(directory);
    }

    /// From now on there are `shards`, and sessions move to where they belong.
    pub fn begin_resharding(&self, shards: usize) {
        let (now, _) = self.cut();
        let shards = (shards.max(1) as u64).min(u64::from(u32::MAX));
        self.cut.store(now << 32 | shards, Ordering::Release);
    }

    /// All sessions are where they belong.
    pub fn settle(&self) {
        let (now, _) = self.cut();
        self.cut.store(now, Ordering::Release);
    }

    /// Whether sessions are on their way to where they belong.
    pub fn is_moving(&self) -> bool {
        self.cut().1 > 0
    }

    /// How many shards there are.
    pub fn shards(&self) -> usize {
        usize::try_from(self.cut().0).unwrap_or(1)
    }

    /// The number of shards, and the one before while sessions move, else zero.
    fn cut(&self) -> (u64, u64) {
        let cut = self.cut.load(Ordering::Acquire);
        (cut & u64::from(u32::MAX), cut >> 32)
    }

    /// The owner of the session with key `key`.
    pub fn shard(&self, key: &FlowKey, arrival: Arrival) -> ShardIndex {
        self.choose(self.cut().0, key, arrival)
    }

    /// Who may still have the session with key `key`, while sessions move.
    pub fn former(&self, key: &FlowKey, arrival: Arrival) -> Option<ShardIndex> {
        let (_, former) = self.cut();
        (former > 0).then(|| self.choose(former, key, arrival))
    }

    fn choose(&self, shards: u64, key: &FlowKey, arrival: Arrival) -> ShardIndex {
        if shards == 1 {
            return ShardIndex(0);
        }
        let lane = match arrival {
            Arrival::Inside => Lane::of(key),
            Arrival::Outside => Lane::between(key.src, self.inside_of(key).unwrap_or(key.dst)),
            Arrival::Waypoint(lane) | Arrival::Aliased(lane) => lane,
        };
        ShardIndex(lane.among(usize::try_from(shards).unwrap_or(1), self.secret))
    }

    /// The bucket of the session that has `key` as an alias. A single shard skips the lookup.
    pub(crate) fn aliased(&self, key: &FlowKey) -> Option<Lane> {
        (self.cut() != (1, 0))
            .then(|| self.aliases.get(key))?
            .map(|inside| Lane::of(&inside))
    }

    /// Whether the ports of `address` are allocated from port blocks.
    pub(crate) fn has_port_blocks(&self, address: std::net::IpAddr) -> bool {
        self.directory.load().is_external(address)
    }

    /// Who is behind the destination of `key`, an outside endpoint.
    pub fn inside_of(&self, key: &FlowKey) -> Option<Endpoint> {
        self.directory.load().inside_of_reply(key)
    }

    /// Whether any inside endpoint is mapped to the destination of `key`.
    pub fn is_mapped(&self, key: &FlowKey) -> bool {
        self.directory.load().is_mapped(key.protocol, key.dst)
    }

    /// The home of a datagram's fragments, which say nothing of ports.
    pub fn fragment_shard(&self, fragment: &session::FragmentKey) -> ShardIndex {
        let (shards, _) = self.cut();
        if shards == 1 {
            return ShardIndex(0);
        }
        reduce(self.hasher.hash_one(fragment), shards)
    }
}

/// Scales to the number of shards by the high bits.
fn reduce(hash: u64, shards: u64) -> ShardIndex {
    let scaled = (u128::from(hash) * u128::from(shards)) >> 64;
    ShardIndex(usize::try_from(scaled).unwrap_or(0))
}
