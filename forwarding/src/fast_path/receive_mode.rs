//! Chooses how workers receive the frames that XDP does not forward: `AF_XDP` where possible,
//! otherwise packet sockets. The reason for a fallback is kept for status output.

use std::time::Duration;

use ahash::HashMap;
use parking_lot::Mutex;
use types::{Giid, MacAddr};
use xdp::{LoadError, Mode, Receiver};

use super::FastPath;
use crate::io::device::{Device, has_vlans, receive_queues};
use crate::model::error::why;
use crate::model::plan::{Interface, InterfacePlan, Topology};

/// Frames that may wait for all queues of a device together: 16 MiB, and 100 ms at 150 kpps.
const FRAMES: u32 = 8_192;
/// And for each.
const LEAST: u32 = 1_024;
/// How often a queue is asked for that is somebody else's, and the time in between.
const TRIES: usize = 40;
const BETWEEN_TRIES: Duration = Duration::from_millis(5);

/// By interface index: whether the device has `AF_XDP` sockets, or why not.
pub(super) type ReceiveModes = Mutex<HashMap<u32, Result<(), String>>>;

impl FastPath {
    /// Sockets at the driver for what the program does not forward, one for each receive queue of `device` that belongs to
    /// the session processor `worker` of `workers`. Without any, frames come through the kernel.
    pub(crate) fn receivers(
        &self,
        interface: &InterfacePlan,
        device: Device,
        (worker, workers): (usize, usize),
    ) -> Vec<Receiver> {
        if device == Device::NONE
            || !self
                .attacher
                .lock()
                .expects_native(interface, device.ifindex)
        {
            return Vec::new();
        }
        let opened = self.open_receivers(interface, device, (worker, workers));
        let mut taken = self.reception.lock();
        let before = taken.get(&device.ifindex);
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
            taken.insert(device.ifindex, result);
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
            // The kernel spreads frames over packet sockets, and not over these.
            return Err(format!(
                "{queues} receive queues are too few for {workers} session processors"
            ));
        }
        let frames = (FRAMES / queues.next_power_of_two()).max(LEAST);
        let own = (0..queues).skip(worker).step_by(workers);
        let opened = own.map(|queue| self.open_receiver(device, queue, frames));
        let opened: Result<Vec<_>, _> = opened.collect();
        let opened = opened.map_err(|error| why(&error))?;
        Ok(opened.into_iter().flatten().collect())
    }

    /// The kernel keeps a queue for its former socket until a moment after that was closed.
    fn open_receiver(
        &self,
        device: Device,
        queue: u32,
        frames: u32,
    ) -> Result<Option<Receiver>, LoadError> {
        let mut tries = 0..TRIES;
        loop {
            let opened = self
                .attacher
                .lock()
                .program
                .receiver(device.ifindex, queue, frames);
            let is_busy = matches!(&opened, Err(LoadError::Receive(error))
                if error.raw_os_error() == Some(libc::EBUSY));
            if !is_busy || tries.next().is_none() {
                return opened;
            }
            std::thread::sleep(BETWEEN_TRIES);
        }
    }

    /// Sends the unmatched frames of interfaces with native XDP to the `AF_XDP` sockets.
    pub(crate) fn take_frames(&self, topology: &Topology) {
        let program = &mut self.attacher.lock().program;
        let members = self.members.load();
        for interface in &topology.interfaces {
            let Some(Ok(member)) = members.get(&interface.plan.giid) else {
                continue;
            };
            if member.xdp != Ok(Mode::Driver) {
                program.leave(member.place);
            } else if let Err(error) = program.take_for(member.place, macs(interface)) {
                tracing::warn!(device = member.device, error = %why(&error), "cannot enable AF_XDP receive");
            }
        }
    }

    /// Sends all unmatched frames to the packet sockets, until the next [`Self::take_frames`].
    pub(crate) fn leave_frames(&self) {
        let program = &mut self.attacher.lock().program;
        for member in self.members.load().values().flatten() {
            program.leave(member.place);
        }
    }

    /// Whether an interface receives through `AF_XDP`, or why not.
    pub(crate) fn taken(&self, interface: Giid) -> Result<(), String> {
        let member = self.member(interface)?;
        if member.xdp? != Mode::Driver {
            return Err("the driver rejected native XDP; using generic XDP".to_owned());
        }
        let known = self.reception.lock().get(&member.place.ifindex()).cloned();
        known.unwrap_or_else(|| Err("the device has no AF_XDP socket".to_owned()))
    }
}

/// The addresses that an interface answers for.
fn macs(interface: &Interface) -> [MacAddr; 3] {
    let own = interface.mac;
    let (v4, v6) = (interface.plan.virtual_mac_v4, interface.plan.virtual_mac_v6);
    [own, v4.unwrap_or(own), v6.unwrap_or(own)]
}
