//! Chooses how workers receive the frames that XDP does not forward: `AF_XDP` where possible,
//! otherwise packet sockets. The reason for a fallback is kept for status output.

use std::time::Duration;

use ahash::HashMap;
use parking_lot::Mutex;
use types::{Giid, MacAddr};
use xdp::{AttachMode, LoadError, Receiver};

use super::FastPath;
use crate::io::device::{Device, has_vlans, receive_queues};
use crate::model::error::error_chain;
use crate::model::plan::{Interface, InterfacePlan, Topology};

/// The `AF_XDP` receive buffers of a device, over all its queues: 16 MiB, or 100 ms at 150 kpps.
const AF_XDP_RX_BUFFERS_PER_DEVICE: u32 = 8_192;
const MIN_AF_XDP_RX_BUFFERS_PER_QUEUE: u32 = 1_024;
/// How often binding to a busy receive queue is retried.
const AF_XDP_BIND_RETRIES: usize = 40;
const AF_XDP_BIND_RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// By interface index: whether the device has `AF_XDP` sockets, or why not.
pub(super) type AfXdpStatusByIfindex = Mutex<HashMap<u32, Result<(), String>>>;

impl FastPath {
    /// Opens an `AF_XDP` socket for each receive queue of `device` that is assigned to `worker` out of `workers`. If
    /// the result is empty, frames arrive through the packet socket.
    pub(crate) fn open_xsk_receivers(
        &self,
        interface: &InterfacePlan,
        device: Device,
        (worker, workers): (usize, usize),
    ) -> Vec<Receiver> {
        let ifindex = device.ifindex;
        if device == Device::NONE || !self.attacher.lock().expects_native_xdp(interface, ifindex) {
            return Vec::new();
        }
        let opened = self.open_receivers(interface, device, (worker, workers));
        let mut modes = self.receive_modes.lock();
        let before = modes.get(&device.ifindex);
        let is_known = worker > 0 && before.is_some_and(Result::is_err);
        if !is_known {
            if let Err(why) = &opened {
                let device = &interface.device;
                tracing::info!(
                    device,
                    why,
                    "AF_XDP is unavailable; receiving through packet sockets"
                );
            }
            let result = opened.as_ref().map(drop).map_err(String::clone);
            modes.insert(device.ifindex, result);
        }
        opened.unwrap_or_default()
    }

    fn open_receivers(
        &self,
        interface: &InterfacePlan,
        device: Device,
        (worker, workers): (usize, usize),
    ) -> Result<Vec<Receiver>, String> {
        if has_vlans(&interface.device) {
            return Err("VLAN devices on this device need the kernel receive path".to_owned());
        }
        let queues = receive_queues(&interface.device);
        if usize::try_from(queues).is_ok_and(|queues| queues < workers) {
            // Packet fanout applies only to packet sockets, so each worker needs its own queue.
            return Err(format!(
                "{queues} receive queues are too few for {workers} session processors"
            ));
        }
        let frames = (AF_XDP_RX_BUFFERS_PER_DEVICE / queues.next_power_of_two())
            .max(MIN_AF_XDP_RX_BUFFERS_PER_QUEUE);
        let own = (0..queues).skip(worker).step_by(workers);
        let opened = own.map(|queue| self.open_receiver(device, queue, frames));
        let opened: Result<Vec<_>, _> = opened.collect();
        let opened = opened.map_err(|error| error_chain(&error))?;
        Ok(opened.into_iter().flatten().collect())
    }

    /// Opens the `AF_XDP` socket of one queue. Retries on `EBUSY`, because the kernel releases a queue only shortly
    /// after its previous socket is closed.
    fn open_receiver(
        &self,
        device: Device,
        queue: u32,
        frames: u32,
    ) -> Result<Option<Receiver>, LoadError> {
        let mut tries = 0..AF_XDP_BIND_RETRIES;
        loop {
            let mut attacher = self.attacher.lock();
            let program = &mut attacher.program;
            let opened = program.open_af_xdp_socket(device.ifindex, queue, frames);
            drop(attacher);
            let is_busy = matches!(&opened, Err(LoadError::XskSetup(error))
                if error.raw_os_error() == Some(libc::EBUSY));
            if !is_busy || tries.next().is_none() {
                return opened;
            }
            std::thread::sleep(AF_XDP_BIND_RETRY_INTERVAL);
        }
    }

    /// On interfaces with native XDP, sends the frames that match no offloaded flow to the `AF_XDP` sockets.
    pub(crate) fn enable_af_xdp(&self, topology: &Topology) {
        let program = &mut self.attacher.lock().program;
        let attachments = self.attachments.load();
        for interface in &topology.interfaces {
            let Some(Ok(attached)) = attachments.get(&interface.plan.giid) else {
                continue;
            };
            if attached.xdp_attach_result != Ok(AttachMode::Driver) {
                program.stop_xsk_redirect(attached.slot);
            } else if let Err(error) =
                program.redirect_to_xsk(attached.slot, unicast_macs(interface))
            {
                tracing::warn!(device = attached.device, error = %error_chain(&error), "cannot enable AF_XDP receive");
            }
        }
    }

    /// Sends all frames that match no offloaded flow to the packet sockets, until the next [`Self::enable_af_xdp`].
    pub(crate) fn disable_af_xdp(&self) {
        let program = &mut self.attacher.lock().program;
        for attached in self.attachments.load().values().flatten() {
            program.stop_xsk_redirect(attached.slot);
        }
    }

    pub(crate) fn af_xdp_status(&self, interface: Giid) -> Result<(), String> {
        let attached = self.attachment(interface)?;
        if attached.xdp_attach_result? != AttachMode::Driver {
            return Err("the driver rejected native XDP; using generic XDP".to_owned());
        }
        let ifindex = attached.slot.ifindex();
        let known = self.receive_modes.lock().get(&ifindex).cloned();
        known.unwrap_or_else(|| Err("the device has no AF_XDP socket".to_owned()))
    }
}

/// The unicast MAC addresses of an interface: its own, then the virtual ones for IPv4 and IPv6.
fn unicast_macs(interface: &Interface) -> [MacAddr; 3] {
    let own = interface.mac;
    let (v4, v6) = (interface.plan.virtual_mac_v4, interface.plan.virtual_mac_v6);
    [own, v4.unwrap_or(own), v6.unwrap_or(own)]
}
