//! A parsed candidate configuration: its keywords are known, but it is not validated.
//!
//! The tree follows the schema: a block for each branch, and values for its leaves. Blocks keep their entries in the
//! order of the schema, so that two candidates with the same content are equal however they were typed and
//! commented.

mod comments;
mod entries;

use core::hash::{Hash, Hasher};
use std::collections::HashSet;
use std::sync::Arc;

use crate::problem::{Position, Problem};
use crate::schema::{Branch, CONFIG, Leaf};
use crate::text::excerpt;
use entries::BranchBlocks;

pub(crate) use comments::{Anchor, Comment, Comments};

/// Lists up to this length are searched without an index. Most have one element.
const MAX_LINEAR_SEARCH_LEN: usize = 8;

/// A parsed configuration that has not been validated.
#[derive(Clone, Debug)]
pub struct Candidate {
    pub(crate) config: Block,
    /// A warning for each line that the parser skipped because its setting no longer exists.
    pub(crate) removed_settings: Vec<Problem>,
}

impl PartialEq for Candidate {
    fn eq(&self, other: &Self) -> bool {
        self.config == other.config
    }
}

impl Eq for Candidate {}

impl Default for Candidate {
    fn default() -> Self {
        Self {
            config: Block::new(&CONFIG, Vec::new(), None, String::new()),
            removed_settings: Vec::new(),
        }
    }
}

impl Candidate {
    /// Whether the configuration has no content.
    pub const fn is_empty(&self) -> bool {
        self.config.is_empty()
    }
}

/// A key or leaf value with its position in the input. Comparisons ignore the position.
#[derive(Clone, Debug)]
pub(crate) struct LocatedText {
    pub(crate) text: String,
    pub(crate) at: Option<Position>,
}

impl From<&str> for LocatedText {
    fn from(text: &str) -> Self {
        Self {
            text: text.to_owned(),
            at: None,
        }
    }
}

impl PartialEq for LocatedText {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for LocatedText {}

impl Hash for LocatedText {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.text.hash(state);
    }
}

/// A node of the configuration tree: a container, or one entry of a list.
#[derive(Clone, Debug)]
pub(crate) struct Block {
    pub(crate) branch: &'static Branch,
    /// The key values that identify this list entry, one for each key leaf of `branch`.
    pub(crate) key_values: Vec<LocatedText>,
    /// The values of the block's leaves, in schema order.
    values: Vec<LeafValues>,
    /// The child blocks by branch, in schema order.
    entries: Vec<BranchBlocks>,
    /// The position at which the block was first opened.
    pub(crate) at: Option<Position>,
    /// The block's path from the root, without the leading `config`.
    pub(crate) path: String,
    /// The comments of a removed value stay here unrendered, so a value that is deleted and set again keeps them.
    pub(crate) comments: Comments,
}

impl PartialEq for Block {
    fn eq(&self, other: &Self) -> bool {
        // Branches are static tables: the same table is the same branch.
        core::ptr::eq(self.branch, other.branch)
            && self.key_values == other.key_values
            && self.values == other.values
            && self.entries == other.entries
    }
}

impl Eq for Block {}

/// The values of one leaf, in input order.
#[derive(Clone, Debug)]
struct LeafValues {
    leaf: &'static Leaf,
    words: Vec<LocatedText>,
    /// A set of `words` for duplicate checks, so that a long list is not searched for each line; empty while the list
    /// is short.
    index: HashSet<LocatedText>,
}

impl PartialEq for LeafValues {
    fn eq(&self, other: &Self) -> bool {
        core::ptr::eq(self.leaf, other.leaf) && self.words == other.words
    }
}

impl Eq for LeafValues {}

impl LeafValues {
    fn add_value(&mut self, word: LocatedText) -> AddValueOutcome {
        if self.leaf.is_list() {
            if self.index.is_empty() && self.words.len() >= MAX_LINEAR_SEARCH_LEN {
                self.index.extend(self.words.iter().cloned());
            }
            let is_new = if self.index.is_empty() {
                !self.words.contains(&word)
            } else {
                self.index.insert(word.clone())
            };
            if is_new {
                self.words.push(word);
            }
            return AddValueOutcome::Done;
        }
        match self.words.first() {
            None => self.words.push(word),
            Some(first) if *first == word => {}
            Some(first) => return AddValueOutcome::Conflict(first.clone()),
        }
        AddValueOutcome::Done
    }
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum AddValueOutcome {
    /// The value was added to the leaf, or was already present.
    Done,
    /// The leaf takes a single value, and already has the different one given here.
    Conflict(LocatedText),
}

impl Block {
    fn new(
        branch: &'static Branch,
        key_values: Vec<LocatedText>,
        at: Option<Position>,
        path: String,
    ) -> Self {
        Self {
            branch,
            key_values,
            values: Vec::new(),
            entries: Vec::new(),
            at,
            path,
            comments: Comments::new(),
        }
    }

    /// An empty block with the same branch and keys.
    pub(crate) fn without_content(&self) -> Self {
        Self::new(
            self.branch,
            self.key_values.clone(),
            self.at,
            self.path.clone(),
        )
    }

    /// A copy of this entry, which has one key, under the name `key`.
    pub(crate) fn with_key(&self, key: &str) -> Self {
        Self {
            key_values: vec![key.into()],
            ..self.clone()
        }
    }

    /// Adds `child`, or replaces the child that has its keys.
    pub(crate) fn insert_child(&mut self, child: Self) {
        let slot = self.child_or_insert(child.branch, &child.key_values, None);
        let path = core::mem::take(&mut slot.path);
        *slot = Self { path, ..child };
    }

    /// Whether the block has no content besides its keys.
    pub(crate) const fn is_empty(&self) -> bool {
        self.values.is_empty() && self.entries.is_empty()
    }

    /// Adds a value to `leaf`. A leaf that takes one value keeps the first.
    pub(crate) fn add_value(&mut self, leaf: &'static Leaf, word: LocatedText) -> AddValueOutcome {
        let mut all = self.values.iter_mut();
        if let Some(values) = all.find(|values| core::ptr::eq(values.leaf, leaf)) {
            return values.add_value(word);
        }
        let rank = self.schema_item_index(leaf.name);
        let index = self
            .values
            .partition_point(|values| self.schema_item_index(values.leaf.name) <= rank);
        let values = LeafValues {
            leaf,
            words: Vec::with_capacity(1),
            index: HashSet::new(),
        };
        self.values.reserve_exact(1);
        self.values.insert_mut(index, values).add_value(word)
    }

    /// Returns the child block of `branch` with these keys, and creates it if it is missing.
    pub(crate) fn child_or_insert(
        &mut self,
        branch: &'static Branch,
        keys: &[LocatedText],
        at: Option<Position>,
    ) -> &mut Self {
        // A linear search is enough, because a block has only a few branches in the schema.
        let found = self.entries.iter().position(|of| of.is_for_branch(branch));
        let (index, entries) = if let Some(index) = found {
            (index, self.entries.remove(index))
        } else {
            let rank = self.schema_item_index(branch.name);
            let index = self
                .entries
                .partition_point(|of| self.schema_item_index(of.branch().name) <= rank);
            (index, BranchBlocks::new(branch))
        };
        let parent = self.path.as_str();
        self.entries
            .insert_mut(index, entries)
            .get_or_insert(keys, |branch, keys| {
                let path = path_of(parent, branch, keys);
                Self::new(branch, keys.to_vec(), at, path)
            })
    }

    pub(crate) fn remove_leaf_values(
        &mut self,
        leaf: &'static Leaf,
        should_remove: impl Fn(&str) -> bool,
    ) -> bool {
        let mut all = self.values.iter_mut();
        let Some(values) = all.find(|values| core::ptr::eq(values.leaf, leaf)) else {
            return false;
        };
        let before = values.words.len();
        values.words.retain(|word| !should_remove(&word.text));
        values.index.retain(|word| !should_remove(&word.text));
        let is_changed = values.words.len() < before;
        // Drop empty leaves, so that equal content compares equal whatever edits led to it.
        self.values.retain(|values| !values.words.is_empty());
        is_changed
    }

    pub(crate) fn remove_children(&mut self, branch: &'static Branch) {
        self.entries.retain(|of| !of.is_for_branch(branch));
    }

    pub(crate) fn remove_child(&mut self, branch: &'static Branch, keys: &[LocatedText]) {
        if let Some(entries) = self.entries.iter_mut().find(|of| of.is_for_branch(branch)) {
            entries.take(keys);
        }
        self.entries.retain(|of| of.iter().next().is_some());
    }

    /// Moves the entry with `keys` within its list. `new_index` receives the index of the entry with the keys `beside`,
    /// and returns the new index.
    pub(crate) fn move_entry(
        &mut self,
        branch: &'static Branch,
        [keys, beside]: [&[LocatedText]; 2],
        new_index: impl FnOnce(Option<usize>) -> usize,
    ) {
        if let Some(entries) = self.entries.iter_mut().find(|of| of.is_for_branch(branch)) {
            entries.move_entry(keys, beside, new_index);
        }
    }

    pub(crate) fn entry(&self, branch: &'static Branch, keys: &[LocatedText]) -> Option<&Self> {
        self.shared_entry(branch, keys).map(Arc::as_ref)
    }

    pub(crate) fn shared_entry(
        &self,
        branch: &'static Branch,
        keys: &[LocatedText],
    ) -> Option<&Arc<Self>> {
        let entries = self.entries.iter().find(|of| of.is_for_branch(branch))?;
        entries.get(keys)
    }

    pub(crate) fn shared_blocks(&self, branch: &'static Branch) -> &[Arc<Self>] {
        let entries = self.entries.iter().find(|of| of.is_for_branch(branch));
        entries.map_or_default(BranchBlocks::shared)
    }

    fn schema_item_index(&self, name: &str) -> usize {
        let items = self.branch.items.iter();
        items.take_while(|item| item.name() != name).count()
    }

    /// The explicitly set values of `leaf`, which may also be one of the block's keys.
    pub(crate) fn leaf_values(&self, leaf: &'static Leaf) -> impl Iterator<Item = &LocatedText> {
        let mut keys = self.branch.keys.iter().zip(&self.key_values);
        if let Some((_, key)) = keys.find(|(key, _)| core::ptr::eq(**key, leaf)) {
            return core::slice::from_ref(key).iter();
        }
        let values = self.values.iter().find(|it| core::ptr::eq(it.leaf, leaf));
        values.map_or_default(|it| it.words.iter())
    }

    pub(crate) fn blocks(&self, branch: &'static Branch) -> impl Iterator<Item = &Self> {
        let of_branch = self.entries.iter().find(|of| of.is_for_branch(branch));
        of_branch.into_iter().flat_map(BranchBlocks::iter)
    }

    /// Iterates mutably over the child blocks of `branch`. Their keys must not be changed.
    pub(crate) fn child_blocks_mut(
        &mut self,
        branch: &'static Branch,
    ) -> impl Iterator<Item = &mut Self> {
        let of_branch = self.entries.iter_mut().find(|of| of.is_for_branch(branch));
        of_branch.into_iter().flat_map(BranchBlocks::iter_mut)
    }

    /// The first explicitly set value of `leaf`.
    pub(crate) fn first_value(&self, leaf: &'static Leaf) -> Option<&LocatedText> {
        self.leaf_values(leaf).next()
    }

    /// The text of each explicitly set value of `leaf`.
    pub(crate) fn value_texts(&self, leaf: &'static Leaf) -> impl Iterator<Item = &str> {
        self.leaf_values(leaf).map(|word| word.text.as_str())
    }

    /// Whether `leaf` is set explicitly.
    pub(crate) fn has(&self, leaf: &'static Leaf) -> bool {
        self.first_value(leaf).is_some()
    }

    /// The text ` (line N)` for a message that refers to `leaf` of this block; empty if the line is unknown.
    pub(crate) fn line_number_suffix(&self, leaf: &'static Leaf) -> String {
        let at = self.first_value(leaf).map_or(self.at, |word| word.at);
        at.map_or_else(String::new, |at| format!(" (line {})", at.line))
    }

    pub(crate) fn children(&self) -> impl Iterator<Item = &Self> {
        self.entries.iter().flat_map(BranchBlocks::iter)
    }

    fn children_mut(&mut self) -> impl Iterator<Item = &mut Self> {
        self.entries.iter_mut().flat_map(BranchBlocks::iter_mut)
    }

    /// The child block of the container `branch`, if it exists.
    pub(crate) fn block(&self, branch: &'static Branch) -> Option<&Self> {
        self.blocks(branch).next()
    }

    /// The value of the block's first key, which is the name of most list entries; empty if it has no key.
    pub(crate) fn key(&self) -> &str {
        self.key_values
            .first()
            .map_or("", |word| word.text.as_str())
    }
}

/// The path of a block inside `parent`. Long keys are truncated, because every block below repeats them.
pub(crate) fn path_of(parent: &str, branch: &Branch, keys: &[LocatedText]) -> String {
    let key_bytes: usize = keys.iter().map(|key| 1 + key.text.len()).sum();
    let mut path = String::with_capacity(parent.len() + 1 + branch.name.len() + key_bytes);
    path.push_str(parent);
    let keys = keys.iter().map(|key| excerpt(&key.text));
    for word in core::iter::once(branch.name.into()).chain(keys) {
        if !path.is_empty() {
            path.push(' ');
        }
        path.push_str(&word);
    }
    path
}
