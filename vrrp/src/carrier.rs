//! Finds devices that have lost their carrier although the kernel still marks them as running.
//!
//! Linux updates `IFF_RUNNING` and sends link events at most once a second. Querying the driver needs the RTNL lock,
//! for which the heartbeat thread must not wait, so this runs on a thread of its own.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use runtime::Shutdown;

use crate::handle::DriverRequests;
use crate::socket::LinkStateQuery;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Polls the carrier of the group's devices until shutdown, and wakes the heartbeat thread on a change.
pub(crate) fn poll_carriers(
    probe: &LinkStateQuery,
    requests: &DriverRequests,
    shutdown: &Shutdown,
) {
    // A driver that has never reported a carrier may be unable to.
    let mut had_carrier = BTreeSet::new();
    while !shutdown.is_requested() {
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
        if **requests.devices_without_carrier.load() != lost {
            requests.devices_without_carrier.store(Arc::new(lost));
            // This fails only if the thread has a wake-up pending.
            let _pending = requests.wake_fd.write(1);
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}
