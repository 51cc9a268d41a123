//! Edits, which both modify a candidate and describe the difference between two.
//!
//! ```text
//! words ─► Path::follow ─► Edit ─► Candidate::apply
//!                           ▲
//!        diff(old, new) ────┘   applied to old, they yield new
//! ```

mod credentials;
mod diff;
mod line;
mod merge;
mod path;
mod set_line;
mod short_path;

use core::fmt;

use crate::candidate::{Block, Candidate, LocatedText};
use crate::grammar::{quote, render_block};
use crate::schema::firewall::RULE;
use crate::schema::{Branch, Leaf};
use crate::secrets::{SECRET_MASK, mask_if_secret};

pub use credentials::{Rollback, credential_changes, roll_back};
pub use diff::{Change, diff};
pub use merge::{Conflict, MergeSide, Merged, merge};
pub use path::{Path, PathEnd, PathError, PathStep, ResolvedPath};
pub use set_line::SetLine;

/// One change to a candidate. It is displayed as the equivalent shell line, with secrets hidden.
#[derive(Clone, Debug)]
pub enum Edit {
    /// Creates the block and its ancestors, if they are missing.
    Create(Path),
    /// Replaces the leaf's value, or adds a value if the leaf takes several.
    Set(Path, &'static Leaf, String),
    /// Removes this value from the leaf, or all values with `None`.
    Unset(Path, &'static Leaf, Option<String>),
    /// Deletes the block and all its content.
    Delete(Path),
    /// Moves the entry to another position in its list.
    Move(Path, MoveTarget),
}

/// The target position of a move within a list.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum MoveTarget {
    /// The entry moves to the start of its list.
    First,
    /// The entry moves to the end of its list.
    Last,
    /// The entry moves before the entry with these keys.
    Before(Vec<String>),
    /// The entry moves after the entry with these keys.
    After(Vec<String>),
    /// The entry takes these keys, and keeps its comments. That moves a numbered rule, and renames any other entry.
    To(Vec<String>),
}

/// Why an edit could not be applied.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum EditError {
    /// The block or value that the edit refers to does not exist.
    #[error("there is no {0}")]
    Absent(String),
    /// The block that the edit would create exists already.
    #[error("there is {0} already")]
    Present(String),
    /// The entry's number is its position.
    #[error("rules are ordered by their numbers: use 'move {0} to NUMBER'")]
    OrderedByNumber(String),
}

impl Edit {
    /// The path of the block that the edit affects.
    pub const fn path(&self) -> &Path {
        match self {
            Self::Create(path)
            | Self::Set(path, ..)
            | Self::Unset(path, ..)
            | Self::Delete(path)
            | Self::Move(path, _) => path,
        }
    }

    /// The leaf that the edit sets or unsets, if any.
    pub const fn leaf(&self) -> Option<&'static Leaf> {
        match self {
            Self::Set(_, leaf, _) | Self::Unset(_, leaf, _) => Some(leaf),
            Self::Create(_) | Self::Delete(_) | Self::Move(..) => None,
        }
    }

    /// The line that [`Edit::read`] turns into this edit. Unlike its display, it has the secret that the edit sets.
    pub fn to_line_with_secret(&self) -> String {
        match self {
            Self::Set(path, leaf, value) => format!("{path} {} {}", leaf.name, quote(value)),
            Self::Create(_) | Self::Unset(..) | Self::Delete(_) | Self::Move(..) => {
                self.to_string()
            }
        }
    }

    /// Whether everything that the edit changes is at or below `resource`, a path such as `/authority/tenant`.
    pub fn is_within(&self, resource: &str) -> bool {
        let mut words = self.path().words().chain(self.leaf().map(|leaf| leaf.name));
        resource
            .split('/')
            .skip(1)
            .all(|word| words.next() == Some(word))
    }
}

impl fmt::Display for Edit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys = |keys: &[String]| {
            let quoted: Vec<_> = keys.iter().map(|key| quote(key)).collect();
            quoted.join(" ")
        };
        match self {
            Self::Create(path) => write!(f, "{path}"),
            Self::Set(path, leaf, value) => {
                let value = quote(&mask_if_secret(leaf, value));
                write!(f, "{path} {} {value}", leaf.name)
            }
            Self::Unset(path, leaf, None) => write!(f, "delete {path} {}", leaf.name),
            Self::Unset(path, leaf, Some(value)) => {
                let value = quote(&mask_if_secret(leaf, value));
                write!(f, "delete {path} {} {value}", leaf.name)
            }
            Self::Delete(path) => write!(f, "delete {path}"),
            Self::Move(path, MoveTarget::First) => write!(f, "move {path} first"),
            Self::Move(path, MoveTarget::Last) => write!(f, "move {path} last"),
            Self::Move(path, MoveTarget::Before(other)) => {
                write!(f, "move {path} before {}", keys(other))
            }
            Self::Move(path, MoveTarget::After(other)) => {
                write!(f, "move {path} after {}", keys(other))
            }
            Self::Move(path, MoveTarget::To(new)) => write!(f, "move {path} to {}", keys(new)),
        }
    }
}

impl Candidate {
    /// Applies `edit`, or changes nothing on an error. Values are checked only by [`Candidate::validate`].
    pub fn apply(&mut self, edit: &Edit) -> Result<(), EditError> {
        match edit {
            Edit::Create(path) => {
                self.find_or_create(path.steps());
            }
            Edit::Set(path, leaf, value) => {
                let block = self.find_or_create(path.steps());
                if !leaf.is_list() {
                    block.remove_leaf_values(leaf, |_| true);
                }
                block.add_value(leaf, LocatedText::from(&*leaf.standard_spelling(value)));
            }
            Edit::Unset(path, leaf, value) => {
                self.find(path)?;
                let value = value.as_deref().map(|it| leaf.standard_spelling(it));
                let is_meant = |word: &str| value.as_ref().is_none_or(|value| value == word);
                if !self
                    .find_or_create(path.steps())
                    .remove_leaf_values(leaf, is_meant)
                {
                    let what = format!("such value of {path} {}", leaf.name);
                    return Err(EditError::Absent(what));
                }
            }
            Edit::Delete(path) => {
                let (block, last) = self.parent_of(path)?;
                block.remove_child(last.branch, &last.keys_as_located_text());
            }
            Edit::Move(path, target) => self.move_entry(path, target)?,
        }
        Ok(())
    }

    /// Applies `edits` in order. An entry that they delete and create again keeps its comments, and deleting what is absent
    /// changes nothing. An error has the index of its edit, and the earlier edits stay applied.
    pub fn apply_all(&mut self, edits: &[Edit]) -> Result<(), (usize, EditError)> {
        let mut deleted = Vec::new();
        for (index, edit) in edits.iter().enumerate() {
            if let Edit::Delete(path) = edit {
                deleted.extend(self.find(path).map(|it| (path, it.clone())));
            }
            match (self.apply(edit), edit) {
                (Err(EditError::Absent(_)), Edit::Delete(_) | Edit::Unset(..)) => {}
                (applied, _) => applied.map_err(|error| (index, error))?,
            }
        }
        for (path, old) in deleted {
            if self.has_block_at(path) {
                self.find_or_create(path.steps()).adopt_comments(&old);
            }
        }
        Ok(())
    }

    /// Copies the entry at `path` to a new one with `keys` in the same list, with its comments. Hidden secrets
    /// are not copied.
    pub fn copy_entry(&mut self, path: &Path, keys: Vec<String>) -> Result<(), EditError> {
        let target = path.sibling_with_keys(keys);
        if self.has_block_at(&target) {
            return Err(EditError::Present(target.to_string()));
        }
        let original = self.find(path)?.clone();
        let mut changes = diff::changes_to_create(&original, &target);
        // The placeholder would stand for whatever secret the cluster has at the new path.
        changes.retain(|it| !matches!(&it.edit, Edit::Set(_, leaf, value) if leaf.kind.is_secret() && value == SECRET_MASK));
        crate::secrets::name_source_of_masked_url(&mut changes, path);
        self.find_or_create(target.steps());
        for change in &changes {
            self.apply(&change.edit)?;
        }
        self.find_or_create(target.steps())
            .adopt_comments(&original);
        Ok(())
    }

    /// Whether there is a block at `path`.
    pub fn has_block_at(&self, path: &Path) -> bool {
        self.find(path).is_ok()
    }

    /// Renders the block at `path` as configuration text, including its secrets but not its comments.
    pub fn render_at(&self, path: &Path) -> Result<String, EditError> {
        self.find(path).map(render_block)
    }

    /// Renders the block at `path` as one line per value, with secrets hidden. Each line has the whole path and starts
    /// with `verb`, which is `config` or `set`.
    pub fn render_flat_at(&self, path: &Path, verb: &str) -> Result<String, EditError> {
        let mut text = String::new();
        for change in diff::changes_to_create(self.find(path)?, path) {
            if let Some((_, rest)) = change.edit.to_string().split_once(' ') {
                text.extend([verb, " ", rest, "\n"]);
            }
        }
        Ok(text)
    }

    /// The explicitly set values of `leaf` in the block at `path`, with secrets hidden.
    pub fn values(&self, path: &Path, leaf: &'static Leaf) -> Vec<String> {
        let block = self.find(path).into_iter();
        let words = block.flat_map(|it| it.leaf_values(leaf));
        words
            .map(|word| mask_if_secret(leaf, &word.text).into_owned())
            .collect()
    }

    /// The keys of each entry of `list` in the block at `path`.
    pub fn list_entry_keys(&self, path: &Path, list: &'static Branch) -> Vec<Vec<String>> {
        let entries = self.find(path).into_iter().flat_map(|it| it.blocks(list));
        entries
            .map(|entry| PathStep::for_block(entry).keys)
            .collect()
    }

    /// The names of the entries of every list called `list`, anywhere in the tree. They are the possible targets of a
    /// reference.
    pub fn entry_names(&self, list: &str) -> Vec<String> {
        let mut names = Vec::new();
        let mut pending = vec![&self.config];
        while let Some(block) = pending.pop() {
            if block.branch.name == list {
                names.push(block.key().to_owned());
            }
            pending.extend(block.children());
        }
        names.sort();
        names.dedup();
        names
    }

    pub(crate) fn find(&self, path: &Path) -> Result<&Block, EditError> {
        let down = |block, step: &PathStep| step.find(block);
        let found = path.steps().iter().try_fold(&self.config, down);
        found.ok_or_else(|| EditError::Absent(path.to_string()))
    }

    pub(crate) fn find_or_create(&mut self, steps: &[PathStep]) -> &mut Block {
        let down = |block, step: &PathStep| step.find_or_create(block);
        steps.iter().fold(&mut self.config, down)
    }

    /// The parent of the block at `path`, and the path's last step.
    fn parent_of<'a>(&mut self, path: &'a Path) -> Result<(&mut Block, &'a PathStep), EditError> {
        self.find(path)?;
        let split = path.steps().split_last();
        let (last, above) =
            split.ok_or_else(|| EditError::Absent("list that config is in".to_owned()))?;
        Ok((self.find_or_create(above), last))
    }

    fn move_entry(&mut self, path: &Path, target: &MoveTarget) -> Result<(), EditError> {
        let beside: Vec<LocatedText> = match target {
            MoveTarget::To(keys) => {
                self.copy_entry(path, keys.clone())?;
                let copy = path.sibling_with_keys(keys.clone());
                if let Some(old) = path
                    .steps()
                    .last()
                    .filter(|it| !it.branch.is_one_of(&[&RULE]))
                {
                    self.move_entry(&copy, &MoveTarget::Before(old.keys.clone()))?;
                }
                return self.apply(&Edit::Delete(path.clone()));
            }
            _ if path.branch().is_one_of(&[&RULE]) => {
                return Err(EditError::OrderedByNumber(path.to_string()));
            }
            MoveTarget::First | MoveTarget::Last => Vec::new(),
            MoveTarget::Before(keys) | MoveTarget::After(keys) => self
                .find(&path.sibling_with_keys(keys.clone()))?
                .key_values
                .clone(),
        };
        let (block, last) = self.parent_of(path)?;
        let position = |beside: Option<usize>| match target {
            MoveTarget::First => 0,
            MoveTarget::Last => usize::MAX,
            MoveTarget::Before(_) | MoveTarget::To(_) => beside.unwrap_or_default(),
            MoveTarget::After(_) => beside.unwrap_or_default() + 1,
        };
        block.move_entry(
            last.branch,
            [&last.keys_as_located_text(), &beside],
            position,
        );
        Ok(())
    }
}
