//! Installs the process's `tracing` subscriber: the log and, on a node, the export of spans.

use std::io::IsTerminal as _;
use std::sync::LazyLock;

use runtime::trace::EXPORTED_SPAN_TARGET;
use telemetry::Exporter;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _};

/// The log filter, unless `TANDEM_LOG` sets one.
const DEFAULT_LOG_FILTER: &str =
    "info,openraft=off,h2=off,hyper=off,tonic=off,tower=off,sled=warn,opentelemetry=warn";

/// The process's OTLP exporter. It is global, like the `tracing` subscriber that passes spans to it.
pub(crate) static EXPORTER: LazyLock<Exporter> = LazyLock::new(Exporter::default);

pub(crate) fn install_subscriber(exports_spans: bool) {
    let mut filter = EnvFilter::try_from_env("TANDEM_LOG")
        .unwrap_or_else(|_| EnvFilter::new(DEFAULT_LOG_FILTER));
    if let Ok(directive) = format!("{EXPORTED_SPAN_TARGET}=off").parse() {
        filter = filter.add_directive(directive);
    }
    let log = tracing_subscriber::fmt::layer()
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(super::log_queue::start())
        .with_filter(filter);
    let level = if exports_spans {
        LevelFilter::INFO
    } else {
        LevelFilter::OFF
    };
    let spans = telemetry::span_export_layer(EXPORTER.clone())
        .with_filter(Targets::new().with_target(EXPORTED_SPAN_TARGET, level));
    telemetry::PROPAGATOR.install();
    tracing_subscriber::registry().with(log).with(spans).init();
}
