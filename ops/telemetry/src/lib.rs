//! Exports metrics, spans and log records to OpenTelemetry collectors and Prometheus.
//!
//! ```text
//! metrics ─► names ─┬─► prometheus ─► text for /metrics
//! measures ───┘     └─► otlp ─┐
//! spans, records ─────► otlp ─┴─► queue (bounded) ─► exporter ─► transport (HTTP, gRPC) ─► collector
//! ```
//! Producers encode their data and enqueue it without blocking. The crate encodes OTLP directly, without the
//! OpenTelemetry SDK.

mod exporter;
pub mod kinds;
mod measure;
mod names;
mod otlp;
mod prometheus;
mod queue;
mod trace;
mod transport;

pub use exporter::Exporter;
pub use measure::{Buckets, Measure, Tally, Value};
pub use names::{Instrument, MetricValue, Shape};
pub use otlp::{Attribute, Record, Resource, instance_id};
pub use prometheus::exposition;
pub use queue::{Counts, ExportPriority, Signal};
pub use trace::{Span, TraceId};
pub use transport::Collector;
