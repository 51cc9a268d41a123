//! Changes the number of workers without stopping traffic. `shard::migrate` moves the sessions.
//!
//! 1. New workers open their sockets and start. They own no flows yet.
//! 2. Every worker receives the inboxes of all others.
//! 3. Flows are redistributed and sessions move. Session commands wait meanwhile.
//! 4. `AF_XDP` queues are reassigned. Frames arrive through packet sockets meanwhile.
//! 5. Surplus workers stop once their queues are empty.
//!
//! Only the first step can fail, and a failure changes nothing.

use core::sync::atomic::Ordering;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use xdp::Receiver;

use crate::control::context::Context;
use crate::control::devices::RunningPlan;
use crate::control::ports::{Link, PortOpener, fanout, links};
use crate::control::workers::{SpawnRequest, WorkerHandle, WorkerPool};

use crate::model::error::{ReconfigureError, StartError, Stopped};

use crate::shard::QUEUE_LIMIT;
use crate::worker::command::Command;
use crate::worker::inbox::WorkerInbox;
use crate::worker::neighbor_actor::Message;
use crate::worker::reshard::ReshardStep;

/// Between two looks whether sessions are still on their way.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// Changes the number of workers.
pub(super) struct Resharder<'a>(pub(super) &'a Context);

impl Resharder<'_> {
    /// Starts the workers that `all` lacks. Until the flows are cut anew they give all frames to the others.
    async fn spawn(&self, all: &mut WorkerPool, wanted: usize) -> Result<(), ReconfigureError> {
        let missing = all.workers.len()..wanted;
        if missing.is_empty() {
            return Ok(());
        }
        let live = self.0.live.load_full();
        self.share_devices(all, &live).await?;
        let mut peers = all.peers();
        for _ in missing.clone() {
            peers.push(WorkerInbox::new().map_err(StartError::Thread)?);
        }
        for index in missing {
            let spawned = self.spawn_one(index, &peers, &live).await?;
            all.workers.push(spawned);
        }
        Ok(())
    }

    /// Starts the worker number `index` of `peers`.
    async fn spawn_one(
        &self,
        index: usize,
        peers: &[WorkerInbox],
        live: &RunningPlan,
    ) -> Result<WorkerHandle, ReconfigureError> {
        let inner = self.0;
        let opening = PortOpener {
            devices: inner.devices.as_ref(),

            fast_path: inner.factory.shared.fast_path(),
            fabric: &inner.factory.shared.fabric,
            worker: index,
            is_shared: true,
            dealt_to: None,
        };
        let ports = opening.all(live)?;
        let made = inner.factory.worker(index, peers, &live.topology, ports);
        let (worker, handle) = made.map_err(StartError::Thread)?;
        let (started, answer) = oneshot::channel();
        let thread = handle.thread;
        let spawn = SpawnRequest {
            thread,
            worker,
            started,
        };
        inner
            .spawn_requests
            .send(spawn)
            .await
            .map_err(|_| Stopped)?;
        let started = answer.await.map_err(|_| Stopped)?;
        started.map_err(StartError::Thread)?;
        Ok(handle)
    }

    /// Lets the kernel spread frames over more sockets than those of `crew`.
    async fn share_devices(
        &self,
        pool: &WorkerPool,
        live: &RunningPlan,
    ) -> Result<(), ReconfigureError> {
        let groups: Vec<_> = links(live).iter().map(|link| fanout(link.device)).collect();
        for worker in &pool.workers {
            let (reply, answer) = oneshot::channel();
            let groups = groups.clone();
            let share = ReshardStep::Share { groups, reply };
            worker.send(Command::ReshardStep(share)).await?;
            let joined = answer.await.map_err(|_| Stopped)?;
            joined.map_err(StartError::Share)?;
        }
        Ok(())
    }

    /// Lets `wanted` workers share the flows from now on. Sessions stay; frames on their way between two workers arrive.
    pub(crate) async fn reshard(&self, wanted: usize) -> Result<(), ReconfigureError> {
        let inner = self.0;
        let mut all = WorkerPool::clone(&inner.pool.load());
        let running = all.workers.len();
        if let Err(error) = self.spawn(&mut all, wanted).await {
            leave(all.workers.get(running..).unwrap_or_default()).await?;
            return Err(match error {
                ReconfigureError::Start(cause) => ReconfigureError::Workers {
                    wanted,
                    running,
                    cause,
                },
                other @ (ReconfigureError::OutOfService { .. }
                | ReconfigureError::Workers { .. }
                | ReconfigureError::Stopped(_)) => other,
            });
        }
        let listeners = all.workers.iter().take(wanted);
        let message = Message::Workers(listeners.map(WorkerHandle::listener).collect());
        inner.neighbors.send(message).await.map_err(|_| Stopped)?;
        inner.shared.set_resharding(true);
        let alone = inner.moving.write().await;
        self.move_all(&all, wanted).await?;
        let leaving = all.workers.split_off(wanted.min(all.workers.len()));
        let counters = leaving.iter().map(|worker| Arc::clone(&worker.counters));
        all.left.extend(counters);
        let staying = Arc::new(all);
        inner.pool.store(Arc::clone(&staying));
        drop(alone);
        self.deal_out_queues(&staying.workers, &leaving).await?;
        // A frame that still goes by the former number may be on its way there and back. Then there may be another one.
        tokio::time::sleep(QUEUE_LIMIT * 2).await;
        inner.shared.set_resharding(false);
        leave(&leaving).await?;
        tracing::info!(
            number = wanted,
            left = leaving.len(),
            "number of session processors changed"
        );
        Ok(())
    }

    /// Cuts the flows anew and waits until every session is where it belongs.
    async fn move_all(&self, all: &WorkerPool, wanted: usize) -> Result<(), Stopped> {
        let shared = &self.0.factory.shared;
        for worker in &all.workers {
            let (reply, answer) = oneshot::channel();
            let peers = all.peers();
            let meet = ReshardStep::Meet { peers, reply };
            worker.send(Command::ReshardStep(meet)).await?;
            answer.await.map_err(|_| Stopped)?;
        }
        shared.steering.begin_resharding(wanted);
        let mut empty = Vec::new();
        for worker in &all.workers {
            let (reply, answer) = oneshot::channel();
            worker
                .send(Command::ReshardStep(ReshardStep::Empty(reply)))
                .await?;
            empty.push(answer);
        }
        for answer in empty {
            let table = answer.await.map_err(|_| Stopped)?;
            tokio::task::spawn_blocking(move || drop(table));
        }
        while shared.migrations_in_flight.load(Ordering::SeqCst) > 0 {
            if all.workers.iter().any(|worker| worker.commands.is_closed()) {
                return Err(Stopped);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        shared.steering.settle();
        Ok(())
    }

    /// Deals the drivers' queues out to the workers that stay.
    async fn deal_out_queues(
        &self,
        staying: &[WorkerHandle],
        leaving: &[WorkerHandle],
    ) -> Result<(), Stopped> {
        let shared = Arc::clone(&self.0.factory.shared);
        let live = self.0.live.load_full();
        let Some(fast_path) = shared.fast_path() else {
            return Ok(());
        };
        fast_path.leave_frames();
        let mut taken = Vec::new();
        for worker in staying.iter().chain(leaving) {
            let (reply, answer) = oneshot::channel();
            worker
                .send(Command::ReshardStep(ReshardStep::LeaveDrivers(reply)))
                .await?;
            taken.extend(answer.await.map_err(|_| Stopped)?);
        }
        // The kernel takes its time, to close such sockets and to open them.
        let (shared, workers) = (Arc::clone(&shared), staying.len());
        let dealing = tokio::task::spawn_blocking(move || {
            drop(taken);
            let Some(fast_path) = shared.fast_path() else {
                return Vec::new();
            };
            let dealt = (0..workers).map(|worker| {
                let of = |link: &Link<'_>| {
                    fast_path.receivers(link.first, link.device, (worker, workers))
                };
                links(&live).iter().map(of).collect()
            });
            let dealt = dealt.collect();
            fast_path.take_frames(&live.topology);
            dealt
        });
        let dealt: Vec<Vec<Vec<Receiver>>> = dealing.await.map_err(|_| Stopped)?;
        for (worker, receivers) in staying.iter().zip(dealt) {
            let step = ReshardStep::TakeAtDrivers(receivers);
            worker.send(Command::ReshardStep(step)).await?;
        }
        Ok(())
    }
}

/// Tells `workers` that they are too many.
async fn leave(workers: &[WorkerHandle]) -> Result<(), Stopped> {
    for worker in workers {
        worker
            .send(Command::ReshardStep(ReshardStep::Leave))
            .await?;
    }
    Ok(())
}
