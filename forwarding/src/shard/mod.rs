//! The logic of one worker, without threads or I/O.
//!
//! A shard has exclusive access to its sessions, fragment tracker and queued frames. The worker
//! calls [`Shard::start_batch`] once per batch, [`Shard::process`] for each frame, and then the timers in
//! `expiry`. Time enters through `start_batch`, and effects leave through an [`Outbox`].

mod expiry;
mod first_packets;
pub(crate) mod flows;
mod merged;
mod migrate;
pub(crate) mod replicate;
mod revalidate;
mod svr;
pub(crate) mod table_reader;

use std::sync::Arc;
use std::time::Duration;

use session::table::SessionTable;
use types::{DropReason, ForwardingState, Giid, GroupId, Instant, PerGroup};
use wire::packet::{Frame, parse};

use crate::io::port::Offload;
use crate::model::plan::{PortIndex, Topology};
use crate::neighbors::table::NeighborKey;
use crate::pipeline::{Outcome, Pipeline, ShardState, per_shard_limit};
use crate::shard::table_reader::SessionTableReader;
use crate::state::env::BatchEnv;
use crate::state::first_packets::QUEUE_TIMEOUT;
use crate::state::outbox::{InputFrame, Outbox, PipelineStage, QueuedFrame};
use crate::state::shared::SharedState;
use crate::state::steering::ShardIndex;
use crate::state::unresolved::DeferredFrame;
use crate::stats::counters::WorkerCounters;

pub use crate::state::env::BatchContext;

pub(crate) const MAX_HAND_OVER_QUEUE_WAIT: Duration = Duration::from_millis(100);
/// The length of the hand-over queue at which a worker counts as overloaded. In a shorter queue, an old frame only
/// means that the thread was not scheduled.
const OVERLOAD_THRESHOLD_QUEUED_FRAMES: usize = 1_024;

/// The packet processing logic and state of one worker, without I/O.
pub struct Shard {
    pub(crate) env: BatchEnv,
    pub(crate) state: ShardState,
}

impl Shard {
    /// Creates an empty shard, on standby.
    pub fn new(
        shard_index: ShardIndex,
        shared: Arc<SharedState>,
        topology: Arc<Topology>,
        counters: Arc<WorkerCounters>,
    ) -> Self {
        let state = ShardState::new(shard_index, &shared, &topology.plan);
        let env = BatchEnv {
            shard_index,
            neighbors: shared.neighbors.load_full(),
            routing: shared.routing.load_full(),
            svr_peers: Arc::default(),
            enabled_flow_records: **shared.enabled_flow_records.load(),
            shared,
            topology,
            counters,
            roles: PerGroup::default(),
            fast_path_generation: None,
            now: Instant::START,
            unix_ms: 0,
        };
        let mut new = Self { env, state };
        new.apply_table_settings();
        new
    }

    /// Sets the limits of the session table and of neighbour resolution to this shard's share of the node-wide limits,
    /// and the hosts whose traffic the table counts.
    pub(crate) fn apply_table_settings(&mut self) {
        let (limits, shards) = (
            self.env.topology.plan.limits,
            self.state.sessions.shard_count,
        );
        self.state
            .output
            .frames_awaiting_neighbor
            .set_shard_count(shards);
        let clients = Arc::clone(&self.env.topology.plan.client_scope);
        self.state.sessions.table.set_client_scope(clients);
        self.state.sessions.table.set_limits(types::SessionLimits {
            max_sessions: per_shard_limit(limits.max_sessions, shards),
            max_sessions_per_host: limits
                .max_sessions_per_host
                .map(|limit| per_shard_limit(limit, shards)),
            ..limits
        });
    }

    /// Starts a batch: loads the current time, roles, routes and neighbours. The cost of becoming active does not
    /// depend on the number of sessions.
    pub fn start_batch(&mut self, context: BatchContext, out: &mut impl Outbox) {
        self.env.now = context.now;
        self.env.unix_ms = context.unix_ms;
        self.env.enabled_flow_records = **self.env.shared.enabled_flow_records.load();
        if context.fast_path_generation != self.env.fast_path_generation {
            self.env.fast_path_generation = context.fast_path_generation;
            self.state.offload_counters_reset_at = context.now;
        }
        // The reported segments were forwarded in the previous roles.
        self.state
            .sessions
            .offload(&self.env, out)
            .apply_segment_reports();
        if context.roles != self.env.roles {
            self.change_roles(context.roles);
        }
        self.apply_shard_count(out);
        self.load_routes();
        let neighbors = self.env.shared.neighbors.load();
        if !Arc::ptr_eq(&neighbors, &self.env.neighbors) {
            self.env.neighbors = Arc::clone(&neighbors);
            drop(neighbors);
            self.resume_resolved_frames(out);
        }
        self.load_peer_paths(out);
    }

    /// Runs a frame through the pipeline, and then any frames that it releases. Returns the first frame's result; all
    /// drops are counted.
    pub fn process(
        &mut self,
        input: InputFrame<'_>,
        out: &mut impl Outbox,
    ) -> Result<Outcome, DropReason> {
        if let Offload::Segments(segments) = input.offload
            && let Some(result) = self.split_and_process_segments(&input, segments, out)
        {
            return result;
        }
        let result = self.count_and_process_frame(input, out);
        self.process_requeued_frames(out);
        result
    }

    /// Prefetches the session table entries of `frames`. Parsing each frame twice costs less than one cache miss per
    /// frame.
    pub(crate) fn prefetch<'f>(&self, frames: impl Iterator<Item = &'f [u8]>) {
        let keys = frames.filter_map(|frame| match parse(frame).ok()? {
            Frame::Ip(ip) => ip.flow_key(),
            Frame::Arp(_) => None,
        });
        self.state.sessions.table.prefetch_keys(keys);
    }

    /// Processes a frame that another shard has handed over. `backlog` is the number of frames still in the hand-over
    /// queue.
    pub fn process_frame_from_other_shard(
        &mut self,
        input: &mut QueuedFrame,
        backlog: usize,
        out: &mut impl Outbox,
    ) -> Result<Outcome, DropReason> {
        let waited = self.env.now.saturating_since(input.queued_at);
        // These stages are not steered again, so they must not outlast a change of the shard count.
        let is_resharding = || {
            matches!(
                input.stage,
                PipelineStage::FetchingSession(_) | PipelineStage::AtOwner(_)
            ) && self.env.shared.is_resharding()
        };
        if waited > MAX_HAND_OVER_QUEUE_WAIT
            && (waited > QUEUE_TIMEOUT
                || backlog >= OVERLOAD_THRESHOLD_QUEUED_FRAMES
                || is_resharding())
        {
            self.env.counters.frames_processed.add(1);
            self.env
                .count_timed_out_frame(input, DropReason::QueueTimeout);
            return Err(DropReason::QueueTimeout);
        }
        self.process(input.as_input(), out)
    }

    pub(crate) fn port_index_of(&self, interface: Giid) -> Option<PortIndex> {
        self.env.topology.by_giid(interface).map(|it| it.port)
    }

    /// Handles a failed neighbour resolution: queued frames are rerouted, or dropped with an ICMP error.
    pub fn on_neighbor_resolution_failed(&mut self, neighbor: NeighborKey, out: &mut impl Outbox) {
        for held in self
            .state
            .output
            .frames_awaiting_neighbor
            .take_failed(neighbor)
        {
            self.reroute_or_drop_unresolved_frame(neighbor, held, out);
        }
        self.process_requeued_frames(out);
    }

    /// Applies a new plan, and starts revalidating the sessions. Queued frames keep their ingress interface, even if
    /// its index changes.
    pub fn reconfigure(&mut self, topology: Arc<Topology>) {
        let old = std::mem::replace(&mut self.env.topology, topology);
        let now = &self.env.topology;
        if old.interfaces != now.interfaces {
            let first = self.state.sessions.first_packet_queue.iter_mut();
            let first = first.chain(self.state.svr.reorder_queue.iter_mut());
            let pending = self.state.output.frames_awaiting_neighbor.iter_mut();
            let fragments = self.state.fragments.held_frames_mut();
            let ports = first.map(|it| &mut it.ingress);
            let ports = ports.chain(pending.map(|it| &mut it.ingress));
            for port in ports.chain(fragments.map(|it| &mut it.ingress)) {
                *port = now.port_index_after_reconfig(&old, *port);
            }
        }
        self.apply_table_settings();
        self.state.periodic_wakeups_until = self.env.now + expiry::POLL_AFTER_ROLE_OR_CONFIG_CHANGE;
        self.state.sessions.names.clear();
        self.state.sessions.revalidation.mark_config_changed();
        self.revalidate_all();
    }

    /// The session table, for queries.
    pub const fn table(&self) -> &SessionTable {
        &self.state.sessions.table
    }

    fn count_and_process_frame(
        &mut self,
        input: InputFrame<'_>,
        out: &mut impl Outbox,
    ) -> Result<Outcome, DropReason> {
        let packets = input.offload.wire_counts(input.frame).packets;
        self.env.counters.frames_processed.add(packets);
        self.run_pipeline(input, out)
    }

    /// Runs a frame through the pipeline and counts its drop, if any, but does not add it to the packet counter.
    fn run_pipeline(
        &mut self,
        input: InputFrame<'_>,
        out: &mut impl Outbox,
    ) -> Result<Outcome, DropReason> {
        let (ingress, frame) = (input.ingress, input.frame);
        let result = self.pipeline(out).run(InputFrame { frame, ..input });
        self.state.sessions.evict_pending_fast_path_flows(out);
        if let Err(reason) = result {
            let packets = input.offload.wire_counts(frame).packets;
            self.env.counters.drops.add(reason, packets);
            self.env.log_dropped_frame(ingress, frame, reason);
        }
        result
    }

    /// Processes the frames that earlier frames have hairpinned or released. The loop ends because each hairpin
    /// decrements the TTL and a held frame is released only once.
    pub(crate) fn process_requeued_frames(&mut self, out: &mut impl Outbox) {
        while let Some(mut input) = self.state.output.requeued_frames.pop_front() {
            // Drops are counted in `run_pipeline`.
            let _counted = self.count_and_process_frame(input.as_input(), out);
            self.env.shared.buffer_pool.recycle(input.frame);
        }
    }

    fn resume_resolved_frames(&mut self, out: &mut impl Outbox) {
        let Self { env, state } = self;
        let is_known = |neighbor: &NeighborKey| env.neighbors.get(neighbor).is_some();
        for held in state
            .output
            .frames_awaiting_neighbor
            .take_resolved(is_known)
        {
            env.counters.frames_resumed_after_resolution.add(1);
            state.output.requeue_frame(held, env.now);
        }
        self.process_requeued_frames(out);
    }

    /// Handles a frame whose neighbour did not reply: processes it again if it has another next hop, and otherwise
    /// drops it with an ICMP error.
    pub(crate) fn reroute_or_drop_unresolved_frame(
        &mut self,
        neighbor: NeighborKey,
        mut held: DeferredFrame,
        out: &mut impl Outbox,
    ) {
        if self.pipeline(out).reroute_or_report(&mut held, neighbor) {
            self.env.counters.frames_resumed_after_resolution.add(1);
            self.state.output.requeue_frame(held, self.env.now);
            return;
        }
        let (env, reason) = (&self.env, DropReason::NeighborUnreachable);
        env.counters.drops.increment(reason);
        env.log_dropped_frame(held.ingress, &held.frame, reason);
    }

    /// Applies this node's new role in each redundancy group, without touching any session.
    fn change_roles(&mut self, roles: PerGroup<ForwardingState>) {
        let before = std::mem::replace(&mut self.env.roles, roles);
        self.state.periodic_wakeups_until = self.env.now + expiry::POLL_AFTER_ROLE_OR_CONFIG_CHANGE;
        let mut has_gained = false;
        for group in GroupId::ALL {
            match (before[group].epoch(), roles[group].epoch()) {
                (then, now) if then == now => {}
                (then, Some(epoch)) => {
                    if then.is_none() {
                        has_gained = true;
                        self.schedule_taken_over_flow_log(group);
                    }
                    self.state.replication.set_active_epoch(group, epoch);
                    self.state
                        .sessions
                        .table
                        .take_group_ownership(group, self.env.now);
                }
                (_, None) => self.state.sessions.table.give_up_group_ownership(group),
            }
        }
        if has_gained && before.is_any_forwarding() {
            self.state
                .sessions
                .revalidation
                .repeat_last_pass(self.env.now);
        }
        if has_gained || !roles.is_any_forwarding() {
            self.state
                .sessions
                .revalidation
                .discard_pass_if_old(self.env.now);
            self.update_revalidation_gauge();
        }
    }

    fn pipeline<'a, O: Outbox>(&'a mut self, out: &'a mut O) -> Pipeline<'a, O> {
        Pipeline::new(&self.env, &mut self.state, out)
    }

    pub(crate) fn update_session_gauges(&self) {
        let counters = &self.env.counters;
        let unmoved = self
            .state
            .sessions
            .resharding_migration
            .unmigrated_sessions();
        let sessions = self.state.sessions.table.len() + unmoved.map_or(0, SessionTable::len);
        counters.sessions.set(sessions as u64);
        let waiting = self.state.output.frames_awaiting_neighbor.len();
        counters.frames_awaiting_neighbor.set(waiting as u64);
        let digest = |table: &SessionTable| table.digest().total().sum;
        let sum = digest(&self.state.sessions.table).wrapping_add(unmoved.map_or(0, digest));
        counters.session_digest.set(sum);
    }

    /// Returns a view of the session table for listings and audits.
    pub const fn table_reader(&self) -> SessionTableReader<'_> {
        SessionTableReader(&self.state)
    }
}
