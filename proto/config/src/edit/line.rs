//! Parses edit lines, so that the output of `compare` can be applied.

use super::{Edit, End, MoveTarget, Path, PathError, Reach};
use crate::grammar::split;

impl Edit {
    /// Reads `authority …`, which makes a block or sets a leaf, `move authority …` or `delete authority …`; `config` may stand before the path.
    pub fn read(line: &str) -> Result<Self, PathError> {
        let misread = |word, reason: &str| PathError {
            word,
            reason: reason.to_owned(),
        };
        let words = split(line).map_err(|_| misread(0, "it has an invalid quote or character"))?;
        let mut words = words.into_iter().map(|(word, _)| word).peekable();
        let deletes = words
            .next_if(|it| it.eq_ignore_ascii_case("delete"))
            .is_some();
        let moves = !deletes
            && words
                .next_if(|it| it.eq_ignore_ascii_case("move"))
                .is_some();
        words.next_if(|it| it.eq_ignore_ascii_case("config"));
        let words: Vec<_> = words.collect();
        let Reach { path, end, used } = Path::default().follow(&words)?;
        if moves {
            let target = move_target(
                words.get(used..).unwrap_or_default(),
                path.branch().keys.len(),
            );
            let target = target.filter(|_| matches!(end, End::Block));
            return target
                .map(|target| Self::Move(path, target))
                .ok_or_else(|| {
                    misread(
                        used,
                        "move takes a list entry, then first, last, before KEY or after KEY",
                    )
                });
        }
        match (end, words.get(used..).unwrap_or_default(), deletes) {
            (End::Block, [], false) if used > 0 => Ok(Self::Create(path)),
            (End::Block, [], true) if used > 0 => Ok(Self::Delete(path)),
            (End::Block, ..) => Err(PathError::unknown(&words, used, path.branch().words())),
            (End::Leaf(leaf), [value], false) => {
                PathError::check(leaf, value, used)?;
                Ok(Self::Set(path, leaf, value.clone()))
            }
            (End::Leaf(leaf), [number, unit], false)
                if let Some(value) = leaf.quantity(number, unit) =>
            {
                PathError::check(leaf, &value, used)?;
                Ok(Self::Set(path, leaf, value))
            }
            (End::Leaf(leaf), rest @ ([] | [_]), true) => {
                Ok(Self::Unset(path, leaf, rest.first().cloned()))
            }
            (End::Leaf(_), ..) => Err(misread(
                used,
                "it takes one value; quote one that has blanks",
            )),
            (End::Key(_), ..) => Err(misread(used, "the key of an entry cannot be changed")),
            (End::List(..), ..) => Err(misread(used, "the key of the entry is missing")),
        }
    }
}

fn move_target(words: &[String], key_count: usize) -> Option<MoveTarget> {
    let (word, keys) = words.split_first().filter(|_| key_count > 0)?;
    match word.to_ascii_lowercase().as_str() {
        "first" if keys.is_empty() => Some(MoveTarget::First),
        "last" if keys.is_empty() => Some(MoveTarget::Last),
        "before" if keys.len() == key_count => Some(MoveTarget::Before(keys.to_vec())),
        "after" if keys.len() == key_count => Some(MoveTarget::After(keys.to_vec())),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_read_as_the_edit_that_prints_it() {
        for line in [
            "config authority tenant guest",
            "delete config authority tenant guest",
            "move config authority tenant guest last",
            "move config authority router r service-route s next-hop a x before a y",
            "config authority report r graph g series \"Service Area\"",
            "delete config authority report r graph g series",
        ] {
            assert_eq!(Edit::read(line).unwrap().to_string(), line);
        }
    }

    #[test]
    fn half_a_line_is_no_edit() {
        for line in [
            "",
            "delete",
            "delete config",
            "move first",
            "move authority first",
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
