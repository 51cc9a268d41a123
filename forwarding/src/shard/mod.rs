//! A session processor without its thread: everything a worker decides, and nothing it touches.
//!
//! A shard owns its sessions, fragment tracker and waiting frames; nobody else reads or writes them.
//! Its worker calls [`Shard::begin`] once a batch, then [`Shard::process`] for each frame, then the
//! timers of `upkeep`. Effects leave through an [`Outbox`], time comes in by `begin`.

mod expiry;
mod first_packets;
pub(crate) mod migrate;
pub(crate) mod reader;
pub(crate) mod replicate;
mod revalidate;
mod role;

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ahash::RandomState;
use session::table::Table;
use session::{FragmentLimits, Fragments, SessionIds};
use types::{DropReason, Epoch, Giid, Instant, PerGroup, SessionChange, SessionRecord};
use wire::icmp::Cause;
use wire::packet::{Frame, parse};

use crate::stats::counters::WorkerCounters;
use crate::state::first_packets::FirstPackets;
use crate::state::fragments::HeldFragments;
use crate::state::limiter::Limiter;
use crate::stats::sessions::Setup;
use crate::shard::revalidate::Modifying;
use crate::shard::migrate::Former;
use crate::stats::orphans::Orphans;
use crate::state::outbox::{Outbox, OwnedParcel, Parcel, Stage};
use crate::peers::Attendance;
use crate::state::unresolved::{Held, NeighborKey, Pending};
use crate::pipeline::{Outcome, Packet, Pipeline};
use crate::model::plan::{PortIndex, Topology};
use crate::io::port::Offload;
use crate::state::shared::Shared;
use crate::state::steering::ShardIndex;

pub(crate) use crate::state::env::Env;
pub use crate::state::env::Moment;

/// ICMP errors of a shard: a thousand a second, as many routers allow, and a tenth of that at once.
const ICMP_INTERVAL: Duration = Duration::from_millis(1);
const ICMP_BURST: u32 = 100;
/// Fragmented datagrams under way, and how long one may take (RFC 4963: longer than any real one).
const FRAGMENTS: FragmentLimits = FragmentLimits {
    datagrams: 4096,
    lifetime: Duration::from_secs(2),
};
/// A frame that came from another worker longer ago than this is worth nothing any more.
pub(crate) const QUEUE_LIMIT: Duration = Duration::from_millis(100);

/// What only this shard has.
pub(crate) struct State {
    pub(crate) table: Table,
    /// How many shards there were when the table began.
    pub(crate) shards: usize,
    /// Since the plan has changed, until all sessions have followed.
    pub(crate) modifying: Option<Modifying>,
    /// When that was last.
    pub(crate) replanned_at: Option<Instant>,
    /// When the fast path forgot when it saw each flow last: with another generation of the configuration.
    pub(crate) forgotten_at: Instant,
    /// The table before it, until its sessions are where they belong.
    pub(crate) former: Option<Former>,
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
    pub(crate) svr: Attendance,
    /// Where frames of our own are built.
    pub(crate) scratch: Vec<u8>,
    /// Frames that go through the pipeline after the present one.
    pub(crate) next: VecDeque<OwnedParcel>,
    /// The epochs whose first packet this shard has sent.
    pub(crate) first_sent: PerGroup<Option<Epoch>>,
    /// The last epochs under which this node was active: changes made under them carry them.
    pub(crate) last_epochs: PerGroup<Option<Epoch>>,
    /// Addresses that want more port blocks, not yet told.
    pub(crate) low_blocks: Vec<IpAddr>,
    /// Changes that were taken from the table and refused by the outlet; offered again.
    pub(crate) unsent: Vec<SessionChange>,
    /// When neighbours that are waited for may be asked for again.
    pub(crate) ask_again_at: Instant,
    /// Ended sessions, for NAT; reused.
    pub(crate) gone: Vec<SessionRecord>,
}

/// One session processor.
pub struct Shard {
    pub(crate) env: Env,
    pub(crate) state: State,
}

impl Shard {
    /// An empty shard, on standby.
    pub fn new(
        index: ShardIndex,
        shared: Arc<Shared>,
        topology: Arc<Topology>,
        counters: Arc<WorkerCounters>,
    ) -> Self {
        let plan = &topology.plan;
        let shards = shared.steering.shards();
        let salt = plan.seed ^ (index.0 as u64).rotate_left(32);
        let hasher = |number| RandomState::with_seeds(salt, number, plan.seed, number ^ 0x5eed);
        let state = State {
            table: Table::new(share(plan.limits.max_sessions, shards), hasher(1)).warmed_up(),
            shards,
            modifying: None,
            replanned_at: None,
            forgotten_at: Instant::START,
            former: None,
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
            svr: Attendance::new(plan.node, salt),
            scratch: Vec::with_capacity(2048),
            next: VecDeque::new(),
            first_sent: PerGroup::default(),
            last_epochs: PerGroup::default(),
            low_blocks: Vec::new(),
            unsent: Vec::new(),
            ask_again_at: Instant::START,
            gone: Vec::new(),
        };
        let env = Env {
            index,
            neighbors: shared.neighbors.load_full(),
            routing: shared.routing.load_full(),
            peers: Arc::default(),
            shared,
            topology,
            counters,
            parts: PerGroup::default(),
            generation: None,
            now: Instant::START,
            unix_ms: 0,
        };
        let mut new = Self { env, state };
        new.apply_limits();
        new
    }

    /// Gives the table this shard's part of the node's limits.
    pub(crate) fn apply_limits(&mut self) {
        let (limits, shards) = (self.env.topology.plan.limits, self.state.shards);
        self.state.table.set_limits(types::SessionLimits {
            max_sessions: share(limits.max_sessions, shards),
            max_per_host: limits.max_per_host.map(|limit| share(limit, shards)),
            ..limits
        });
    }

    /// Begins a batch: takes over the role and the neighbours as they are now. Becoming active costs
    /// the same whatever the number of sessions.
    pub fn begin(&mut self, moment: Moment, out: &mut impl Outbox) {
        self.env.now = moment.now;
        self.env.unix_ms = moment.unix_ms;
        if moment.generation != self.env.generation {
            self.env.generation = moment.generation;
            self.state.forgotten_at = moment.now;
        }
        if moment.parts != self.env.parts {
            self.change_roles(moment.parts);
        }
        self.follow_cut();
        self.follow_routes();
        let neighbors = self.env.shared.neighbors.load();
        if !Arc::ptr_eq(&neighbors, &self.env.neighbors) {
            self.env.neighbors = Arc::clone(&neighbors);
            drop(neighbors);
            self.resume_known(out);
        }
        self.follow_peers(out);
    }

    /// A frame goes through the pipeline, and those that follow from it. The result is the frame's
    /// own; drops of all of them are counted.
    pub fn process(
        &mut self,
        parcel: Parcel<'_>,
        out: &mut impl Outbox,
    ) -> Result<Outcome, DropReason> {
        let result = self.run(parcel, out);
        self.drain_next(out);
        result
    }

    /// These frames are about to be processed. To read each of them twice costs less than to wait for the table's memory once for each.
    pub(crate) fn prefetch<'f>(&self, frames: impl Iterator<Item = &'f [u8]>) {
        let keys = frames.filter_map(|frame| match parse(frame).ok()? {
            Frame::Ip(ip) => ip.flow_key(),
            Frame::Arp(_) => None,
        });
        self.state.table.prefetch_keys(keys);
    }

    /// A frame from another worker.
    pub fn process_handed_over(
        &mut self,
        parcel: &mut OwnedParcel,
        out: &mut impl Outbox,
    ) -> Result<Outcome, DropReason> {
        if self.env.now.saturating_since(parcel.queued_at) > QUEUE_LIMIT {
            self.env.counters.packets.add(1);
            self.env.counters.drops.count(DropReason::QueueTimeout);
            return Err(DropReason::QueueTimeout);
        }
        self.process(parcel.lend(), out)
    }

    /// Where an interface stands in the plan in force.
    pub(crate) fn port_of(&self, interface: Giid) -> Option<PortIndex> {
        let found = self.env.topology.by_giid(interface)?;
        Some(found.port)
    }

    /// `neighbor` does not answer: what waits for it ends here, and its senders are told.
    pub fn neighbor_failed(&mut self, neighbor: NeighborKey, out: &mut impl Outbox) {
        for held in self.state.pending.take_failed(neighbor) {
            self.end_held(neighbor, held, out);
        }
        self.drain_next(out);
    }

    /// A new configuration, FIB or policy, which known sessions follow. Frames that wait belong to the interface that they came in by, wherever it stands now.
    pub fn reconfigure(&mut self, topology: Arc<Topology>) {
        let old = std::mem::replace(&mut self.env.topology, topology);
        let now = &self.env.topology;
        if old.interfaces != now.interfaces {
            let first = self.state.first_packets.iter_mut();
            let first = first.chain(self.state.svr.early.iter_mut());
            let pending = self.state.pending.iter_mut();
            let fragments = self.state.held_fragments.iter_mut();
            let ports = first.map(|it| &mut it.ingress);
            let ports = ports.chain(pending.map(|it| &mut it.ingress));
            for port in ports.chain(fragments.map(|it| &mut it.ingress)) {
                *port = now.port_of(&old, *port);
            }
        }
        self.apply_limits();
        self.modify_all();
    }

    /// The session table, for queries.
    pub const fn table(&self) -> &Table {
        &self.state.table
    }

    fn run(&mut self, parcel: Parcel<'_>, out: &mut impl Outbox) -> Result<Outcome, DropReason> {
        self.env.counters.packets.add(1);
        self.run_counted(parcel, out)
    }

    /// The same for a frame that was counted when it came first.
    fn run_counted(
        &mut self,
        parcel: Parcel<'_>,
        out: &mut impl Outbox,
    ) -> Result<Outcome, DropReason> {
        let mut pipeline = Pipeline {
            env: &self.env,
            state: &mut self.state,
            out,
        };
        let result = pipeline.run(parcel);
        self.state.unteach(out);
        if let Err(reason) = result {
            self.env.counters.drops.count(reason);
        }
        result
    }

    /// Terminates: each hairpin costs a hop of the packet's TTL, held frames wait once.
    pub(crate) fn drain_next(&mut self, out: &mut impl Outbox) {
        while let Some(mut parcel) = self.state.next.pop_front() {
            // Counted like any other; the frame that it followed has its own result.
            let _counted = self.run(parcel.lend(), out);
            self.env.shared.pool.give_back(parcel.frame);
        }
    }

    fn resume_known(&mut self, out: &mut impl Outbox) {
        let Self { env, state } = self;
        let known = state
            .pending
            .take_known(|neighbor| env.neighbors.get(neighbor).is_some());
        for held in known {
            env.counters.resumed.add(1);
            state.follow_up(held.ingress, held.frame, held.offload, held.stage, env.now);
        }
        self.drain_next(out);
    }

    /// Ends a frame whose neighbour does not answer, unless there is another way by now: then it begins anew.
    pub(crate) fn end_held(
        &mut self,
        neighbor: NeighborKey,
        mut held: Held,
        out: &mut impl Outbox,
    ) {
        if let Ok(Frame::Ip(ip)) = parse(&held.frame) {
            let packet = Packet {
                frame: &mut held.frame,
                ip,
                ingress: held.ingress,
                offload: held.offload,
                stage: held.stage,
            };
            let mut pipeline = Pipeline {
                env: &self.env,
                state: &mut self.state,
                out,
            };
            if pipeline.has_another_way(&packet, neighbor) {
                let now = self.env.now;
                self.env.counters.resumed.add(1);
                self.state
                    .follow_up(held.ingress, held.frame, held.offload, held.stage, now);
                return;
            }
            pipeline.tell_sender(&packet, Cause::AddressUnreachable);
        }
        let drops = &self.env.counters.drops;
        drops.count(DropReason::NeighborUnreachable);
    }
}

impl State {
    /// Lets a frame go through the pipeline after the present one.
    pub(crate) fn follow_up(
        &mut self,
        ingress: PortIndex,
        frame: Vec<u8>,
        offload: Offload,
        stage: Stage,
        now: Instant,
    ) {
        self.next.push_back(OwnedParcel {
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
