//! Keeps device settings in step with the running plan.

use std::collections::BTreeSet;

use super::setting::{INHERITED, NO_GRO, Setting};
use super::{apply, closed, lookup, saved};
use crate::model::plan::Plan;

/// The state of the periodic check.
#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    /// Selects the device whose sysctls the next run checks.
    turn: usize,
    /// The disabled devices of the last run's plan.
    disabled: Vec<String>,
    /// The indexes of the devices that carry SVR paths.
    peering: BTreeSet<u32>,
}

impl Upkeep {
    /// Restores the devices that `plan` does not name, and corrects the others.
    pub(crate) fn run(&mut self, plan: &Plan) {
        let mut planned: BTreeSet<_> = plan.interfaces.iter().map(|it| &it.device).collect();
        planned.extend(&plan.disabled_devices);
        for device in saved::devices().iter().filter(|it| !planned.contains(it)) {
            tracing::info!(
                device,
                "restoring the settings of a device that left the configuration"
            );
            saved::restore(device, Setting::all());
        }

        let is_new_plan = self.disabled != plan.disabled_devices;
        if is_new_plan {
            self.disabled.clone_from(&plan.disabled_devices);
            let disabled = self.disabled.iter();
            for device in disabled.filter(|it| closed::is_used_by_host(it)) {
                tracing::warn!(
                    device,
                    "a disabled device has a kernel address, so it stays open to the host"
                );
            }
        }

        // A host-wide write changes all devices, so one is enough as a sample.
        self.turn = (self.turn + 1) % planned.len().max(1);
        let sample = planned.iter().nth(self.turn);
        if is_new_plan || sample.is_some_and(|it| self.must_close(it)) {
            for device in planned.iter().filter(|it| self.must_close(it)) {
                let was_closed = closed::was_closed(device);
                if saved::apply(device, &closed::settings()).is_empty() && was_closed {
                    tracing::warn!(
                        device,
                        "kernel forwarding or IPv6 was enabled on the device; disabled it again"
                    );
                }
            }
        }

        // GRO would merge consecutive packets that each start with signed metadata.
        let known = std::mem::take(&mut self.peering);
        for interface in &plan.interfaces {
            let mut paths = plan.peers.paths.iter();
            if paths.any(|path| path.interface == interface.giid)
                && let Ok(device) = lookup::device(&interface.device)
                && self.peering.insert(device.ifindex)
                && !known.contains(&device.ifindex)
            {
                apply(&interface.device, &NO_GRO);
            }
        }
    }

    /// Whether a device of the plan is open to the host and must not be. An enabled device is first closed when it is
    /// taken into service.
    fn must_close(&self, device: &str) -> bool {
        if closed::was_closed(device) {
            let is_overwritten = |it: &Setting| it.read(device).is_ok_and(|now| now != it.wanted());
            return INHERITED.iter().any(is_overwritten);
        }
        self.disabled.iter().any(|it| it == device)
            && lookup::device(device).is_ok()
            && !closed::is_used_by_host(device)
    }
}
