//! The mutable state that one shard owns.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::time::Duration;

use ahash::RandomState;
use session::table::{Moving, Table};
use session::{FragmentLimits, Fragments, SessionIds};
use types::{Epoch, Instant, PerGroup, SessionRecord};

use crate::io::port::Offload;
use crate::model::plan::{Plan, PortIndex};
use crate::state::env::Env;
use crate::state::first_packets::FirstPackets;
use crate::state::fragments::HeldFragments;
use crate::state::limiter::Limiter;
use crate::state::migration::Migration;
use crate::state::outbox::{Outbox, QueuedFrame, Stage};
use crate::state::replication::Replication;
use crate::state::revalidation::Revalidation;
use crate::state::shared::Shared;
use crate::state::steering::ShardIndex;
use crate::state::svr::SvrState;
use crate::state::unresolved::Pending;
use crate::stats::orphans::Orphans;
use crate::stats::sessions::Setup;

/// ICMP errors of a shard: a thousand a second, as many routers allow, and a tenth of that at once.
const ICMP_INTERVAL: Duration = Duration::from_millis(1);

const ICMP_BURST: u32 = 100;

/// Fragmented datagrams under way, and how long one may take (RFC 4963: longer than any real one).
const FRAGMENTS: FragmentLimits = FragmentLimits {
    datagrams: 4096,
    lifetime: Duration::from_secs(2),
};

/// The progress of the session records of a takeover.
pub(crate) struct TakeoverScan {
    /// The time of the takeover.
    pub(crate) unix_ms: u64,
    pub(crate) due: Instant,
    /// The next slot of the table.
    pub(crate) next: u32,
}

/// What only this shard has.
pub(crate) struct State {
    pub(crate) table: Table,
    /// How many shards there were when the table began.
    pub(crate) shards: usize,
    pub(crate) revalidation: Revalidation,
    pub(crate) takeover_scans: PerGroup<Option<TakeoverScan>>,
    /// When the fast path forgot when it saw each flow last: with another generation of the configuration.
    pub(crate) forgotten_at: Instant,
    pub(crate) migration: Migration,
    pub(crate) fragments: Fragments,
    pub(crate) held_fragments: HeldFragments,
    pub(crate) pending: Pending,
    pub(crate) first_packets: FirstPackets,
    /// Those that have been judged in this turn.
    pub(crate) setups: Vec<Setup>,
    /// More frames wait than this shard keeps up with: first packets are set aside.
    pub(crate) is_crowded: bool,
    pub(crate) ids: SessionIds,
    pub(crate) orphans: Orphans,
    /// TCP connections that this shard ended because their uplink failed.
    pub(crate) aborted: Orphans,
    pub(crate) limiter: Limiter,
    pub(crate) svr: SvrState,
    /// Where frames of our own are built.
    pub(crate) scratch: Vec<u8>,
    /// Frames that go through the pipeline after the present one.
    pub(crate) next: VecDeque<QueuedFrame>,
    /// The epochs whose first packet this shard has sent.
    pub(crate) first_sent: PerGroup<Option<Epoch>>,
    pub(crate) replication: Replication,
    /// Addresses that want more port blocks, not yet told.
    pub(crate) low_blocks: Vec<IpAddr>,
    /// When neighbours that are waited for may be asked for again.
    pub(crate) ask_again_at: Instant,
    /// Ended sessions, for NAT; reused.
    pub(crate) gone: Vec<SessionRecord>,
}

impl State {
    /// The state of an empty shard.
    pub(crate) fn new(index: ShardIndex, shared: &Shared, plan: &Plan) -> Self {
        let shards = shared.steering.shards();
        let salt = plan.seed ^ (index.0 as u64).rotate_left(32);
        let hasher = |number| RandomState::with_seeds(salt, number, plan.seed, number ^ 0x5eed);
        Self {
            table: Table::new(share(plan.limits.max_sessions, shards), hasher(1)).warmed_up(),
            shards,
            revalidation: Revalidation::default(),
            takeover_scans: PerGroup::default(),
            forgotten_at: Instant::START,
            migration: Migration::default(),
            fragments: Fragments::new(FRAGMENTS, hasher(2)),
            held_fragments: HeldFragments::default(),
            pending: Pending::default(),
            first_packets: FirstPackets::default(),
            setups: Vec::new(),
            is_crowded: false,
            ids: SessionIds::new(plan.node, shared.count_shard(), plan.seed),
            orphans: Orphans::new(hasher(3)),
            aborted: Orphans::new(hasher(4)),
            limiter: Limiter::new(ICMP_INTERVAL, ICMP_BURST),
            svr: SvrState::new(plan.node, salt),
            scratch: Vec::with_capacity(2048),
            next: VecDeque::new(),
            first_sent: PerGroup::default(),
            replication: Replication::default(),
            low_blocks: Vec::new(),
            ask_again_at: Instant::START,
            gone: Vec::new(),
        }
    }

    /// Gives sessions to their owner, which may be this shard.
    pub(crate) fn send(
        &mut self,
        owner: ShardIndex,
        sessions: Vec<Moving>,
        env: &Env,
        out: &mut impl Outbox,
    ) -> Result<(), Vec<Moving>> {
        if owner == env.index {
            self.take_over(sessions, env, out);
            return Ok(());
        }
        out.hand_sessions(owner, sessions)
    }

    /// Takes sessions over into the table.
    pub(crate) fn take_over(&mut self, sessions: Vec<Moving>, env: &Env, out: &mut impl Outbox) {
        for session in sessions {
            self.table.take_over(session, env.now, &mut self.gone);
        }
        self.evict_offloaded(out);
        env.shared.release(&mut self.gone, env.now);
    }

    /// Lets a frame go through the pipeline after the present one.
    pub(crate) fn follow_up(
        &mut self,
        ingress: PortIndex,
        frame: Vec<u8>,
        offload: Offload,
        stage: Stage,
        now: Instant,
    ) {
        self.next.push_back(QueuedFrame {
            ingress,
            frame,
            offload,
            stage,
            queued_at: now,
        });
    }
}

/// A shard's part of the node's limit: an eighth more than its equal part, because hashing never
/// spreads evenly.
pub(crate) fn share(max_sessions: usize, workers: usize) -> usize {
    match workers {
        0 | 1 => max_sessions,
        workers => max_sessions / workers + max_sessions / workers / 8 + 1,
    }
}
