//! The event loop of a worker (session processor) thread.
//!
//! ```text
//!  ports ──► RxBatch ─┐                       ┌─► TxQueue of each port ─► device
//!  inbox (handle) ────┼─► Shard (decides) ────┼─► other workers' inboxes
//!  hand-overs ────────┘   begin, process,     ├─► neighbour actor
//!                         expire, replicate   └─► events ─► node
//! ```
//!
//! Each turn polls every source once without blocking. After an idle turn the worker sleeps in
//! `ppoll` on its sockets and waker until the next timer.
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
pub(crate) mod reshard;
pub(crate) mod timers;

use core::sync::atomic::Ordering;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_queue::ArrayQueue;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::time::TimeSpec;
use runtime::{Clock, Mailbox, Outlet, Shutdown};
use session::table::Table;
use tokio::sync::oneshot;
use types::{DropReason, Gates, Giid, Instant};

use crate::io::port::{BATCH, RxBatch};
use crate::io::waker::Waker;
use crate::model::event::Event;

use crate::shard::{BatchContext, Shard};
use crate::state::outbox::{InputFrame, QueuedFrame, Stage};
use crate::worker::command::Command;
use crate::worker::inbox::HandOver;
use crate::worker::io::WorkerIo;
use crate::worker::timers::Timers;

/// Hand-overs in one turn, so that a busy peer cannot keep our own ports waiting.
const HAND_OVERS_A_TURN: usize = 4 * BATCH;
/// Sessions that are opened in each turn while first packets wait, however many frames of known sessions there are. What
/// those leave of a batch is added: opened by themselves, sessions would cost a turn's system calls for every few.
const OPENINGS_A_TURN: usize = 16;
/// The same while frames wait in a receive queue that overflowed within [`OVERRUN_HOLD`].
const OPENINGS_IN_OVERRUN: usize = 4;
const OVERRUN_HOLD: Duration = Duration::from_secs(2);
/// Commands in one turn: an installation of 512 sessions takes about half a millisecond.
const COMMANDS_A_TURN: usize = 4;
/// Installations that are timed between two reports, which are a second apart; further ones are not.
const LAGS: usize = 4_096;
/// Between two replication batches, so that a burst of sessions travels together.
const REPLICATION_INTERVAL: Duration = Duration::from_millis(2);
/// Between two questions to the kernel for frames it threw away.
const MISSED_INTERVAL: Duration = Duration::from_millis(100);
/// The longest sleep: the stop of the node is noticed within it.
const LONGEST_SLEEP: Duration = Duration::from_millis(100);

/// A worker, ready to run on its thread.
pub(crate) struct Worker {
    pub(crate) shard: Shard,
    pub(crate) io: WorkerIo,
    pub(crate) batch: RxBatch,
    pub(crate) commands: Mailbox<Command>,
    pub(crate) handed_over: Arc<ArrayQueue<HandOver>>,
    pub(crate) waker: Waker,
    pub(crate) gates: Gates,
    pub(crate) clock: Clock,
    pub(crate) events: Outlet<Event>,
    pub(crate) timers: Timers,
    /// Who waits for the former table to be empty.
    pub(crate) emptied: Option<oneshot::Sender<Table>>,
    /// How long installations took since the last report, waiting included.
    pub(crate) lags: Vec<Duration>,
    /// It is one too many.
    pub(crate) leaves: bool,
}

impl Worker {
    /// Until the subsystem stops, or the worker has left. What is queued then is sent; what arrives later is the peer's.
    pub(crate) fn run(mut self, shutdown: &Shutdown) {
        while !shutdown.is_requested() && !self.has_left() {
            if !self.turn() {
                self.sleep();
            }
        }
        self.io.flush();
    }

    /// One look at everything; whether there was anything.
    pub(crate) fn turn(&mut self) -> bool {
        let now = self.look_around();
        self.io
            .first_forwarded
            .notice(&self.gates, &self.io.shared, now);
        let mut busy = self.take_commands();
        let before = self.shard.first_packets();
        let mut frames = self.take_hand_overs();
        for device in 0..self.io.ports.devices.len() {
            frames += self.take_frames(device);
        }
        let set_aside = self.shard.first_packets().saturating_sub(before);
        let left = BATCH.saturating_sub(frames.saturating_sub(set_aside));
        busy |= frames > 0;
        // The kernel drops frames of any host, and the first-packet queues those of the flooding one: so receive first.
        let is_overrun = frames >= BATCH && now < self.timers.overrun_until;
        busy |= self.open_sessions(if is_overrun {
            OPENINGS_IN_OVERRUN
        } else {
            left.max(OPENINGS_A_TURN)
        });
        busy |= self.move_sessions();
        busy |= self.shard.revalidate_some(&mut self.io);
        busy |= self.run_timers(now);
        self.io.flush();
        self.report();
        if busy || self.shard.has_setups() {
            let end = self.clock.now();
            self.io.counters.worked(frames, end.saturating_since(now));
            self.shard.time_setups(end);
        }
        busy
    }

    /// Takes over time, role and neighbours as they are now. Done behind every batch that was fetched: a frame
    /// is never judged by what was true before it came.
    pub(crate) fn look_around(&mut self) -> Instant {
        let now = self.clock.now();
        let moment = BatchContext {
            now,
            unix_ms: self.clock.unix_millis(),
            parts: self.gates.parts(),
            generation: self.io.generation(),
        };
        self.io.begin(now);
        self.shard.begin(moment, &mut self.io);
        now
    }

    fn take_commands(&mut self) -> bool {
        let mut taken = 0;
        while taken < COMMANDS_A_TURN
            && let Some(command) = self.commands.try_next()
        {
            self.obey(command);
            taken += 1;
        }
        taken > 0
    }

    fn obey(&mut self, command: Command) {
        match command {
            Command::Install { changes, agreed_at } => {
                self.shard.install(&changes, &mut self.io);
                if self.lags.len() < LAGS {
                    self.lags.push(self.clock.now().saturating_since(agreed_at));
                }
            }
            Command::Reconfigure { topology, ports } => {
                self.io.flush();
                self.io
                    .shared
                    .retire(self.io.ports.change(ports).into_iter());
                self.io.counters.plans.add(1);
                self.shard.reconfigure(topology);
            }
            Command::NeighborFailed(neighbor) => {
                self.shard.neighbor_failed(neighbor, &mut self.io);
            }
            Command::Sessions { from, reply } => {
                // The requester may have given up: nobody wants the answer then.
                let _unwanted = reply.send(self.shard.reader().records(from));
            }
            Command::Volumes { sessions, reply } => {
                let _unwanted = reply.send(self.shard.reader().volumes(&sessions, &self.io));
            }
            Command::Shares { reply } => {
                let _unwanted = reply.send(self.shard.state.table.take_shares());
            }
            Command::Digest { reply } => {
                let mut report = self.shard.reader().report();
                report.lags = std::mem::take(&mut self.lags);
                let _unwanted = reply.send(report);
            }
            Command::List {
                shards,
                from,
                reply,
            } => {
                let _unwanted = reply.send(self.shard.reader().held(&shards, from));
            }
            Command::Trace(query, reply) => {
                let _unwanted = reply.send(self.shard.trace(&query, &mut self.io));
            }
            Command::Delete(sessions, reply) => {
                let result = self.shard.delete(&sessions, &mut self.io);
                self.io.flush();
                let _unwanted = reply.send(result);
            }
            Command::Repair { repairs, reply } => {
                let _unwanted = reply.send(self.shard.repair(&repairs, &mut self.io));
            }
            Command::ReshardStep(step) => self.take(step),
        }
    }

    fn take_hand_overs(&mut self) -> usize {
        let waiting = self.handed_over.len();
        if waiting == 0 {
            return 0;
        }
        self.look_around();
        self.shard.crowd(waiting >= BATCH);
        let mut taken = 0;
        while taken < waiting.min(HAND_OVERS_A_TURN)
            && let Some(handed_over) = self.handed_over.pop()
        {
            // Whoever handed it over may go by a new plan already, which waits here since before.
            self.take_commands();
            match handed_over {
                HandOver::Frame(interface, input) => self.take_queued(interface, input),
                HandOver::Carried(interface, input) => self.take_carried(interface, input),
                HandOver::Sessions(sessions) => {
                    self.shard.take_over(sessions, &mut self.io);
                    self.io
                        .shared
                        .migrations_in_flight
                        .fetch_sub(1, Ordering::SeqCst);
                }
            }
            taken += 1;
        }
        taken
    }

    /// Processes a frame from the fabric or from a local service.
    fn take_carried(&mut self, interface: Giid, input: QueuedFrame) {
        if let Some(tap) = &self.io.ports.tap
            && matches!(input.stage, Stage::Arrived | Stage::Crossed)
        {
            tap.received(interface, &input.frame);
        }
        // A frame that has crossed to its session's owner was counted by the other node.
        if input.stage == Stage::Arrived
            && let Some(port) = self.shard.port_of(interface)
        {
            self.io.count_received(port, 1, input.frame.len() as u64);
        }
        self.take_queued(interface, input);
    }

    fn take_queued(&mut self, interface: Giid, mut input: QueuedFrame) {
        let Some(ingress) = self.shard.port_of(interface) else {
            self.io.counters.drops.count(DropReason::NotForUs);
            return self.io.give_back(input.frame);
        };
        input.ingress = ingress;
        let waited = self.io.now.saturating_since(input.queued_at);
        self.io.counters.waited(1, waited);
        let result =
            self.shard
                .process_handed_over(&mut input, self.handed_over.len(), &mut self.io);
        if result.is_err() {
            self.io.count_rx_drop(ingress);
        }
        self.io.give_back(input.frame);
    }

    /// Processes one batch of a device, and returns its size.
    pub(crate) fn take_frames(&mut self, device: usize) -> usize {
        self.io.receive(device, &mut self.batch);
        let count = self.batch.len();
        if count == 0 {
            return 0;
        }
        self.look_around();
        self.shard.crowd(count >= BATCH);
        // Of the others it is not known: they came behind the first one, and soon.
        if let Some(waited) = self.batch.waited() {
            self.io.counters.waited(count, waited);
        }
        self.shard.prefetch(self.batch.frames());
        for index in 0..count {
            let vlan = self.batch.vlan(index);
            let Some((frame, offload)) = self.batch.frame(index) else {
                break;
            };
            let Some(port) = self.io.ports.received((device, vlan), frame, offload) else {
                self.io.counters.packets.add(1);
                self.io.counters.drops.count(DropReason::UnknownVlan);
                continue;
            };
            let input = InputFrame {
                ingress: port,
                frame,
                offload,
                stage: Stage::Arrived,
            };
            if self.shard.process(input, &mut self.io).is_err() {
                self.io.count_rx_drop(port);
            }
        }

        count
    }

    /// Processes up to `most` queued first packets. Expired ones do not count: otherwise a flood would keep the queue
    /// so long that every packet expires.
    fn open_sessions(&mut self, most: usize) -> bool {
        let (mut opened, mut expired) = (0, 0);
        while opened < most
            && expired < 2 * BATCH
            && let Some(mut input) = self.shard.next_first()
        {
            let ingress = input.ingress;
            let result = self.shard.process_first(&mut input, &mut self.io);
            if result.is_err() {
                self.io.count_rx_drop(ingress);
            }
            self.io.give_back(input.frame);
            if result == Err(DropReason::QueueTimeout) {
                expired += 1;
            } else {
                opened += 1;
            }
        }
        opened + expired > 0
    }

    fn run_timers(&mut self, now: Instant) -> bool {
        let mut more = false;
        let due = self.shard.next_deadline().is_some_and(|at| at <= now);
        if due || now >= self.timers.expire {
            more = self.shard.expire(&mut self.io);
            self.timers.expired(now, more);
        }
        if self.shard.is_dirty() && now >= self.timers.replicate {
            let events = &self.events;
            self.shard.replicate(|changes| {
                events
                    .offer(Event::Sessions(changes))
                    .map_err(|refused| match refused {
                        Event::Sessions(changes) => changes,
                        Event::Neighbors(_)
                        | Event::NatBlocksLow { .. }
                        | Event::FirstPacket { .. } => Vec::new(),
                    })
            });
            self.timers.replicate = now + REPLICATION_INTERVAL;
        }
        if now >= self.timers.survey {
            self.timers.survey = self.shard.survey(&self.io);
        }
        if now >= self.timers.missed {
            let before = self.io.counters.missed.get();
            self.io.count_missed();
            if self.io.counters.missed.get() > before {
                self.timers.overrun_until = now + OVERRUN_HOLD;
            }
            self.timers.missed = now + MISSED_INTERVAL;
        }
        more
    }

    /// Tells the node what it should know soon, after the packets have gone.
    fn report(&mut self) {
        let events = &self.events;
        self.shard
            .report_low_blocks(|address| events.offer(Event::NatBlocksLow { address }).is_ok());
        let offer = |event| events.offer(event).is_ok();
        self.io.first_forwarded.report(|| self.clock.now(), offer);
    }

    /// Until a frame, a message or a timer.
    fn sleep(&mut self) {
        self.waker.falls_asleep();
        // Looks once more: who sent before the flag was set has not woken us.
        if let Some(command) = self.commands.try_next() {
            self.obey(command);
        } else if self.handed_over.is_empty() {
            let timeout = TimeSpec::from_duration(self.sleep_time());
            let wakes = |fd| PollFd::new(fd, PollFlags::POLLIN);
            let mut descriptors = vec![wakes(self.waker.as_fd())];
            descriptors.extend(self.io.ports.poll_fds().into_iter().map(wakes));
            // Interrupted or not, the next turn looks at everything.
            let _readable = ppoll(&mut descriptors, Some(timeout), None);
        }
        self.waker.is_awake();
    }

    fn sleep_time(&self) -> Duration {
        let now = self.clock.now();
        let until = |at: Instant| at.saturating_since(now);
        let mut time = LONGEST_SLEEP;
        if !self.shard.table().is_empty() {
            time = time.min(until(self.timers.expire.min(self.timers.survey)));
        }
        if let Some(deadline) = self.shard.next_deadline() {
            time = time.min(until(deadline));
        }
        if self.shard.is_dirty() {
            time = time.min(until(self.timers.replicate));
        }
        if let Some(due) = self.shard.revalidation_due() {
            time = time.min(until(due));
        }
        time
    }
}
