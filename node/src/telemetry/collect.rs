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
use super::collect::pair::ha_measures;
use super::collect::routing::routing_measures;
use super::collect::services::service_measures;
use super::collect::sessions::{session_measures, thread_measures};

pub(super) use machine::HostSampler;
pub(super) use services::{AlarmCounter, init_rare_series, recovery_outcome};

const ERROR: &str = "error.type";
const INTERFACE: &str = "network.interface.name";

pub(crate) fn all_measures(ctx: &Telemetry) -> Vec<Measure> {
    [
        thread_measures(&ctx.view),
        session_measures(&ctx.view),
        ha_measures(&ctx.view),
        routing_measures(&ctx.view),
        service_measures(&ctx.view),
        ctx.machine.cloned(),
        ctx.view.exporter.measures(),
        ctx.tally.measures(),
    ]
    .into_iter()
    .flatten()
    .collect()
}
