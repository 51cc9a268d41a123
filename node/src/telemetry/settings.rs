//! Combines the configuration and the `OTEL_*` variables into the export settings.

use std::sync::LazyLock;
use std::time::Duration;

use config::valid::Collector;
use plan::management::collector_options;
use telemetry::{Collectors, OtelEnvironment, Signal};

use crate::status::NodeView;

const DEFAULT_EXPORT_INTERVAL: Duration = Duration::from_secs(15);

static OTEL_ENVIRONMENT: LazyLock<OtelEnvironment> = LazyLock::new(|| {
    let text = |it: std::ffi::OsString| it.to_string_lossy().into_owned();
    let environment =
        OtelEnvironment::parse(std::env::vars_os().map(|(name, value)| (text(name), text(value))));
    for warning in &environment.warnings {
        tracing::warn!("{warning}");
    }
    environment
});

fn configured_collector(view: &NodeView) -> Option<Collector> {
    let valid = view.valid_config();
    valid.router(&view.identity.router)?.otlp_collector.clone()
}

pub(super) fn otlp_collectors_by_signal(view: &NodeView) -> Collectors {
    let configured = configured_collector(view);
    let collector = |signal| {
        let options = configured.as_ref().map(|it| collector_options(it, signal));
        let collector = OTEL_ENVIRONMENT.collector(signal, options.unwrap_or_default())?;
        Some((signal, collector))
    };
    Signal::ALL.into_iter().filter_map(collector).collect()
}

/// The interval between OTLP metric exports; `None` if metrics are not exported.
pub(super) fn metrics_interval(view: &NodeView) -> Option<Duration> {
    view.exporter.has_collector_for(Signal::Metrics).then(|| {
        configured_collector(view)
            .and_then(|it| it.metrics_interval)
            .or(OTEL_ENVIRONMENT.metric_interval)
            .unwrap_or(DEFAULT_EXPORT_INTERVAL)
    })
}

/// The OpenTelemetry resource attributes from the environment and then the configuration. A later one replaces an
/// earlier one of the same name.
pub(super) fn resource_attributes(view: &NodeView) -> Vec<(String, String)> {
    let mut all = OTEL_ENVIRONMENT.resource_attributes.clone();
    let collector = configured_collector(view);
    all.extend(collector.into_iter().flat_map(|it| it.attributes));
    all
}
