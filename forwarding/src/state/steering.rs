//! Maps packets to the shard that owns their session.
//!
//! Both directions must reach the same shard, with or without NAT. The shard is chosen by a
//! symmetric hash bucket ([`HashBucket`]) of the initiator's inside endpoint and the remote endpoint. For
//! a packet to a NAT address, the lock-free NAT directory supplies the inside endpoint. Between
//! waypoints, a port encodes the bucket. Other translated packets are found by the aliases of their session.
//!
//! From [`Steering::start_resharding`] to [`Steering::finish_resharding`], a flow also has a previous shard,
//! which may still hold its session.

use core::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;

use ahash::RandomState;
use arc_swap::ArcSwap;
use nat::{OutsideToInsideMap, PortBlock};
use svr::waypoint::HashBucket;
use types::{Endpoint, FlowKey};

use super::aliases::FlowKeyAliases;

/// The index of a shard and of its session processor.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ShardIndex(pub usize);

/// How a packet's flow key is mapped to its shard, which depends on where the packet arrived.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SteeringMode {
    /// The key has inside addresses, as on every interface without source NAT.
    Inside,
    /// The packet arrived on a source NAT interface, so its destination may be a NAT mapping.
    Outside,
    /// The packet is from an SVR peer, and its waypoint port encodes this hash bucket.
    Waypoint(HashBucket),
    /// The key belongs to a translated session, which the alias table places in this hash bucket.
    Aliased(HashBucket),
}

/// Maps flows to shards, identically on all workers.
pub struct Steering {
    hasher: RandomState,
    bucket_salt: u8,
    /// The shard count in the low 32 bits. The high 32 bits hold the previous count during a migration, and are
    /// otherwise zero.
    current_and_old_shard_counts: AtomicU64,
    nat_directory: ArcSwap<OutsideToInsideMap>,
    pub(crate) flow_key_aliases: FlowKeyAliases,
}

impl Steering {
    /// Creates a flow-to-shard mapping for `shards` shards.
    pub fn new(seed: u64, shards: usize, directory: Arc<OutsideToInsideMap>) -> Self {
        let [bucket_salt, ..] = types::digest::splitmix64(seed).to_be_bytes();
        Self {
            bucket_salt,
            hasher: RandomState::with_seeds(seed, 0x7461_6e64, 0x656d_2073, 0x6861_7264),
            current_and_old_shard_counts: AtomicU64::new(shards.max(1) as u64),
            nat_directory: ArcSwap::new(directory),
            flow_key_aliases: FlowKeyAliases::new(seed),
        }
    }

    /// Replaces the NAT directory, which maps outside endpoints to inside ones.
    pub fn set_nat_directory(&self, directory: Arc<OutsideToInsideMap>) {
        self.nat_directory.store(directory);
    }

    /// Sets the shard count to `shards`, and marks sessions as migrating.
    pub fn start_resharding(&self, shards: usize) {
        let (now, _) = self.current_and_old_shard_counts();
        let shards = (shards.max(1) as u64).min(u64::from(u32::MAX));
        self.current_and_old_shard_counts
            .store(now << 32 | shards, Ordering::Release);
    }

    /// Marks the migration of sessions between shards as complete.
    pub fn finish_resharding(&self) {
        let (now, _) = self.current_and_old_shard_counts();
        self.current_and_old_shard_counts
            .store(now, Ordering::Release);
    }

    /// Whether sessions are migrating between shards.
    pub fn is_migrating(&self) -> bool {
        self.current_and_old_shard_counts().1 > 0
    }

    /// The number of shards.
    pub fn shard_count(&self) -> usize {
        usize::try_from(self.current_and_old_shard_counts().0).unwrap_or(1)
    }

    /// The current shard count, and the previous one during a migration (otherwise zero).
    fn current_and_old_shard_counts(&self) -> (u64, u64) {
        let shard_counts = self.current_and_old_shard_counts.load(Ordering::Acquire);
        (shard_counts & u64::from(u32::MAX), shard_counts >> 32)
    }

    /// The shard that owns the flow `key`.
    pub fn owner_shard(&self, key: &FlowKey, mode: SteeringMode) -> ShardIndex {
        self.select_shard(self.current_and_old_shard_counts().0, key, mode)
    }

    /// During a migration, the flow's previous shard, which may still have its session.
    pub fn previous_shard(&self, key: &FlowKey, mode: SteeringMode) -> Option<ShardIndex> {
        let (_, former) = self.current_and_old_shard_counts();
        (former > 0).then(|| self.select_shard(former, key, mode))
    }

    fn select_shard(&self, shards: u64, key: &FlowKey, mode: SteeringMode) -> ShardIndex {
        if shards == 1 {
            return ShardIndex(0);
        }
        let bucket = match mode {
            SteeringMode::Inside => HashBucket::for_flow(key),
            SteeringMode::Outside => {
                HashBucket::for_endpoints(key.src, self.inside_endpoint_of(key).unwrap_or(key.dst))
            }
            SteeringMode::Waypoint(bucket) | SteeringMode::Aliased(bucket) => bucket,
        };
        ShardIndex(bucket.shard_index(usize::try_from(shards).unwrap_or(1), self.bucket_salt))
    }

    /// The hash bucket of the translated session whose on-the-wire key is `key`. `None` if there is none, or only one
    /// shard.
    pub(crate) fn bucket_of_translated_flow(&self, key: &FlowKey) -> Option<HashBucket> {
        (self.current_and_old_shard_counts() != (1, 0))
            .then(|| self.flow_key_aliases.get(key))?
            .map(|inside| HashBucket::for_flow(&inside))
    }

    pub(crate) fn has_nat_port_blocks(&self, address: std::net::IpAddr) -> bool {
        self.nat_directory.load().is_external_address(address)
    }

    /// The inside endpoint that NAT maps to the destination of the reply `key`.
    pub fn inside_endpoint_of(&self, key: &FlowKey) -> Option<Endpoint> {
        self.nat_directory.load().inside_endpoint_of_reply(key)
    }

    /// Whether any inside endpoint is mapped to the destination of `key`, for hairpinning. A well-known port always
    /// addresses the router itself.
    pub fn is_destination_nat_mapped(&self, key: &FlowKey) -> bool {
        PortBlock::block_and_offset_of(key.dst.port).is_some()
            && self.nat_directory.load().is_mapped(key.protocol, key.dst)
    }

    /// The shard that tracks a fragmented datagram. It is chosen without ports, which only the first fragment has.
    pub fn fragment_shard(&self, fragment: &session::FragmentKey) -> ShardIndex {
        let (shards, _) = self.current_and_old_shard_counts();
        if shards == 1 {
            return ShardIndex(0);
        }
        hash_to_shard(self.hasher.hash_one(fragment), shards)
    }
}

/// Maps a hash to a shard index by its high bits.
fn hash_to_shard(hash: u64, shards: u64) -> ShardIndex {
    let scaled = (u128::from(hash) * u128::from(shards)) >> 64;
    ShardIndex(usize::try_from(scaled).unwrap_or(0))
}
