//! Opens the ports of a worker.
//!
//! [`Devices`] abstracts the host. The real implementation prepares kernel devices and opens packet
//! sockets; tests supply in-memory links.

use std::io;
use std::net::IpAddr;

use types::MacAddr;
use types::net::solicited_node;

use crate::io::device::{self, Device, DeviceError, DeviceUse, LinkState};
use crate::io::port::{Fanout, PnetPort, Port, RawSocket};
use crate::model::plan::{InterfacePlan, Plan, PortKind};

/// The host's network devices.
pub trait Devices: Send + Sync {
    /// Whether these are devices of the kernel, which can have shaping queues.
    fn are_in_kernel(&self) -> bool {
        false
    }

    /// Checks the interface's device, and disables the kernel's IP stack on it.
    fn prepare(&self, plan: &InterfacePlan) -> Result<Device, DeviceError>;

    /// Raises the MTU of the interface's device, if its PPPoE frames need that.
    fn raise_mtu_for_pppoe(&self, _plan: &InterfacePlan) {}

    /// Looks up the interface's device without changing it.
    fn lookup(&self, plan: &InterfacePlan) -> Option<Device>;

    /// Restores the original settings of devices that `plan` no longer uses, and corrects the settings of the devices
    /// that it does use.
    fn reconcile_device_settings(&self, _plan: &Plan) {}

    /// Returns an error if one of the interface's addresses is also configured in the kernel, which could then reply
    /// for it or reset its sessions.
    fn kernel_address_conflict(&self, _plan: &InterfacePlan) -> Option<DeviceError> {
        None
    }

    /// Opens a port that receives the device's frames, sharing them with the other members of `fanout`.
    fn open(
        &self,
        plan: &InterfacePlan,
        device: Device,
        kind: PortKind,
        fanout: Option<Fanout>,
    ) -> io::Result<Box<dyn Port>>;

    /// Opens a transmit-only port.
    fn open_sender(&self, plan: &InterfacePlan, device: Device) -> io::Result<Box<dyn Port>>;

    /// Opens a transmit-only port for the router's own protocols. It has a priority in the qdisc, and a send buffer that
    /// forwarded traffic cannot fill. `None` if the device has no queues.
    fn open_control_sender(&self, _device: Device) -> io::Result<Option<Box<dyn Port>>> {
        Ok(None)
    }

    /// The device's current administrative and operational state.
    fn link_state(&self, plan: &InterfacePlan) -> LinkState;
}

/// The devices of the current network namespace.
#[derive(Debug, Default)]
pub struct HostDevices {
    upkeep: parking_lot::Mutex<device::SettingsReconciler>,
}

impl Devices for HostDevices {
    fn are_in_kernel(&self) -> bool {
        true
    }

    fn prepare(&self, plan: &InterfacePlan) -> Result<Device, DeviceError> {
        device::prepare(&plan.device, &plan.addresses)
    }

    fn raise_mtu_for_pppoe(&self, plan: &InterfacePlan) {
        if plan.needs_raised_device_mtu() {
            device::raise_mtu_for_pppoe(&plan.device);
        }
    }

    fn lookup(&self, plan: &InterfacePlan) -> Option<Device> {
        device::current_device(&plan.device)
    }

    fn reconcile_device_settings(&self, plan: &Plan) {
        let paths = &plan.svr_peers.paths;
        let used = plan.interfaces.iter().map(|it| DeviceUse {
            name: &it.device,
            needs_raised_mtu: it.needs_raised_device_mtu(),
            has_svr_path: paths.iter().any(|path| path.interface == it.giid),
        });
        self.upkeep
            .lock()
            .run(&used.collect::<Vec<_>>(), &plan.disabled_devices);
    }

    fn kernel_address_conflict(&self, plan: &InterfacePlan) -> Option<DeviceError> {
        device::check_kernel_addresses(&plan.addresses).err()
    }

    fn open(
        &self,
        plan: &InterfacePlan,
        device: Device,
        kind: PortKind,
        fanout: Option<Fanout>,
    ) -> io::Result<Box<dyn Port>> {
        Ok(match kind {
            PortKind::Raw => Box::new(RawSocket::open(device.ifindex, fanout)?),
            PortKind::Pnet => Box::new(PnetPort::open(&plan.device, device.ifindex, fanout)?),
        })
    }

    fn open_sender(&self, _plan: &InterfacePlan, device: Device) -> io::Result<Box<dyn Port>> {
        Ok(Box::new(RawSocket::open_send_only(device.ifindex)?))
    }

    fn open_control_sender(&self, device: Device) -> io::Result<Option<Box<dyn Port>>> {
        let port = RawSocket::open_for_control_frames(device.ifindex)?;
        Ok(Some(Box::new(port)))
    }

    fn link_state(&self, plan: &InterfacePlan) -> LinkState {
        device::link_state(&plan.device)
    }
}

/// Checks, without changing anything, that the interface's device exists and that the kernel has none of its addresses.
pub fn check_device(plan: &InterfacePlan) -> Result<Device, DeviceError> {
    device::check_device(&plan.device, &plan.addresses)
}

/// The MAC addresses, besides the device's own, that an interface must receive: virtual MACs, OSPF's groups, and the
/// multicast groups of its IPv6 addresses (RFC 4291 §2.8), which the kernel does not join on these devices.
pub fn accepted_macs(plan: &InterfacePlan) -> Vec<MacAddr> {
    let all_nodes = MacAddr([0x33, 0x33, 0, 0, 0, 1]);
    let mut macs = plan.extra_multicast_macs.clone();
    macs.extend(plan.virtual_mac_v4.into_iter().chain(plan.virtual_mac_v6));
    // IGMP queries go to 224.0.0.1.
    macs.push(MacAddr([0x01, 0x00, 0x5e, 0, 0, 1]));
    // AllSPFRouters and AllDRouters (RFC 2328 §A.1, RFC 5340 §A.1), whether the routing stack runs here now or after a takeover.
    for group in [5, 6] {
        macs.push(MacAddr([0x01, 0x00, 0x5e, 0, 0, group]));
        macs.push(MacAddr([0x33, 0x33, 0, 0, 0, group]));
    }
    for address in plan.all_addresses() {
        if let IpAddr::V6(v6) = address {
            macs.push(MacAddr::multicast_v6(solicited_node(v6)));
            macs.push(all_nodes);
            macs.push(MacAddr::multicast_v6(wire::ndp::ALL_ROUTERS));
        }
    }
    macs.sort_unstable();
    macs.dedup();
    macs
}

#[cfg(test)]
mod tests {
    use types::InterfaceAddress;

    use super::*;

    #[test]
    fn interface_accepts_its_virtual_macs_and_solicited_node_groups() {
        let plan = InterfacePlan {
            virtual_mac_v4: Some(MacAddr([0, 0, 0x5e, 0, 1, 7])),
            addresses: vec![InterfaceAddress {
                ip: "2001:db8::1".parse().unwrap(),
                prefix_len: 64,
                utility: Some("2001:db8::2".parse().unwrap()),
            }],
            ..InterfacePlan::default()
        };
        let macs: Vec<_> = accepted_macs(&plan)
            .iter()
            .map(MacAddr::to_string)
            .collect();
        assert_eq!(
            macs,
            [
                "00:00:5e:00:01:07",
                "01:00:5e:00:00:01",
                "01:00:5e:00:00:05",
                "01:00:5e:00:00:06",
                "33:33:00:00:00:01",
                "33:33:00:00:00:02",
                "33:33:00:00:00:05",
                "33:33:00:00:00:06",
                "33:33:ff:00:00:01",
                "33:33:ff:00:00:02"
            ]
        );
    }
}
