//! In-memory devices for worker tests.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU32, Ordering};

use forwarding::io::backend::Devices;
use forwarding::io::port::{FakeWire, Fanout, Port};
use forwarding::{Device, DeviceError, InterfacePlan, LinkState, PortKind};
use types::MacAddr;

use crate::support::{DMZ_DEVICE_MAC, LAN_DEVICE_MAC, WAN_DEVICE_MAC};

/// In-memory network devices, whose other ends the test holds. The workers of a device share its frames like a fanout
/// group: each frame goes to the first worker that reads it.
#[derive(Clone)]
pub(crate) struct FakeDevices(Arc<Vec<FakeDevice>>);

struct FakeDevice {
    name: &'static str,
    mac: MacAddr,
    wire: FakeWire,
    /// The interface index, which changes each time the device is recreated; 0 while the device is absent.
    ifindex: AtomicU32,
    mtu: AtomicU16,
    /// Whether one of the router's addresses is configured on the device in the kernel.
    kernel_has_router_address: AtomicBool,
    refuses_sockets: AtomicBool,
}

impl FakeDevice {
    fn device_if_present(&self) -> Option<Device> {
        let ifindex = self.ifindex.load(Ordering::Relaxed);
        let (mac, mtu) = (self.mac, self.mtu.load(Ordering::Relaxed));
        (ifindex > 0).then_some(Device { ifindex, mac, mtu })
    }
}

impl FakeDevices {
    pub(crate) fn new() -> Self {
        let device = |name, mac, ifindex| FakeDevice {
            name,
            mac,
            wire: FakeWire::new().unwrap(),
            ifindex: AtomicU32::new(ifindex),
            mtu: AtomicU16::new(1_500),
            kernel_has_router_address: AtomicBool::new(false),
            refuses_sockets: AtomicBool::new(false),
        };
        Self(Arc::new(vec![
            device("fake-lan", LAN_DEVICE_MAC, 1),
            device("fake-wan", WAN_DEVICE_MAC, 2),
            device("fake-dmz", DMZ_DEVICE_MAC, 3),
            device("fake-inner", MacAddr::PUNT_INTERFACE, 0),
            device("fake-outer", MacAddr::PUNT_INTERFACE, 0),
        ]))
    }

    pub(crate) fn wire(&self, device: &str) -> &FakeWire {
        &self.find(device).unwrap().wire
    }

    /// Recreates `device` with a new `ifindex`; 0 removes the device.
    pub(crate) fn set_ifindex(&self, device: &str, ifindex: u32) {
        let device = self.find(device).unwrap();
        device.ifindex.store(ifindex, Ordering::Relaxed);
    }

    pub(crate) fn set_mtu(&self, device: &str, mtu: u16) {
        self.find(device).unwrap().mtu.store(mtu, Ordering::Relaxed);
    }

    /// Sets whether the kernel has one of the router's addresses on `device`.
    pub(crate) fn set_kernel_has_router_address(&self, device: &str, has_it: bool) {
        let device = self.find(device).unwrap();
        device
            .kernel_has_router_address
            .store(has_it, Ordering::Relaxed);
    }

    pub(crate) fn set_refuses_sockets(&self, device: &str, refuses: bool) {
        let device = self.find(device).unwrap();
        device.refuses_sockets.store(refuses, Ordering::Relaxed);
    }

    fn open_port(&self, device: &str) -> io::Result<Box<dyn Port>> {
        let device = self.find(device).unwrap();
        if device.refuses_sockets.load(Ordering::Relaxed) {
            return Err(io::Error::other("refused"));
        }
        Ok(Box::new(device.wire.port()))
    }

    fn kernel_has_router_address(&self, device: &str) -> bool {
        let device = self.find(device);
        device.is_some_and(|device| device.kernel_has_router_address.load(Ordering::Relaxed))
    }

    fn find(&self, device: &str) -> Option<&FakeDevice> {
        self.0.iter().find(|known| known.name == device)
    }
}

impl Devices for FakeDevices {
    fn prepare(&self, plan: &InterfacePlan) -> Result<Device, DeviceError> {
        let name = || plan.device.clone();
        let device = self
            .find(&plan.device)
            .and_then(FakeDevice::device_if_present);
        let device = device.ok_or_else(|| DeviceError::Missing { device: name() })?;
        if self.kernel_has_router_address(&plan.device) {
            return Err(DeviceError::KernelHasAddress {
                device: name(),
                address: plan.addresses[0].ip,
            });
        }
        Ok(device)
    }

    fn lookup(&self, plan: &InterfacePlan) -> Option<Device> {
        self.find(&plan.device)?.device_if_present()
    }

    fn open(
        &self,
        plan: &InterfacePlan,
        _device: Device,
        _kind: PortKind,
        _fanout: Option<Fanout>,
    ) -> io::Result<Box<dyn Port>> {
        self.open_port(&plan.device)
    }

    fn open_sender(&self, plan: &InterfacePlan, _device: Device) -> io::Result<Box<dyn Port>> {
        self.open_port(&plan.device)
    }

    fn link_state(&self, _plan: &InterfacePlan) -> LinkState {
        LinkState {
            admin_up: true,
            oper_up: true,
        }
    }
}
