//! Applies a new plan to the running data plane.
//!
//! Everything is prepared before the swap, so a plan that would take an interface out of service
//! changes nothing. A device that disappears does take its interface out of service.

use std::sync::Arc;

use crate::control::context::Context;
use crate::control::devices::{PortOpener, PreparedDevices, RunningPlan, open_senders};
use crate::control::reshard::Resharder;
use crate::fabric::Fabric;
use crate::fast_path::FastPath;
use crate::io::backend::{Devices, PortChange, accepted_macs};
use crate::io::device::Device;
use crate::model::error::{ReconfigureError, StartError, Stopped};
use crate::model::plan::{InterfacePlan, Plan, PortIndex, Topology};
use crate::stats::counters::InterfaceCounters;
use crate::worker::command::Command;
use crate::worker::neighbor_actor::Message;

/// Applies configuration and device changes.
#[derive(Clone, Copy)]
pub struct ConfigHandle<'a>(pub(super) &'a Context);

impl ConfigHandle<'_> {
    /// Puts a new plan in force: policy, FIB, addresses, interfaces, the number of session processors.
    /// Sessions stay. Ports of devices that both plans name stay open, so no frame is lost on them; a frame
    /// that is being handed from one worker to another at that moment may be.
    pub async fn apply(self, plan: Plan) -> Result<(), ReconfigureError> {
        let inner = self.0;
        let _one_at_a_time = inner.reconfiguring.lock().await;
        let live = inner.live.load_full();
        let found = PreparedDevices::prepare(inner.devices.as_ref(), &plan, Some(&live));
        if let Some((interface, why)) = found.stops(&plan, &live) {
            return Err(ReconfigureError::OutOfService { interface, why });
        }
        self.activate(plan, found).await
    }

    /// Takes devices into service that have come or were made again, and interfaces out of it whose device is gone. Says
    /// whether there were any.
    pub async fn refresh_devices(self) -> Result<bool, ReconfigureError> {
        let inner = self.0;
        let _one_at_a_time = inner.reconfiguring.lock().await;
        let live = inner.live.load_full();
        let plan = &live.topology.plan;
        if live.found.is_still_so(inner.devices.as_ref(), plan) {
            return Ok(false);
        }
        let found = PreparedDevices::prepare(inner.devices.as_ref(), plan, Some(&live));
        self.activate(plan.clone(), found).await.map(|()| true)
    }

    async fn activate(self, plan: Plan, found: PreparedDevices) -> Result<(), ReconfigureError> {
        let inner = self.0;
        if plan.workers == 0 {
            return Err(StartError::NoWorkers.into());
        }
        let wanted = plan.workers;
        let old = inner.live.load_full();
        let pool = inner.pool.load_full();
        let running = pool.workers.len();
        let topology = Arc::new(Topology::new(plan, &found.macs()).clamp_mtus(found.mtus()));
        let update = Update {
            devices: inner.devices.as_ref(),
            old: &old,
            topology: &topology,
            found: &found.devices,
            fast_path: inner.shared.fast_path(),
            fabric: &inner.shared.fabric,
            running,
        };
        let counters = update.counters(running.max(wanted));
        let mut changes = Vec::new();
        for worker in 0..running {
            changes.push(update.ports(worker, &counters)?);
        }
        // Closing a packet socket makes its thread wait for the whole kernel: not for nothing.
        let same =
            old.topology.interfaces == topology.interfaces && old.found.devices == found.devices;
        let senders = (!same)
            .then(|| {
                let from = (inner.devices.as_ref(), &inner.shared.fabric);
                open_senders(from, &topology, &found.devices)
            })
            .transpose()?;
        self.serve_addresses(&topology);
        self.follow(&topology, &found.devices).await?;
        for (worker, ports) in pool.workers.iter().zip(changes) {
            let topology = Arc::clone(&topology);
            worker
                .send(Command::Reconfigure { topology, ports })
                .await?;
        }
        let message = Message::Reconfigure {
            topology: Arc::clone(&topology),
            senders,
        };
        inner.neighbors.send(message).await.map_err(|_| Stopped)?;
        found.tell(&topology.plan, Some(&old));
        inner.live.store(Arc::new(RunningPlan {
            topology,
            found,
            counters,
        }));
        if wanted != running {
            Resharder(inner).reshard(wanted).await?;
        }
        Ok(())
    }

    /// Drivers may take their time to take the fast path's program.
    async fn follow(self, topology: &Arc<Topology>, found: &[Device]) -> Result<(), Stopped> {
        let (shared, topology) = (Arc::clone(&self.0.shared), Arc::clone(topology));
        let found = found.to_vec();
        let following = tokio::task::spawn_blocking(move || {
            if let Some(fast_path) = shared.fast_path() {
                fast_path.follow(&topology, &found, &shared.fabric);
            }
        });
        following.await.map_err(|_| Stopped)
    }

    fn serve_addresses(self, topology: &Topology) {
        let addresses: Vec<_> = topology.translated_addresses().collect();
        let mut nat = self.0.shared.nat.lock();
        nat.set_addresses(&addresses);
        self.0.shared.steering.set_directory(nat.directory());
    }
}

/// From one plan to the next.
struct Update<'a> {
    devices: &'a dyn Devices,
    old: &'a RunningPlan,
    topology: &'a Topology,
    found: &'a [Device],
    fast_path: Option<&'a FastPath>,
    fabric: &'a Arc<Fabric>,
    /// Workers until now.
    running: usize,
}

impl Update<'_> {
    /// Where the device of an interface stood in the old plan.
    fn kept(&self, plan: &InterfacePlan, device: Device) -> Option<PortIndex> {
        let old = self
            .old
            .topology
            .interfaces
            .iter()
            .zip(&self.old.found.devices);
        let same_port = self.old.topology.plan.port == self.topology.plan.port;
        // A shared interface's port knows its number: the other node may carry its frames.
        let who = |plan: &InterfacePlan| (plan.device.clone(), plan.shared, plan.giid);
        let is_same = |old: &InterfacePlan| who(old) == who(plan);
        old.filter(|_| same_port)
            // A socket is a device's whatever its address is by now.
            .find(|(interface, found)| is_same(&interface.plan) && found.ifindex == device.ifindex)
            .map(|(interface, _)| interface.port)
    }

    /// Counters go on where the port does.
    fn counters(&self, workers: usize) -> Vec<Vec<Arc<InterfaceCounters>>> {
        let interfaces = self.topology.interfaces.iter().zip(self.found);
        interfaces
            .map(|(interface, device)| {
                let kept = self.kept(&interface.plan, *device);
                let old = kept.and_then(|PortIndex(old)| self.old.counters.get(old).cloned());
                let mut counters = old.unwrap_or_default();
                let workers = workers.max(counters.len());
                counters.resize_with(workers, Arc::default);
                counters
            })
            .collect()
    }

    fn ports(
        &self,
        worker: usize,
        counters: &[Vec<Arc<InterfaceCounters>>],
    ) -> Result<Vec<PortChange>, StartError> {
        let opening = PortOpener {
            devices: self.devices,
            plan: &self.topology.plan,
            fast_path: self.fast_path,
            fabric: self.fabric,
            worker,
            is_shared: self.running > 1,
            dealt_to: Some(self.running),
        };
        let interfaces = self
            .topology
            .interfaces
            .iter()
            .zip(self.found)
            .zip(counters);
        interfaces
            .map(|((interface, device), counters)| {
                let plan = &interface.plan;
                if let Some(old) = self.kept(plan, *device) {
                    let accept = accepted_macs(plan);
                    return Ok(PortChange::Keep { old, accept });
                }
                let opened = opening.port(plan, *device, counters.get(worker));
                opened.map(PortChange::Open)
            })
            .collect()
    }
}
