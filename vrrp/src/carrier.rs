//! Finds devices that have lost their carrier although the kernel still marks them as running, and reports
//! carrier losses of the HA links.
//!
//! Linux updates `IFF_RUNNING` and sends link events at most once a second. Querying the driver needs the RTNL lock,
//! for which the heartbeat thread must not wait, so this runs on a thread of its own.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, ppoll};
use runtime::Shutdown;
use runtime::scheduling::set_min_time_slice;

use crate::handle::DriverRequests;
use crate::plan::HaLinkPlan;
use crate::socket::{LinkEvents, LinkStateQuery};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The shortest time between two polls, which limits the cost of a burst of link events.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The number of polls between two searches for the device of an HA link that names none and has no carrier.
const POLLS_PER_DEVICE_SEARCH: u32 = 10;

/// Polls the carrier of the group's devices and HA links until shutdown, periodically and at each link event, and wakes
/// the heartbeat thread on a change.
pub(crate) fn poll_carriers(
    probe: &LinkStateQuery,
    events: &LinkEvents,
    requests: &DriverRequests,
    shutdown: &Shutdown,
) {
    // Without a short time slice, a busy machine only reports a loss later.
    let _slower = set_min_time_slice();
    let mut ha_carriers = vec![HaCarrier::default(); types::MAX_HA_LINKS];
    // A driver that has never reported a carrier may be unable to.
    let mut had_carrier = BTreeSet::new();
    let mut follows_event = false;
    while !shutdown.is_requested() {
        // The HA links are read first and reported last, so that the heartbeat thread knows of all simultaneous losses.
        let ha_links = requests.ha_links.load_full();
        let polled = ha_carriers.iter_mut().zip(ha_links.iter());
        let ha_losses: Vec<_> = polled.map(|(it, link)| it.poll_loss(link, probe)).collect();
        let settings = requests.settings();
        let devices: BTreeSet<_> = settings.members.iter().map(|it| &it.plan.device).collect();
        had_carrier.retain(|it| devices.contains(it));
        let mut lost = Vec::new();
        let is_up = |it: &&String| probe.is_up(it).unwrap_or(false);
        for device in devices.into_iter().filter(is_up) {
            match probe.has_carrier(device) {
                Ok(true) => {
                    had_carrier.insert(device.clone());
                }
                Ok(false) if had_carrier.contains(device) => lost.push(device.clone()),
                Ok(false) | Err(_) => {}
            }
        }
        let has_changed = **requests.devices_without_carrier.load() != lost;
        if has_changed || ha_losses.contains(&true) {
            requests.devices_without_carrier.store(Arc::new(lost));
            for (pending, is_lost) in requests.lost_ha_carriers.iter().zip(ha_losses) {
                pending.fetch_or(is_lost, Ordering::AcqRel);
            }
            // This fails only if the thread has a wake-up pending.
            let _pending = requests.wake_fd.write(1);
        }
        if follows_event {
            std::thread::sleep(MIN_POLL_INTERVAL);
        }
        let mut polled = [PollFd::new(events.poll_fd(), PollFlags::POLLIN)];
        follows_event = ppoll(&mut polled, Some(POLL_INTERVAL.into()), None) != Ok(0);
        events.drain(&mut [0; 1], |_| ());
    }
}

/// The carrier of one HA link's device.
#[derive(Clone, Debug, Default)]
struct HaCarrier {
    /// The device that has the link's local address, for a link that names no device.
    found_device: Option<String>,
    polls_until_search: u32,
    is_up: bool,
}

impl HaCarrier {
    /// Returns whether the link has lost its carrier since the last call.
    fn poll_loss(&mut self, link: &HaLinkPlan, probe: &LinkStateQuery) -> bool {
        self.polls_until_search = self.polls_until_search.saturating_sub(1);
        if link.device.is_none() && !self.is_up && self.polls_until_search == 0 {
            self.found_device = device_with_address(link.local.ip());
            self.polls_until_search = POLLS_PER_DEVICE_SEARCH;
        }
        let device = link.device.as_ref().or(self.found_device.as_ref());
        let is_up = device.is_some_and(|it| {
            probe.is_up(it).unwrap_or(false) && probe.has_carrier(it).unwrap_or(true)
        });
        std::mem::replace(&mut self.is_up, is_up) && !is_up
    }
}

fn device_with_address(address: IpAddr) -> Option<String> {
    let entry = nix::ifaddrs::getifaddrs().ok()?.find(|entry| {
        entry.address.is_some_and(|own| match address {
            IpAddr::V4(ip) => own.as_sockaddr_in().is_some_and(|it| it.ip() == ip),
            IpAddr::V6(ip) => own.as_sockaddr_in6().is_some_and(|it| it.ip() == ip),
        })
    })?;
    Some(entry.interface_name)
}
