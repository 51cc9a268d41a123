//! Combines the configuration and the `OTEL_*` variables into the export settings.

use std::sync::LazyLock;
use std::time::Duration;

use config::valid::Collector;
use telemetry::{Collectors, Environment, Signal};

use crate::plan::management::collector_options;
use crate::status::NodeView;

const DEFAULT_INTERVAL: Duration = Duration::from_secs(15);

static ENVIRONMENT: LazyLock<Environment> = LazyLock::new(|| {
    let text = |it: std::ffi::OsString| it.to_string_lossy().into_owned();
    let environment =
        Environment::parse(std::env::vars_os().map(|(name, value)| (text(name), text(value))));
    for warning in &environment.warnings {
        tracing::warn!("{warning}");
    }
    environment
});

fn configured(view: &NodeView) -> Option<Collector> {
    view.valid().router(&view.site.router)?.collector.clone()
}

pub(super) fn collectors(view: &NodeView) -> Collectors {
    let configured = configured(view);
    let collector = |signal| {
        let options = configured.as_ref().map(|it| collector_options(it, signal));
        let collector = ENVIRONMENT.collector(signal, options.unwrap_or_default())?;
        Some((signal, collector))
    };
    Signal::ALL.into_iter().filter_map(collector).collect()
}

/// The interval between metric exports, if there are any.
pub(super) fn metrics_interval(view: &NodeView) -> Option<Duration> {
    view.exporter.exports(Signal::Metrics).then(|| {
        configured(view)
            .and_then(|it| it.interval)
            .or(ENVIRONMENT.interval)
            .unwrap_or(DEFAULT_INTERVAL)
    })
}

/// The operator's resource attributes. A later one replaces an earlier one of the same name.
pub(super) fn resource_attributes(view: &NodeView) -> Vec<(String, String)> {
    let mut all = ENVIRONMENT.attributes.clone();
    all.extend(configured(view).into_iter().flat_map(|it| it.attributes));
    all
}
