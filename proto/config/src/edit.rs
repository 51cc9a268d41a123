//! Edits, which both modify a candidate and describe the difference between two.
//!
//! ```text
//! words ─► Path::follow ─► Edit ─► Candidate::apply
//!                           ▲
//!        diff(old, new) ────┘   applied to old, they make new;  merge applies ours to theirs
//! ```

mod diff;
mod line;
mod merge;
mod path;

use core::fmt;

use crate::candidate::{Block, Candidate, Word};
use crate::grammar::{quote, render_block};
use crate::schema::{Branch, Leaf};
use crate::secrets::{HIDDEN, shown};

pub use diff::{Change, diff};
pub use merge::{Conflict, Merged, Side, conflicts, merge};
pub use path::{End, Path, PathError, Reach, Step};

/// One change of a candidate. It is displayed as the line that makes it in the shell, but for secrets.
#[derive(Clone, Debug)]
pub enum Edit {
    /// The block is there afterwards, and all above it.
    Create(Path),
    /// The leaf has this value instead of its own; or, if it takes several, this one too.
    Set(Path, &'static Leaf, String),
    /// The leaf loses this value, or all.
    Unset(Path, &'static Leaf, Option<String>),
    /// The block goes, with all in it.
    Delete(Path),
    /// The entry gets another place in its list.
    Move(Path, MoveTarget),
}

/// The target position of a move within a list.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum MoveTarget {
    /// Its beginning.
    First,
    /// Its end.
    Last,
    /// Before the entry with these keys.
    Before(Vec<String>),
    /// Behind it.
    After(Vec<String>),
}

/// Why an edit changes nothing.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum EditError {
    /// What it is about is not there.
    #[error("there is no {0}")]
    Absent(String),
    /// What it would make is there.
    #[error("there is {0} already")]
    Present(String),
}

impl Edit {
    /// The block that it is about.
    pub const fn path(&self) -> &Path {
        match self {
            Self::Create(path)
            | Self::Set(path, ..)
            | Self::Unset(path, ..)
            | Self::Delete(path)
            | Self::Move(path, _) => path,
        }
    }

    /// The leaf in it, if it is about one.
    pub const fn leaf(&self) -> Option<&'static Leaf> {
        match self {
            Self::Set(_, leaf, _) | Self::Unset(_, leaf, _) => Some(leaf),
            Self::Create(_) | Self::Delete(_) | Self::Move(..) => None,
        }
    }

    /// Whether all that it changes is at or below `resource`, a path such as `/authority/tenant`.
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
            keys.iter()
                .map(|key| quote(key))
                .collect::<Vec<_>>()
                .join(" ")
        };
        match self {
            Self::Create(path) => write!(f, "{path}"),
            Self::Set(path, leaf, value) => {
                write!(f, "{path} {} {}", leaf.name, quote(shown(leaf, value)))
            }
            Self::Unset(path, leaf, None) => write!(f, "delete {path} {}", leaf.name),
            Self::Unset(path, leaf, Some(value)) => {
                write!(
                    f,
                    "delete {path} {} {}",
                    leaf.name,
                    quote(shown(leaf, value))
                )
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
        }
    }
}

impl Candidate {
    /// Makes `edit`, or nothing. Whether values are values is [`Candidate::validate`]'s to say.
    pub fn apply(&mut self, edit: &Edit) -> Result<(), EditError> {
        match edit {
            Edit::Create(path) => {
                self.make(path.steps());
            }
            Edit::Set(path, leaf, value) => {
                let block = self.make(path.steps());
                if !leaf.is_list() {
                    block.unset(leaf, |_| true);
                }
                block.put(leaf, Word::from(&*leaf.standard(value)));
            }
            Edit::Unset(path, leaf, value) => {
                self.find(path)?;
                let value = value.as_deref().map(|it| leaf.standard(it));
                let is_meant = |word: &str| value.as_ref().is_none_or(|value| value == word);
                if !self.make(path.steps()).unset(leaf, is_meant) {
                    return Err(EditError::Absent(format!(
                        "such value of {path} {}",
                        leaf.name
                    )));
                }
            }
            Edit::Delete(path) => {
                let (block, last) = self.around(path)?;
                block.delete(last.branch, &last.key_words());
            }
            Edit::Move(path, whither) => self.shift(path, whither)?,
        }
        Ok(())
    }

    /// Copies the entry at `path` to one with other `keys` in the same list, without secrets that are hidden.
    pub fn copy(&mut self, path: &Path, keys: Vec<String>) -> Result<(), EditError> {
        let target = path.with_keys(keys);
        if self.has(&target) {
            return Err(EditError::Present(target.to_string()));
        }
        let mut changes = diff::making(self.find(path)?, &target);
        // The mark would stand for whatever secret the cluster has at the new place.
        changes.retain(|it| !matches!(&it.edit, Edit::Set(_, leaf, value) if leaf.kind.is_secret() && value == HIDDEN));
        self.make(target.steps());
        changes
            .iter()
            .try_for_each(|change| self.apply(&change.edit))
    }

    /// Whether there is a block at `path`.
    pub fn has(&self, path: &Path) -> bool {
        self.find(path).is_ok()
    }

    /// The block at `path` as it is typed. Its secrets are in it.
    pub fn render_at(&self, path: &Path) -> Result<String, EditError> {
        self.find(path).map(render_block)
    }

    /// What was typed for `leaf` in the block at `path`, as far as it may be shown.
    pub fn values(&self, path: &Path, leaf: &'static Leaf) -> Vec<String> {
        let words = self
            .find(path)
            .into_iter()
            .flat_map(|block| block.words(leaf));
        words
            .map(|word| shown(leaf, &word.text).to_owned())
            .collect()
    }

    /// The keys of each entry of `list` in the block at `path`.
    pub fn keys(&self, path: &Path, list: &'static Branch) -> Vec<Vec<String>> {
        let entries = self
            .find(path)
            .into_iter()
            .flat_map(|block| block.blocks(list));
        entries.map(|entry| Step::of(entry).keys).collect()
    }

    /// The names of the entries of every list that is called `list`, wherever it is: what a reference may be.
    pub fn names(&self, list: &str) -> Vec<String> {
        let mut names = Vec::new();
        let mut pending = vec![&self.config];
        while let Some(block) = pending.pop() {
            if block.branch.name == list {
                names.push(block.key().to_owned());
            }
            pending.extend(block.inner());
        }
        names.sort();
        names.dedup();
        names
    }

    pub(crate) fn find(&self, path: &Path) -> Result<&Block, EditError> {
        let down = |block, step: &Step| step.find(block);
        let found = path.steps().iter().try_fold(&self.config, down);
        found.ok_or_else(|| EditError::Absent(path.to_string()))
    }

    pub(crate) fn make(&mut self, steps: &[Step]) -> &mut Block {
        let down = |block, step: &Step| step.make(block);
        steps.iter().fold(&mut self.config, down)
    }

    /// The block around the one at `path`, and the last step.
    fn around<'a>(&mut self, path: &'a Path) -> Result<(&mut Block, &'a Step), EditError> {
        self.find(path)?;
        let split = path.steps().split_last();
        let (last, above) =
            split.ok_or_else(|| EditError::Absent("list that config is in".to_owned()))?;
        Ok((self.make(above), last))
    }

    fn shift(&mut self, path: &Path, whither: &MoveTarget) -> Result<(), EditError> {
        let beside: Vec<Word> = match whither {
            MoveTarget::First | MoveTarget::Last => Vec::new(),
            MoveTarget::Before(keys) | MoveTarget::After(keys) => {
                self.find(&path.with_keys(keys.clone()))?.keys.clone()
            }
        };
        let (block, last) = self.around(path)?;
        block.shift(
            last.branch,
            [&last.key_words(), &beside],
            |beside| match whither {
                MoveTarget::First => 0,
                MoveTarget::Last => usize::MAX,
                MoveTarget::Before(_) => beside.unwrap_or_default(),
                MoveTarget::After(_) => beside.unwrap_or_default() + 1,
            },
        );
        Ok(())
    }
}
