//! Spans with deterministic IDs. Nodes that know the same epoch or revision write to the same trace without
//! coordination, even if one was down when it began.

use core::fmt;
use core::ops::Range;

use ring::digest::{SHA256, digest};

use crate::AttributeValue;

/// The 16-byte ID of a trace.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct TraceId(pub(crate) [u8; 16]);

impl TraceId {
    /// Derives an ID from `parts`. Every node derives the same ID from the same parts.
    pub fn from_hash_of(parts: &[&str]) -> Self {
        Self(truncated_sha256(parts.join("|").as_bytes()))
    }

    /// Whether this trace ID is among the one in ten that sampling selects for export.
    pub(crate) const fn is_sampled(self) -> bool {
        u128::from_be_bytes(self.0).is_multiple_of(10)
    }

    fn derive_span_id(self, name: &str) -> [u8; 8] {
        truncated_sha256(&[&self.0, name.as_bytes()].concat())
    }
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

fn truncated_sha256<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let hash = digest(&SHA256, bytes);
    hash.as_ref().first_chunk().copied().unwrap_or([0; N])
}

/// A timed operation in a trace.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    pub(crate) trace: TraceId,
    pub(crate) id: [u8; 8],
    pub(crate) parent: Option<[u8; 8]>,
    pub(crate) name: String,
    /// The start and end time, in Unix nanoseconds.
    pub time_unix_ns: Range<u64>,
    pub(crate) attributes: Vec<(&'static str, AttributeValue)>,
    pub(crate) causing_span_link: Option<(TraceId, [u8; 8])>,
    /// Whether the span handles a client's request.
    pub is_server_kind: bool,
    /// Whether the operation failed.
    pub is_error: bool,
}

impl Span {
    /// Creates the root span of `trace`.
    pub fn root(trace: TraceId, name: &str, time_unix_ns: Range<u64>) -> Self {
        let (id, name) = (trace.derive_span_id("root"), name.to_owned());
        Self {
            trace,
            id,
            parent: None,
            name,
            time_unix_ns,
            attributes: Vec::new(),
            causing_span_link: None,
            is_server_kind: false,
            is_error: false,
        }
    }

    /// Creates a child of the root span of `trace`. Its ID is derived from `node` and `name`, so that pair must be
    /// unique.
    pub fn child(trace: TraceId, node: &str, name: &str, time: Range<u64>) -> Self {
        Self {
            id: trace.derive_span_id(&format!("{node}|{name}")),
            parent: Some(trace.derive_span_id("root")),
            ..Self::root(trace, name, time)
        }
    }

    /// Makes this span a child of `parent`.
    #[must_use]
    pub fn with_parent(self, parent: &Self) -> Self {
        Self {
            parent: Some(parent.id),
            ..self
        }
    }

    /// Adds an attribute.
    #[must_use]
    pub fn with_attribute(mut self, name: &'static str, value: impl Into<AttributeValue>) -> Self {
        self.attributes.push((name, value.into()));
        self
    }

    /// Adds an attribute if `value` is `Some`.
    #[must_use]
    pub fn with_optional_attribute(
        mut self,
        name: &'static str,
        value: Option<impl Into<AttributeValue>>,
    ) -> Self {
        self.attributes.extend(value.map(|it| (name, it.into())));
        self
    }

    /// Adds a link to the root span of the trace `before`, if there is one.
    #[must_use]
    pub fn with_link_to_trace(self, before: Option<TraceId>) -> Self {
        Self {
            causing_span_link: before.map(|trace| (trace, trace.derive_span_id("root"))),
            ..self
        }
    }

    /// Makes this span a child of the span in a `traceparent` header (W3C Trace Context §3.2), and returns its sampled
    /// flag. Returns `None` if the header is invalid.
    pub fn set_traceparent(&mut self, traceparent: &str) -> Option<bool> {
        let number = |text: &str, digits| {
            u128::from_str_radix(text, 16).ok().filter(|_| {
                text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit())
            })
        };
        let ["00", trace, parent, flags] = traceparent.split('-').collect::<Vec<_>>()[..] else {
            return None;
        };
        let trace = number(trace, 32).filter(|it| *it > 0)?;
        let parent = number(parent, 16).filter(|it| *it > 0)?;
        let (parent, flags) = (u64::try_from(parent).ok()?, number(flags, 2)?);
        (self.trace, self.parent) = (TraceId(trace.to_be_bytes()), Some(parent.to_be_bytes()));
        Some(flags & 1 == 1)
    }

    /// Whether the span's trace is among the one in ten that sampling selects for export.
    pub fn is_sampled(&self) -> bool {
        self.trace.is_sampled()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_traceparent_sets_the_parent() {
        let mut span = Span::root(TraceId::from_hash_of(&["x"]), "GET", 0..1);
        let (trace, parent) = ("4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7");
        for wrong in [
            String::new(),
            format!("00-{trace}-{parent}"),
            format!("00-{}-{parent}-01", "0".repeat(32)),
            format!("00-{trace}-+0f067aa0ba902b7-01"),
        ] {
            assert_eq!(span.set_traceparent(&wrong), None, "{wrong}");
        }
        assert_eq!(
            span.set_traceparent(&format!("00-{trace}-{parent}-01")),
            Some(true)
        );
        assert_eq!(span.trace.to_string(), trace);
    }
}
