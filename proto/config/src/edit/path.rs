//! Paths in the configuration tree, and their parsing.

use core::fmt;

use crate::candidate::{Block, Word};
use crate::grammar::quote;
use crate::schema::{Branch, CONFIG, Item, Leaf};
use crate::spelling::KeySuffix;
use crate::text::{excerpt, nearest};

/// The way from `config` to a block, which need not be there.
#[derive(Clone, Debug, Default)]
pub struct Path(Vec<Step>);

/// Into a container, or into one entry of a list.
#[derive(Clone, Debug)]
pub struct Step {
    /// Which.
    pub branch: &'static Branch,
    /// One for each key of the branch.
    pub keys: Vec<String>,
    pub(crate) suffix: Option<KeySuffix>,
}

impl Step {
    pub(crate) fn of(block: &Block) -> Self {
        Self {
            branch: block.branch,
            suffix: None,
            keys: block.keys.iter().map(|key| key.text.clone()).collect(),
        }
    }

    /// The block that this step names in `parent`. `80-90` does not name the range `80-95`.
    pub(super) fn find<'a>(&self, parent: &'a Block) -> Option<&'a Block> {
        let block = parent.entry(self.branch, &self.key_words())?;
        let has = |suffix: &KeySuffix| block.words(suffix.leaf).any(|it| it.text == suffix.value);
        self.suffix.as_ref().is_none_or(has).then_some(block)
    }

    /// Creates that block if necessary.
    pub(super) fn make<'a>(&self, parent: &'a mut Block) -> &'a mut Block {
        let block = parent.enter(self.branch, &self.key_words(), None);
        if let Some(suffix) = &self.suffix {
            block.unset(suffix.leaf, |_| true);
            block.put(suffix.leaf, suffix.value.as_str().into());
        }
        block
    }

    pub(super) fn key_words(&self) -> Vec<Word> {
        self.keys.iter().map(|key| key.as_str().into()).collect()
    }
}

/// The result of resolving a path.
#[derive(Clone, Debug)]
pub struct Reach {
    /// The last block that they name wholly.
    pub path: Path,
    /// What they name in it.
    pub end: End,
    /// How many of the words that took; the others are values, or a command's.
    pub used: usize,
}

/// The part of a path after its last block.
#[derive(Clone, Debug)]
pub enum End {
    /// Nothing: they end there, or go on with a word that the block does not know.
    Block,
    /// A leaf.
    Leaf(&'static Leaf),
    /// The key of the block with this index, as `name` in a `tenant`.
    Key(usize),
    /// A list, and fewer keys than it has.
    List(&'static Branch, Vec<String>),
}

/// A word that is invalid at its position in a path.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{reason}")]
pub struct PathError {
    /// Its index; that of the end of the line for a word that is missing.
    pub word: usize,
    /// Why, and what to type instead.
    pub reason: String,
}

impl PathError {
    /// The word at `index` of `words` is none of `known`.
    pub fn unknown<'a>(
        words: &[String],
        index: usize,
        known: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let known: Vec<_> = known.into_iter().collect();
        let all = || known.join(", ");
        let reason = match words.get(index) {
            None => format!("something is missing here: {}", all()),
            Some(word) => match nearest(word, known.iter().copied()) {
                Some(near) => format!(
                    "'{}' is not known here; did you mean {near}?",
                    excerpt(word)
                ),
                None if known.is_empty() => "nothing can follow here".to_owned(),
                None => format!(
                    "'{}' is not known here; these are: {}",
                    excerpt(word),
                    all()
                ),
            },
        };
        Self {
            word: index,
            reason,
        }
    }

    /// The word at `index` is no value of `leaf`, if that is so.
    pub fn check(leaf: &Leaf, value: &str, index: usize) -> Result<(), Self> {
        leaf.check(&leaf.standard(value)).map_err(|fault| Self {
            word: index,
            reason: format!("{}: {}; {}", leaf.name, fault.reason, fault.next_step),
        })
    }
}

impl Path {
    /// From the top down.
    pub fn steps(&self) -> &[Step] {
        &self.0
    }

    /// What the block is.
    pub fn branch(&self) -> &'static Branch {
        self.0.last().map_or(&CONFIG, |step| step.branch)
    }

    /// The first `depth` steps of it.
    #[must_use]
    pub fn up_to(&self, depth: usize) -> Self {
        Self(self.0.iter().take(depth).cloned().collect())
    }

    /// The same block, without the values that keys such as `80-90` set in it.
    #[must_use]
    pub fn without_values(mut self) -> Self {
        for step in &mut self.0 {
            step.suffix = None;
        }
        self
    }

    /// Its words behind `config`.
    pub fn words(&self) -> impl Iterator<Item = &str> {
        self.0.iter().flat_map(|step| {
            [step.branch.name]
                .into_iter()
                .chain(step.keys.iter().map(String::as_str))
        })
    }

    /// Follows `words` from here for as long as they name blocks. Fails for a key that is no value.
    pub fn follow(&self, words: &[String]) -> Result<Reach, PathError> {
        let (mut path, mut used) = (self.clone(), 0);
        let end = loop {
            let (here, Some(word)) = (path.branch(), words.get(used)) else {
                break End::Block;
            };
            let key = here
                .keys
                .iter()
                .position(|key| key.name.eq_ignore_ascii_case(word));
            used += 1;
            let branch = match (key, here.item(word)) {
                (Some(index), _) => break End::Key(index),
                (None, Some(Item::Leaf(leaf))) => break End::Leaf(leaf),
                (None, Some(Item::Branch(branch))) => branch,
                (None, None) => {
                    used -= 1;
                    break End::Block;
                }
            };
            let (mut keys, mut suffix) = (Vec::new(), None);
            for (leaf, key) in branch.keys.iter().zip(words.iter().skip(used)) {
                let mut key = key.as_str();
                if let Some((start, end)) = branch.split_key(key) {
                    PathError::check(end.leaf, &end.value, used)?;
                    (key, suffix) = (start, Some(end));
                }
                PathError::check(leaf, key, used + keys.len())?;
                keys.push(leaf.standard(key).into_owned());
            }
            used += keys.len();
            if keys.len() < branch.keys.len() {
                break End::List(branch, keys);
            }
            path.0.push(Step {
                branch,
                keys,
                suffix,
            });
        };
        Ok(Reach { path, end, used })
    }

    /// The path of `inner`, a block in the one here.
    pub(crate) fn below(&self, inner: &Block) -> Self {
        self.clone().then(Step::of(inner))
    }

    /// One step further.
    pub(crate) fn then(mut self, step: Step) -> Self {
        self.0.push(step);
        self
    }

    /// Whether it is `outer`, or leads through that.
    pub fn is_within(&self, outer: &Self) -> bool {
        let mut words = self.words();
        outer.words().all(|word| words.next() == Some(word))
    }

    /// Another entry of the same list.
    pub(super) fn with_keys(&self, keys: Vec<String>) -> Self {
        let mut path = self.clone();
        if let Some(last) = path.0.last_mut() {
            (last.keys, last.suffix) = (keys, None);
        }
        path
    }
}

/// `config authority tenant lan`.
impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(CONFIG.name)?;
        for step in &self.0 {
            write!(f, " {}", step.branch.name)?;
            for key in &step.keys {
                write!(f, " {}", quote(key))?;
            }
            if let Some(suffix) = &step.suffix {
                write!(f, "{}{}", suffix.separator, suffix.value)?;
            }
        }
        Ok(())
    }
}
