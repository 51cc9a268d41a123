//! FRR's command language: lines, some of which lead into a block.

use std::collections::BTreeMap;

/// A line, with what stands in its block if it has one.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Stanza {
    line: String,
    inner: Option<Vec<Self>>,
    leaving: Leaving,
}

/// When a line that is wanted no more is taken back.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Leaving {
    /// Before anything new is said, which it might be in the way of.
    First,
    /// After that: it serves until its successor is there.
    Last,
    /// Its successor replaces it, or it goes with what it is about.
    Never,
}

impl Stanza {
    pub(super) fn line(line: impl Into<String>) -> Self {
        Self {
            line: line.into(),
            inner: None,
            leaving: Leaving::First,
        }
    }

    pub(super) fn block(line: impl Into<String>, inner: impl IntoIterator<Item = Self>) -> Self {
        Self {
            inner: Some(inner.into_iter().collect()),
            ..Self::line(line)
        }
    }

    /// It is taken back only when its successor is there.
    pub(super) const fn lingering(mut self) -> Self {
        self.leaving = Leaving::Last;
        self
    }

    /// It is never taken back.
    pub(super) const fn replaceable(mut self) -> Self {
        self.leaving = Leaving::Never;
        self
    }
}

/// The commands that make `text`.
pub(crate) fn lines(text: &[Stanza]) -> Vec<String> {
    let mut all = Vec::new();
    for stanza in text {
        all.push(stanza.line.clone());
        if let Some(inner) = &stanza.inner {
            all.extend(lines(inner));
            all.push("exit".to_owned());
        }
    }
    all
}

/// The commands that make `new` of `old`. Everything is said: to say it again changes nothing, and brings back what went with
/// something that was taken back.
pub(crate) fn changes(old: &[Stanza], new: &[Stanza]) -> Vec<String> {
    let [first, last] = [Leaving::First, Leaving::Last].map(|when| taken_back(old, new, when));
    [first, lines(new), last].concat()
}

/// In the opposite order of how they were said.
fn taken_back(old: &[Stanza], new: &[Stanza], when: Leaving) -> Vec<String> {
    let new: BTreeMap<_, _> = new.iter().map(|it| (&it.line, &it.inner)).collect();
    let mut all = Vec::new();
    for Stanza {
        line,
        inner,
        leaving,
    } in old.iter().rev()
    {
        match (inner, new.get(line)) {
            (_, None) if *leaving == when => all.push(match line.strip_prefix("no ") {
                Some(opposite) => opposite.to_owned(),
                None => format!("no {line}"),
            }),
            (Some(old), Some(Some(new))) => {
                let inside = taken_back(old, new, when);
                if !inside.is_empty() {
                    all.push(line.clone());
                    all.extend(inside);
                    all.push("exit".to_owned());
                }
            }
            (_, None) | (None, Some(_)) | (Some(_), Some(None)) => {}
        }
    }
    all
}
