//! Checks before a commit that the configured network devices are usable, and tracks devices that appear or
//! disappear at run time.

use std::time::Duration;

use config::Valid;
use config::valid::Node;
use forwarding::{DeviceError, InterfacePlan};
use runtime::{Clock, Shutdown};
use tokio::sync::watch;

use super::running::Running;
use crate::plan;
use crate::plan::redundancy::Grouping;
use crate::process::site::Site;
use crate::roles::Roles;

/// Between two looks at them.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Between two attempts to open what the system refuses.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Why interfaces of this node would be out of service with `configuration`, a reason for each.
pub(crate) fn obstacles(configuration: &Valid, site: &Site) -> Vec<DeviceError> {
    let Ok((_, node)) = plan::locate(configuration, &site.router, &site.node) else {
        return Vec::new();
    };
    let grouping = Grouping::default();
    let interfaces = plan::forwarding::interfaces(node, &grouping);
    interfaces
        .filter_map(|interface| obstacle(node, interface))
        .collect()
}

fn obstacle(node: &Node, interface: InterfacePlan) -> Option<DeviceError> {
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
        Ok(found) if found.mac == types::MacAddr::TWIN => None,
        Ok(_) | Err(_) => Some(DeviceError::Exists { device }),
    }
}

/// The same in one sentence.
pub(crate) fn sentence(obstacles: &[DeviceError]) -> String {
    let mut said: Vec<_> = obstacles.iter().map(ToString::to_string).collect();
    // Several interfaces may be on one device.
    said.dedup();
    said.join(", and ")
}

/// Lets the data plane follow the devices, and the virtual routers the data plane: they speak where packets are forwarded.
pub(crate) struct Watch {
    pub(crate) site: Site,
    pub(crate) clock: Clock,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: Roles,
    pub(crate) grouping: Grouping,
    pub(crate) running: watch::Receiver<Running>,
    /// Where addresses are told that the kernel has as well.
    pub(crate) kernel_addresses: watch::Sender<Vec<String>>,
}

impl Watch {
    /// Until the node stops.
    pub(crate) async fn run(mut self, mut shutdown: Shutdown) {
        let start = self.clock.now();
        let (mut look_at, mut tell_at, mut pause) = (start, start + RETRY_INTERVAL, POLL_INTERVAL);
        loop {
            // Cancel safe: all three only wait.
            let is_news = tokio::select! {
                Ok(()) = self.running.changed() => true,
                () = self.clock.wait_until(Some(look_at)) => {
                    let is_news = self.follow().await;
                    // A device may go while it is opened; what stays refused is tried ever more rarely.
                    pause = if is_news.is_err() { (pause * 2).min(RETRY_INTERVAL) } else { POLL_INTERVAL };
                    look_at = self.clock.now() + pause;
                    is_news.unwrap_or(true)
                }
                () = shutdown.requested() => return,
            };
            let now = self.clock.now();
            if is_news || now >= tell_at {
                self.tell_redundancy().await;
                tell_at = now + RETRY_INTERVAL;
            }
        }
    }

    /// A device that was made again is another one to the kernel, and an interface may have had none until now. Says whether there
    /// is something to tell.
    async fn follow(&self) -> anyhow::Result<bool> {
        let followed = self.data_plane.config().refresh_devices().await;
        followed.map_err(|error| {
            let error = anyhow::Error::from(error);
            tracing::warn!(error = %format!("{error:#}"), "cannot apply a change of network devices; retrying");
            error
        })
    }

    async fn tell_redundancy(&mut self) {
        let running = self.running.borrow_and_update().clone();
        let (data_plane, roles) = (self.data_plane.clone(), self.roles.clone());
        let (site, grouping) = (self.site.clone(), self.grouping.clone());
        // The kernel may take its time, for sockets too.
        let telling = tokio::task::spawn_blocking(move || {
            if let Ok((router, node)) = plan::locate(&running.valid, &site.router, &site.node) {
                let found = data_plane.interfaces().devices();
                for (role, group) in roles.iter().zip(grouping.updated(router, node).groups()) {
                    match plan::redundancy::settings((router, node), group, &found) {
                        Some(settings) => role.redundancy.reconfigure(settings),
                        None => role.redundancy.retire(),
                    }
                    role.redundancy
                        .track(plan::neighbors::of((router, node), group, &found));
                }
            }
            data_plane.interfaces().kernel_conflicts()
        });
        match telling.await {
            Ok(found) => drop(self.kernel_addresses.send_replace(found)),
            Err(error) => tracing::error!(%error, "cannot update the VRRP interfaces"),
        }
    }
}
