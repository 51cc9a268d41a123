//! Collects the exported metrics that are not in the registry, with one module per subject.

mod machine;
mod pair;
mod ports;
mod routing;
mod sensors;
pub(crate) mod services;
mod sessions;

use telemetry::Measurement;

use super::TelemetryContext;
use super::collect::pair::ha_measures;
use super::collect::routing::routing_measures;
use super::collect::services::monitoring_and_web_measures;
use super::collect::sessions::{session_measures, thread_measures};

pub(super) use machine::HostSampler;
pub(super) use services::{AlarmCounter, recovery_outcome, register_zero_series};

const DIRECTION_KEY: &str = "network.io.direction";
const ERROR_TYPE_KEY: &str = "error.type";
const INTERFACE_KEY: &str = "network.interface.name";

pub(crate) fn all_measures(ctx: &TelemetryContext) -> Vec<Measurement> {
    [
        thread_measures(&ctx.view),
        session_measures(&ctx.view),
        ha_measures(&ctx.view),
        routing_measures(&ctx.view),
        monitoring_and_web_measures(&ctx.view),
        ctx.host_metrics.cloned(),
        ctx.view.exporter.exporter_metrics(),
        ctx.accumulator.measurements(),
    ]
    .into_iter()
    .flatten()
    .collect()
}
