//! The event loop of a worker (session processor) thread.
//!
//! ```text
//!  ports ──► RxBatch ─┐                       ┌─► TxQueue of each port ─► device
//!  inbox (handle) ────┼─► Shard (decides) ────┼─► other workers' inboxes
//!  hand-overs ────────┘   start, process,     ├─► neighbour actor
//!                         expire, replicate   └─► events ─► node
//! ```
//!
//! Each iteration polls every source once without blocking. After an idle iteration the worker sleeps in `ppoll` on its
//! sockets and waker until the next timer.
//!
//! | Queue | Size | When full |
//! |---|---|---|
//! | Hand-overs | 4096 | Tail drop as `queue-full`, hellos last |
//! | First packets | 16384 | Tenants are limited to equal shares |
//! | Commands | 256 | The sender waits |
//! | Events | Set by the node | The worker retries |

pub(crate) mod command;
pub(crate) mod first_forwarded;
pub(crate) mod flow_installer;
pub(crate) mod inbox;
pub(crate) mod io;
pub(crate) mod neighbor_actor;
pub(crate) mod ports;
pub(crate) mod pppoe;
pub(crate) mod reshard;
pub(crate) mod timers;

use core::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_queue::ArrayQueue;
use raft_state::PackedChanges;
use runtime::{Clock, Mailbox, MailboxSender, Shutdown};
use session::table::SessionTable;
use tokio::sync::oneshot;
use types::{DropReason, Giid, GroupEpochGates, Instant};

use crate::io::port::{BATCH_SIZE, RxBatch};
use crate::io::waker::Waker;
use crate::model::event::Event;

use crate::shard::{BatchContext, Shard};
use crate::state::outbox::{InputFrame, PipelineStage, QueuedFrame};
use crate::worker::command::Command;
use crate::worker::inbox::InboxItem;
use crate::worker::io::WorkerIo;
use crate::worker::timers::{KERNEL_DROP_POLL_INTERVAL, Timers};

/// The maximum number of hand-over queue items processed per loop iteration, so that other workers cannot starve this
/// worker's ports.
const INBOX_ITEMS_PER_ITERATION: usize = 4 * BATCH_SIZE;
/// The minimum number of queued first packets processed per loop iteration, whatever the load from existing sessions.
/// More are processed if the receive batch was not full, which spreads the system calls over more session setups.
const MIN_NEW_SESSIONS_PER_ITERATION: usize = 16;
/// The number of queued first packets processed per loop iteration while receive batches are full and the kernel has
/// dropped frames within [`RX_PRIORITY_TIME_AFTER_DROPS`].
const NEW_SESSION_BUDGET_AFTER_RX_DROPS: usize = 4;
const RX_PRIORITY_TIME_AFTER_DROPS: Duration = Duration::from_secs(2);
/// The maximum number of commands per iteration. Installing 256 sessions takes about a quarter of a millisecond.
const COMMANDS_PER_ITERATION: usize = 4;
/// The maximum number of samples of the delay from Raft commit to session installation that a worker keeps between two
/// table reports, which are one second apart.
const MAX_REPLICATION_LAG_SAMPLES: usize = 4_096;
/// The minimum interval between replication batches, so that a burst of sessions shares one batch.
const REPLICATION_INTERVAL: Duration = Duration::from_millis(2);
/// The maximum time that an idle worker sleeps. It bounds how late the worker notices a change that does not wake it,
/// such as a raised epoch.
const MAX_SLEEP: Duration = Duration::from_secs(1);

/// A session processor: a shard with its I/O, queues and timers.
pub(crate) struct Worker {
    pub(crate) shard: Shard,
    pub(crate) io: WorkerIo,
    pub(crate) rx_batch: RxBatch,
    pub(crate) commands: Mailbox<Command>,
    pub(crate) hand_over_queue: Arc<ArrayQueue<InboxItem>>,
    /// A reusable buffer for the items taken from the hand-over queue; empty between iterations.
    pub(crate) inbox_batch: Vec<InboxItem>,
    pub(crate) waker: Waker,
    pub(crate) epoch_fences: GroupEpochGates,
    pub(crate) clock: Clock,
    pub(crate) events: MailboxSender<Event>,
    pub(crate) timers: Timers,
    /// During resharding, the channel on which the old session table is returned once it is empty.
    pub(crate) old_session_table_sender: Option<oneshot::Sender<SessionTable>>,
    /// The replies that [`Command::AwaitRevalidation`] is waiting for.
    pub(crate) revalidation_waiters: Vec<oneshot::Sender<()>>,
    /// The delay from commit to installation, for each batch since the last report.
    pub(crate) replication_lags: Vec<Duration>,
    /// The number of opened sessions from which this iteration queues first packets, if frames are waiting.
    pub(crate) queues_first_packets_from: u64,
    /// Whether the worker is surplus after resharding, and stops once it is idle.
    pub(crate) stops_when_idle: bool,
}

impl Worker {
    /// Runs the event loop until the subsystem stops or the worker has retired, and then sends the queued frames. Later
    /// traffic is left to the other node.
    pub(crate) fn run(mut self, shutdown: &Shutdown) {
        self.waker.clone().wake_on_shutdown(shutdown, || {
            while !shutdown.is_requested() && !self.is_ready_to_stop() {
                if !self.run_iteration() {
                    self.sleep();
                }
            }
        });
        self.io.flush();
    }

    /// Runs one iteration of the event loop, which polls commands, hand-overs, devices and timers once. Returns whether
    /// there was any work.
    pub(crate) fn run_iteration(&mut self) -> bool {
        let now = self.refresh_batch_context();
        let tracker = &mut self.io.epoch_first_packet_tracker;
        tracker.poll_fast_path(&self.epoch_fences, &self.io.shared, &self.clock);
        let mut busy = self.process_commands();
        let before = self.shard.queued_first_packets();
        let opened_before = self.io.counters.sessions_opened.get();
        let mut frames = self.process_inbox_items();
        for device in 0..self.io.ports.devices.len() {
            frames += self.process_rx_batch(device);
        }
        // The other workers need not wait for this one's session setups and system calls.
        self.io.wake_receivers_of_hand_overs();
        let newly_queued = self.shard.queued_first_packets().saturating_sub(before);
        let opened = self.io.counters.sessions_opened.get() - opened_before;
        let opened = usize::try_from(opened).unwrap_or(usize::MAX);
        let left = BATCH_SIZE.saturating_sub(frames.saturating_sub(newly_queued + opened));
        busy |= frames > 0;
        // Receiving has priority: kernel drops hit every host, while the first-packet queues drop only the flooding
        // host's packets.
        let is_overrun = frames >= BATCH_SIZE && now < self.timers.throttle_new_sessions_until;
        let budget = if is_overrun {
            NEW_SESSION_BUDGET_AFTER_RX_DROPS
        } else {
            left.max(MIN_NEW_SESSIONS_PER_ITERATION)
        };
        busy |= self.process_queued_first_packets(budget.saturating_sub(opened));
        // A queued packet is decided twice, so the next iteration opens as many at once as this one could afford.
        self.queues_first_packets_from = self.io.counters.sessions_opened.get() + budget as u64;
        busy |= self.migrate_sessions();
        busy |= self.shard.revalidate_next_batch(&mut self.io);
        busy |= self.run_timers(now, busy);
        self.io.flush();
        self.report_events();
        if !self.revalidation_waiters.is_empty() && !self.shard.has_sessions_of_former_plan() {
            for waiter in self.revalidation_waiters.drain(..) {
                let _unwanted = waiter.send(());
            }
        }
        if busy || self.shard.has_setup_times_to_record() {
            let end = self.clock.now();
            let spent = end.saturating_since(now);
            self.io.counters.record_iteration(frames, spent);
            self.shard.record_setup_times(end);
        }
        busy
    }

    /// Loads the current time, roles and neighbours. This runs after every read, so that no frame is processed with
    /// state from before its arrival.
    pub(crate) fn refresh_batch_context(&mut self) -> Instant {
        let now = self.clock.now();
        let context = BatchContext {
            now,
            unix_ms: self.clock.unix_millis(),
            roles: self.epoch_fences.forwarding_states(),
            fast_path_generation: self.io.fast_path_generation(),
        };
        self.io.start_batch(now);
        self.io.ports.roles = context.roles;
        self.shard.start_batch(context, &mut self.io);
        now
    }

    /// Decides whether the next frame is queued if it is a first packet. `waiting` frames arrived together with it.
    fn update_overload(&mut self, waiting: usize) {
        let is_budget_spent =
            self.io.counters.sessions_opened.get() >= self.queues_first_packets_from;
        self.shard
            .set_overloaded(waiting >= BATCH_SIZE && is_budget_spent);
    }

    fn process_commands(&mut self) -> bool {
        let mut taken = 0;
        while taken < COMMANDS_PER_ITERATION
            && let Some(command) = self.commands.try_next()
        {
            self.handle_command(command);
            taken += 1;
        }
        taken > 0
    }

    fn handle_command(&mut self, command: Command) {
        match command {
            Command::InstallSessions(changes, committed_at) => {
                self.shard
                    .install_replicated_changes(&changes, &mut self.io);
                if self.replication_lags.len() < MAX_REPLICATION_LAG_SAMPLES {
                    self.replication_lags
                        .push(self.clock.now().saturating_since(committed_at));
                }
            }
            Command::Reconfigure(topology, ports) => {
                self.io.flush();
                let unused = self.io.ports.apply_layout(ports);
                self.io.shared.close_ports_later(unused.into_iter());
                self.io.counters.configs_applied.add(1);
                self.shard.reconfigure(topology);
            }
            Command::AwaitRevalidation(reply) => self.revalidation_waiters.push(reply),
            Command::NeighborFailed(neighbor) => {
                self.shard
                    .on_neighbor_resolution_failed(neighbor, &mut self.io);
            }
            Command::ListSessions(from, reply) => {
                // The requester may have been cancelled, so a failed reply is ignored.
                let _unwanted = reply.send(self.shard.table_reader().list_chunk(from));
            }
            Command::ReadTraffic(sessions, reply) => {
                let _unwanted = reply.send(
                    self.shard
                        .table_reader()
                        .session_traffic(&sessions, &self.io),
                );
            }
            Command::SessionBreakdown(reply) => {
                let table = &mut self.shard.state.sessions.table;
                let clients = table.take_client_sample();
                let _unwanted = reply.send((table.take_per_service_stats(), clients));
            }
            Command::Digest(reply) => {
                let mut report = self.shard.table_reader().report();
                report.commit_to_install_delays = std::mem::take(&mut self.replication_lags);
                let _unwanted = reply.send(report);
            }
            Command::AuditList(shards, from, reply) => {
                let _unwanted = reply.send(self.shard.table_reader().audit_chunk(&shards, from));
            }
            Command::Trace(query, reply) => {
                let _unwanted = reply.send(self.shard.trace(&query, &mut self.io));
            }
            Command::DeleteSessions(sessions, reply) => {
                let result = self.shard.delete_sessions(&sessions, &mut self.io);
                self.io.flush();
                let _unwanted = reply.send(result);
            }
            Command::Repair(repairs, reply) => {
                let _unwanted =
                    reply.send(self.shard.apply_session_repairs(&repairs, &mut self.io));
            }
            Command::ReshardStep(step) => self.run_reshard_step(step),
        }
    }

    fn process_inbox_items(&mut self) -> usize {
        let waiting = self.hand_over_queue.len();
        if waiting == 0 {
            return 0;
        }
        self.refresh_batch_context();
        // Taking the items together moves the queue's cache lines to this CPU once, instead of once per item.
        let mut items = std::mem::take(&mut self.inbox_batch);
        let queued = std::iter::from_fn(|| self.hand_over_queue.pop());
        items.extend(queued.take(waiting.min(INBOX_ITEMS_PER_ITERATION)));
        self.shard
            .prefetch(items.iter().filter_map(InboxItem::frame));
        let taken = items.len();
        for handed_over in items.drain(..) {
            // The sender may already use a new plan, which is then pending in this worker's command queue.
            self.process_commands();
            self.update_overload(waiting);
            match handed_over {
                InboxItem::Frame(interface, input) => {
                    self.process_queued_frame(interface, input, waiting);
                }
                InboxItem::Injected(interface, input) => {
                    self.process_injected_frame(interface, input, waiting);
                }
                InboxItem::Sessions(sessions) => {
                    self.shard.accept_migrated(sessions, &mut self.io);
                    let in_flight = &self.io.shared.migrations_in_flight;
                    in_flight.fetch_sub(1, Ordering::SeqCst);
                }
            }
        }
        self.inbox_batch = items;
        taken
    }

    /// Processes a frame from the fabric or from a local service.
    fn process_injected_frame(&mut self, interface: Giid, mut input: QueuedFrame, backlog: usize) {
        if let Some(tap) = &self.io.ports.capture_tap
            && input.stage == PipelineStage::FromPeer
        {
            tap.record_received(interface, &input.frame);
        }
        // A frame that was relayed to its session's owner was counted by the other node.
        if input.stage == PipelineStage::Arrived
            && let Some(port) = self.shard.port_index_of(interface)
        {
            let counts = input.offload.wire_counts(&input.frame);
            self.io.count_received(port, counts.packets, counts.bytes);
            let Some((range, offload)) = self.io.decapsulate(port, &mut input.frame, input.offload)
            else {
                return self.io.recycle_buffer(input.frame);
            };
            input.frame.truncate(range.end);
            input.frame.drain(..range.start);
            input.offload = offload;
        }
        self.process_queued_frame(interface, input, backlog);
    }

    fn process_queued_frame(&mut self, interface: Giid, mut input: QueuedFrame, backlog: usize) {
        let Some(ingress) = self.shard.port_index_of(interface) else {
            self.io.counters.drops.increment(DropReason::NotForUs);
            return self.io.recycle_buffer(input.frame);
        };
        input.ingress = ingress;
        let waited = self.io.now.saturating_since(input.queued_at);
        self.io.counters.record_queue_wait(1, waited);
        let io = &mut self.io;
        let result = self
            .shard
            .process_frame_from_other_shard(&mut input, backlog, io);
        if result.is_err() {
            self.io.count_rx_drop(ingress, &input.frame, input.offload);
        }
        self.io.recycle_buffer(input.frame);
    }

    /// Receives and processes one batch of frames from a device. Returns the number of frames.
    pub(crate) fn process_rx_batch(&mut self, device: usize) -> usize {
        self.io.receive(device, &mut self.rx_batch);
        let count = self.rx_batch.len();
        if count == 0 {
            return 0;
        }
        self.refresh_batch_context();
        // Only the first frame's delay is known. The others arrived shortly after it.
        if let Some(waited) = self.rx_batch.queue_delay() {
            self.io.counters.record_queue_wait(count, waited);
        }
        self.shard.prefetch(self.rx_batch.frames());
        for index in 0..count {
            self.update_overload(count);
            let vlan = self.rx_batch.vlan(index);
            let Some((frame, offload)) = self.rx_batch.frame(index) else {
                break;
            };
            let ports = &mut self.io.ports;
            let Some(port) = ports.on_frame_received((device, vlan), frame, offload) else {
                self.io.counters.frames_processed.add(1);
                self.io.counters.drops.increment(DropReason::UnknownVlan);
                // An overloaded worker only counts.
                if count < BATCH_SIZE
                    && let Some(giid) = self.io.ports.first_interface_of(device)
                {
                    let unknown = &mut self.io.counters.flow_log.lock().unknown_vlans;
                    unknown.add(giid, vlan, frame, self.shard.env.unix_ms);
                }
                continue;
            };
            let Some((range, offload)) = self.io.decapsulate(port, frame, offload) else {
                continue;
            };
            let frame = frame.get_mut(range).unwrap_or_default();
            let input = InputFrame {
                ingress: port,
                frame,
                offload,
                stage: PipelineStage::Arrived,
            };
            if self.shard.process(input, &mut self.io).is_err() {
                self.io.count_rx_drop(port, frame, offload);
            }
        }

        count
    }

    /// Processes up to `limit` queued first packets, and returns whether there were any. Expired ones do not count
    /// towards the limit, or a flood would keep the queue so long that every packet expires.
    fn process_queued_first_packets(&mut self, limit: usize) -> bool {
        let (mut opened, mut expired) = (0, 0);
        while opened < limit
            && expired < 2 * BATCH_SIZE
            && let Some(mut input) = self.shard.pop_first_packet()
        {
            let ingress = input.ingress;
            let result = self.shard.process_first_packet(&mut input, &mut self.io);
            if result.is_err() {
                self.io.count_rx_drop(ingress, &input.frame, input.offload);
            }
            self.io.recycle_buffer(input.frame);
            if result == Err(DropReason::QueueTimeout) {
                expired += 1;
            } else {
                opened += 1;
            }
        }
        opened + expired > 0
    }

    fn run_timers(&mut self, now: Instant, was_busy: bool) -> bool {
        let mut more = false;
        let is_tick = self.timers.session_expiry.is_due(now, was_busy);
        if is_tick || self.shard.next_deadline().is_some_and(|at| at <= now) {
            more = self.shard.expire_sessions_and_frames(&mut self.io);
            self.timers.schedule_expiry(now, more);
            if let Some(fast_path) = self.io.shared.fast_path() {
                let (flows, workers) = (
                    self.shard.table().flows_per_family(),
                    self.io.worker_inboxes.len(),
                );
                fast_path.request_flow_map_growth_if_needed(flows.map(|it| it * workers));
            }
        }
        if self.shard.has_unpublished_changes() && now >= self.timers.next_replication {
            let offer = |changes| match self.events.try_send(Event::Sessions(changes)) {
                Ok(()) => Ok(()),
                Err(Event::Sessions(refused)) => Err(refused),
                Err(_) => Err(PackedChanges::default()),
            };
            self.shard.publish_session_changes(offer);
            self.timers.next_replication = now + REPLICATION_INTERVAL;
        }
        if now >= self.timers.next_traffic_sample {
            self.timers.next_traffic_sample = self.shard.sample_session_traffic(&self.io);
        }
        if self.timers.kernel_drop_poll.is_due(now, was_busy) {
            let before = self.io.counters.kernel_drops.get();
            self.io.count_kernel_drops();
            if self.io.counters.kernel_drops.get() > before {
                self.timers.throttle_new_sessions_until = now + RX_PRIORITY_TIME_AFTER_DROPS;
            }
            let next = now + KERNEL_DROP_POLL_INTERVAL;
            self.timers.kernel_drop_poll.schedule(next);
        }
        more
    }

    /// Sends pending first-packet events to the node, after the frames have been transmitted.
    fn report_events(&mut self) {
        let events = &self.events;
        let offer = |event| events.try_send(event).is_ok();
        self.io
            .epoch_first_packet_tracker
            .report_first_packets(|| self.clock.now(), offer);
    }

    /// Blocks until a frame or message arrives, or a timer is due.
    fn sleep(&mut self) {
        let (timeout, mut command) = (self.sleep_time(), None);
        let installer = self.io.flow_installer.as_ref();
        let reports = installer.and_then(|it| it.enable_report_wakeup(self.io.now));
        let sources = self.io.ports.poll_fds().into_iter().chain(reports);
        self.waker.sleep(sources, timeout, || {
            command = self.commands.try_next();
            command.is_some() || !self.hand_over_queue.is_empty()
        });
        if let Some(command) = command {
            self.handle_command(command);
            self.timers.session_expiry.mark_has_work();
        }
    }

    fn sleep_time(&self) -> Duration {
        let (shard, timers) = (&self.shard, &self.timers);
        let needs_tick = self.stops_when_idle
            || self.io.epoch_first_packet_tracker.has_unreported_event()
            || shard.needs_periodic_wakeup();
        let expiry = needs_tick.then_some(Instant::START);
        let expiry = expiry.or_else(|| shard.table().next_idle_timer_deadline(MAX_SLEEP));
        let installer = self.io.flow_installer.as_ref();
        let deadlines = [
            installer.and_then(|it| it.next_report_poll(self.io.now)),
            timers.session_expiry.deadline(expiry),
            timers.kernel_drop_poll.deadline(None),
            (!shard.table().is_empty()).then_some(timers.next_traffic_sample),
            shard
                .has_unpublished_changes()
                .then_some(timers.next_replication),
            shard.next_deadline(),
            shard.next_revalidation_at(),
        ];
        let first = deadlines.into_iter().flatten().min();
        first.map_or(MAX_SLEEP, |at| self.clock.time_until(at).min(MAX_SLEEP))
    }
}
