//! Parses edit lines, so that the output of `compare` can be applied.

use super::{Edit, MoveTarget, Path, PathEnd, PathError, ResolvedPath};
use crate::grammar::split_tokens;

const EXPECTED_ONE_VALUE_ERROR: &str = "it takes one value; quote one that has blanks";

impl Edit {
    /// Parses an edit line: `authority …`, which creates a block or sets a leaf, `move authority …` or `delete
    /// authority …`. The path may start with `config`.
    pub fn read(line: &str) -> Result<Self, PathError> {
        let misread = |token_index, reason: &str| PathError {
            token_index,
            reason: reason.to_owned(),
        };
        let words =
            split_tokens(line).map_err(|_| misread(0, "it has an invalid quote or character"))?;
        let mut words = words.into_iter().map(|(word, _)| word).peekable();
        let mut skip = |word: &str| words.next_if(|it| it.eq_ignore_ascii_case(word)).is_some();
        let deletes = skip("delete");
        let moves = !deletes && skip("move");
        skip("config");
        let words: Vec<_> = words.collect();
        let ResolvedPath {
            path,
            final_item,
            tokens_used,
        } = Path::default().resolve_words(&words)?;
        let rest = words.get(tokens_used..).unwrap_or_default();
        if moves {
            let usage =
                "move takes a list entry, then first, last, before KEY, after KEY or to KEY";
            return match (
                final_item,
                parse_move_target(rest, path.branch().keys.len()),
            ) {
                (PathEnd::Block, Some(target)) => checked_move(path, target, tokens_used + 1),
                _ => Err(misread(tokens_used, usage)),
            };
        }
        match (final_item, rest, deletes) {
            (PathEnd::Block, [], false) if tokens_used > 0 => Ok(Self::Create(path)),
            (PathEnd::Block, [], true) if tokens_used > 0 => Ok(Self::Delete(path)),
            (PathEnd::Block, ..) => {
                let keywords = path.branch().keywords();
                Err(PathError::unknown_keyword(&words, tokens_used, keywords))
            }
            (PathEnd::Leaf(leaf), [value], false) => {
                PathError::check_leaf_value(leaf, value, tokens_used)?;
                Ok(Self::Set(path, leaf, value.clone()))
            }
            (PathEnd::Leaf(leaf), [number, unit], false)
                if let Some(value) = leaf.convert_to_own_unit(number, unit) =>
            {
                PathError::check_leaf_value(leaf, &value, tokens_used)?;
                Ok(Self::Set(path, leaf, value))
            }
            (PathEnd::Leaf(leaf), rest @ ([] | [_]), true) => {
                Ok(Self::Unset(path, leaf, rest.first().cloned()))
            }
            (PathEnd::Leaf(_), ..) => Err(misread(tokens_used, EXPECTED_ONE_VALUE_ERROR)),
            (PathEnd::Key(_), ..) => Err(misread(
                tokens_used,
                "the key of an entry cannot be changed",
            )),
            (PathEnd::List(..), ..) => Err(misread(tokens_used, "the key of the entry is missing")),
        }
    }
}

/// Checks the new keys of a move, which start at the token `index`, and gives them their standard spelling.
fn checked_move(path: Path, mut target: MoveTarget, index: usize) -> Result<Edit, PathError> {
    if let MoveTarget::To(keys) = &mut target {
        for (leaf, key) in path.branch().keys.iter().zip(keys) {
            PathError::check_leaf_value(leaf, key, index)?;
            *key = leaf.standard_spelling(key).into_owned();
        }
    }
    Ok(Edit::Move(path, target))
}

fn parse_move_target(words: &[String], key_count: usize) -> Option<MoveTarget> {
    let (word, keys) = words.split_first().filter(|_| key_count > 0)?;
    match word.to_ascii_lowercase().as_str() {
        "first" if keys.is_empty() => Some(MoveTarget::First),
        "last" if keys.is_empty() => Some(MoveTarget::Last),
        "before" if keys.len() == key_count => Some(MoveTarget::Before(keys.to_vec())),
        "after" if keys.len() == key_count => Some(MoveTarget::After(keys.to_vec())),
        "to" if keys.len() == key_count => Some(MoveTarget::To(keys.to_vec())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edit_lines_round_trip_through_parse_and_display() {
        for line in [
            "config authority tenant guest",
            "delete config authority tenant guest",
            "move config authority tenant guest last",
            "move config authority firewall rule 20 to 5",
            "move config authority router r service-route s next-hop a x before a y",
            "config authority report r graph g series \"Service Area\"",
            "delete config authority report r graph g series",
        ] {
            assert_eq!(Edit::read(line).unwrap().to_string(), line);
        }
    }

    #[test]
    fn incomplete_or_malformed_edit_lines_are_rejected() {
        for line in [
            "",
            "delete",
            "delete config",
            "move first",
            "move authority first",
            "move authority firewall rule 20 to top",
            "move authority tenant a before",
            "authority tenant",
            "authority tenant a b",
            "authority name",
            "authority name a b",
            "\"",
        ] {
            assert!(Edit::read(line).is_err(), "{line}");
        }
    }
}
