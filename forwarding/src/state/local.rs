//! The mutable state that one shard owns.

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::time::Duration;

use ahash::RandomState;
use session::table::{MigratingSession, SessionTable};
use session::{FragmentLimits, FragmentTracker, SessionIdGenerator};
use types::{Epoch, Giid, Instant, PerGroup, SenderLimiter, SessionRecord};
use wire::ospf::AnnouncedRestart;

use crate::model::plan::Plan;
use crate::state::env::BatchEnv;
use crate::state::first_packets::FirstPacketQueue;
use crate::state::fragments::HeldFragments;
use crate::state::migration::Migration;
use crate::state::names::ShardNames;
use crate::state::outbox::{Outbox, QueuedFrame};
use crate::state::replication::Replication;
use crate::state::reporting::ReportingConnection;
use crate::state::revalidation::Revalidation;
use crate::state::shared::SharedState;
use crate::state::steering::ShardIndex;
use crate::state::svr::SvrState;
use crate::state::tunnel_arrivals::TunnelArrivals;
use crate::state::unresolved::{DeferredFrame, ResolutionQueue};
use crate::stats::orphans::RecentConnections;
use crate::stats::sessions::PendingSetupTiming;

/// How many fragmented datagrams a shard tracks, and for how long (RFC 4963: longer than any real reassembly takes).
const FRAGMENT_LIMITS: FragmentLimits = FragmentLimits {
    max_datagrams: 4096,
    datagram_timeout: Duration::from_secs(2),
};

/// The progress of the table scan that exports a session record for each session after a takeover.
pub(crate) struct TakeoverFlowLogScan {
    pub(crate) takeover_unix_ms: u64,
    pub(crate) next_step_at: Instant,
    pub(crate) next_slot: u32,
}

/// The mutable state that one shard owns exclusively.
pub(crate) struct ShardState {
    pub(crate) table: SessionTable,
    /// The number of shards at the time that the session table was created.
    pub(crate) shard_count: usize,
    pub(crate) revalidation: Revalidation,
    pub(crate) takeover_flow_log_scans: PerGroup<Option<TakeoverFlowLogScan>>,
    /// When all offloaded flows were last invalidated, which erased their last-packet times.
    pub(crate) offload_counters_reset_at: Instant,
    pub(crate) resharding_migration: Migration,
    /// For each OSPF link, the graceful restart in which FRR has sent a Hello that the neighbours accept.
    pub(crate) ospf_restarts_with_hello: BTreeMap<(Giid, IpAddr), AnnouncedRestart>,
    pub(crate) fragment_tracker: FragmentTracker,
    pub(crate) held_fragments: HeldFragments,
    pub(crate) frames_awaiting_neighbor: ResolutionQueue,
    pub(crate) first_packet_queue: FirstPacketQueue,
    /// The session setups of this loop iteration whose durations are not recorded yet.
    pub(crate) pending_setup_timings: Vec<PendingSetupTiming>,
    /// Whether the shard is overloaded, so that first packets are queued.
    pub(crate) is_overloaded: bool,
    pub(crate) session_id_generator: SessionIdGenerator,
    pub(crate) names: ShardNames,
    pub(crate) sessionless_tcp_connections: RecentConnections,
    pub(crate) icmp_limiter: SenderLimiter,
    pub(crate) neighbor_message_limiter: SenderLimiter,
    pub(crate) tunnel_arrivals: Box<TunnelArrivals>,
    pub(crate) svr: SvrState,
    pub(crate) frame_buffer: Vec<u8>,
    /// Frames to be run through the pipeline after the current one.
    pub(crate) requeued_frames: VecDeque<QueuedFrame>,
    pub(crate) epoch_of_last_sent_packet: PerGroup<Option<Epoch>>,
    pub(crate) replication: Replication,
    /// When neighbour resolution may next be requested again for queued frames.
    pub(crate) neighbor_request_retry_at: Instant,
    /// When the shard stops the periodic polling that follows a change of role or configuration.
    pub(crate) periodic_wakeups_until: Instant,
    pub(crate) reporting_connections: Vec<ReportingConnection>,
    pub(crate) next_reporting_expiry: Instant,
    /// The sessions that test an uplink, each with the time by which it must be answered.
    pub(crate) trial_sessions: VecDeque<(types::SessionId, Instant)>,
    /// A reusable buffer of ended sessions whose NAT mappings are still to be released.
    pub(crate) ended_sessions: Vec<SessionRecord>,
}

impl ShardState {
    /// Releases the NAT ports and steering aliases of `ended_sessions`, and empties that list.
    pub(crate) fn release_nat_of_ended_sessions(&mut self, env: &BatchEnv) {
        let ended = &mut self.ended_sessions;
        env.shared.release_nat_state(ended, env.now);
    }

    pub(crate) fn new(index: ShardIndex, shared: &SharedState, plan: &Plan) -> Self {
        let shard_count = shared.steering.shard_count();
        let salt = plan.seed ^ (index.0 as u64).rotate_left(32);
        let hasher = |number| RandomState::with_seeds(salt, number, plan.seed, number ^ 0x5eed);
        let max_sessions = per_shard_limit(plan.limits.max_sessions, shard_count);
        Self {
            table: SessionTable::new(max_sessions, hasher(1)),
            shard_count,
            revalidation: Revalidation::default(),
            takeover_flow_log_scans: PerGroup::default(),
            offload_counters_reset_at: Instant::START,
            resharding_migration: Migration::default(),
            ospf_restarts_with_hello: BTreeMap::new(),
            fragment_tracker: FragmentTracker::new(FRAGMENT_LIMITS, hasher(2)),
            held_fragments: HeldFragments::default(),
            frames_awaiting_neighbor: ResolutionQueue::default(),
            first_packet_queue: FirstPacketQueue::default(),
            pending_setup_timings: Vec::new(),
            is_overloaded: false,
            session_id_generator: SessionIdGenerator::new(
                plan.node,
                shared.allocate_unique_shard_id(),
                plan.seed,
            ),
            names: ShardNames::default(),
            sessionless_tcp_connections: RecentConnections::new(hasher(3)),
            icmp_limiter: SenderLimiter::default(),
            neighbor_message_limiter: SenderLimiter::default(),
            tunnel_arrivals: Box::default(),
            svr: SvrState::new(plan.node, salt),
            frame_buffer: Vec::with_capacity(2048),
            requeued_frames: VecDeque::new(),
            epoch_of_last_sent_packet: PerGroup::default(),
            replication: Replication::default(),
            neighbor_request_retry_at: Instant::START,
            periodic_wakeups_until: Instant::START,
            reporting_connections: Vec::new(),
            next_reporting_expiry: Instant::START,
            trial_sessions: VecDeque::new(),
            ended_sessions: Vec::new(),
        }
    }

    /// Sends migrating sessions to the shard `owner`, which may be this one. If that shard's queue is full, puts
    /// them back into the old table and returns `false`.
    pub(crate) fn send_sessions(
        &mut self,
        owner: ShardIndex,
        sessions: Vec<MigratingSession>,
        env: &BatchEnv,
        out: &mut impl Outbox,
    ) -> bool {
        if owner == env.shard_index {
            self.accept_migrated(sessions, env, out);
            return true;
        }
        let Err(refused) = out.hand_over_sessions(owner, sessions) else {
            return true;
        };
        self.resharding_migration
            .requeue_sessions(refused, env.now, &mut self.ended_sessions);
        false
    }

    pub(crate) fn accept_migrated(
        &mut self,
        sessions: Vec<MigratingSession>,
        env: &BatchEnv,
        out: &mut impl Outbox,
    ) {
        for session in sessions {
            self.table
                .insert_migrated(session, env.now, &mut self.ended_sessions);
        }
        self.evict_pending_fast_path_flows(out);
        self.release_nat_of_ended_sessions(env);
    }

    /// Queues a frame to be run through the pipeline after the current one.
    pub(crate) fn requeue_frame(&mut self, held: DeferredFrame, now: Instant) {
        self.requeued_frames.push_back(QueuedFrame {
            ingress: held.ingress,
            frame: held.frame,
            offload: held.offload,
            stage: held.stage,
            queued_at: now,
        });
    }
}

/// A shard's share of a node-wide limit: an eighth more than an equal share, because hashing is never perfectly even.
pub(crate) fn per_shard_limit(max_sessions: usize, workers: usize) -> usize {
    match workers {
        0 | 1 => max_sessions,
        workers => max_sessions / workers + max_sessions / workers / 8 + 1,
    }
}
