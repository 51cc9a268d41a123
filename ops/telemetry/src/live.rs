//! Exports `tracing` spans through `tracing-opentelemetry` and the OpenTelemetry SDK.
//!
//! The SDK records every span. API calls are sampled when they end, so that failed and slow ones are always kept.

use std::collections::VecDeque;
use std::time::Duration;

use opentelemetry::trace::{Span as _, SpanId, Status, TraceContextExt as _, TracerProvider as _};
use opentelemetry::{Context, KeyValue, Value};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{
    Sampler, SdkTracerProvider, Span, SpanData, SpanLimits, SpanProcessor,
};
use parking_lot::Mutex;
use tracing::Subscriber;
use tracing_subscriber::Layer;
use tracing_subscriber::registry::LookupSpan;

use crate::{ExportPriority, Exporter, TraceId};

/// A call that takes longer is always exported.
const SLOW: Duration = Duration::from_secs(1);
/// Carries the caller's sampling decision from a span's start to its end. It is not exported.
const CALLER_SAMPLED: &str = "tandem.caller_sampled";
const MAX_PARENTS: usize = 256;

/// The layer that passes spans to `exporter`.
pub fn layer<S: Subscriber + for<'a> LookupSpan<'a>>(exporter: Exporter) -> impl Layer<S> {
    let provider = SdkTracerProvider::builder()
        .with_sampler(Sampler::AlwaysOn)
        .with_span_limits(SpanLimits::default())
        .with_span_processor(Processor {
            exporter,
            parents: Mutex::default(),
        })
        .build();
    tracing_opentelemetry::layer()
        .with_tracer(provider.tracer("tandem"))
        .with_location(false)
        .with_target(false)
        .with_threads(false)
        .with_tracked_inactivity(false)
}

#[derive(Debug)]
struct Processor {
    exporter: Exporter,
    /// The parents of the latest exported spans. They are exported too, at no lower priority.
    parents: Mutex<VecDeque<(SpanId, ExportPriority)>>,
}

impl Processor {
    fn priority(&self, span: &SpanData) -> Option<ExportPriority> {
        let is_call = span.name == "cli.command" || attribute(span, "http.route").is_some();
        let own = if is_call {
            is_sampled(span).then_some(ExportPriority::Common)
        } else if span.name == "peer.relay" || span.name == "raft.vote" {
            Some(ExportPriority::Common)
        } else {
            Some(ExportPriority::Rare)
        };
        let mut parents = self.parents.lock();
        let children = parents
            .iter()
            .filter(|(id, _)| *id == span.span_context.span_id());
        let priority = children.map(|(_, priority)| *priority).chain(own).max()?;
        if !is_call {
            parents.truncate(MAX_PARENTS - 1);
            parents.push_front((span.parent_span_id, priority));
        }
        Some(priority)
    }
}

impl SpanProcessor for Processor {
    fn on_start(&self, span: &mut Span, parent: &Context) {
        let parent = parent.span();
        if parent.span_context().is_remote() {
            let is_sampled = parent.span_context().is_sampled();
            span.set_attribute(KeyValue::new(CALLER_SAMPLED, is_sampled));
        }
    }

    fn on_end(&self, mut span: SpanData) {
        if let Some(priority) = self.priority(&span) {
            span.attributes
                .retain(|it| it.key.as_str() != CALLER_SAMPLED);
            self.exporter.live_span(span, priority);
        }
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }
}

fn is_sampled(call: &SpanData) -> bool {
    let is_chosen = match attribute(call, CALLER_SAMPLED) {
        Some(decision) => *decision == Value::Bool(true),
        None => TraceId(call.span_context.trace_id().to_bytes()).is_sampled(),
    };
    let status = attribute(call, "http.response.status_code");
    is_chosen
        || matches!(call.status, Status::Error { .. })
        || matches!(status, Some(Value::I64(400..)))
        || call.end_time > call.start_time + SLOW
}

fn attribute<'a>(span: &'a SpanData, name: &str) -> Option<&'a Value> {
    let found = span.attributes.iter().find(|it| it.key.as_str() == name)?;
    Some(&found.value)
}
