//! Keeps device settings in step with the running plan.

use std::collections::BTreeSet;

use super::setting::{INHERITED, NO_GRO, Setting};
use super::{apply, lookup, saved};
use crate::model::plan::Plan;

/// The state of the periodic check.
#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    /// Selects the device whose sysctls the next run checks.
    turn: usize,
    /// The indexes of the devices that carry SVR paths.
    peering: BTreeSet<u32>,
}

impl Upkeep {
    /// Restores the devices that `plan` does not name, and corrects the others.
    pub(crate) fn run(&mut self, plan: &Plan) {
        let is_planned = |device: &String| plan.interfaces.iter().any(|it| it.device == *device);
        let (planned, released): (Vec<_>, Vec<_>) =
            saved::devices().into_iter().partition(is_planned);
        for device in released {
            tracing::info!(
                device,
                "restoring the settings of a device that left the configuration"
            );
            saved::restore(&device, Setting::all());
        }

        // A host-wide write changes all devices, so one is enough as a sample.
        self.turn = (self.turn + 1) % planned.len().max(1);
        let is_overwritten = |device: &String| {
            INHERITED
                .iter()
                .any(|it| it.read(device).is_ok_and(|value| value != it.wanted()))
        };
        if planned.get(self.turn).is_some_and(is_overwritten) {
            for device in planned.iter().filter(|it| is_overwritten(it)) {
                if saved::apply(device, &INHERITED).is_empty() {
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
            if plan
                .peers
                .paths
                .iter()
                .any(|path| path.interface == interface.giid)
                && let Ok(device) = lookup::device(&interface.device)
                && self.peering.insert(device.ifindex)
                && !known.contains(&device.ifindex)
            {
                apply(&interface.device, &NO_GRO);
            }
        }
    }
}
