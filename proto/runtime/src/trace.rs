//! Passes trace context between processes, for crates that know `tracing` but not OpenTelemetry.

use std::any::Any;
use std::sync::OnceLock;

/// The `tracing` target of exported spans. They do not appear in the log.
pub const EXPORTED_SPAN_TARGET: &str = "otel";

static PROPAGATOR: OnceLock<Propagator> = OnceLock::new();

/// Identifies a span to another task or process. The fields are W3C `traceparent` values, or empty.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct TraceContext {
    /// The `traceparent` of the identified span, which becomes the parent of the receiver's spans.
    pub traceparent: String,
    /// The `traceparent` of the enclosing `config.commit` span, or empty.
    pub config_commit_traceparent: String,
}

/// The functions that read and set the tracer's context on the current thread.
#[derive(Clone, Copy, Debug)]
pub struct Propagator {
    /// Returns the context of the entered span.
    pub current_context: fn() -> Option<TraceContext>,
    /// Makes a context current until the returned guard is dropped.
    pub attach_context: fn(&TraceContext) -> Box<dyn Any>,
}

impl Propagator {
    /// Installs this as the process's trace context propagator, unless one is installed already.
    pub fn install(self) {
        PROPAGATOR.get_or_init(|| self);
    }
}

impl TraceContext {
    /// The context of the entered span, if there is one.
    pub fn current() -> Option<Self> {
        (PROPAGATOR.get()?.current_context)()
    }

    /// The context in a client's `traceparent` header.
    pub fn from_header(traceparent: Option<&str>) -> Self {
        Self {
            traceparent: traceparent.unwrap_or_default().to_owned(),
            config_commit_traceparent: String::new(),
        }
    }

    /// Runs `create`, whose span becomes a child of this context, or a root if the context is invalid.
    pub fn create_child_span<T>(&self, create: impl FnOnce() -> T) -> T {
        let _guard = PROPAGATOR.get().map(|it| (it.attach_context)(self));
        create()
    }
}
