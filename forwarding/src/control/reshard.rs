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

use crate::control::context::DataPlaneContext;
use crate::control::devices::RunningDataPlaneConfig;
use crate::control::ports::{DeviceInterfaces, PortOpener, fanout_group, interfaces_by_device};
use crate::control::workers::{SpawnRequest, WorkerHandle, WorkerPool};

use crate::model::error::{ReconfigureError, StartError, Stopped};

use crate::shard::MAX_HAND_OVER_QUEUE_WAIT;
use crate::worker::command::Command;
use crate::worker::inbox::WorkerInbox;
use crate::worker::neighbor_actor::NeighborMessage;
use crate::worker::reshard::ReshardStep;

const MIGRATION_POLL_INTERVAL: Duration = Duration::from_millis(1);

pub(super) struct WorkerPoolResizer<'a>(pub(super) &'a DataPlaneContext);

impl WorkerPoolResizer<'_> {
    /// Starts workers until the pool `all` has `wanted` of them. Until the flows are redistributed, the new workers
    /// pass every frame on to the existing ones.
    async fn spawn_workers(
        &self,
        all: &mut WorkerPool,
        wanted: usize,
    ) -> Result<(), ReconfigureError> {
        let missing = all.workers.len()..wanted;
        if missing.is_empty() {
            return Ok(());
        }
        let live = self.0.running_plan.load_full();
        self.join_fanout_groups(all, &live).await?;
        let mut inboxes = all.inboxes();
        for _ in missing.clone() {
            inboxes.push(WorkerInbox::new().map_err(StartError::Thread)?);
        }
        for index in missing {
            let spawned = self.spawn_worker(index, &inboxes, &live).await?;
            all.workers.push(spawned);
        }
        Ok(())
    }

    /// Starts the worker whose inbox is at `index` in `inboxes`.
    async fn spawn_worker(
        &self,
        index: usize,
        inboxes: &[WorkerInbox],
        live: &RunningDataPlaneConfig,
    ) -> Result<WorkerHandle, ReconfigureError> {
        let context = self.0;
        let opener = PortOpener {
            devices: context.devices.as_ref(),
            shared: &context.shared,
            worker_index: index,
            shares_devices_with_other_workers: true,
            af_xdp_worker_count: None,
        };
        let (factory, ports) = (&context.factory, opener.open_all(live)?);
        let built = factory.build_worker(index, inboxes, &live.topology, ports);
        let (worker, handle) = built.map_err(StartError::Thread)?;
        let (start_result_sender, reply_rx) = oneshot::channel();
        let spawn = SpawnRequest {
            thread_name: handle.thread_name,
            worker: Box::new(worker),
            start_result_sender,
        };
        let sent = context.worker_spawn_requests.send(spawn).await;
        sent.map_err(|_| Stopped)?;
        let start_result_sender = reply_rx.await.map_err(|_| Stopped)?;
        start_result_sender.map_err(StartError::Thread)?;
        Ok(handle)
    }

    /// Makes the sockets of `pool` join their devices' fanout groups, so that new workers can receive frames too.
    async fn join_fanout_groups(
        &self,
        pool: &WorkerPool,
        live: &RunningDataPlaneConfig,
    ) -> Result<(), ReconfigureError> {
        let links = interfaces_by_device(live);
        let groups: Vec<_> = links.iter().map(|it| fanout_group(it.device)).collect();
        for worker in &pool.workers {
            let join = |reply| Command::ReshardStep(ReshardStep::JoinFanout(groups.clone(), reply));
            worker.request(join).await?.map_err(StartError::Fanout)?;
        }
        Ok(())
    }

    /// Redistributes the flows over `wanted` workers, without losing sessions or frames in transit between workers.
    pub(crate) async fn change_worker_count(&self, wanted: usize) -> Result<(), ReconfigureError> {
        let context = self.0;
        let mut all = WorkerPool::clone(&context.worker_pool.load());
        let running = all.workers.len();
        if let Err(error) = self.spawn_workers(&mut all, wanted).await {
            retire_workers(all.workers.get(running..).unwrap_or_default()).await?;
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
        let message = NeighborMessage::SetWorkers(listeners.map(WorkerHandle::notifier).collect());
        context.neighbors.send(message).await.map_err(|_| Stopped)?;
        context.shared.set_resharding(true);
        let exclusive = context.reshard_lock.write().await;
        self.migrate_sessions(&all, wanted).await?;
        let leaving = all.workers.split_off(wanted.min(all.workers.len()));
        let counters = leaving.iter().map(|worker| Arc::clone(&worker.counters));
        all.counters_of_stopped_workers.extend(counters);
        let staying = Arc::new(all);
        context.worker_pool.store(Arc::clone(&staying));
        drop(exclusive);
        self.reassign_af_xdp_queues(&staying.workers, &leaving)
            .await?;
        // A frame steered by the old worker count may still need two handovers. Wait for both before the count can
        // change again.
        tokio::time::sleep(MAX_HAND_OVER_QUEUE_WAIT * 2).await;
        context.shared.set_resharding(false);
        retire_workers(&leaving).await?;
        tracing::info!(
            number = wanted,
            left = leaving.len(),
            "number of session processors changed"
        );
        Ok(())
    }

    /// Redistributes the flows, and waits until every session has reached its new worker.
    async fn migrate_sessions(&self, all: &WorkerPool, wanted: usize) -> Result<(), Stopped> {
        let shared = &self.0.factory.shared;
        for worker in &all.workers {
            let inboxes = all.inboxes();
            let update = |reply| Command::ReshardStep(ReshardStep::SetWorkers(inboxes, reply));
            worker.request(update).await?;
        }
        shared.steering.start_resharding(wanted);
        let mut drained = Vec::new();
        for worker in &all.workers {
            let drain = |reply| Command::ReshardStep(ReshardStep::DrainTable(reply));
            drained.push(worker.send_with_reply_channel(drain).await?);
        }
        for reply_rx in drained {
            let table = reply_rx.await.map_err(|_| Stopped)?;
            tokio::task::spawn_blocking(move || drop(table));
        }
        while shared.migrations_in_flight.load(Ordering::SeqCst) > 0 {
            if all.workers.iter().any(|worker| worker.commands.is_closed()) {
                return Err(Stopped);
            }
            tokio::time::sleep(MIGRATION_POLL_INTERVAL).await;
        }
        shared.steering.finish_resharding();
        Ok(())
    }

    /// Reassigns the devices' `AF_XDP` receive queues to the remaining workers.
    async fn reassign_af_xdp_queues(
        &self,
        staying: &[WorkerHandle],
        leaving: &[WorkerHandle],
    ) -> Result<(), Stopped> {
        let shared = Arc::clone(&self.0.factory.shared);
        let live = self.0.running_plan.load_full();
        let Some(fast_path) = shared.fast_path() else {
            return Ok(());
        };
        fast_path.disable_af_xdp();
        let mut taken = Vec::new();
        for worker in staying.iter().chain(leaving) {
            let detach = |reply| Command::ReshardStep(ReshardStep::DetachAfXdp(reply));
            taken.extend(worker.request(detach).await?);
        }
        // Closing and opening `AF_XDP` sockets is slow, so it runs on a blocking thread.
        let (shared, workers) = (Arc::clone(&shared), staying.len());
        let reassignment = tokio::task::spawn_blocking(move || {
            drop(taken);
            let Some(fast_path) = shared.fast_path() else {
                return Vec::new();
            };
            let assigned = (0..workers).map(|worker| {
                let open = |it: &DeviceInterfaces<'_>| {
                    fast_path.open_xsk_receivers(it.first_interface, it.device, (worker, workers))
                };
                interfaces_by_device(&live).iter().map(open).collect()
            });
            let assigned = assigned.collect();
            fast_path.enable_af_xdp(&live.topology);
            assigned
        });
        let assigned: Vec<Vec<Vec<Receiver>>> = reassignment.await.map_err(|_| Stopped)?;
        for (worker, receivers) in staying.iter().zip(assigned) {
            let step = ReshardStep::AttachAfXdp(receivers);
            worker.send(Command::ReshardStep(step)).await?;
        }
        Ok(())
    }
}

/// Requests `workers` to stop once their queues are empty.
async fn retire_workers(workers: &[WorkerHandle]) -> Result<(), Stopped> {
    for worker in workers {
        let retire = Command::ReshardStep(ReshardStep::Retire);
        worker.send(retire).await?;
    }
    Ok(())
}
