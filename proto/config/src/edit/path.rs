//! Paths in the configuration tree, and their parsing.

use core::fmt;

use crate::candidate::{Block, LocatedText};
use crate::grammar::quote;
use crate::schema::{Branch, CONFIG, Item, Leaf};
use crate::spelling::KeySuffix;
use crate::text::{closest_match, excerpt};

/// The path from `config` to a block, which need not exist.
#[derive(Clone, Debug, Default)]
pub struct Path(Vec<PathStep>);

/// One step of a configuration path: into a container, or into one entry of a list.
#[derive(Clone, Debug)]
pub struct PathStep {
    /// The schema branch of the container or list.
    pub branch: &'static Branch,
    /// The entry's key values, one for each key of the branch.
    pub keys: Vec<String>,
    pub(crate) key_suffix: Option<KeySuffix>,
}

impl PathStep {
    pub(crate) fn for_block(block: &Block) -> Self {
        Self {
            branch: block.branch,
            key_suffix: None,
            keys: block
                .key_values
                .iter()
                .map(|key| key.text.clone())
                .collect(),
        }
    }

    /// Finds the block that this step names in `parent`. A key suffix must match too: `80-90` does not name the range
    /// `80-95`.
    pub(super) fn find<'a>(&self, parent: &'a Block) -> Option<&'a Block> {
        let block = parent.entry(self.branch, &self.keys_as_located_text())?;
        let has = |suffix: &KeySuffix| block.value_texts(suffix.leaf).any(|it| it == suffix.value);
        self.key_suffix.as_ref().is_none_or(has).then_some(block)
    }

    pub(super) fn find_or_create<'a>(&self, parent: &'a mut Block) -> &'a mut Block {
        let block = parent.child_or_insert(self.branch, &self.keys_as_located_text(), None);
        if let Some(suffix) = &self.key_suffix {
            block.remove_leaf_values(suffix.leaf, |_| true);
            block.add_value(suffix.leaf, suffix.value.as_str().into());
        }
        block
    }

    pub(crate) fn keys_as_located_text(&self) -> Vec<LocatedText> {
        self.keys.iter().map(|key| key.as_str().into()).collect()
    }
}

/// The result of resolving a sequence of tokens as a configuration path.
#[derive(Clone, Debug)]
pub struct ResolvedPath {
    /// The last block that the tokens name completely.
    pub path: Path,
    /// The item that the tokens name within that block.
    pub final_item: PathEnd,
    /// The number of tokens consumed; the rest are values or command arguments.
    pub tokens_used: usize,
}

/// The part of a path after its last block.
#[derive(Clone, Debug)]
pub enum PathEnd {
    /// The tokens end at the block, or continue with one that is not a keyword of the block.
    Block,
    /// The tokens name this leaf of the block.
    Leaf(&'static Leaf),
    /// The tokens name the block's key with this index, such as `name` in a `tenant`.
    Key(usize),
    /// The tokens name this list, but give fewer keys than it has.
    List(&'static Branch, Vec<String>),
}

/// A token that is invalid at its position in a configuration path.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{reason}")]
pub struct PathError {
    /// The index of the invalid token; the number of tokens if one is missing at the end.
    pub token_index: usize,
    /// Why the token is invalid, and what to type instead.
    pub reason: String,
}

impl PathError {
    /// The error for the token at `index` of `words`, which is missing or is none of the keywords `known`.
    pub fn unknown_keyword<'a>(
        words: &[String],
        index: usize,
        known: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let known: Vec<_> = known.into_iter().collect();
        let all = || known.join(", ");
        let reason = match words.get(index) {
            None => format!("something is missing here: {}", all()),
            Some(word) => match (
                excerpt(&crate::secrets::mask_if_url(word)),
                closest_match(word, known.iter().copied()),
            ) {
                (word, Some(near)) => format!("'{word}' is not known here; did you mean {near}?"),
                (_, None) if known.is_empty() => "nothing can follow here".to_owned(),
                (word, None) => format!("'{word}' is not known here; these are: {}", all()),
            },
        };
        Self {
            token_index: index,
            reason,
        }
    }

    /// Checks that `value`, the token at `index`, is a valid value of `leaf`.
    pub fn check_leaf_value(leaf: &Leaf, value: &str, index: usize) -> Result<(), Self> {
        leaf.check(&leaf.standard_spelling(value))
            .map_err(|fault| Self {
                token_index: index,
                reason: format!("{}: {}; {}", leaf.name, fault.reason, fault.next_step),
            })
    }
}

impl Path {
    /// The path's steps, from the root down.
    pub fn steps(&self) -> &[PathStep] {
        &self.0
    }

    /// The schema branch of the block that the path names.
    pub fn branch(&self) -> &'static Branch {
        self.0.last().map_or(&CONFIG, |step| step.branch)
    }

    /// The path's first `depth` steps.
    #[must_use]
    pub fn prefix(&self, depth: usize) -> Self {
        Self(self.0.iter().take(depth).cloned().collect())
    }

    /// Returns this path without its key suffixes, such as the `-90` of `80-90`, which set leaf values.
    #[must_use]
    pub fn without_key_suffixes(mut self) -> Self {
        for step in &mut self.0 {
            step.key_suffix = None;
        }
        self
    }

    /// The path's branch names and keys, without the leading `config`.
    pub fn words(&self) -> impl Iterator<Item = &str> {
        self.0.iter().flat_map(|step| {
            let keys = step.keys.iter().map(String::as_str);
            core::iter::once(step.branch.name).chain(keys)
        })
    }

    /// Resolves `words` relative to this path, for as long as they name blocks. Fails if a list key is invalid.
    pub fn resolve_words(&self, words: &[String]) -> Result<ResolvedPath, PathError> {
        let (mut path, mut tokens_used) = (self.clone(), 0);
        let final_item = loop {
            let (here, Some(word)) = (path.branch(), words.get(tokens_used)) else {
                break PathEnd::Block;
            };
            let mut leaves = here.keys.iter();
            let key = leaves.position(|key| key.name.eq_ignore_ascii_case(word));
            tokens_used += 1;
            let branch = match (key, here.item(word)) {
                (Some(index), _) => break PathEnd::Key(index),
                (None, Some(Item::Leaf(leaf))) => break PathEnd::Leaf(leaf),
                (None, Some(Item::Branch(branch))) => branch,
                (None, None) => {
                    tokens_used -= 1;
                    break PathEnd::Block;
                }
            };
            let (mut keys, mut key_suffix) = (Vec::new(), None);
            for (leaf, key) in branch.keys.iter().zip(words.iter().skip(tokens_used)) {
                let mut key = key.as_str();
                if let Some((start, final_item)) = branch.split_key_suffix(key) {
                    PathError::check_leaf_value(final_item.leaf, &final_item.value, tokens_used)?;
                    (key, key_suffix) = (start, Some(final_item));
                }
                PathError::check_leaf_value(leaf, key, tokens_used + keys.len())?;
                keys.push(leaf.standard_spelling(key).into_owned());
            }
            tokens_used += keys.len();
            if keys.len() < branch.keys.len() {
                break PathEnd::List(branch, keys);
            }
            path.0.push(PathStep {
                branch,
                keys,
                key_suffix,
            });
        };
        Ok(ResolvedPath {
            path,
            final_item,
            tokens_used,
        })
    }

    /// Applies [`Self::resolve_words`] to `words[first..]`. The indices in the result refer to `words`.
    pub fn resolve_words_from(
        &self,
        words: &[String],
        first: usize,
    ) -> Result<ResolvedPath, PathError> {
        match self.resolve_words(words.get(first..).unwrap_or_default()) {
            Ok(resolved) => Ok(ResolvedPath {
                tokens_used: resolved.tokens_used + first,
                ..resolved
            }),
            Err(error) => Err(PathError {
                token_index: error.token_index + first,
                ..error
            }),
        }
    }

    pub(crate) fn child(&self, inner: &Block) -> Self {
        self.clone().with_step(PathStep::for_block(inner))
    }

    pub(crate) fn with_step(mut self, step: PathStep) -> Self {
        self.0.push(step);
        self
    }

    /// Whether this path equals `outer` or lies below it.
    pub fn is_within(&self, outer: &Self) -> bool {
        let mut words = self.words();
        outer.words().all(|word| words.next() == Some(word))
    }

    /// The path of the entry with `keys` in the same list.
    pub(super) fn sibling_with_keys(&self, keys: Vec<String>) -> Self {
        let mut path = self.clone();
        if let Some(last) = path.0.last_mut() {
            (last.keys, last.key_suffix) = (keys, None);
        }
        path
    }
}

/// Formats the path as in the shell, such as `config authority tenant lan`.
impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(CONFIG.name)?;
        for step in &self.0 {
            write!(f, " {}", step.branch.name)?;
            for key in &step.keys {
                write!(f, " {}", quote(key))?;
            }
            if let Some(suffix) = &step.key_suffix {
                write!(f, "{}{}", suffix.separator, suffix.value)?;
            }
        }
        Ok(())
    }
}
