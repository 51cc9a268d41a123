//! Checks before a commit that the configured network devices are usable, and tracks devices that appear or
//! disappear at run time.

use std::time::Duration;

use config::Valid;
use config::valid::Node;
use forwarding::{DeviceError, InterfacePlan};
use runtime::{Clock, Shutdown, watch};

use super::running::RunningConfig;
use crate::plan;
use crate::plan::redundancy::GroupAssignment;
use crate::process::site::NodeIdentity;
use crate::roles::Roles;

/// How often the network devices are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum delay between attempts to open a device that failed to open. Also the interval at which the VRRP settings
/// are refreshed.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Returns one error for each interface of this node that would be out of service under `configuration`.
pub(crate) fn device_errors(configuration: &Valid, site: &NodeIdentity) -> Vec<DeviceError> {
    let Ok((_, node)) = plan::locate(configuration, &site.router, &site.node) else {
        return Vec::new();
    };
    let grouping = GroupAssignment::default();
    let interfaces = plan::forwarding::interfaces(node, &grouping);
    interfaces
        .filter_map(|interface| interface_device_error(node, interface))
        .collect()
}

fn interface_device_error(node: &Node, interface: InterfacePlan) -> Option<DeviceError> {
    let owner = node
        .device_interfaces
        .iter()
        .find(|it| it.interface_name == interface.device);
    let Some(device) = owner.and_then(|it| it.host_device.clone()) else {
        return forwarding::check_device(&interface).err();
    };
    // The device of a host interface is created after the commit, with this MAC address.
    match forwarding::check_device(&InterfacePlan {
        device: device.clone(),
        addresses: Vec::new(),
        ..interface
    }) {
        Err(DeviceError::Missing { .. }) => None,
        Ok(found) if found.mac == types::MacAddr::PUNT_INTERFACE => None,
        Ok(_) | Err(_) => Some(DeviceError::Exists { device }),
    }
}

/// Joins the device errors into one sentence.
pub(crate) fn join_errors(obstacles: &[DeviceError]) -> String {
    let mut messages: Vec<_> = obstacles.iter().map(ToString::to_string).collect();
    // Several interfaces may be on one device.
    messages.dedup();
    messages.join(", and ")
}

/// Applies device changes to the data plane, then updates the VRRP instances so that they run on the devices that the
/// data plane uses.
pub(crate) struct DeviceWatcher {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: Roles,
    pub(crate) grouping: GroupAssignment,
    pub(crate) running: watch::Receiver<RunningConfig>,
    /// Publishes the virtual addresses that are also configured in the kernel.
    pub(crate) kernel_addresses: watch::Sender<Vec<String>>,
}

impl DeviceWatcher {
    /// Polls the devices until the node stops.
    pub(crate) async fn run(mut self, mut shutdown: Shutdown) {
        let start = self.clock.now();
        let (mut poll_at, mut update_at, mut pause) =
            (start, start + RETRY_INTERVAL, POLL_INTERVAL);
        loop {
            // Cancel safe: all three branches only wait.
            let has_changed = tokio::select! {
                Ok(()) = self.running.changed() => true,
                () = self.clock.wait_until(Some(poll_at)) => {
                    let has_changed = self.refresh_devices().await;
                    // A device may disappear while it is being opened. Back off exponentially on repeated failures.
                    pause = if has_changed.is_err() { (pause * 2).min(RETRY_INTERVAL) } else { POLL_INTERVAL };
                    poll_at = self.clock.now() + pause;
                    has_changed.unwrap_or(true)
                }
                () = shutdown.requested() => return,
            };
            let now = self.clock.now();
            if has_changed || now >= update_at {
                self.update_redundancy_groups().await;
                update_at = now + RETRY_INTERVAL;
            }
        }
    }

    /// Makes the data plane reopen devices that were recreated or have appeared. Returns whether anything changed.
    async fn refresh_devices(&self) -> anyhow::Result<bool> {
        let followed = self.data_plane.config().refresh_devices().await;
        followed.map_err(|error| {
            let error = anyhow::Error::from(error);
            tracing::warn!(error = %format!("{error:#}"), "cannot apply a change of network devices; retrying");
            error
        })
    }

    async fn update_redundancy_groups(&mut self) {
        let running = self.running.get_and_update();
        let (data_plane, roles) = (self.data_plane.clone(), self.roles.clone());
        let (site, grouping) = (self.site.clone(), self.grouping.clone());
        // Device and socket system calls may block.
        let update = tokio::task::spawn_blocking(move || {
            if let Ok((router, node)) = plan::locate(&running.valid, &site.router, &site.node) {
                let found = data_plane.interfaces().devices();
                for (role, group) in roles.iter().zip(grouping.updated(router, node).groups()) {
                    match plan::redundancy::settings((router, node), group, &found) {
                        Some(settings) => role.redundancy.reconfigure(settings),
                        None => role.redundancy.retire(),
                    }
                    role.redundancy
                        .track(plan::neighbors::compile((router, node), group, &found));
                }
            }
            data_plane.interfaces().kernel_conflicts()
        });
        match update.await {
            Ok(found) => drop(self.kernel_addresses.send(found)),
            Err(error) => tracing::error!(%error, "cannot update the VRRP interfaces"),
        }
    }
}
