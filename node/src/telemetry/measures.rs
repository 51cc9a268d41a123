//! What monitoring systems get beside the registry's figures, gathered from where the node has it anyway; a file for each
//! section of the catalogue.

mod machine;
mod pair;
mod ports;
mod routing;
mod sensors;
mod services;
mod sessions;

use telemetry::Measure;

use crate::api::Desk;

pub(super) use machine::follow_machine;
pub(super) use services::{AlarmCounter, expect_rare, recovery_outcome};

const ERROR: &str = "error.type";
const INTERFACE: &str = "network.interface.name";

impl Desk {
    pub(crate) fn measures(&self) -> Vec<Measure> {
        [
            self.of_threads(),
            self.of_sessions(),
            self.of_pair(),
            self.of_routing(),
            self.of_services(),
            self.machine.borrow().clone(),
            self.telemetry.measures(),
            self.tally.measures(),
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}
