//! What a node tells monitoring systems: the registry's figures under OpenTelemetry's names, spans and log records.
//!
//! ```text
//! figures ─► names ─┬─► prometheus ─► text for /metrics
//! measures ───┘     └─► otlp ─┐
//! spans, records ─────► otlp ─┴─► queue (bounded) ─► exporter ─► transport (HTTP, gRPC) ─► collector
//! ```
//! Whoever has something to tell encodes it and puts it into the queue, and never waits. ADR 37 says why there is no SDK between.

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
pub use measure::{Classes, Measure, Tally, Value};
pub use names::{Figure, Instrument, Shape};
pub use otlp::{Attribute, Record, Resource, instance_id};
pub use prometheus::exposition;
pub use queue::{Counts, Signal, Worth};
pub use trace::{Span, TraceId};
pub use transport::Collector;
