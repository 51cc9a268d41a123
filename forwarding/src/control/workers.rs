//! Builds, starts and supervises the worker threads. Their number can change at run time.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use runtime::scheduling::run_in_short_slices;
use runtime::{Clock, Mailbox, Outlet, Shutdown, Subsystem};
use tokio::sync::oneshot;
use types::Gates;

use crate::io::port::RxBatch;
use crate::model::error::Stopped;
use crate::model::event::Event;
use crate::model::plan::Topology;
use crate::shard::Shard;
use crate::state::shared::Shared;
use crate::state::steering::ShardIndex;
use crate::stats::counters::WorkerCounters;
use crate::worker::Worker;
use crate::worker::command::{COMMANDS, Command};
use crate::worker::first_forwarded::FirstForwarded;
use crate::worker::flow_installer::FlowInstaller;
use crate::worker::inbox::WorkerInbox;
use crate::worker::io::WorkerIo;
use crate::worker::neighbor_actor::{Listener, Message};
use crate::worker::ports::Ports;
use crate::worker::timers::Timers;

/// Threads that may wait to be started; whoever wants more waits.
pub(crate) const SPAWN_QUEUE: usize = 4;
/// What threads get to send what is queued.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// A worker, from outside.
#[derive(Clone)]
pub(crate) struct WorkerHandle {
    pub(crate) thread: &'static str,
    pub(crate) commands: Outlet<Command>,
    pub(crate) peer: WorkerInbox,
    pub(crate) counters: Arc<WorkerCounters>,
}

/// The running workers, and the counters of stopped ones so that totals never decrease.
#[derive(Clone, Default)]
pub(crate) struct WorkerPool {
    pub(crate) workers: Vec<WorkerHandle>,
    pub(crate) left: Vec<Arc<WorkerCounters>>,
}

/// Builds workers from the resources that they share.
pub(crate) struct WorkerFactory {
    pub(crate) shared: Arc<Shared>,
    pub(crate) gates: Gates,
    pub(crate) clock: Clock,
    pub(crate) events: Outlet<Event>,
    pub(crate) neighbors: Outlet<Message>,
}

/// A request to start a worker thread.
pub(crate) struct SpawnRequest {
    pub(crate) thread: &'static str,
    pub(crate) worker: Worker,
    pub(crate) started: oneshot::Sender<io::Result<()>>,
}

/// Owns the workers' threads.
#[derive(Default)]
pub(crate) struct Threads(Subsystem);

impl WorkerHandle {
    /// Waits for room in the worker's queue, then wakes it.
    pub(crate) async fn send(&self, command: Command) -> Result<(), Stopped> {
        let sent = self.commands.send(command).await;
        self.peer.waker.wake();
        sent.map_err(|_| Stopped)
    }

    /// As the neighbour actor reaches it.
    pub(crate) fn listener(&self) -> Listener {
        Listener {
            commands: self.commands.clone(),
            waker: self.peer.waker.clone(),
        }
    }
}

impl WorkerPool {
    /// What all have counted since the start.
    pub(crate) fn counters(&self) -> impl Iterator<Item = &WorkerCounters> {
        let workers = self.workers.iter().map(|worker| &worker.counters);
        workers.chain(&self.left).map(Arc::as_ref)
    }

    /// The ways to all of them, in order.
    pub(crate) fn peers(&self) -> Vec<WorkerInbox> {
        let workers = self.workers.iter();
        workers.map(|worker| worker.peer.clone()).collect()
    }
}

impl WorkerFactory {
    /// The worker number `index` of `peers`, without a thread yet.
    pub(crate) fn worker(
        &self,
        index: usize,
        peers: &[WorkerInbox],
        topology: &Arc<Topology>,
        ports: Ports,
    ) -> io::Result<(Worker, WorkerHandle)> {
        let peer = match peers.get(index) {
            Some(peer) => peer.clone(),
            None => WorkerInbox::new()?,
        };
        let (commands, mailbox) = runtime::mailbox::mailbox(COMMANDS);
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
                to_wake: vec![false; peers.len()],
                peers: peers.to_vec(),
                neighbors: self.neighbors.clone(),
                shared: Arc::clone(&self.shared),
                counters: Arc::clone(&counters),
                now: self.clock.now(),
                first_forwarded: FirstForwarded::default(),
                datagram: Vec::new(),
                installer: FlowInstaller::new(&self.shared)?,
            },
            batch: RxBatch::default(),
            commands: mailbox,
            handed_over: Arc::clone(&peer.queue),
            waker: peer.waker.clone(),
            gates: self.gates.clone(),
            clock: self.clock,
            events: self.events.clone(),
            timers: Timers::default(),
            emptied: None,
            lags: Vec::new(),
            leaves: false,
        };
        let handle = WorkerHandle {
            thread: thread_name(index),
            commands,
            peer,
            counters,
        };
        Ok((worker, handle))
    }
}

impl Threads {
    /// Starts a worker's thread.
    pub(crate) fn start(&mut self, thread: &'static str, worker: Worker) -> io::Result<()> {
        self.0.spawn_thread(thread, move |shutdown| {
            // Packets wait meanwhile. Older kernels know no such thing, and then they wait a little longer.
            if let Err(error) = run_in_short_slices() {
                tracing::debug!(thread, %error, "cannot set a short scheduler time slice");
            }
            worker.run(&shutdown);
        })
    }

    /// Until the subsystem stops, or a thread has failed. Those that were told to leave may.
    pub(crate) async fn run(
        mut self,
        mut spawn_requests: Mailbox<SpawnRequest>,
        mut shutdown: Shutdown,
    ) {
        let mut is_asked = true;
        loop {
            // Cancel safe: each branch only waits, and a hire is taken only by the branch that wins.
            tokio::select! {
                () = shutdown.requested() => break,
                spawn = spawn_requests.next(), if is_asked => match spawn {
                    Some(SpawnRequest { thread, worker, started }) => {
                        // Whoever asked may have given up: then the worker waits for frames like the others.
                        let _unheard = started.send(self.start(thread, worker));
                    }
                    None => is_asked = false,
                },
                end = self.0.first_end() => match end {
                    Some(end) => if let Err(why) = end.outcome {
                        tracing::error!(thread = end.name, why, "a session processor failed");
                        return;
                    },
                    None => return,
                },
            }
        }
        self.0.stop(STOP_TIMEOUT).await;
    }
}

/// Threads carry their names for the life of the process.
fn thread_name(index: usize) -> &'static str {
    String::leak(format!("SessionProc-{index:02}"))
}
