//! Parses the shell's `set` command: a short path, followed by any number of settings.

use super::{Edit, Path, PathEnd, PathError, ResolvedPath};
use crate::candidate::Candidate;
use crate::schema::Leaf;
use crate::secrets::SECRET_MASK;

/// A parsed `set` line, which may be incomplete.
#[derive(Clone, Debug)]
pub struct SetLine {
    /// The edits of the complete settings, in order.
    pub edits: Vec<Edit>,
    /// Where the line ends. Anything but a block lacks a key or a value.
    pub end: ResolvedPath,
}

impl Candidate {
    /// Parses `words[first..]` relative to `from`.
    ///
    /// Each keyword belongs to the innermost block that has it, from the last one named up to the first one named.
    pub fn parse_set_line(
        &self,
        from: &Path,
        words: &[String],
        first: usize,
    ) -> Result<SetLine, PathError> {
        let (mut edits, mut end) = (Vec::new(), from.resolve_words_from(words, first)?);
        let mut outermost =
            from.steps().len() + usize::from(end.path.steps().len() > from.steps().len());
        loop {
            let mut next = end.tokens_used;
            let is_secret = matches!(end.final_item, PathEnd::Leaf(leaf) if leaf.kind.is_secret());
            match end.final_item {
                PathEnd::Block => edits.push(Edit::Create(end.path.clone())),
                PathEnd::Leaf(leaf) if next < words.len() => {
                    let values = take_values(leaf, words, &mut next)?;
                    // A pasted mask keeps a secret that is not committed yet.
                    let is_kept = |it: &String| {
                        is_secret && it == SECRET_MASK && !self.values(&end.path, leaf).is_empty()
                    };
                    let values = values.into_iter().filter(|it| !is_kept(it));
                    edits.extend(values.map(|it| Edit::Set(end.path.clone(), leaf, it)));
                }
                PathEnd::Key(index) if next < words.len() => {
                    let key = end.path.steps().last().and_then(|it| it.keys.get(index));
                    if key != words.get(next) {
                        return Err(error_at(
                            next,
                            "the key of an entry cannot be changed: clone the entry and delete it",
                        ));
                    }
                    edits.push(Edit::Create(end.path.clone()));
                    next += 1;
                }
                PathEnd::Leaf(_) | PathEnd::Key(_) | PathEnd::List(..) => {
                    return Ok(SetLine { edits, end });
                }
            }
            let Some(word) = words.get(next) else {
                (end.final_item, end.tokens_used) = (PathEnd::Block, next);
                return Ok(SetLine { edits, end });
            };
            let path = end.path.without_key_suffixes();
            let named = (outermost..=path.steps().len())
                .rev()
                .map(|it| path.prefix(it));
            let block = match named.clone().find(|it| {
                it.branch()
                    .keywords()
                    .any(|it| it.eq_ignore_ascii_case(word))
            }) {
                Some(block) => block,
                // The word may be the rest of the secret.
                None if is_secret => {
                    return Err(error_at(
                        next,
                        "expected one value; quote a value that contains spaces",
                    ));
                }
                None => self
                    .supply_omitted_blocks(&path, words, next)?
                    .ok_or_else(|| unknown_keyword(named, words, next, next == first))?,
            };
            if next == first {
                outermost = block.steps().len() + 1;
            }
            end = block.resolve_words_from(words, next)?;
        }
    }
}

fn error_at(token_index: usize, reason: &str) -> PathError {
    let reason = reason.to_owned();
    PathError {
        token_index,
        reason,
    }
}

fn unknown_keyword(
    blocks: impl Iterator<Item = Path>,
    words: &[String],
    index: usize,
    is_first: bool,
) -> PathError {
    let mut known = Vec::new();
    for block in blocks {
        known.extend(block.branch().keywords());
        if is_first {
            known.extend(block.short_path_keywords().iter().map(|it| it.name));
        }
    }
    known.sort_unstable();
    known.dedup();
    PathError::unknown_keyword(words, index, known)
}

/// Reads a value, a number with its unit, or `[ VALUE… ]` at `words[*next]`, and advances `next`.
fn take_values(leaf: &Leaf, words: &[String], next: &mut usize) -> Result<Vec<String>, PathError> {
    let start = *next;
    let (values, first, count) = match words.get(start..).unwrap_or_default() {
        [open, rest @ ..] if open == "[" && !rest.is_empty() => {
            let values: Vec<_> = rest.iter().take_while(|it| *it != "]").cloned().collect();
            let count = values.len();
            if !leaf.is_list() {
                return Err(error_at(
                    start,
                    &format!("{} takes only one value", leaf.name),
                ));
            }
            // An empty list would leave a rule without this condition.
            if count == 0 || count == rest.len() {
                return Err(error_at(
                    start,
                    "expected values and a closing bracket, with spaces: [ A B ]",
                ));
            }
            (values, start + 1, count + 2)
        }
        [number, unit, ..] if let Some(value) = leaf.convert_to_own_unit(number, unit) => {
            (vec![value], start, 2)
        }
        rest => (Vec::from_iter(rest.first().cloned()), start, 1),
    };
    for (value, index) in values.iter().zip(first..) {
        if !(leaf.kind.is_secret() && value == SECRET_MASK) {
            PathError::check_leaf_value(leaf, value, index)?;
        }
    }
    *next += count;
    Ok(values)
}
