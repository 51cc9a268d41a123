//! FRR's command language: lines, some of which lead into a block.

use std::collections::{BTreeMap, HashSet};

/// A line, with what stands in its block if it has one.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Stanza {
    /// It is known by this, and taken back by it.
    line: String,
    /// The end of the line, of which a new one replaces the old one.
    value: Option<String>,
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
    /// With the daemon: one that runs would not heed a change, or start over at the mere repetition.
    WithDaemon,
}

impl Stanza {
    pub(super) fn line(line: impl Into<String>) -> Self {
        Self {
            line: line.into(),
            value: None,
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

    /// It ends with `value`, which FRR overlooks when it is to take the line back.
    pub(super) fn valued(mut self, value: &impl ToString) -> Self {
        self.value = Some(value.to_string());
        self
    }

    /// It is said only to a daemon that starts.
    pub(super) const fn initial(mut self) -> Self {
        self.leaving = Leaving::WithDaemon;
        self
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
    said(text, |_| true)
}

/// The commands that make `new` of `old`; `None` if only another start does. Everything is said: to say it again changes
/// nothing, and brings back what went with something that was taken back.
pub(crate) fn changes(old: &[Stanza], new: &[Stanza]) -> Option<Vec<String>> {
    let [first, last] = [Leaving::First, Leaving::Last].map(|when| taken_back(old, new, when));
    let again = said(new, |it| it.leaving != Leaving::WithDaemon);
    (initial(old) == initial(new)).then(|| [first, again, last].concat())
}

/// Like [`changes`], but omits the top-level stanzas that both have.
pub(crate) fn difference(old: &[Stanza], new: &[Stanza]) -> Option<Vec<String>> {
    let only = |text: &[Stanza], other: &[Stanza]| -> Vec<Stanza> {
        let other: HashSet<_> = other.iter().collect();
        text.iter()
            .filter(|it| !other.contains(it))
            .cloned()
            .collect()
    };
    changes(&only(old, new), &only(new, old))
}

fn said(text: &[Stanza], is_said: fn(&Stanza) -> bool) -> Vec<String> {
    let mut all = Vec::new();
    for stanza in text.iter().filter(|it| is_said(it)) {
        all.push(match &stanza.value {
            Some(value) => format!("{} {value}", stanza.line),
            None => stanza.line.clone(),
        });
        if let Some(inner) = &stanza.inner {
            all.extend(said(inner, is_said));
            all.push("exit".to_owned());
        }
    }
    all
}

fn initial(text: &[Stanza]) -> Vec<&Stanza> {
    let of = |stanza| match stanza {
        &Stanza {
            leaving: Leaving::WithDaemon,
            ..
        } => vec![stanza],
        Stanza { inner, .. } => inner.as_deref().map(initial).unwrap_or_default(),
    };
    text.iter().flat_map(of).collect()
}

/// In the opposite order of how they were said.
fn taken_back(old: &[Stanza], new: &[Stanza], when: Leaving) -> Vec<String> {
    let new: BTreeMap<_, _> = new.iter().map(|it| (&it.line, &it.inner)).collect();
    let mut all = Vec::new();
    for Stanza {
        line,
        inner,
        leaving,
        ..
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
