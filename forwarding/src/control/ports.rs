//! Opens the sockets of a plan: one port for each device and thread.

use std::sync::Arc;

use crate::control::devices::RunningDataPlaneConfig;
use crate::fabric::{Fabric, FrameRelayToPeerNode};
use crate::io::backend::{Devices, accepted_macs};
use crate::io::device::Device;
use crate::io::port::{AfXdpPort, DiscardingPort, Fanout};
use crate::model::error::StartError;
use crate::model::plan::{Interface, InterfacePlan, PortKind, Topology};
use crate::state::shared::SharedState;
use crate::worker::ports::{
    DevicePort, InterfacePort, PortChange, PortLayout, Ports, ReceiveFilter,
};
use crate::worker::pppoe::PppoeLine;

/// A network device, with the interfaces (one per VLAN) that are configured on it.
pub(crate) struct DeviceInterfaces<'a> {
    pub(crate) device: Device,
    /// The first interface on the device, which supplies the device's name.
    pub(crate) first_interface: &'a InterfacePlan,
    kind: PortKind,
    interfaces: Vec<&'a Interface>,
}

impl DeviceInterfaces<'_> {
    fn is_device(&self, name: &str, device: Device) -> bool {
        self.device.ifindex == device.ifindex && self.first_interface.device == name
    }

    fn receive_filter(&self) -> ReceiveFilter {
        let plans = self.interfaces.iter().map(|it| &it.plan);
        ReceiveFilter {
            macs: plans.flat_map(accepted_macs).collect(),
            is_trunk: self.interfaces.iter().any(|it| it.plan.vlan.is_tagged()),
        }
    }

    fn port_error(&self, cause: std::io::Error) -> StartError {
        StartError::Port {
            device: self.first_interface.device.clone(),
            cause,
        }
    }
}

/// Groups the interfaces of `live` by network device, in the order in which each thread holds its ports.
pub(crate) fn interfaces_by_device(live: &RunningDataPlaneConfig) -> Vec<DeviceInterfaces<'_>> {
    let mut links: Vec<DeviceInterfaces<'_>> = Vec::new();
    for (interface, &device) in live.topology.interfaces.iter().zip(&live.prepared.devices) {
        let first_interface = &interface.plan;
        let name = &first_interface.device;
        match links.iter_mut().find(|it| it.is_device(name, device)) {
            Some(link) => link.interfaces.push(interface),
            None => links.push(DeviceInterfaces {
                device,
                first_interface,
                kind: live.topology.plan.port_kind,
                interfaces: vec![interface],
            }),
        }
    }
    // pnet's channel cannot read the tag that the kernel has removed from a frame.
    for link in links.iter_mut().filter(|it| it.receive_filter().is_trunk) {
        link.kind = PortKind::Raw;
    }
    links
}

/// Builds the interface ports of `links` in plan order, with fresh counters that no status query reads.
fn interface_ports(
    topology: &Topology,
    links: &[DeviceInterfaces<'_>],
    fabric: &Arc<Fabric>,
) -> Vec<InterfacePort> {
    let mut all = Vec::new();
    for (device_index, link) in links.iter().enumerate() {
        let interfaces = link.interfaces.iter();
        all.extend(interfaces.map(|it| (it.port, device_index, *it)));
    }
    all.sort_unstable_by_key(|(index, ..)| *index);
    all.into_iter()
        .map(
            |(_, device_index, interface @ Interface { plan, .. })| InterfacePort {
                giid: plan.giid,
                device_index,
                vlan: plan.vlan,
                pppoe: PppoeLine::of(interface),
                device_mac: interface.mac,
                exclusive_group: (plan.is_tunnel || topology.forwards_from_one_mac(plan))
                    .then_some(plan.group),
                counters: Arc::default(),
                peer_node_link_relay: plan
                    .shared
                    .then(|| FrameRelayToPeerNode::new(plan.giid, accepted_macs(plan), fabric)),
            },
        )
        .collect()
}

/// Opens the ports of one worker.
pub(crate) struct PortOpener<'a> {
    pub(crate) devices: &'a dyn Devices,
    pub(crate) shared: &'a SharedState,
    pub(crate) worker_index: usize,
    pub(crate) shares_devices_with_other_workers: bool,
    /// The number of workers that share the `AF_XDP` queues; `None` if these are assigned later.
    pub(crate) af_xdp_worker_count: Option<usize>,
}

impl PortOpener<'_> {
    pub(crate) fn open_all(&self, live: &RunningDataPlaneConfig) -> Result<Ports, StartError> {
        self.build_layout(live, &[]).map(Ports::new)
    }

    /// Builds this worker's port layout for `live`: keeps the ports of the `old` devices, and opens the others.
    pub(crate) fn build_layout(
        &self,
        live: &RunningDataPlaneConfig,
        old: &[DeviceInterfaces<'_>],
    ) -> Result<PortLayout, StartError> {
        let links = interfaces_by_device(live);
        let devices = links.iter().map(|link| {
            let is_same = |it: &DeviceInterfaces<'_>| {
                it.is_device(&link.first_interface.device, link.device) && it.kind == link.kind
            };
            match old.iter().position(is_same) {
                Some(position) => Ok(PortChange::Keep(position, link.receive_filter())),
                None => match self.open(link) {
                    Ok(port) => Ok(PortChange::Open(port)),
                    Err(cause) => Err(link.port_error(cause)),
                },
            }
        });
        let mut interfaces = interface_ports(&live.topology, &links, &self.shared.fabric);
        for (interface, counters) in interfaces.iter_mut().zip(&live.counters) {
            interface.counters = counters.get(self.worker_index).cloned().unwrap_or_default();
        }
        Ok(PortLayout {
            devices: devices.collect::<Result<_, _>>()?,
            interfaces,
        })
    }

    fn open(&self, link: &DeviceInterfaces<'_>) -> std::io::Result<DevicePort> {
        let (interface, device) = (link.first_interface, link.device);
        if device == Device::NONE {
            return Ok(DevicePort::new(Box::new(DiscardingPort::default())));
        }
        let fanout = self
            .shares_devices_with_other_workers
            .then(|| fanout_group(device));
        let mut port = self.devices.open(interface, device, link.kind, fanout)?;
        if let Some(fast_path) = self.shared.fast_path() {
            fast_path.attach_socket_filter(port.as_ref(), device);
            let receivers = self.af_xdp_worker_count.map(|workers| {
                fast_path.open_xsk_receivers(interface, device, (self.worker_index, workers))
            });
            port = Box::new(AfXdpPort::new(port, receivers.unwrap_or_default()));
        }
        let mut port = DevicePort::new(port);
        port.control_port = self.devices.open_control_sender(device)?;
        port.extend_receive_filter(&link.receive_filter())?;
        Ok(port)
    }
}

/// Opens the neighbour task's ports, which send only control frames.
pub(crate) fn open_send_only_ports(
    devices: &dyn Devices,
    fabric: &Arc<Fabric>,
    live: &RunningDataPlaneConfig,
) -> Result<Ports, StartError> {
    let links = interfaces_by_device(live);
    let opened = links.iter().map(|link| {
        let port = if link.device == Device::NONE {
            Box::new(DiscardingPort::default())
        } else {
            let sender = devices.open_control_sender(link.device).transpose();
            let sender =
                sender.unwrap_or_else(|| devices.open_sender(link.first_interface, link.device));
            sender.map_err(|cause| link.port_error(cause))?
        };
        Ok(PortChange::Open(DevicePort::new(port)))
    });
    Ok(Ports::new(PortLayout {
        devices: opened.collect::<Result<_, StartError>>()?,
        interfaces: interface_ports(&live.topology, &links, fabric),
    }))
}

/// Derives a packet fan-out group ID from the process ID and the device index. IDs are per network namespace, so this
/// keeps Tandem processes on one device apart.
pub(crate) fn fanout_group(device: Device) -> Fanout {
    let process = std::process::id().wrapping_mul(31);
    let number = process.wrapping_add(device.ifindex.wrapping_mul(7919)) & 0xffff;
    Fanout {
        group: u16::try_from(number).unwrap_or_default(),
    }
}
