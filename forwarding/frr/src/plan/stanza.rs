//! FRR's configuration language: commands, some of which open a block.

use std::collections::{BTreeMap, HashSet};

/// One configuration command, with its nested commands if it opens a block.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Stanza {
    /// The command without its value. It identifies the stanza, and its `no` form removes it.
    line: String,
    /// The command's trailing argument. A new value replaces the old one without a removal.
    value: Option<String>,
    children: Option<Vec<Self>>,
    removal: RemovalOrder,
}

/// When a command that is no longer wanted is removed from a running daemon.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum RemovalOrder {
    /// Remove the command before new ones are sent, because it might conflict with them.
    First,
    /// Remove the command after new ones are sent, so that it applies until its replacement exists.
    Last,
    /// Never remove the command explicitly: a new one overwrites it, or it is removed with its parent.
    Never,
    /// Remove the command only by restarting the daemon. A running daemon would ignore a change to the command, or
    /// reset itself if the command were sent again.
    OnRestart,
}

impl Stanza {
    pub(super) fn line(line: impl Into<String>) -> Self {
        Self {
            line: line.into(),
            value: None,
            children: None,
            removal: RemovalOrder::First,
        }
    }

    pub(super) fn block(line: impl Into<String>, inner: impl IntoIterator<Item = Self>) -> Self {
        Self {
            children: Some(inner.into_iter().collect()),
            ..Self::line(line)
        }
    }

    /// Appends a trailing `value`, which is left out of the command's `no` form.
    pub(super) fn with_trailing_value(mut self, value: &impl ToString) -> Self {
        self.value = Some(value.to_string());
        self
    }

    pub(super) const fn changed_only_by_restart(mut self) -> Self {
        self.removal = RemovalOrder::OnRestart;
        self
    }

    pub(super) const fn removed_last(mut self) -> Self {
        self.removal = RemovalOrder::Last;
        self
    }

    pub(super) const fn overwritten_without_removal(mut self) -> Self {
        self.removal = RemovalOrder::Never;
        self
    }
}

pub(crate) fn render_commands(text: &[Stanza]) -> Vec<String> {
    render_filtered(text, |_| true)
}

/// The commands that turn `old` into `new`; `None` if that requires a daemon restart. All of `new` is sent again, which
/// is idempotent and restores settings lost as a side effect of a removal.
pub(crate) fn full_update_commands(old: &[Stanza], new: &[Stanza]) -> Option<Vec<String>> {
    let [first, last] =
        [RemovalOrder::First, RemovalOrder::Last].map(|when| removal_commands(old, new, when));
    let again = render_filtered(new, |it| it.removal != RemovalOrder::OnRestart);
    (startup_only_stanzas(old) == startup_only_stanzas(new)).then(|| [first, again, last].concat())
}

/// The FRR commands that turn `old` into `new`, omitting the top-level stanzas that both have; `None` if that requires
/// a daemon restart.
pub(crate) fn minimal_update_commands(old: &[Stanza], new: &[Stanza]) -> Option<Vec<String>> {
    let only = |text: &[Stanza], other: &[Stanza]| -> Vec<Stanza> {
        let other: HashSet<_> = other.iter().collect();
        let missing = text.iter().filter(|it| !other.contains(it));
        missing.cloned().collect()
    };
    full_update_commands(&only(old, new), &only(new, old))
}

fn render_filtered(text: &[Stanza], is_included: fn(&Stanza) -> bool) -> Vec<String> {
    let mut all = Vec::new();
    for stanza in text.iter().filter(|it| is_included(it)) {
        all.push(match &stanza.value {
            Some(value) => format!("{} {value}", stanza.line),
            None => stanza.line.clone(),
        });
        if let Some(inner) = &stanza.children {
            all.extend(render_filtered(inner, is_included));
            all.push("exit".to_owned());
        }
    }
    all
}

fn startup_only_stanzas(text: &[Stanza]) -> Vec<&Stanza> {
    let mut all = Vec::new();
    for stanza in text {
        if stanza.removal == RemovalOrder::OnRestart {
            all.push(stanza);
        } else if let Some(inner) = &stanza.children {
            all.extend(startup_only_stanzas(inner));
        }
    }
    all
}

/// The commands that remove the stanzas of `old` that `new` lacks and whose removal time is `when`, in reverse order.
fn removal_commands(old: &[Stanza], new: &[Stanza], when: RemovalOrder) -> Vec<String> {
    let new: BTreeMap<_, _> = new.iter().map(|it| (&it.line, &it.children)).collect();
    let mut all = Vec::new();
    for stanza in old.iter().rev() {
        let line = &stanza.line;
        match (&stanza.children, new.get(line)) {
            (_, None) if stanza.removal == when => all.push(match line.strip_prefix("no ") {
                Some(opposite) => opposite.to_owned(),
                None => format!("no {line}"),
            }),
            (Some(old), Some(Some(new))) => {
                let inside = removal_commands(old, new, when);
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
