//! The mutable state that one shard owns.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;

use ahash::RandomState;
use session::table::{MigratingSession, SessionTable};
use session::{FragmentLimits, FragmentTracker, SessionIdGenerator};
use types::{Epoch, Instant, PerGroup, Rate, SessionRecord, TokenBucket};

use crate::model::plan::Plan;
use crate::state::env::BatchEnv;
use crate::state::first_packets::FirstPacketQueue;
use crate::state::fragments::HeldFragments;
use crate::state::migration::Migration;
use crate::state::outbox::{Outbox, QueuedFrame};
use crate::state::replication::Replication;
use crate::state::revalidation::Revalidation;
use crate::state::shared::Shared;
use crate::state::steering::ShardIndex;
use crate::state::svr::SvrState;
use crate::state::unresolved::{ResolutionQueue, UnresolvedFrame};
use crate::stats::orphans::RecentConnections;
use crate::stats::sessions::Setup;

/// The rate limit for a shard's ICMP errors: 1,000 per second, as on many routers, with a burst of 100.
const ICMP_RATE: Rate = Rate::per_second(1_000, 100);

/// How many fragmented datagrams a shard tracks, and for how long (RFC 4963: longer than any real reassembly takes).
const FRAGMENT_LIMITS: FragmentLimits = FragmentLimits {
    datagrams: 4096,
    lifetime: Duration::from_secs(2),
};

/// The progress of the table scan that exports a session record for each session after a takeover.
pub(crate) struct TakeoverScan {
    /// The time of the takeover.
    pub(crate) unix_ms: u64,
    pub(crate) due: Instant,
    /// The next slot of the table.
    pub(crate) next: u32,
}

/// The mutable state that one shard owns exclusively.
pub(crate) struct ShardState {
    pub(crate) table: SessionTable,
    /// The shard count when `table` was created.
    pub(crate) shards: usize,
    pub(crate) revalidation: Revalidation,
    pub(crate) takeover_scans: PerGroup<Option<TakeoverScan>>,
    /// When a new configuration generation last reset the fast path's last-seen times.
    pub(crate) usage_reset_at: Instant,
    pub(crate) migration: Migration,
    pub(crate) fragments: FragmentTracker,
    pub(crate) held_fragments: HeldFragments,
    pub(crate) pending: ResolutionQueue,
    pub(crate) first_packets: FirstPacketQueue,
    /// The session setups of this iteration, which are still to be timed.
    pub(crate) setups: Vec<Setup>,
    /// Whether the shard is overloaded, so that first packets are queued.
    pub(crate) is_overloaded: bool,
    pub(crate) ids: SessionIdGenerator,
    pub(crate) orphans: RecentConnections,
    /// TCP connections that this shard ended because their uplink failed.
    pub(crate) aborted: RecentConnections,
    icmp_limiter: TokenBucket,
    pub(crate) svr: SvrState,
    /// The buffer in which locally generated frames are built.
    pub(crate) scratch: Vec<u8>,
    /// Frames to be run through the pipeline after the current one.
    pub(crate) follow_ups: VecDeque<QueuedFrame>,
    /// The latest epoch of each group in which this shard has sent a packet.
    pub(crate) first_sent: PerGroup<Option<Epoch>>,
    pub(crate) replication: Replication,
    /// NAT addresses that need more port blocks and have not been reported yet.
    pub(crate) low_blocks: Vec<IpAddr>,
    /// When neighbour resolution may next be requested again for queued frames.
    pub(crate) resolution_retry_at: Instant,
    /// When the regular tick that follows a change of role or plan ends.
    pub(crate) settled_at: Instant,
    /// A reusable buffer of ended sessions whose NAT mappings are still to be released.
    pub(crate) ended: Vec<SessionRecord>,
}

impl ShardState {
    /// Takes a token for an ICMP error or a similar reply (RFC 1812 §4.3.2.8, RFC 4443 §2.4 (f)).
    pub(crate) fn may_send_error(&mut self, now: Instant) -> bool {
        self.icmp_limiter.take(ICMP_RATE, now)
    }

    pub(crate) fn new(index: ShardIndex, shared: &Shared, plan: &Plan) -> Self {
        let shards = shared.steering.shards();
        let salt = plan.seed ^ (index.0 as u64).rotate_left(32);
        let hasher = |number| RandomState::with_seeds(salt, number, plan.seed, number ^ 0x5eed);
        Self {
            table: SessionTable::new(shard_limit(plan.limits.max_sessions, shards), hasher(1)),
            shards,
            revalidation: Revalidation::default(),
            takeover_scans: PerGroup::default(),
            usage_reset_at: Instant::START,
            migration: Migration::default(),
            fragments: FragmentTracker::new(FRAGMENT_LIMITS, hasher(2)),
            held_fragments: HeldFragments::default(),
            pending: ResolutionQueue::default(),
            first_packets: FirstPacketQueue::default(),
            setups: Vec::new(),
            is_overloaded: false,
            ids: SessionIdGenerator::new(plan.node, shared.next_shard_number(), plan.seed),
            orphans: RecentConnections::new(hasher(3)),
            aborted: RecentConnections::new(hasher(4)),
            icmp_limiter: TokenBucket::default(),
            svr: SvrState::new(plan.node, salt),
            scratch: Vec::with_capacity(2048),
            follow_ups: VecDeque::new(),
            first_sent: PerGroup::default(),
            replication: Replication::default(),
            low_blocks: Vec::new(),
            resolution_retry_at: Instant::START,
            settled_at: Instant::START,
            ended: Vec::new(),
        }
    }

    /// Sends migrating sessions to their `owner`, which may be this shard. Returns them if its queue is full.
    pub(crate) fn send_sessions(
        &mut self,
        owner: ShardIndex,
        sessions: Vec<MigratingSession>,
        env: &BatchEnv,
        out: &mut impl Outbox,
    ) -> Result<(), Vec<MigratingSession>> {
        if owner == env.index {
            self.accept_migrated(sessions, env, out);
            return Ok(());
        }
        out.hand_sessions(owner, sessions)
    }

    pub(crate) fn accept_migrated(
        &mut self,
        sessions: Vec<MigratingSession>,
        env: &BatchEnv,
        out: &mut impl Outbox,
    ) {
        for session in sessions {
            self.table
                .insert_migrated(session, env.now, &mut self.ended);
        }
        self.evict_offloaded(out);
        env.shared.release(&mut self.ended, env.now);
    }

    /// Queues a frame to be run through the pipeline after the current one.
    pub(crate) fn queue_follow_up(&mut self, held: UnresolvedFrame, now: Instant) {
        self.follow_ups.push_back(QueuedFrame {
            ingress: held.ingress,
            frame: held.frame,
            offload: held.offload,
            stage: held.stage,
            queued_at: now,
        });
    }
}

/// A shard's share of a node-wide limit: an eighth more than an equal share, because hashing is never perfectly even.
pub(crate) fn shard_limit(max_sessions: usize, workers: usize) -> usize {
    match workers {
        0 | 1 => max_sessions,
        workers => max_sessions / workers + max_sessions / workers / 8 + 1,
    }
}
