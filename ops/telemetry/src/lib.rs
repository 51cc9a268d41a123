//! Exports metrics, spans and log records to OpenTelemetry collectors and Prometheus, and objects to SNMP.
//!
//! ```text
//! metrics ─► names ─┬─► prometheus ─► text for /metrics
//! measures ───┘     └─► otlp ─┐
//! spans, records ─────► otlp ─┼─► queue (bounded) ─► exporter ─► transport (HTTP, gRPC) ─► collector
//! tracing ─► live ────► otlp ─┘
//! ```
//! Producers encode their data and enqueue it without waiting for the collector.

mod environment;
mod exporter;
pub mod kinds;
mod live;
mod measure;
mod names;
mod options;
mod otlp;
mod prometheus;
mod propagation;
mod queue;
mod response;
pub mod snmp;
mod tls;
mod trace;
mod transport;

pub use environment::OtelEnvironment;
pub use exporter::Exporter;
pub use live::span_export_layer;
pub use measure::{HistogramBuckets, Measurement, MetricAccumulator, SeriesValue};
pub use names::{Instrument, InstrumentType, MetricValue};
pub use options::{Collector, Collectors, Endpoint, ExportOptions};
pub use otlp::{AttributeValue, EventRecord, Resource, instance_id};
pub use prometheus::render_exposition_text;
pub use propagation::PROPAGATOR;
pub use queue::{ExportCounters, ExportPriority, Signal};
pub use tls::tls_connector;
pub use trace::{Span, TraceId};
