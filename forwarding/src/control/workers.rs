//! Builds, starts and supervises the worker threads. Their number can change at run time.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use runtime::scheduling::set_min_time_slice;
use runtime::{Clock, Mailbox, MailboxSender, Shutdown, Subsystem};
use tokio::sync::oneshot;
use types::GroupEpochGates;

use crate::io::port::RxBatch;
use crate::model::error::Stopped;
use crate::model::event::Event;
use crate::model::plan::Topology;
use crate::shard::Shard;
use crate::state::shared::SharedState;
use crate::state::steering::ShardIndex;
use crate::stats::counters::WorkerCounters;
use crate::worker::Worker;
use crate::worker::command::{COMMAND_QUEUE_CAPACITY, Command};
use crate::worker::first_forwarded::EpochFirstPacketTracker;
use crate::worker::flow_installer::FlowInstaller;
use crate::worker::inbox::WorkerInbox;
use crate::worker::io::WorkerIo;
use crate::worker::neighbor_actor::{NeighborMessage, WorkerNotifier};
use crate::worker::ports::Ports;
use crate::worker::timers::Timers;

/// The capacity of the queue of thread spawn requests. Senders wait when it is full.
pub(crate) const SPAWN_QUEUE_CAPACITY: usize = 4;
/// How long stopping workers may take to send their queued frames.
const WORKER_STOP_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct WorkerHandle {
    pub(crate) thread_name: &'static str,
    pub(crate) commands: MailboxSender<Command>,
    pub(crate) inbox: WorkerInbox,
    pub(crate) counters: Arc<WorkerCounters>,
}

/// The running workers, and the counters of stopped ones so that totals never decrease.
#[derive(Clone, Default)]
pub(crate) struct WorkerPool {
    pub(crate) workers: Vec<WorkerHandle>,
    pub(crate) counters_of_stopped_workers: Vec<Arc<WorkerCounters>>,
}

pub(crate) struct WorkerFactory {
    pub(crate) shared: Arc<SharedState>,
    pub(crate) gates: GroupEpochGates,
    pub(crate) clock: Clock,
    pub(crate) events: MailboxSender<Event>,
    pub(crate) neighbors: MailboxSender<NeighborMessage>,
}

pub(crate) struct SpawnRequest {
    pub(crate) thread_name: &'static str,
    pub(crate) worker: Box<Worker>,
    pub(crate) start_result_sender: oneshot::Sender<io::Result<()>>,
}

#[derive(Default)]
pub(crate) struct WorkerThreads(Subsystem);

impl WorkerHandle {
    /// Queues `command`, waiting while the queue is full, and wakes the worker.
    pub(crate) async fn send(&self, command: Command) -> Result<(), Stopped> {
        let sent = self.commands.send(command).await;
        self.inbox.waker.wake();
        sent.map_err(|_| Stopped)
    }

    /// Sends a command with a reply channel, and returns the receiver without waiting for the reply.
    pub(crate) async fn send_with_reply_channel<T: Send>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command + Send,
    ) -> Result<oneshot::Receiver<T>, Stopped> {
        let (reply, receiver) = oneshot::channel();
        self.send(command(reply)).await.map(|()| receiver)
    }

    pub(crate) async fn request<T: Send>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> Command + Send,
    ) -> Result<T, Stopped> {
        self.send_with_reply_channel(command)
            .await?
            .await
            .map_err(|_| Stopped)
    }

    pub(crate) fn notifier(&self) -> WorkerNotifier {
        WorkerNotifier {
            commands: self.commands.clone(),
            waker: self.inbox.waker.clone(),
        }
    }
}

impl WorkerPool {
    /// The counters of all workers, running and stopped.
    pub(crate) fn counters(&self) -> impl Iterator<Item = &WorkerCounters> {
        let workers = self.workers.iter().map(|worker| &worker.counters);
        workers
            .chain(&self.counters_of_stopped_workers)
            .map(Arc::as_ref)
    }

    /// The inboxes of all workers, by worker index.
    pub(crate) fn inboxes(&self) -> Vec<WorkerInbox> {
        let workers = self.workers.iter();
        workers.map(|worker| worker.inbox.clone()).collect()
    }
}

impl WorkerFactory {
    /// Builds the worker whose inbox is at `index` in `inboxes`, and its handle. Does not start its thread.
    pub(crate) fn build_worker(
        &self,
        index: usize,
        inboxes: &[WorkerInbox],
        topology: &Arc<Topology>,
        ports: Ports,
    ) -> io::Result<(Worker, WorkerHandle)> {
        let inbox = match inboxes.get(index) {
            Some(inbox) => inbox.clone(),
            None => WorkerInbox::new()?,
        };
        let (commands, mailbox) = runtime::mailbox::mailbox(COMMAND_QUEUE_CAPACITY);
        let counters = Arc::new(WorkerCounters::default());
        let worker = Worker {
            shard: Shard::new(
                ShardIndex(index),
                Arc::clone(&self.shared),
                Arc::clone(topology),
                Arc::clone(&counters),
            ),
            io: WorkerIo {
                ports,
                workers_to_wake: vec![false; inboxes.len()],
                worker_inboxes: inboxes.to_vec(),
                neighbor_actor: self.neighbors.clone(),
                shared: Arc::clone(&self.shared),
                counters: Arc::clone(&counters),
                now: self.clock.now(),
                epoch_first_packet_tracker: EpochFirstPacketTracker::default(),
                fabric_buffer: Vec::new(),
                flow_installer: FlowInstaller::new(&self.shared, index),
            },
            rx_batch: RxBatch::default(),
            commands: mailbox,
            hand_over_queue: Arc::clone(&inbox.queue),
            inbox_batch: Vec::new(),
            waker: inbox.waker.clone(),
            epoch_fences: self.gates.clone(),
            clock: self.clock,
            events: self.events.clone(),
            timers: Timers::default(),
            old_session_table_sender: None,
            revalidation_waiters: Vec::new(),
            replication_lags: Vec::new(),
            queues_first_packets_from: 0,
            stops_when_idle: false,
        };
        let handle = WorkerHandle {
            thread_name: thread_name(index),
            commands,
            inbox,
            counters,
        };
        Ok((worker, handle))
    }
}

impl WorkerThreads {
    pub(crate) fn start(&mut self, thread: &'static str, worker: Worker) -> io::Result<()> {
        self.0.spawn_thread(thread, move |shutdown| {
            // Short time slices reduce packet latency. Older kernels do not support them, which only adds a little
            // delay.
            if let Err(error) = set_min_time_slice() {
                tracing::debug!(thread, %error, "cannot set a short scheduler time slice");
            }
            worker.run(&shutdown);
        })
    }

    /// Serves spawn requests until the subsystem stops or a thread fails. A retired worker's normal exit is not a
    /// failure.
    pub(crate) async fn run(
        mut self,
        mut spawn_requests: Mailbox<SpawnRequest>,
        mut shutdown: Shutdown,
    ) {
        let mut accepts_requests = true;
        loop {
            // Cancel safe: each branch only waits, and a spawn request is dequeued only by the branch that wins.
            tokio::select! {
                () = shutdown.requested() => break,
                spawn = spawn_requests.next(), if accepts_requests => match spawn {
                    Some(SpawnRequest { thread_name, worker, start_result_sender }) => {
                        // The requester may have been cancelled. The worker then runs like the others.
                        let _requester_gone = start_result_sender.send(self.start(thread_name, *worker));
                    }
                    None => accepts_requests = false,
                },
                end = self.0.next_task_exit() => match end {
                    Some(end) => if let Err(why) = end.outcome {
                        tracing::error!(thread = end.name, why, "a session processor failed");
                        return;
                    },
                    None => return,
                },
            }
        }
        self.0.stop(WORKER_STOP_TIMEOUT).await;
    }
}

/// The name of a worker's thread. It is leaked, because thread names must be `'static`.
fn thread_name(index: usize) -> &'static str {
    String::leak(format!("SessionProc-{index:02}"))
}
