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

/// An API call that takes longer than this is always exported, regardless of sampling.
const ALWAYS_EXPORT_CALLS_SLOWER_THAN: Duration = Duration::from_secs(1);
/// Name of the span attribute that carries the caller's sampling decision from a span's start to its end. It is not
/// exported.
const SAMPLED_BY_CALLER_ATTRIBUTE_KEY: &str = "tandem.caller_sampled";
const MAX_TRACKED_PARENT_SPANS: usize = 256;

/// Creates the `tracing` layer that passes spans to `exporter`.
pub fn span_export_layer<S: Subscriber + for<'a> LookupSpan<'a>>(
    exporter: Exporter,
) -> impl Layer<S> {
    let provider = SdkTracerProvider::builder()
        .with_sampler(Sampler::AlwaysOn)
        .with_span_limits(SpanLimits::default())
        .with_span_processor(SamplingSpanProcessor {
            exporter,
            parent_spans: Mutex::default(),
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
struct SamplingSpanProcessor {
    exporter: Exporter,
    /// The parent span IDs of recently exported spans, each with the child's export priority. When such a parent ends,
    /// it is exported too, with at least that priority.
    parent_spans: Mutex<VecDeque<(SpanId, ExportPriority)>>,
}

impl SamplingSpanProcessor {
    fn export_priority(&self, span: &SpanData) -> Option<ExportPriority> {
        let is_call = span.name == "cli.command" || span_attribute(span, "http.route").is_some();
        let own = if is_call {
            is_sampled(span).then_some(ExportPriority::Recurring)
        } else if span.name == "peer.relay" || span.name == "raft.vote" {
            Some(ExportPriority::Recurring)
        } else {
            Some(ExportPriority::OneOff)
        };
        let mut parents = self.parent_spans.lock();
        let own_id = span.span_context.span_id();
        let children = parents.iter().filter(|(id, _)| *id == own_id);
        let priority = children.map(|(_, priority)| *priority).chain(own).max()?;
        if !is_call {
            parents.truncate(MAX_TRACKED_PARENT_SPANS - 1);
            parents.push_front((span.parent_span_id, priority));
        }
        Some(priority)
    }
}

impl SpanProcessor for SamplingSpanProcessor {
    fn on_start(&self, span: &mut Span, parent: &Context) {
        let parent = parent.span();
        if parent.span_context().is_remote() {
            let is_sampled = parent.span_context().is_sampled();
            span.set_attribute(KeyValue::new(SAMPLED_BY_CALLER_ATTRIBUTE_KEY, is_sampled));
        }
    }

    fn on_end(&self, mut span: SpanData) {
        if let Some(priority) = self.export_priority(&span) {
            span.attributes
                .retain(|it| it.key.as_str() != SAMPLED_BY_CALLER_ATTRIBUTE_KEY);
            self.exporter.export_sdk_span(span, priority);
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
    let is_chosen = match span_attribute(call, SAMPLED_BY_CALLER_ATTRIBUTE_KEY) {
        Some(decision) => *decision == Value::Bool(true),
        None => TraceId(call.span_context.trace_id().to_bytes()).is_sampled(),
    };
    let status = span_attribute(call, "http.response.status_code");
    is_chosen
        || matches!(call.status, Status::Error { .. })
        || matches!(status, Some(Value::I64(400..)))
        || call.end_time > call.start_time + ALWAYS_EXPORT_CALLS_SLOWER_THAN
}

fn span_attribute<'a>(span: &'a SpanData, name: &str) -> Option<&'a Value> {
    let found = span.attributes.iter().find(|it| it.key.as_str() == name)?;
    Some(&found.value)
}
