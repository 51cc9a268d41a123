//! The state that all handles share, and injection of frames into the workers.

use std::sync::Arc;

use arc_swap::ArcSwap;
use runtime::Outlet;
use tokio::sync::{Mutex, RwLock};
use types::{DropReason, Gates, Giid, Instant};

use crate::control::devices::RunningPlan;
use crate::control::workers::{SpawnRequest, WorkerFactory, WorkerPool};
use crate::io::backend::Devices;
use crate::io::port::Offload;
use crate::model::plan::PortIndex;
use crate::state::outbox::{QueuedFrame, Stage};
use crate::state::shared::Shared;
use crate::worker::inbox::HandOver;
use crate::worker::neighbor_actor::Message;

/// The state behind every handle.
pub(crate) struct Context {
    pub(crate) shared: Arc<Shared>,
    pub(crate) pool: ArcSwap<WorkerPool>,
    /// For workers to come.
    pub(crate) factory: WorkerFactory,
    pub(crate) spawn_requests: Outlet<SpawnRequest>,
    pub(crate) neighbors: Outlet<Message>,
    pub(crate) gates: Gates,
    pub(crate) devices: Box<dyn Devices>,
    pub(crate) live: ArcSwap<RunningPlan>,
    /// One reconfiguration at a time; held over its awaits, so tokio's.
    pub(crate) reconfiguring: Mutex<()>,
    /// Whoever speaks to workers about sessions reads, whoever moves sessions between them writes.
    pub(crate) moving: RwLock<()>,
}

impl Context {
    /// Gives the first session processor a frame of `interface` that did not come by its port.
    pub(crate) fn inject(
        &self,
        (interface, stage): (Giid, Stage),
        (frame, offload): (&[u8], Offload),
        now: Instant,
    ) {
        let pool = self.pool.load();
        let Some(worker) = pool.workers.first() else {
            return;
        };
        let input = QueuedFrame {
            // It goes by the plan that the session processor has by then.
            ingress: PortIndex(usize::MAX),
            frame: self.shared.pool.copy(frame),
            offload,
            stage,
            queued_at: now,
        };
        let carried = HandOver::Carried(interface, input);
        if !worker.peer.has_room(frame, now) || worker.peer.queue.push(carried).is_err() {
            worker.counters.drops.count(DropReason::QueueFull);
        }
        worker.peer.waker.wake();
    }
}
