//! Checks before a commit that the configured network devices are usable, and tracks devices that appear or
//! disappear at run time.

use std::time::Duration;

use config::Valid;
use config::valid::Node;
use context::identity::NodeIdentity;
use context::inputs::{InputChanged, WatchedInputs};
use context::roles::GroupRoles;
use context::running::RunningConfig;
use forwarding::{DeviceError, InterfacePlan};
use plan::redundancy::GroupAssignment;
use runtime::actor::Event;
use runtime::{Actor, Clock, watch};
use types::Instant;

/// The interval between device checks shortly after a link event or a commit. Each check reads the sysctls of only one
/// device, so checks continue for `FAST_POLLING_DURATION`.
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(100);
const FAST_POLLING_DURATION: Duration = Duration::from_secs(2);
/// The delay from a link event to the device check while a tunnel waits for the data plane to open its devices.
const TUNNEL_CHECK_DELAY: Duration = Duration::from_millis(5);
/// The interval between device checks without recent events. They detect changes of settings that the kernel does not
/// report.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum delay between attempts to open a device that failed to open. Also the interval at which the VRRP settings
/// are refreshed.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Returns one error for each interface of this node that would be out of service under `configuration`.
pub(crate) fn device_errors(configuration: &Valid, site: &NodeIdentity) -> Vec<DeviceError> {
    let Ok((_, node)) = site.find_router_and_node(configuration) else {
        return Vec::new();
    };
    let grouping = GroupAssignment::default();
    let interfaces = plan::forwarding::interface_plans(node, &grouping);
    interfaces
        .filter_map(|interface| interface_device_error(node, interface))
        .collect()
}

fn interface_device_error(node: &Node, interface: InterfacePlan) -> Option<DeviceError> {
    // The device of a tunnel is created after the commit.
    if interface.is_tunnel {
        return None;
    }
    let mut devices = node.device_interfaces.iter();
    let owner = devices.find(|it| it.linux_device_name == interface.device);
    let Some(device) = owner.and_then(|it| it.host_veth_name.clone()) else {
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
        Ok(_) | Err(_) => Some(DeviceError::AlreadyExists { device }),
    }
}

pub(crate) fn join_device_errors(errors: &[DeviceError]) -> String {
    let mut messages: Vec<_> = errors.iter().map(ToString::to_string).collect();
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
    pub(crate) roles: GroupRoles,
    pub(crate) redundancy_group_assignment: GroupAssignment,
    pub(crate) running: watch::Receiver<RunningConfig>,
    /// Publishes the virtual addresses that are also configured in the kernel.
    pub(crate) virtual_ips_in_kernel: watch::Sender<Vec<String>>,
    /// The change notifications that trigger a device check: link events and commits.
    pub(crate) check_triggers: WatchedInputs,
    pub(crate) schedule: DeviceCheckSchedule,
}

#[derive(Default)]
pub(crate) struct DeviceCheckSchedule {
    next_check_at: Instant,
    /// The earliest time of the next device check, however many events arrive.
    earliest_check_at: Instant,
    /// The minimum delay between device checks, which doubles with each failure.
    backoff: Duration,
    fast_polling_until: Instant,
    vrrp_refresh_at: Instant,
}

impl Actor for DeviceWatcher {
    type Message = InputChanged;

    async fn receive(&mut self) -> Option<InputChanged> {
        Some(self.check_triggers.changed().await)
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.schedule.next_check_at)
    }

    async fn handle(&mut self, event: Event<InputChanged>, now: Instant) {
        if event != Event::Deadline {
            if self.schedule.backoff <= FAST_POLL_INTERVAL
                && self.data_plane.awaits_tunnel_devices()
            {
                let earliest = &mut self.schedule.earliest_check_at;
                *earliest = (now + TUNNEL_CHECK_DELAY).min(*earliest);
            }
            self.schedule.next_check_at = self.schedule.earliest_check_at;
            self.schedule.fast_polling_until = now + FAST_POLLING_DURATION;
            self.schedule.vrrp_refresh_at = now;
            if self.running.has_changed() == Ok(true) {
                self.update_redundancy_groups().await;
            }
            return;
        }
        // This reopens devices that were recreated or have appeared.
        let has_changed = self.data_plane.config().refresh_devices().await;
        let schedule = &mut self.schedule;
        // A device may disappear while it is being opened.
        let factor = if has_changed.is_err() { 2 } else { 0 };
        schedule.backoff =
            (schedule.backoff * factor).clamp(FAST_POLL_INTERVAL, MAX_RETRY_INTERVAL);
        schedule.earliest_check_at = self.clock.now() + schedule.backoff;
        schedule.next_check_at = if has_changed.is_err() || now < schedule.fast_polling_until {
            schedule.earliest_check_at
        } else {
            self.clock.next_tick(IDLE_POLL_INTERVAL)
        };
        let has_changed = has_changed.unwrap_or_else(|error| {
            let error = format!("{:#}", anyhow::Error::from(error));
            tracing::warn!(%error, "cannot apply a change of network devices; retrying");
            true
        });
        if has_changed || now >= schedule.vrrp_refresh_at {
            schedule.vrrp_refresh_at = now + MAX_RETRY_INTERVAL;
            self.update_redundancy_groups().await;
        }
    }
}

impl DeviceWatcher {
    async fn update_redundancy_groups(&mut self) {
        let running = self.running.get_and_mark_seen();
        let (data_plane, roles) = (self.data_plane.clone(), self.roles.clone());
        let (site, grouping) = (self.site.clone(), self.redundancy_group_assignment.clone());
        // Device and socket system calls may block.
        let update = tokio::task::spawn_blocking(move || {
            if let Ok((router, node)) = site.find_router_and_node(&running.valid) {
                let found = data_plane.interfaces().devices();
                let grouping = grouping.with_updated_config(router, node);
                for (role, group) in roles.iter().zip(grouping.groups()) {
                    match plan::redundancy::group_settings((router, node), group, &found) {
                        Some(settings) => role.vrrp_handle.reconfigure(settings),
                        None => role.vrrp_handle.stop_advertising(),
                    }
                    let neighbors = plan::neighbors::compile((router, node), group, &found);
                    role.vrrp_handle.track_neighbors(neighbors);
                }
            }
            data_plane.interfaces().kernel_address_conflicts()
        });
        match update.await {
            Ok(found) => {
                self.virtual_ips_in_kernel.send_if_changed(found);
            }
            Err(error) => tracing::error!(%error, "cannot update the VRRP interfaces"),
        }
    }
}
