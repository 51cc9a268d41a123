//! Keeps device settings in step with the running plan.

use std::collections::BTreeSet;

use super::setting::{FULL_SIZE_PPPOE_MTU, NO_GRO, SYSCTLS_RESET_BY_GLOBAL_WRITES, Setting};
use super::{apply_settings, closed, lookup, saved};

/// What an enabled interface needs of its device.
#[derive(Clone, Copy, Debug)]
pub struct DeviceUse<'a> {
    /// The device's name.
    pub name: &'a str,
    /// Whether the interface's PPPoE frames exceed the standard Ethernet MTU.
    pub needs_raised_mtu: bool,
    /// Whether an SVR path ends on the interface.
    pub has_svr_path: bool,
}

/// The state of the periodic check that corrects the kernel settings of network devices.
#[derive(Debug, Default)]
pub struct SettingsReconciler {
    /// The index of the device whose sysctls are sampled, advanced in each run.
    sample_index: usize,
    /// The names of the devices that were configured as disabled at the last run.
    disabled_devices: Vec<String>,
    /// The interface indexes of the devices that carry SVR paths, on which GRO has been disabled.
    svr_devices: BTreeSet<u32>,
}

impl SettingsReconciler {
    /// Restores the original settings of devices that are neither `used` nor `disabled`, and corrects the settings of
    /// the others.
    pub fn run(&mut self, used: &[DeviceUse<'_>], disabled: &[String]) {
        let mut planned: BTreeSet<_> = used.iter().map(|it| it.name).collect();
        planned.extend(disabled.iter().map(String::as_str));
        let changed = saved::changed_devices();
        for device in changed.iter().filter(|it| !planned.contains(it.as_str())) {
            tracing::info!(
                device,
                "restoring the settings of a device that left the configuration"
            );
            saved::restore(device, Setting::all());
        }
        let lines = used.iter().filter(|it| it.needs_raised_mtu);
        let lines: BTreeSet<_> = lines.map(|it| it.name).collect();
        for device in saved::devices_with_changed(FULL_SIZE_PPPOE_MTU) {
            if !lines.contains(device.as_str()) {
                saved::restore(&device, [FULL_SIZE_PPPOE_MTU]);
            }
        }

        let is_new_plan = self.disabled_devices != disabled;
        if is_new_plan {
            disabled.clone_into(&mut self.disabled_devices);
            for device in disabled.iter().filter(|it| closed::is_used_by_host(it)) {
                tracing::warn!(
                    device,
                    "a disabled device has a kernel address, so it stays open to the host"
                );
            }
        }

        // A host-wide write changes all devices, so one is enough as a sample.
        self.sample_index = (self.sample_index + 1) % planned.len().max(1);
        let sample = planned.iter().nth(self.sample_index);
        if is_new_plan || sample.is_some_and(|it| self.must_disable_ip_stack(it)) {
            for device in planned.iter().filter(|it| self.must_disable_ip_stack(it)) {
                let was_disabled = closed::is_ip_stack_disabled(device);
                if saved::save_and_apply(device, &closed::ip_stack_disabling_settings()).is_empty()
                    && was_disabled
                {
                    tracing::warn!(
                        device,
                        "kernel forwarding or IPv6 was enabled on the device; disabled it again"
                    );
                }
            }
        }

        // GRO would merge consecutive packets that each start with signed metadata.
        let known = std::mem::take(&mut self.svr_devices);
        for interface in used {
            if interface.has_svr_path
                && let Ok(device) = lookup::query_device(interface.name)
                && self.svr_devices.insert(device.ifindex)
                && !known.contains(&device.ifindex)
            {
                apply_settings(interface.name, &NO_GRO);
            }
        }
    }

    /// Whether the host's IP stack is wrongly enabled on the configured `device`, and must be disabled. For the device
    /// of an enabled interface, this only detects later changes: its IP stack is first disabled when the interface
    /// enters service.
    fn must_disable_ip_stack(&self, device: &str) -> bool {
        if closed::is_ip_stack_disabled(device) {
            return SYSCTLS_RESET_BY_GLOBAL_WRITES
                .iter()
                .any(|it| it.needs_change_on_device(device));
        }
        self.disabled_devices.iter().any(|it| it == device)
            && lookup::query_device(device).is_ok()
            && !closed::is_used_by_host(device)
    }
}
