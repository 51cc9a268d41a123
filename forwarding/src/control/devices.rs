//! Prepares devices and opens sockets for a plan, at startup and on reconfiguration.

use std::io;
use std::sync::Arc;

use ahash::HashMap;
use types::{Giid, MacAddr, Name};

use crate::fabric::{Fabric, FabricPort};
use crate::fast_path::FastPath;
use crate::io::backend::{Devices, WorkerPort, accepted_macs};
use crate::io::device::Device;
use crate::io::port::{AfXdpPort, Fanout, NoPort, Port};
use crate::model::error::StartError;
use crate::model::plan::{InterfacePlan, Plan, Topology};
use crate::stats::counters::InterfaceCounters;

/// The devices of a plan, and why any of them are unusable.
#[derive(Debug, Default)]
pub(crate) struct PreparedDevices {
    /// In the order of the plan's interfaces; [`Device::NONE`] for an interface that is out of service.
    pub(crate) devices: Vec<Device>,
    /// Why those are.
    pub(crate) obstacles: HashMap<Giid, String>,
}

impl PreparedDevices {
    /// The MTU of each device, in plan order.
    pub(crate) fn mtus(&self) -> impl Iterator<Item = u16> {
        self.devices.iter().map(|device| device.mtu)
    }

    /// Takes all devices of `plan` from the kernel, as far as that is possible. What runs on one that is `before` and still
    /// there goes on, whatever has come up against it since.
    pub(crate) fn prepare(
        devices: &dyn Devices,
        plan: &Plan,
        before: Option<&RunningPlan>,
    ) -> Self {
        let mut found = Self::default();
        for interface in &plan.interfaces {
            let device = devices.prepare(interface).unwrap_or_else(|error| {
                let name = &interface.name;
                let runs_on = before.and_then(|live| live.device(interface));
                let runs_on = runs_on.and_then(|device| {
                    let now = devices.now(interface);
                    now.filter(|now| now.ifindex == device.ifindex)
                });
                if let Some(device) = runs_on {
                    tracing::error!(interface = %name, %error, "device check failed; interface stays in service");
                    return device;
                }
                found.obstacles.insert(interface.giid, error.to_string());
                Device::NONE
            });
            found.devices.push(device);
        }
        found
    }

    /// An interface that runs now and would be out of service, and why.
    pub(crate) fn stops(&self, plan: &Plan, before: &RunningPlan) -> Option<(Name, String)> {
        let mut stopped = plan.interfaces.iter().filter_map(|interface| {
            let why = self.obstacles.get(&interface.giid)?;
            let runs = !before.found.obstacles.contains_key(&interface.giid);
            let is_known = before.topology.by_giid(interface.giid).is_some();
            (runs && is_known).then(|| (interface.name.clone(), why.clone()))
        });
        stopped.next()
    }

    /// Says what is out of service and was not `before`, or for another reason, and which devices take less than configured.
    pub(crate) fn tell(&self, plan: &Plan, before: Option<&RunningPlan>) {
        for (interface, device) in plan.interfaces.iter().zip(&self.devices) {
            let is_known = before.is_some_and(|before| before.has_mtus(interface, *device));
            if device.mtu < interface.mtu && !is_known {
                tracing::warn!(
                    interface = %interface.name,
                    device = device.mtu,
                    configured = interface.mtu,
                    "device MTU is below the configured MTU; using the device MTU"
                );
            }
            let why = self.obstacles.get(&interface.giid);
            let known = before.and_then(|before| before.found.obstacles.get(&interface.giid));
            match why {
                Some(why) if known != Some(why) => {
                    tracing::error!(interface = %interface.name, why, "out of service");
                }
                None if known.is_some() => {
                    tracing::info!(interface = %interface.name, "in service again");
                }
                Some(_) | None => {}
            }
        }
    }

    /// The devices' own addresses.
    pub(crate) fn macs(&self) -> Vec<MacAddr> {
        self.devices.iter().map(|device| device.mac).collect()
    }

    /// Whether all is still as it was found for the interfaces of `plan`.
    pub(crate) fn is_still_so(&self, devices: &dyn Devices, plan: &Plan) -> bool {
        let mut all = plan.interfaces.iter().zip(&self.devices);
        all.all(
            |(interface, device)| match self.obstacles.get(&interface.giid) {
                None => devices.now(interface) == Some(*device),
                Some(why) => {
                    let now = devices.prepare(interface);
                    now.is_err_and(|error| error.to_string() == *why)
                }
            },
        )
    }
}

/// An interface's counters, one set for each worker.
pub(crate) fn new_counters(workers: usize) -> Vec<Arc<InterfaceCounters>> {
    (0..workers).map(|_| Arc::default()).collect()
}

/// Opens the ports of one worker.
pub(crate) struct PortOpener<'a> {
    pub(crate) devices: &'a dyn Devices,
    pub(crate) plan: &'a Plan,
    pub(crate) fast_path: Option<&'a FastPath>,
    pub(crate) fabric: &'a Arc<Fabric>,
    pub(crate) worker: usize,
    /// Others read the same devices.
    pub(crate) is_shared: bool,
    /// Among how many workers queues at the drivers are dealt out; `None` when that comes later.
    pub(crate) dealt_to: Option<usize>,
}

impl PortOpener<'_> {
    /// All ports of a plan.
    pub(crate) fn all(&self, live: &RunningPlan) -> Result<Vec<WorkerPort>, StartError> {
        let interfaces = live.topology.interfaces.iter().zip(&live.found.devices);
        interfaces
            .zip(&live.counters)
            .map(|((interface, device), counters)| {
                self.port(&interface.plan, *device, counters.get(self.worker))
            })
            .collect()
    }

    /// The port for an interface, accepting all addresses that the interface has.
    pub(crate) fn port(
        &self,
        interface: &InterfacePlan,
        device: Device,
        counters: Option<&Arc<InterfaceCounters>>,
    ) -> Result<WorkerPort, StartError> {
        let failed = |cause| StartError::Port {
            device: interface.device.clone(),
            cause,
        };
        if device == Device::NONE {
            return Ok(WorkerPort {
                port: with_reach(Box::new(NoPort::default()), interface, self.fabric),
                counters: counters.cloned().unwrap_or_default(),
            });
        }
        let fanout = self.is_shared.then(|| fanout(device));
        let mut port = self
            .devices
            .open(interface, device, self.plan.port, fanout)
            .map_err(failed)?;
        if let Some(fast_path) = self.fast_path {
            let receivers = self.dealt_to.map(|workers| {
                let workers = (self.worker, workers);
                fast_path.receivers(interface, device, workers)
            });
            port = Box::new(AfXdpPort::new(port, receivers.unwrap_or_default()));
        }
        port = with_reach(port, interface, self.fabric);
        for mac in accepted_macs(interface) {
            port.accept(mac).map_err(failed)?;
        }
        Ok(WorkerPort {
            port,
            counters: counters.cloned().unwrap_or_default(),
        })
    }
}

/// The other node's link may stand in for that of a shared interface.
fn with_reach(
    port: Box<dyn Port>,
    interface: &InterfacePlan,
    fabric: &Arc<Fabric>,
) -> Box<dyn Port> {
    if interface.shared {
        Box::new(FabricPort::new(port, interface.giid, fabric))
    } else {
        port
    }
}

/// The neighbour actor's ports.
pub(crate) fn open_senders(
    (devices, fabric): (&dyn Devices, &Arc<Fabric>),
    topology: &Topology,
    found: &[Device],
) -> Result<Vec<Box<dyn Port>>, StartError> {
    let interfaces = topology.interfaces.iter().zip(found);
    interfaces
        .map(|(interface, device)| {
            let opened: io::Result<Box<dyn Port>> = if *device == Device::NONE {
                Ok(Box::new(NoPort::default()))
            } else {
                devices.open_sender(&interface.plan, *device)
            };
            let opened = opened.map(|port| with_reach(port, &interface.plan, fabric));
            opened.map_err(|cause| StartError::Port {
                device: interface.plan.device.clone(),
                cause,
            })
        })
        .collect()
}

/// Fan-out groups are numbered per network namespace: process and device make a number that no other
/// process of ours takes for the same device.
pub(crate) fn fanout(device: Device) -> Fanout {
    let process = std::process::id().wrapping_mul(31);
    let number = process.wrapping_add(device.ifindex.wrapping_mul(7919)) & 0xffff;
    Fanout {
        group: u16::try_from(number).unwrap_or_default(),
    }
}

/// The running plan with its devices and interface counters.
pub(crate) struct RunningPlan {
    pub(crate) topology: Arc<Topology>,
    pub(crate) found: PreparedDevices,
    /// By interface, then by worker.
    pub(crate) counters: Vec<Vec<Arc<InterfaceCounters>>>,
}

impl RunningPlan {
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
