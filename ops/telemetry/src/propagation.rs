//! Converts between the thread's OpenTelemetry context and a [`TraceContext`].

use std::any::Any;
use std::collections::HashMap;

use opentelemetry::Context;
use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use runtime::trace::{Propagator, TraceContext};

const TRACEPARENT_HEADER: &str = "traceparent";

/// Reads and sets the current thread's trace context, in W3C Trace Context format.
pub const PROPAGATOR: Propagator = Propagator {
    current_context: current_trace_context,
    attach_context: attach_trace_context,
};

/// The value of [`TraceContext::config_commit_traceparent`], stored in an OpenTelemetry context so that child contexts inherit it.
struct ConfigCommitTraceparent(String);

fn current_trace_context() -> Option<TraceContext> {
    let (context, mut headers) = (Context::current(), HashMap::<String, String>::new());
    TraceContextPropagator::new().inject_context(&context, &mut headers);
    let commit = context
        .get::<ConfigCommitTraceparent>()
        .map(|it| it.0.clone());
    Some(TraceContext {
        traceparent: headers.remove(TRACEPARENT_HEADER)?,
        config_commit_traceparent: commit.unwrap_or_default(),
    })
}

fn attach_trace_context(trace: &TraceContext) -> Box<dyn Any> {
    let headers = HashMap::from([(TRACEPARENT_HEADER.to_owned(), trace.traceparent.clone())]);
    let context = TraceContextPropagator::new().extract_with_context(&Context::new(), &headers);
    let commit = ConfigCommitTraceparent(trace.config_commit_traceparent.clone());
    Box::new(context.with_value(commit).attach())
}
