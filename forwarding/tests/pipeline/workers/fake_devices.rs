//! In-memory devices for worker tests.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU16, AtomicU32, Ordering};

use forwarding::io::backend::Devices;
use forwarding::io::port::{FakeWire, Fanout, Port};
use forwarding::{Device, DeviceError, InterfacePlan, LinkState, PortKind};
use types::MacAddr;

use crate::support::{DMZ_DEVICE, LAN_DEVICE, WAN_DEVICE};

/// Devices whose other ends the test holds. Workers of one device share its wire, as a fan-out
/// group shares a socket: each frame goes to whoever takes it.
#[derive(Clone)]
pub(crate) struct FakeDevices(Arc<Vec<FakeDevice>>);

struct FakeDevice {
    name: &'static str,
    mac: MacAddr,
    wire: FakeWire,
    /// As a kernel counts: another one each time that it is made, and 0 while it is gone.
    ifindex: AtomicU32,
    mtu: AtomicU16,
    /// Somebody has given the kernel an address of ours there.
    has_address: AtomicBool,
}

impl FakeDevice {
    fn now(&self) -> Option<Device> {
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
            has_address: AtomicBool::new(false),
        };
        Self(Arc::new(vec![
            device("fake-lan", LAN_DEVICE, 1),
            device("fake-wan", WAN_DEVICE, 2),
            device("fake-dmz", DMZ_DEVICE, 3),
        ]))
    }

    pub(crate) fn wire(&self, device: &str) -> &FakeWire {
        &self.find(device).unwrap().wire
    }

    /// From now on the device is another one; 0 for none.
    pub(crate) fn make(&self, device: &str, ifindex: u32) {
        let device = self.find(device).unwrap();
        device.ifindex.store(ifindex, Ordering::Relaxed);
    }

    /// From now on the device takes packets of this size.
    pub(crate) fn set_mtu(&self, device: &str, mtu: u16) {
        self.find(device).unwrap().mtu.store(mtu, Ordering::Relaxed);
    }

    /// From now on the kernel has an address of ours there, or no longer.
    pub(crate) fn give_kernel_an_address(&self, device: &str, has_it: bool) {
        let device = self.find(device).unwrap();
        device.has_address.store(has_it, Ordering::Relaxed);
    }

    fn has_kernel_address(&self, device: &str) -> bool {
        let device = self.find(device);
        device.is_some_and(|device| device.has_address.load(Ordering::Relaxed))
    }

    fn find(&self, device: &str) -> Option<&FakeDevice> {
        self.0.iter().find(|known| known.name == device)
    }
}

impl Devices for FakeDevices {
    fn prepare(&self, plan: &InterfacePlan) -> Result<Device, DeviceError> {
        let name = || plan.device.clone();
        let device = self.find(&plan.device).and_then(FakeDevice::now);
        let device = device.ok_or_else(|| DeviceError::Missing { device: name() })?;
        if self.has_kernel_address(&plan.device) {
            return Err(DeviceError::KernelHasAddress {
                device: name(),
                address: plan.addresses[0].ip,
            });
        }
        Ok(device)
    }

    fn now(&self, plan: &InterfacePlan) -> Option<Device> {
        self.find(&plan.device)?.now()
    }

    fn open(
        &self,
        plan: &InterfacePlan,
        _device: Device,
        _kind: PortKind,
        _fanout: Option<Fanout>,
    ) -> io::Result<Box<dyn Port>> {
        Ok(Box::new(self.wire(&plan.device).port()))
    }

    fn open_sender(&self, plan: &InterfacePlan, _device: Device) -> io::Result<Box<dyn Port>> {
        Ok(Box::new(self.wire(&plan.device).port()))
    }

    fn link_state(&self, _plan: &InterfacePlan) -> LinkState {
        LinkState {
            admin_up: true,
            oper_up: true,
        }
    }
}
