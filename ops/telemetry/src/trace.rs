//! Spans with deterministic IDs. Nodes that know the same epoch or revision write to the same trace without
//! coordination, even if one was down when it began.

use core::fmt;
use core::ops::Range;

use ring::digest::{SHA256, digest};

use crate::Attribute;

/// Names a trace.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct TraceId(pub(crate) [u8; 16]);

impl TraceId {
    /// The one that these words stand for, on any node.
    pub fn derive(words: &[&str]) -> Self {
        Self(derive(words.join("|").as_bytes()))
    }

    /// Whether this is among the one in ten common traces that are exported.
    pub(crate) const fn is_chosen(self) -> bool {
        u128::from_be_bytes(self.0).is_multiple_of(10)
    }

    fn span(self, name: &str) -> [u8; 8] {
        derive(&[&self.0, name.as_bytes()].concat())
    }
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

fn derive<const N: usize>(bytes: &[u8]) -> [u8; N] {
    digest(&SHA256, bytes)
        .as_ref()
        .first_chunk()
        .copied()
        .unwrap_or([0; N])
}

/// A timed operation in a trace.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    pub(crate) trace: TraceId,
    pub(crate) id: [u8; 8],
    pub(crate) parent: Option<[u8; 8]>,
    pub(crate) name: String,
    /// When, in nanoseconds of Unix time.
    pub time: Range<u64>,
    pub(crate) attributes: Vec<(&'static str, Attribute)>,
    /// The root of a trace that has led to this one.
    pub(crate) link: Option<(TraceId, [u8; 8])>,
    /// It answers a client.
    pub is_server: bool,
    /// It has gone wrong.
    pub is_error: bool,
}

impl Span {
    /// The root of `trace`.
    pub fn root(trace: TraceId, name: &str, time: Range<u64>) -> Self {
        let (id, name) = (trace.span("root"), name.to_owned());
        Self {
            trace,
            id,
            parent: None,
            name,
            time,
            attributes: Vec::new(),
            link: None,
            is_server: false,
            is_error: false,
        }
    }

    /// A child of that root. Each `node` has one of a name.
    pub fn child(trace: TraceId, node: &str, name: &str, time: Range<u64>) -> Self {
        Self {
            id: trace.span(&format!("{node}|{name}")),
            parent: Some(trace.span("root")),
            ..Self::root(trace, name, time)
        }
    }

    /// A child of `parent` instead.
    #[must_use]
    pub fn below(self, parent: &Self) -> Self {
        Self {
            parent: Some(parent.id),
            ..self
        }
    }

    /// With one more attribute.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Into<Attribute>) -> Self {
        self.attributes.push((name, value.into()));
        self
    }

    /// The same, if its value is known.
    #[must_use]
    pub fn with_known(mut self, name: &'static str, value: Option<impl Into<Attribute>>) -> Self {
        self.attributes.extend(value.map(|it| (name, it.into())));
        self
    }

    /// With a link to the root of `before`.
    #[must_use]
    pub fn after(self, before: Option<TraceId>) -> Self {
        Self {
            link: before.map(|trace| (trace, trace.span("root"))),
            ..self
        }
    }

    /// Makes it a child of the span that a `traceparent` names (W3C Trace Context §3.2), and gives whether that is sampled.
    /// `None` if the header is none.
    pub fn follow(&mut self, traceparent: &str) -> Option<bool> {
        let number = |text: &str, digits| {
            u128::from_str_radix(text, 16).ok().filter(|_| {
                text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit())
            })
        };
        let ["00", trace, parent, flags] = traceparent.split('-').collect::<Vec<_>>()[..] else {
            return None;
        };
        let (trace, parent) = (
            number(trace, 32).filter(|it| *it > 0)?,
            number(parent, 16).filter(|it| *it > 0)?,
        );
        let (parent, flags) = (u64::try_from(parent).ok()?, number(flags, 2)?);
        (self.trace, self.parent) = (TraceId(trace.to_be_bytes()), Some(parent.to_be_bytes()));
        Some(flags & 1 == 1)
    }

    /// Whether its trace is among the one in ten that are kept of what is common.
    pub fn is_chosen(&self) -> bool {
        self.trace.is_chosen()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_traceparent_is_followed() {
        let mut span = Span::root(TraceId::derive(&["x"]), "GET", 0..1);
        let (trace, parent) = ("4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7");
        for wrong in [
            String::new(),
            format!("00-{trace}-{parent}"),
            format!("00-{}-{parent}-01", "0".repeat(32)),
            format!("00-{trace}-+0f067aa0ba902b7-01"),
        ] {
            assert_eq!(span.follow(&wrong), None, "{wrong}");
        }
        assert_eq!(span.follow(&format!("00-{trace}-{parent}-01")), Some(true));
        assert_eq!(span.trace.to_string(), trace);
    }
}
