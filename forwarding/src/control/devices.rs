//! Prepares the devices of a plan, at startup and on reconfiguration.

use std::sync::Arc;

use ahash::HashMap;
use types::{Giid, MacAddr, Name};

use crate::io::backend::Devices;
use crate::io::device::Device;

use crate::model::error::{ReconfigureError, StartError, error_chain};
use crate::model::plan::{InterfacePlan, Plan, Topology};
use crate::stats::counters::InterfaceCounters;

/// The network devices of all configured interfaces, and why any of them are unusable.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PreparedDevices {
    /// The device of each interface, in plan order; [`Device::NONE`] for an interface that is out of service.
    pub(crate) devices: Vec<Device>,
    /// The reason why each out-of-service interface is unusable. The links of tunnels are never listed: the node
    /// creates their devices after it has applied the plan, and reports its own faults.
    pub(crate) errors: HashMap<Giid, String>,
}

impl PreparedDevices {
    pub(crate) fn mtus(&self) -> impl Iterator<Item = u16> {
        self.devices.iter().map(|device| device.mtu)
    }

    /// Prepares all devices of `plan` for the data plane, as far as possible. An interface that ran in `before` stays
    /// in service on the same device even if a check now fails.
    pub(crate) fn prepare(
        devices: &dyn Devices,
        plan: &Plan,
        before: Option<&RunningDataPlaneConfig>,
    ) -> Self {
        let mut found = Self::default();
        let mut prepared = HashMap::default();
        for interface in &plan.interfaces {
            devices.raise_mtu_for_pppoe(interface);
        }
        for interface in &plan.interfaces {
            if interface.encapsulation.is_point_to_point() {
                // At startup, such a device is left from an earlier process, and about to be deleted.
                let device = before.and_then(|_| devices.prepare(interface).ok());
                found.devices.push(device.unwrap_or(Device::NONE));
                continue;
            }
            // A trunk is prepared once, but each VLAN has addresses to check.
            let checked = match prepared.get(&interface.device) {
                Some(device) => devices
                    .kernel_address_conflict(interface)
                    .map_or(Ok(*device), Err),
                None => devices.prepare(interface).inspect(|device| {
                    prepared.insert(&interface.device, *device);
                }),
            };
            let device = checked.unwrap_or_else(|error| {
                let name = &interface.name;
                let runs_on = before.and_then(|live| live.device(interface));
                let runs_on = runs_on.and_then(|device| {
                    let now = devices.lookup(interface);
                    now.filter(|now| now.ifindex == device.ifindex)
                });
                if let Some(device) = runs_on {
                    tracing::error!(interface = %name, %error, "device check failed; interface stays in service");
                    return device;
                }
                found.errors.insert(interface.giid, error.to_string());
                Device::NONE
            });
            found.devices.push(device);
        }
        found
    }

    /// The first interface that is in service in `before` and would not be in `plan`, with the reason.
    pub(crate) fn first_interface_made_unusable(
        &self,
        plan: &Plan,
        before: &RunningDataPlaneConfig,
    ) -> Option<(Name, String)> {
        plan.interfaces.iter().find_map(|interface| {
            let why = self.errors.get(&interface.giid)?;
            let runs = !before.prepared.errors.contains_key(&interface.giid);
            let is_known = before.topology.by_giid(interface.giid).is_some();
            (runs && is_known).then(|| (interface.name.clone(), why.clone()))
        })
    }

    /// Logs the interfaces whose service state has changed since `before`, and the devices whose MTU is below the
    /// configured one.
    pub(crate) fn log_changes(&self, plan: &Plan, before: Option<&RunningDataPlaneConfig>) {
        for (interface, device) in plan.interfaces.iter().zip(&self.devices) {
            let is_known = before.is_some_and(|before| before.has_same_mtus(interface, *device));
            let needed = interface
                .mtu
                .saturating_add(interface.encapsulation.overhead_bytes());
            if device.mtu < needed && !is_known && !interface.encapsulation.is_point_to_point() {
                tracing::warn!(
                    interface = %interface.name,
                    device = device.mtu,
                    configured = interface.mtu,
                    needed,
                    "device MTU is below the configured MTU; using the device MTU"
                );
            }
            let why = self.errors.get(&interface.giid);
            let known = before.and_then(|before| before.prepared.errors.get(&interface.giid));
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

    /// Treats a device as absent if `error` is the refusal of its socket. Returns whether that changed anything.
    ///
    /// A device that is in service in `live`, or is new to the configuration, is kept. A tunnel's is not, because it may be
    /// deleted at any moment.
    pub(crate) fn omit_refused_device(
        &mut self,
        plan: &Plan,
        live: &RunningDataPlaneConfig,
        error: &ReconfigureError,
    ) -> bool {
        let ReconfigureError::Start(StartError::Port { device: name, .. }) = error else {
            return false;
        };
        let is_configured = live
            .topology
            .plan
            .interfaces
            .iter()
            .any(|it| it.device == *name);
        let mut has_changed = false;
        for (interface, device) in plan.interfaces.iter().zip(&mut self.devices) {
            if interface.device != *name || *device == Device::NONE {
                continue;
            }
            if !interface.encapsulation.is_point_to_point() {
                let is_in_service = live
                    .prepared
                    .devices
                    .iter()
                    .any(|it| it.ifindex == device.ifindex);
                if is_in_service || !is_configured {
                    return false;
                }
                self.errors.insert(interface.giid, error_chain(error));
            }
            *device = Device::NONE;
            has_changed = true;
        }
        has_changed
    }

    pub(crate) fn macs(&self) -> Vec<MacAddr> {
        self.devices.iter().map(|device| device.mac).collect()
    }

    /// Whether the devices of `plan`, and their errors, are unchanged since they were prepared.
    pub(crate) fn is_up_to_date(&self, devices: &dyn Devices, plan: &Plan) -> bool {
        let mut seen = HashMap::default();
        let mut all = plan.interfaces.iter().zip(&self.devices);
        all.all(|(interface, device)| {
            if let Some(why) = self.errors.get(&interface.giid) {
                let now = devices.prepare(interface);
                return now.is_err_and(|error| error.to_string() == *why);
            }
            if *device == Device::NONE {
                return devices.prepare(interface).is_err();
            }
            let entry = seen.entry(&interface.device);
            *entry.or_insert_with(|| devices.lookup(interface)) == Some(*device)
        })
    }
}

pub(crate) struct RunningDataPlaneConfig {
    pub(crate) topology: Arc<Topology>,
    pub(crate) prepared: PreparedDevices,
    /// The traffic counters, indexed by interface and then by worker.
    pub(crate) counters: Vec<Vec<Arc<InterfaceCounters>>>,
}

impl RunningDataPlaneConfig {
    /// Whether this plan already has the same configured MTU for `interface`, and the same device MTU as `device`.
    pub(crate) fn has_same_mtus(&self, interface: &InterfacePlan, device: Device) -> bool {
        let plans = self.topology.plan.interfaces.iter();
        let mut known = plans.zip(&self.prepared.devices);
        known.any(|(plan, found)| {
            (plan.giid, plan.mtu, found.mtu) == (interface.giid, interface.mtu, device.mtu)
        })
    }

    /// The device that `interface` runs on; `None` while it is out of service.
    pub(crate) fn device(&self, interface: &InterfacePlan) -> Option<Device> {
        let mut running = self.topology.interfaces.iter().zip(&self.prepared.devices);
        let is_same =
            |plan: &InterfacePlan| (plan.giid, &plan.device) == (interface.giid, &interface.device);
        let (_, device) = running.find(|(it, _)| is_same(&it.plan))?;
        (*device != Device::NONE).then_some(*device)
    }
}
