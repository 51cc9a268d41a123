//! Opens the sockets of a plan: one port for each device and thread.

use std::sync::Arc;

use crate::control::devices::RunningPlan;
use crate::fabric::{Fabric, LinkRelay};
use crate::fast_path::FastPath;
use crate::io::backend::{Devices, accepted_macs};
use crate::io::device::Device;
use crate::io::port::{AfXdpPort, Fanout, NoPort};
use crate::model::error::StartError;
use crate::model::plan::{Interface, InterfacePlan, PortKind};
use crate::worker::ports::{
    DevicePort, InterfacePort, PortChange, PortLayout, Ports, ReceiveFilter,
};

/// A device with its interfaces.
pub(crate) struct Link<'a> {
    pub(crate) device: Device,
    /// The first interface, which names the device.
    pub(crate) first: &'a InterfacePlan,
    kind: PortKind,
    interfaces: Vec<&'a Interface>,
}

impl Link<'_> {
    fn is_on(&self, name: &str, device: Device) -> bool {
        self.device.ifindex == device.ifindex && self.first.device == name
    }

    fn filter(&self) -> ReceiveFilter {
        let plans = self.interfaces.iter().map(|it| &it.plan);
        ReceiveFilter {
            macs: plans.flat_map(accepted_macs).collect(),
            is_trunk: self.interfaces.iter().any(|it| it.plan.vlan.is_tagged()),
        }
    }

    fn failed(&self, cause: std::io::Error) -> StartError {
        StartError::Port {
            device: self.first.device.clone(),
            cause,
        }
    }
}

/// The devices of a plan, in the order of each thread's ports.
pub(crate) fn links(live: &RunningPlan) -> Vec<Link<'_>> {
    let mut links: Vec<Link<'_>> = Vec::new();
    for (interface, &device) in live.topology.interfaces.iter().zip(&live.prepared.devices) {
        let first = &interface.plan;
        match links.iter_mut().find(|it| it.is_on(&first.device, device)) {
            Some(link) => link.interfaces.push(interface),
            None => links.push(Link {
                device,
                first,
                kind: live.topology.plan.port,
                interfaces: vec![interface],
            }),
        }
    }
    // pnet's channel cannot read the tag that the kernel has removed from a frame.
    for link in links.iter_mut().filter(|it| it.filter().is_trunk) {
        link.kind = PortKind::Raw;
    }
    links
}

/// Builds the interface ports of `links` in plan order, with fresh counters that no status query reads.
fn interface_ports(links: &[Link<'_>], fabric: &Arc<Fabric>) -> Vec<InterfacePort> {
    let mut all: Vec<_> = links
        .iter()
        .enumerate()
        .flat_map(|(device, link)| {
            link.interfaces
                .iter()
                .map(move |it| (it.port, device, &it.plan))
        })
        .collect();
    all.sort_unstable_by_key(|(index, ..)| *index);
    all.into_iter()
        .map(|(_, device, plan)| InterfacePort {
            giid: plan.giid,
            device,
            vlan: plan.vlan,
            counters: Arc::default(),
            relay: plan
                .shared
                .then(|| LinkRelay::new(plan.giid, accepted_macs(plan), fabric)),
        })
        .collect()
}

/// Opens the ports of one worker.
pub(crate) struct PortOpener<'a> {
    pub(crate) devices: &'a dyn Devices,
    pub(crate) fast_path: Option<&'a FastPath>,
    pub(crate) fabric: &'a Arc<Fabric>,
    pub(crate) worker: usize,
    /// Whether other workers read from the same devices.
    pub(crate) is_shared: bool,
    /// The number of workers that share the `AF_XDP` queues; `None` if these are assigned later.
    pub(crate) xsk_workers: Option<usize>,
}

impl PortOpener<'_> {
    /// Opens all ports of a plan.
    pub(crate) fn all(&self, live: &RunningPlan) -> Result<Ports, StartError> {
        self.layout(live, &[]).map(Ports::new)
    }

    /// Opens the ports of `live` that are not among the `old` ones.
    pub(crate) fn layout(
        &self,
        live: &RunningPlan,
        old: &[Link<'_>],
    ) -> Result<PortLayout, StartError> {
        let links = links(live);
        let devices = links.iter().map(|link| {
            let is_same =
                |it: &Link<'_>| it.is_on(&link.first.device, link.device) && it.kind == link.kind;
            match old.iter().position(is_same) {
                Some(position) => Ok(PortChange::Keep(position, link.filter())),
                None => self
                    .open(link)
                    .map(PortChange::Open)
                    .map_err(|cause| link.failed(cause)),
            }
        });
        let mut interfaces = interface_ports(&links, self.fabric);
        for (interface, counters) in interfaces.iter_mut().zip(&live.counters) {
            interface.counters = counters.get(self.worker).cloned().unwrap_or_default();
        }
        Ok(PortLayout {
            devices: devices.collect::<Result<_, _>>()?,
            interfaces,
        })
    }

    fn open(&self, link: &Link<'_>) -> std::io::Result<DevicePort> {
        let (interface, device) = (link.first, link.device);
        if device == Device::NONE {
            return Ok(DevicePort::new(Box::new(NoPort::default())));
        }
        let fanout = self.is_shared.then(|| fanout(device));
        let mut port = self.devices.open(interface, device, link.kind, fanout)?;
        if let Some(fast_path) = self.fast_path {
            fast_path.attach_socket_filter(port.as_ref(), device);
            let receivers = self
                .xsk_workers
                .map(|workers| fast_path.receivers(interface, device, (self.worker, workers)));
            port = Box::new(AfXdpPort::new(port, receivers.unwrap_or_default()));
        }
        let mut port = DevicePort::new(port);
        port.accept(&link.filter())?;
        Ok(port)
    }
}

/// Opens the neighbour task's ports, which only send.
pub(crate) fn open_senders(
    devices: &dyn Devices,
    fabric: &Arc<Fabric>,
    live: &RunningPlan,
) -> Result<Ports, StartError> {
    let links = links(live);
    let opened = links.iter().map(|link| {
        let port = if link.device == Device::NONE {
            Box::new(NoPort::default())
        } else {
            devices
                .open_sender(link.first, link.device)
                .map_err(|cause| link.failed(cause))?
        };
        Ok(PortChange::Open(DevicePort::new(port)))
    });
    Ok(Ports::new(PortLayout {
        devices: opened.collect::<Result<_, StartError>>()?,
        interfaces: interface_ports(&links, fabric),
    }))
}

/// Derives a packet fan-out group ID from the process ID and the device index. IDs are per network namespace, so this
/// keeps Tandem processes on one device apart.
pub(crate) fn fanout(device: Device) -> Fanout {
    let process = std::process::id().wrapping_mul(31);
    let number = process.wrapping_add(device.ifindex.wrapping_mul(7919)) & 0xffff;
    Fanout {
        group: u16::try_from(number).unwrap_or_default(),
    }
}
