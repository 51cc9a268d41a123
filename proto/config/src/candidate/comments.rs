//! The `#` comments of a block. Each belongs to one of the block's lines, and so follows it through edits.

use std::collections::BTreeMap;

use super::{Block, Candidate};
use crate::schema::Leaf;
use crate::secrets::{SECRET_MASK, mask_secrets};

pub(crate) type Comments = BTreeMap<Anchor, Comment>;

/// The line of a block that a comment belongs to.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Anchor {
    /// The line that opens the block.
    Open,
    /// The line of a leaf, by its name and, if it takes several values, by the value.
    Value(&'static str, String),
    Exit,
    /// The end of the text. Only the root has it.
    End,
}

impl Anchor {
    pub(crate) fn of_value(leaf: &Leaf, value: &str) -> Self {
        Self::Value(
            leaf.name,
            if leaf.is_list() { value } else { "" }.to_owned(),
        )
    }
}

/// The comments of one line, each with its `#`.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Comment {
    pub(crate) above: Vec<String>,
    /// The comment at the end of the line; empty if there is none.
    pub(crate) inline: String,
}

impl Comment {
    /// Adds `text` at the end of the line. It never moves to another line, because it may be masked with a secret.
    pub(crate) fn append_inline(&mut self, text: &str) {
        if !self.inline.is_empty() && !text.is_empty() {
            self.inline.push(' ');
        }
        self.inline.push_str(text);
    }
}

impl Block {
    pub(crate) fn add_comments(&mut self, anchor: Anchor, above: &[&str], inline: &str) {
        if !above.is_empty() || !inline.is_empty() {
            let comment = self.comments.entry(anchor).or_default();
            comment
                .above
                .extend(above.iter().map(|it| (*it).to_owned()));
            comment.append_inline(inline);
        }
    }

    /// Gives each block that has no comments those of the same block in `other`.
    pub(crate) fn adopt_comments(&mut self, other: &Self) {
        self.visit_with(other, &mut |own, other| {
            if own.comments.is_empty() {
                own.comments.clone_from(&other.comments);
            }
        });
    }

    /// Calls `visit` for this block and each one below it that `other` has at the same place.
    fn visit_with(&mut self, other: &Self, visit: &mut impl FnMut(&mut Self, &Self)) {
        visit(self, other);
        for child in self.children_mut() {
            if let Some(same) = other.entry(child.branch, &child.key_values) {
                child.visit_with(same, visit);
            }
        }
    }

    /// Compares the comments of two equal blocks.
    fn has_comments_of(&self, other: &Self) -> bool {
        let mut children = self.children().zip(other.children());
        core::ptr::eq(self, other)
            || self.comments == other.comments
                && children.all(|(own, other)| own.has_comments_of(other))
    }
}

impl Candidate {
    /// Takes the comments of `other`, for a configuration that was read from a format without comments.
    pub fn adopt_comments(&mut self, other: &Self) {
        self.config.adopt_comments(&other.config);
    }

    /// Whether both have the same settings and the same comments. `==` ignores comments.
    pub fn is_identical_to(&self, other: &Self) -> bool {
        self == other && self.config.has_comments_of(&other.config)
    }

    /// Restores the comments that [`mask_secrets`] has cut or removed in the displayed form of `stored`. Returns whether
    /// there were any.
    pub fn restore_masked_comments(&mut self, stored: &Self) -> bool {
        let mut is_restored = false;
        self.config.visit_with(&stored.config, &mut |own, stored| {
            for (anchor, original) in &stored.comments {
                let mut secrets = own.branch.leaves().filter(|it| it.kind.is_secret());
                let is_on_secret =
                    secrets.any(|it| *anchor == Anchor::of_value(it, "") && own.has(it));
                if is_on_secret && !original.inline.is_empty() {
                    let comment = own.comments.entry(anchor.clone()).or_default();
                    if comment.inline.is_empty() {
                        comment.inline.clone_from(&original.inline);
                        is_restored = true;
                    }
                }
                if let Some(comment) = own.comments.get_mut(anchor) {
                    is_restored |= unmask_lines(comment, original);
                }
            }
        });
        is_restored
    }
}

/// Replaces each masked line of `comment` by the next line of `original` that is displayed like it.
fn unmask_lines(comment: &mut Comment, original: &Comment) -> bool {
    let mut by_display = BTreeMap::<_, Vec<_>>::new();
    for line in original.above.iter().chain([&original.inline]).rev() {
        let shown = mask_secrets(line);
        if shown.contains(SECRET_MASK) {
            let shown = shown.trim_end().to_owned();
            by_display.entry(shown).or_default().push(line);
        }
    }
    let mut is_restored = false;
    for line in comment.above.iter_mut().chain([&mut comment.inline]) {
        if let Some(stored) = by_display.get_mut(line.as_str()).and_then(Vec::pop) {
            is_restored |= line != stored;
            line.clone_from(stored);
        }
    }
    is_restored
}
