//! A read-only handle to one block of a candidate, for code that derives edits from a configuration.

use std::sync::Arc;

use crate::candidate::{Block, Candidate};
use crate::edit::{Path, PathStep};
use crate::schema::{Branch, Item, Leaf};
use crate::secrets::mask_if_secret;

/// A container or list entry, which need not exist. It keeps its content when the candidate changes.
#[derive(Clone, Debug)]
pub struct Entry {
    block: Option<Arc<Block>>,
    path: Path,
}

impl Candidate {
    /// The block at `path`.
    pub fn entry(&self, path: &Path) -> Entry {
        let root = Entry {
            block: Some(Arc::new(self.config.clone())),
            path: Path::default(),
        };
        let steps = path.steps().iter();
        steps.fold(root, |parent, step| parent.follow(step.clone()))
    }
}

impl Entry {
    /// The entry's path.
    pub const fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the candidate has the entry.
    pub const fn exists(&self) -> bool {
        self.block.is_some()
    }

    /// Whether this is an entry of `branch`.
    pub fn is(&self, branch: &Branch) -> bool {
        core::ptr::eq(self.path.branch(), branch)
    }

    /// The entry's keys.
    pub fn keys(&self) -> &[String] {
        self.path
            .steps()
            .last()
            .map_or_default(|it| it.keys.as_slice())
    }

    /// The entry's first key.
    pub fn name(&self) -> &str {
        self.keys().first().map_or("", String::as_str)
    }

    /// The child of `branch` with `keys`.
    #[must_use]
    pub fn child(&self, branch: &'static Branch, keys: &[&str]) -> Self {
        self.follow(PathStep {
            branch,
            keys: keys.iter().map(|it| (*it).to_owned()).collect(),
            key_suffix: None,
        })
    }

    fn follow(&self, step: PathStep) -> Self {
        let (parent, keys) = (self.block.as_ref(), step.keys_as_located_text());
        Self {
            block: parent.and_then(|it| it.shared_entry(step.branch, &keys).cloned()),
            path: self.path.clone().with_step(step),
        }
    }

    /// The existing children of `branch`.
    pub fn all(&self, branch: &'static Branch) -> Vec<Self> {
        let blocks = self.block.iter().flat_map(|it| it.shared_blocks(branch));
        let child = |it: &Arc<Block>| Self {
            path: self.path.child(it),
            block: Some(Arc::clone(it)),
        };
        blocks.map(child).collect()
    }

    /// The entries that `branches` lead to, each branch being a child of the one before.
    pub fn below(&self, branches: &[&'static Branch]) -> Vec<Self> {
        let down = |found: Vec<Self>, it: &&'static Branch| {
            found.iter().flat_map(|parent| parent.all(it)).collect()
        };
        branches.iter().fold(vec![self.clone()], down)
    }

    /// The leaves that are set and the branches that have entries, without the keys.
    pub fn items(&self) -> impl Iterator<Item = Item> {
        let items = self.path.branch().items.iter().copied();
        items.filter(|item| {
            self.block.as_ref().is_some_and(|block| match *item {
                Item::Leaf(leaf) => block.has(leaf),
                Item::Branch(branch) => block.block(branch).is_some(),
            })
        })
    }

    /// Whether the entry has no items but those called `names`.
    pub fn has_only(&self, names: &[&str]) -> bool {
        self.items().all(|it| names.contains(&it.name()))
    }

    /// The values that are set for `leaf`, including secrets.
    pub fn values_with_secrets(&self, leaf: &'static Leaf) -> impl Iterator<Item = &str> {
        self.block.iter().flat_map(move |it| it.value_texts(leaf))
    }

    /// The values that are set for `leaf`, with secrets hidden.
    pub fn values(&self, leaf: &'static Leaf) -> Vec<String> {
        let values = self.values_with_secrets(leaf);
        values
            .map(|it| mask_if_secret(leaf, it).into_owned())
            .collect()
    }

    /// The first value of `leaf`, or else its default, with a secret hidden.
    pub fn value(&self, leaf: &'static Leaf) -> Option<String> {
        let set = self.values_with_secrets(leaf).next();
        Some(mask_if_secret(leaf, set.or(leaf.default_value())?).into_owned())
    }

    /// Whether `leaf` is set.
    pub fn has(&self, leaf: &'static Leaf) -> bool {
        self.values_with_secrets(leaf).next().is_some()
    }

    /// Whether the first value of `leaf`, or else its default, is `wanted`.
    pub fn says(&self, leaf: &'static Leaf, wanted: &str) -> bool {
        self.values_with_secrets(leaf)
            .next()
            .or(leaf.default_value())
            == Some(wanted)
    }
}
