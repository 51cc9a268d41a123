//! Applies a new plan to the running data plane.
//!
//! Everything is prepared before the swap, so a plan that would take an interface out of service
//! changes nothing. A device that disappears does take its interface out of service.

use std::sync::Arc;

use crate::control::context::DataPlaneContext;
use crate::control::devices::{PreparedDevices, RunningDataPlaneConfig};
use crate::control::ports::{PortOpener, interfaces_by_device, open_send_only_ports};
use crate::control::reshard::WorkerPoolResizer;

use crate::io::device::Device;
use crate::model::error::{ReconfigureError, StartError, Stopped};
use crate::model::plan::{Plan, Topology};
use crate::stats::counters::InterfaceCounters;
use crate::worker::command::Command;
use crate::worker::neighbor_actor::NeighborMessage;

/// Applies configuration and device changes.
#[derive(Clone, Copy)]
pub struct ConfigHandle<'a>(pub(super) &'a DataPlaneContext);

impl ConfigHandle<'_> {
    /// Applies a new plan: policy, FIB, addresses, interfaces and the number of session processors. Sessions are kept.
    /// Ports of devices in both plans stay open, so they lose no frames.
    pub async fn apply(self, plan: Plan) -> Result<(), ReconfigureError> {
        let context = self.0;
        let _one_at_a_time = context.reconfigure_lock.lock().await;
        let live = context.running_plan.load_full();
        let mut found = PreparedDevices::prepare(context.devices.as_ref(), &plan, Some(&live));
        if let Some((interface, why)) = found.first_interface_made_unusable(&plan, &live) {
            return Err(ReconfigureError::OutOfService { interface, why });
        }
        loop {
            match Box::pin(self.switch_to_plan(plan.clone(), found.clone())).await {
                Err(error) if found.omit_refused_device(&plan, &live, &error) => {}
                result => return result,
            }
        }
    }

    /// Waits until the session processors have ended the sessions that the last applied plan denies, also in the fast path.
    pub async fn await_revalidation(self) {
        for worker in &self.0.worker_pool.load_full().workers {
            let _stopped_worker_has_no_sessions = worker.request(Command::AwaitRevalidation).await;
        }
    }

    /// Reopens devices that have appeared or been recreated, and takes interfaces without a device out of service.
    /// Returns whether anything changed. A refused socket delays no other device, and is an error if nothing else changed.
    pub async fn refresh_devices(self) -> Result<bool, ReconfigureError> {
        let context = self.0;
        let _one_at_a_time = context.reconfigure_lock.lock().await;
        let live = context.running_plan.load_full();
        let plan = &live.topology.plan;
        context.devices.reconcile_device_settings(plan);
        if live.prepared.is_up_to_date(context.devices.as_ref(), plan) {
            return Ok(false);
        }
        let mut found = PreparedDevices::prepare(context.devices.as_ref(), plan, Some(&live));
        loop {
            match Box::pin(self.switch_to_plan(plan.clone(), found.clone())).await {
                Err(error)
                    if found.omit_refused_device(plan, &live, &error) && found != live.prepared => {
                }
                result => return result.map(|()| true),
            }
        }
    }

    async fn switch_to_plan(
        self,
        plan: Plan,
        prepared: PreparedDevices,
    ) -> Result<(), ReconfigureError> {
        let context = self.0;
        if plan.workers == 0 {
            return Err(StartError::NoWorkers.into());
        }
        let wanted = plan.workers;
        let old = context.running_plan.load_full();
        let pool = context.worker_pool.load_full();
        let running = pool.workers.len();
        let topology = Arc::new(Topology::new(plan, &prepared.macs()).clamp_mtus(prepared.mtus()));
        let counters = carry_over_counters(&old, &topology, &prepared.devices, running.max(wanted));
        let next = RunningDataPlaneConfig {
            topology: Arc::clone(&topology),
            prepared,
            counters,
        };
        let (devices, prepared) = (context.devices.as_ref(), &next.prepared);
        let mut changes = Vec::new();
        for worker_index in 0..running {
            let opener = PortOpener {
                devices,
                shared: &context.shared,
                worker_index,
                shares_devices_with_other_workers: running > 1,
                af_xdp_worker_count: Some(running),
            };
            changes.push(opener.build_layout(&next, &interfaces_by_device(&old))?);
        }
        // Reopen the send ports only if needed: closing a packet socket blocks for a kernel grace period.
        let same = old.topology.interfaces == topology.interfaces
            && old.prepared.devices == prepared.devices;
        let senders = (!same).then(|| open_send_only_ports(devices, &context.shared.fabric, &next));
        let senders = senders.transpose()?.map(Box::new);
        self.set_nat_addresses(&topology);
        self.update_kernel(&topology, &prepared.devices).await?;
        for (worker_index, ports) in pool.workers.iter().zip(changes) {
            let command = Command::Reconfigure(Arc::clone(&topology), ports);
            worker_index.send(command).await?;
        }
        let message = NeighborMessage::Reconfigure {
            topology: Arc::clone(&topology),
            senders,
        };
        context.neighbors.send(message).await.map_err(|_| Stopped)?;
        prepared.log_changes(&topology.plan, Some(&old));
        context.running_plan.store(Arc::new(next));
        context.topology_changes.send(());
        if wanted != running {
            Box::pin(WorkerPoolResizer(context).change_worker_count(wanted)).await?;
        }
        Ok(())
    }

    /// Updates the shaping queues and the fast path for the new topology. It uses a blocking thread, because `tc` takes
    /// time and drivers may be slow to attach a program.
    async fn update_kernel(
        self,
        topology: &Arc<Topology>,
        found: &[Device],
    ) -> Result<(), Stopped> {
        let (shared, topology) = (Arc::clone(&self.0.shared), Arc::clone(topology));
        let (found, shaper) = (found.to_vec(), Arc::clone(&self.0.shaper));
        let update = tokio::task::spawn_blocking(move || {
            shaper.apply(&topology, &found, shared.fast_path());
            shaper.wake();
            if let Some(fast_path) = shared.fast_path() {
                fast_path.apply_plan(&topology, &found, &shared.fabric);
            }
        });
        update.await.map_err(|_| Stopped)
    }

    fn set_nat_addresses(self, topology: &Topology) {
        let addresses: Vec<_> = topology.source_nat_addresses().collect();
        let mut nat = self.0.shared.nat.lock();
        nat.set_addresses(&addresses);
        self.0
            .shared
            .steering
            .set_nat_directory(nat.outside_to_inside_map());
    }
}

/// Builds the per-worker counters of each interface of `topology`. An interface that keeps its device keeps its
/// counters from `old`.
fn carry_over_counters(
    old: &RunningDataPlaneConfig,
    topology: &Topology,
    found: &[Device],
    workers: usize,
) -> Vec<Vec<Arc<InterfaceCounters>>> {
    let interfaces = topology.interfaces.iter().zip(found);
    interfaces
        .map(|(interface, device)| {
            let before = old.topology.by_giid(interface.plan.giid);
            let before = before.map(|it| it.port.0).filter(|index| {
                let known = old.prepared.devices.get(*index);
                known.is_some_and(|it| it.ifindex == device.ifindex)
            });
            let counters = before.and_then(|index| old.counters.get(index).cloned());
            let mut counters = counters.unwrap_or_default();
            counters.resize_with(workers.max(counters.len()), Arc::default);
            counters
        })
        .collect()
}
