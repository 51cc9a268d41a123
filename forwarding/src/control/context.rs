//! The state that all handles share, and injection of frames into the workers.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use arc_swap::ArcSwap;
use runtime::{MailboxSender, watch};
use tokio::sync::{Mutex, RwLock};
use types::{DropReason, Giid, GroupEpochGates, Instant};

use crate::control::devices::RunningDataPlaneConfig;
use crate::control::shaper::Shaper;
use crate::control::workers::{SpawnRequest, WorkerFactory, WorkerPool};
use crate::io::backend::Devices;
use crate::io::port::Offload;
use crate::model::plan::PortIndex;
use crate::state::outbox::{PipelineStage, QueuedFrame};
use crate::state::shared::SharedState;
use crate::worker::inbox::InboxItem;
use crate::worker::neighbor_actor::NeighborMessage;

/// The data plane's state, shared by all its control handles.
pub(crate) struct DataPlaneContext {
    pub(crate) shared: Arc<SharedState>,
    pub(crate) worker_pool: ArcSwap<WorkerPool>,
    /// Creates further workers when their number changes.
    pub(crate) factory: WorkerFactory,
    pub(crate) worker_spawn_requests: MailboxSender<SpawnRequest>,
    pub(crate) neighbors: MailboxSender<NeighborMessage>,
    pub(crate) epoch_gates: GroupEpochGates,
    pub(crate) devices: Box<dyn Devices>,
    pub(crate) shaper: Arc<Shaper>,
    pub(crate) running_plan: ArcSwap<RunningDataPlaneConfig>,
    /// Notifies subscribers of each change of `running_plan`.
    pub(crate) topology_changes: watch::Sender<()>,
    /// Notifies subscribers of each change of the dynamic routing state.
    pub(crate) routing_changes: watch::Sender<()>,
    /// Serializes reconfigurations. It is a tokio mutex because it is held across awaits.
    pub(crate) reconfigure_lock: Mutex<()>,
    /// Held for reading while sending session commands to workers, and for writing while moving sessions between
    /// workers.
    pub(crate) reshard_lock: RwLock<()>,
    /// The number of this node's committed session changes that were not passed to the workers.
    pub(crate) own_changes_committed: AtomicU64,
}

impl DataPlaneContext {
    /// Wakes all workers, so that they load the current routes and roles.
    pub(crate) fn wake_workers(&self) {
        for worker in &self.worker_pool.load().workers {
            worker.inbox.waker.wake();
        }
    }

    /// Queues a frame for the first session processor as if it came from `interface`, bypassing that interface's port.
    pub(crate) fn inject_frame(
        &self,
        (interface, stage): (Giid, PipelineStage),
        (frame, offload): (&[u8], Offload),
        now: Instant,
    ) {
        let pool = self.worker_pool.load();
        let Some(worker) = pool.workers.first() else {
            return;
        };
        let input = QueuedFrame {
            // A placeholder: the session processor looks up the port in its current plan.
            ingress: PortIndex(usize::MAX),
            frame: self.shared.buffer_pool.copy_into_pooled_buffer(frame),
            offload,
            stage,
            queued_at: now,
        };
        let carried = InboxItem::Injected(interface, input);
        if !worker.inbox.has_capacity(frame, now) || worker.inbox.queue.push(carried).is_err() {
            worker.counters.drops.increment(DropReason::QueueFull);
        }
        worker.inbox.waker.wake();
    }
}
