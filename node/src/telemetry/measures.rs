//! Collects the exported metrics that are not in the registry, with one module per subject.

mod machine;
mod pair;
mod ports;
mod routing;
mod sensors;
pub(crate) mod services;
mod sessions;

use telemetry::Measure;

use super::Telemetry;
use super::measures::pair::of_pair;
use super::measures::routing::of_routing;
use super::measures::services::of_services;
use super::measures::sessions::{of_sessions, of_threads};

pub(super) use machine::follow_machine;
pub(super) use services::{AlarmCounter, expect_rare, recovery_outcome};

const ERROR: &str = "error.type";
const INTERFACE: &str = "network.interface.name";

pub(crate) fn all_measures(ctx: &Telemetry) -> Vec<Measure> {
    [
        of_threads(&ctx.view),
        of_sessions(&ctx.view),
        of_pair(&ctx.view),
        of_routing(&ctx.view),
        of_services(&ctx.view),
        ctx.machine.borrow().clone(),
        ctx.view.exporter.measures(),
        ctx.tally.measures(),
    ]
    .into_iter()
    .flatten()
    .collect()
}
