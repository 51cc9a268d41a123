//! How the rest of the node speaks to the data plane. Cheap to clone; knows no lock but NAT's.


use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use runtime::Outlet;
use tokio::sync::{Mutex, RwLock};
use types::{Coverage, DropReason, Gates, Giid, GroupId, Instant, NeighborRecord, SessionChange};

use crate::neighbors::conflicts::Claim;
use crate::worker::command::Command;
use crate::stats::counters::{Counter, InterfaceCounters, WorkerCounters};
use crate::control::workers::{Crew, Hire, Outfit};
use crate::io::device::{Device, DeviceError};
use crate::worker::neighbor_actor::Message;
use crate::model::error::Stopped;
use crate::fabric::Use;
use crate::control::devices::Found;
use crate::model::plan::{InterfacePlan, Topology};
use crate::io::backend::Devices;
use crate::state::shared::Shared;
use crate::control::reports::{
    Counts, DropCount, InterfaceRole, InterfaceStatus, ProcessorStatus, Traffic, Work,
};
use crate::state::steering::{Arrival, ShardIndex};

/// Changes in one command: about half a millisecond of a worker's time.
const CHANGES_A_COMMAND: usize = 512;

/// The data plane, from outside.
#[derive(Clone)]
pub struct Handle(pub(crate) Arc<Inner>);

/// What all handles share.
pub(crate) struct Inner {
    pub(crate) shared: Arc<Shared>,
    pub(crate) crew: ArcSwap<Crew>,
    /// For workers to come.
    pub(crate) outfit: Outfit,
    pub(crate) hires: Outlet<Hire>,
    pub(crate) neighbors: Outlet<Message>,
    pub(crate) gates: Gates,
    pub(crate) devices: Box<dyn Devices>,
    pub(crate) live: ArcSwap<Live>,
    /// One reconfiguration at a time; held over its awaits, so tokio's.
    pub(crate) reconfiguring: Mutex<()>,
    /// Whoever speaks to workers about sessions reads, whoever moves sessions between them writes.
    pub(crate) moving: RwLock<()>,
}

/// The plan in force and the counters of its interfaces.
pub(crate) struct Live {
    pub(crate) topology: Arc<Topology>,
    pub(crate) found: Found,
    /// By interface, then by worker.
    pub(crate) counters: Vec<Vec<Arc<InterfaceCounters>>>,
}

impl Live {
    /// Whether `interface` had this MTU on a device with that of `device`.
    pub(crate) fn has_mtus(&self, interface: &InterfacePlan, device: Device) -> bool {
        let plans = self.topology.plan.interfaces.iter();
        let mut known = plans.zip(&self.found.devices);
        known.any(|(plan, found)| {
            (plan.giid, plan.mtu, found.mtu) == (interface.giid, interface.mtu, device.mtu)
        })
    }

    /// The device that `interface` runs on; `None` while it is out of service.
    pub(crate) fn device(&self, interface: &InterfacePlan) -> Option<Device> {
        let running = self.topology.interfaces.iter().zip(&self.found.devices);
        let is_its =
            |plan: &InterfacePlan| (plan.giid, &plan.device) == (interface.giid, &interface.device);
        let mut running = running.filter(|(running, _)| is_its(&running.plan));
        let (_, device) = running.next()?;
        (*device != Device::NONE).then_some(*device)
    }
}

impl Handle {
    /// Programs sessions as the cluster has them. Waits while the workers are behind: a standby that
    /// skipped one would lose it at takeover. How late they are in the tables is counted from `agreed_at`.
    pub async fn install(
        &self,
        changes: Vec<SessionChange>,
        agreed_at: Instant,
    ) -> Result<(), Stopped> {
        let install = |changes| Command::Install { changes, agreed_at };
        let _stay = self.0.moving.read().await;
        let crew = self.0.crew.load_full();
        // Records are large: each is moved once, into the command that carries it.
        let room = changes.len().min(CHANGES_A_COMMAND);
        let workers = crew.workers.iter();
        let mut batches: Vec<_> = workers
            .map(|worker| (worker, Vec::with_capacity(room)))
            .collect();
        for change in changes {
            match &change {
                SessionChange::Put(record) => {
                    let steering = &self.0.shared.steering;
                    let ShardIndex(owner) = steering.shard(&record.context(), Arrival::Inside);
                    if let Some((_, batch)) = batches.get_mut(owner) {
                        batch.push(change);
                    }
                }
                // It names no flow: the shard that has the session knows it.
                SessionChange::Remove { .. } => {
                    for (_, batch) in &mut batches {
                        batch.push(change.clone());
                    }
                }
            }
            for (worker, batch) in &mut batches {
                if batch.len() == CHANGES_A_COMMAND {
                    let full = std::mem::replace(batch, Vec::with_capacity(room));
                    worker.send(install(full)).await?;
                }
            }
        }
        for (worker, batch) in batches {
            if !batch.is_empty() {
                worker.send(install(batch)).await?;
            }
        }
        Ok(())
    }

    /// Takes over neighbours as the cluster knows them, so that a takeover asks nobody.
    pub async fn learn(&self, records: Vec<NeighborRecord>) -> Result<(), Stopped> {
        let message = Message::Learn(records);
        self.0.neighbors.send(message).await.map_err(|_| Stopped)
    }

    /// The tables hold this much of what the cluster knows. Until it is everything, TCP without a session
    /// is not reset: see [`Coverage`].
    pub fn cover(&self, group: GroupId, coverage: Coverage) {
        self.0.shared.cover(group, coverage);
    }

    /// Sums over all processors.
    pub fn counts(&self) -> Counts {
        let crew = self.0.crew.load();
        let sum = |counter: fn(&WorkerCounters) -> &Counter| {
            let values = crew.counters().map(|counters| counter(counters).get());
            values.fold(0, u64::wrapping_add)
        };
        Counts {
            sessions: sum(|counters| &counters.sessions),
            opened: sum(|counters| &counters.opened),
            modified: sum(|counters| &counters.modified),
            to_modify: sum(|counters| &counters.to_modify),
            installed: sum(|counters| &counters.installed),
            unheld: sum(|counters| &counters.unheld),
            collisions: sum(|counters| &counters.collisions),
            orphans: sum(|counters| &counters.orphans),
            packets: sum(|counters| &counters.packets),
            forwarded: sum(|counters| &counters.forwarded),
            crossed: sum(|counters| &counters.crossed),
            moved_in: sum(|counters| &counters.moved_in),
            dropped: self.drops().iter().map(|drop| drop.count).sum(),
            replication_refused: sum(|counters| &counters.replication_refused),
            digest: sum(|counters| &counters.digest),
            nat_ports: self.0.shared.nat.lock().ports_in_use(),
        }
    }

    /// Why packets ended here, every reason there is.
    pub fn drops(&self) -> Vec<DropCount> {
        let crew = self.0.crew.load();
        let count = |reason: DropReason| {
            let counters = crew.counters();
            counters.map(|counters| counters.drops.get(reason)).sum()
        };
        DropReason::ALL
            .iter()
            .map(|reason| DropCount {
                reason: *reason,
                count: count(*reason),
            })
            .collect()
    }

    /// The interfaces of the plan in force.
    pub fn interfaces(&self) -> Vec<InterfaceStatus> {
        let live = self.0.live.load_full();
        let devices = live.topology.interfaces.iter().zip(&live.found.devices);
        devices
            .zip(&live.counters)
            .map(|((interface, device), counters)| {
                let obstacle = live.found.obstacles.get(&interface.plan.giid);
                let (port, port_reason) = match obstacle {
                    Some(why) => ("none", why.clone()),
                    None => self.port(&live, *device),
                };
                InterfaceStatus {
                    name: interface.plan.name.clone(),
                    device: interface.plan.device.clone(),
                    giid: interface.plan.giid,
                    mac: interface.mac,
                    virtual_mac: interface
                        .plan
                        .virtual_mac_v4
                        .or(interface.plan.virtual_mac_v6),
                    link: self.0.devices.link_state(&interface.plan),
                    role: self.role(&interface.plan),
                    port,
                    port_reason,
                    path: self.0.shared.path(interface.plan.giid),
                    traffic: self.traffic(interface.plan.giid, counters),
                }
            })
            .collect()
    }

    /// The devices of all interfaces that are in service.
    pub fn devices(&self) -> BTreeMap<Giid, Device> {
        let live = self.0.live.load();
        let running = live.topology.interfaces.iter().zip(&live.found.devices);
        running
            .filter(|(_, device)| **device != Device::NONE)
            .map(|(interface, device)| (interface.plan.giid, *device))
            .collect()
    }

    /// Addresses of ours that the kernel of this machine has as well, each with what to do about it. The kernel may take its
    /// time for the answer.
    pub fn contradictions(&self) -> Vec<String> {
        let live = self.0.live.load();
        let running = live.topology.interfaces.iter();
        let found = running.filter_map(|interface| self.0.devices.contradicts(&interface.plan));
        let is_one = |error: &DeviceError| matches!(error, DeviceError::KernelHasAddress { .. });
        found
            .filter(is_one)
            .map(|error| error.to_string())
            .collect()
    }

    /// Interfaces that are out of service, each with the reason.
    pub fn out_of_service(&self) -> Vec<String> {
        let live = self.0.live.load();
        let interfaces = live.topology.interfaces.iter();
        let out = interfaces.filter_map(|interface| {
            let why = live.found.obstacles.get(&interface.plan.giid)?;
            Some(format!("{}: {why}", interface.plan.name))
        });
        out.collect()
    }

    fn role(&self, interface: &InterfacePlan) -> InterfaceRole {
        let usage = self.0.shared.fabric.usage(interface.giid);
        let role = self.0.gates.of(interface.group).role();
        match (interface.shared, role, usage) {
            (false, _, _) => InterfaceRole::Unshared,
            (true, Some(_), Use::Borrowed) => InterfaceRole::Borrowed,
            (true, Some(_), Use::Own | Use::Lent | Use::Shared) => InterfaceRole::Active,
            (true, None, Use::Lent) => InterfaceRole::Lent,
            (true, None, Use::Own | Use::Borrowed | Use::Shared) => InterfaceRole::Standby,
        }
    }

    /// How frames of a device come to session processors, and why not by the shortest way.
    fn port(&self, live: &Live, device: Device) -> (&'static str, String) {
        let fast_path = self.0.shared.fast_path();
        match fast_path.map(|it| it.taken(device.ifindex)) {
            Some(Ok(())) => ("af-xdp", String::new()),
            Some(Err(why)) => (live.topology.plan.port.as_str(), why),
            None => (live.topology.plan.port.as_str(), String::new()),
        }
    }

    /// What workers and the fast path have seen of an interface.
    fn traffic(&self, interface: Giid, counters: &[Arc<InterfaceCounters>]) -> Traffic {
        let lane = self.0.shared.fabric.lane(interface);
        let writers = counters.iter().map(Arc::as_ref);
        let writers: Vec<_> = writers.chain([&lane.counters]).collect();
        let slow = traffic(&writers);
        let fast_path = self.0.shared.fast_path();
        let fast = fast_path
            .map(|it| it.traffic(interface))
            .unwrap_or_default();
        Traffic {
            rx_packets: slow.rx_packets + fast.rx_packets,
            rx_bytes: slow.rx_bytes + fast.rx_bytes,
            tx_packets: slow.tx_packets + fast.tx_packets,
            tx_bytes: slow.tx_bytes + fast.tx_bytes,
            ..slow
        }
    }

    /// Neighbours whose MAC address is known.
    pub fn neighbors(&self) -> Vec<NeighborRecord> {
        let mut records: Vec<_> = self.0.shared.neighbors.load().records().collect();
        records.sort_unstable_by_key(|record| (record.interface, record.ip));
        records
    }

    /// Stations that say that an address of ours is theirs, the one that was heard last behind the others.
    pub fn claims(&self) -> Vec<Claim> {
        self.0.shared.claims.lock().all()
    }

    /// The session processors.
    pub fn processors(&self) -> Vec<ProcessorStatus> {
        let crew = self.0.crew.load();
        let workers = crew.workers.iter();
        workers
            .map(|worker| ProcessorStatus {
                thread: worker.thread,
                sessions: worker.counters.sessions.get(),
                packets: worker.counters.packets.get(),
                forwarded: worker.counters.forwarded.get(),
                handed_over: worker.counters.handed_over.get(),
                queue_depth: worker.peer.queue.len()
                    + usize::try_from(worker.counters.first_packets.get()).unwrap_or(usize::MAX),
                waiting: worker.counters.waiting.get(),
                work: work(&worker.counters),
                waits: worker.counters.waits.get(),
                tasks: worker.counters.tasks.get(),
            })
            .collect()
    }

    /// Free ports of an address that sessions are translated to, in its scarcest protocol.
    pub fn free_ports(&self, address: IpAddr) -> u32 {
        self.0.shared.nat.lock().free_ports(address)
    }
}

fn work(counters: &WorkerCounters) -> Work {
    let drops = &counters.drops;
    let shortages = DropReason::ALL.iter().filter(|reason| reason.is_shortage());
    let refused = drops.get(DropReason::QueueFull);
    Work {
        queued: counters.packets.get().saturating_sub(refused),
        handed_over: counters.handed_over.get(),
        waited: Duration::from_nanos(counters.waited_ns.get()),
        timed: counters.timed.get(),
        busy: Duration::from_nanos(counters.busy_ns.get()),
        errors: shortages.map(|reason| drops.get(*reason)).sum(),
        refused: counters.missed.get() + refused,
        timeouts: drops.get(DropReason::QueueTimeout),
        resumed: counters.resumed.get(),
        plans: counters.plans.get(),
    }
}

fn traffic(writers: &[&InterfaceCounters]) -> Traffic {
    let sum = |counter: fn(&InterfaceCounters) -> &Counter| {
        writers.iter().map(|writer| counter(writer).get()).sum()
    };
    Traffic {
        rx_packets: sum(|counters| &counters.rx_packets),
        rx_bytes: sum(|counters| &counters.rx_bytes),
        rx_drops: sum(|counters| &counters.rx_drops),
        tx_packets: sum(|counters| &counters.tx_packets),
        tx_bytes: sum(|counters| &counters.tx_bytes),
        tx_drops: sum(|counters| &counters.tx_drops),
    }
}
