//! Converts between the thread's OpenTelemetry context and a [`TraceContext`].

use std::any::Any;
use std::collections::HashMap;

use opentelemetry::Context;
use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use runtime::trace::{Propagator, TraceContext};

const HEADER: &str = "traceparent";

/// W3C Trace Context.
pub const PROPAGATOR: Propagator = Propagator { current, attach };

/// [`TraceContext::commit`], which child contexts inherit.
struct Commit(String);

fn current() -> Option<TraceContext> {
    let (context, mut headers) = (Context::current(), HashMap::<String, String>::new());
    TraceContextPropagator::new().inject_context(&context, &mut headers);
    let commit = context.get::<Commit>().map(|it| it.0.clone());
    Some(TraceContext {
        parent: headers.remove(HEADER)?,
        commit: commit.unwrap_or_default(),
    })
}

fn attach(trace: &TraceContext) -> Box<dyn Any> {
    let headers = HashMap::from([(HEADER.to_owned(), trace.parent.clone())]);
    let context = TraceContextPropagator::new().extract_with_context(&Context::new(), &headers);
    Box::new(context.with_value(Commit(trace.commit.clone())).attach())
}
