//! Masks secrets in displayed configurations. A submitted mask keeps the stored secret.
//!
//! Text is edited in place to preserve layout and comments.

use std::collections::BTreeMap;

use crate::candidate::{Block, Candidate, Word};
use crate::edit::Path;
use crate::grammar::{quote, read, split};
use crate::schema::{Item, Kind, Leaf};
use crate::text::without_mark;

/// What stands in the place of a secret. It is no value of any leaf.
pub const HIDDEN: &str = "(hidden)";

/// Whether `text`, which may be any line of the shell, could have a secret in it.
pub fn may_be_in(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    SECRET_WORDS.iter().any(|word| text.contains(word))
}

fn is_secret(keyword: &str) -> bool {
    SECRET_WORDS
        .iter()
        .any(|it| it.eq_ignore_ascii_case(keyword))
}

impl Candidate {
    /// The same with a mark in the place of each secret.
    #[must_use]
    pub fn hidden(&self) -> Self {
        self.with_secrets(|_| Some(HIDDEN.to_owned()))
    }

    /// The same with a value of the right form for each mark; see [`pretend`].
    #[must_use]
    pub fn with_placeholders(&self) -> Self {
        self.with_secrets(|found| (found.word.text == HIDDEN).then(|| placeholder(found.leaf)))
    }

    fn with_secrets(&self, replacement: impl Fn(&Found) -> Option<String>) -> Self {
        let mut copy = self.clone();
        for found in secrets_of(self) {
            if let Some(text) = replacement(&found) {
                let block = copy.make(found.path.steps());
                block.unset(found.leaf, |old| old == found.word.text);
                block.put(
                    found.leaf,
                    Word {
                        text,
                        at: found.word.at,
                    },
                );
            }
        }
        copy
    }
}

/// `text` with the mark in the place of each secret.
pub fn hide(text: &str) -> String {
    if !may_be_in(text) {
        return text.to_owned();
    }
    // The tree has the first place of a value only: a line may be repeated.
    let values: Vec<_> = secrets(text)
        .into_iter()
        .map(|found| found.word.text)
        .collect();
    let live = rewrite(text, |_, line| {
        if !line
            .split_whitespace()
            .any(|word| is_secret(word.trim_matches('"')))
        {
            return None;
        }
        let words = split(line).ok()?;
        let [(leaf, _), (value, _)] = words.last_chunk::<2>()?;
        (is_secret(leaf) && values.contains(value)).then(|| HIDDEN.to_owned())
    });
    let lines = live.split_inclusive('\n');
    lines.map(hide_in_comment).collect()
}

/// A comment may be a line that had a secret, so it is cut behind the name of any secret leaf. What is cut never depends on a
/// secret's value: else whoever may commit comments could try thousands of guesses at once.
fn hide_in_comment(line: &str) -> String {
    if !line.contains('#') {
        return line.to_owned();
    }
    let words = split(line).ok();
    let is_start = |(at, _): &(usize, &str)| split(line.split_at(*at).0).ok() == words;
    let Some((start, _)) = line.match_indices('#').find(is_start) else {
        return line.to_owned();
    };
    let comment = line.split_at(start).1;
    let mut end = start;
    for word in comment.split_inclusive([' ', '\t']) {
        end += word.len();
        let (before, rest) = line.split_at(end);
        if is_secret(word.trim_start_matches('#').trim_end()) && !rest.trim().is_empty() {
            return format!("{before}{HIDDEN}\n");
        }
    }
    line.to_owned()
}

/// `text` with the secrets of `from` where it has the mark. A mark without a secret at its place stays, and is not valid.
pub fn restore(text: &str, from: &str) -> String {
    if !text.contains(HIDDEN) {
        return text.to_owned();
    }
    let known: BTreeMap<_, _> = secrets(from)
        .into_iter()
        .map(|it| (it.place, it.word.text))
        .collect();
    unmark(text, |found| known.get(&found.place).cloned())
}

/// `text` with some value of the right form where it has the mark: for checking all the rest where no secret is known.
pub fn pretend(text: &str) -> String {
    if !text.contains(HIDDEN) {
        return text.to_owned();
    }
    unmark(text, |found| Some(placeholder(found.leaf)))
}

pub(crate) fn placeholder(leaf: &Leaf) -> String {
    let method = if let Kind::Hash(method) = leaf.kind {
        method
    } else {
        ""
    };
    format!("{method}{}", "0".repeat(64))
}

/// What may be shown of a value of `leaf`.
pub(crate) const fn shown<'a>(leaf: &Leaf, value: &'a str) -> &'a str {
    if leaf.kind.is_secret() { HIDDEN } else { value }
}

/// The names of all secret leaves: most texts have none, and need not be parsed.
const SECRET_WORDS: [&str; 4] = ["secret", "auth-password", "password-hash", "key-hash"];

struct Found {
    path: Path,
    place: String,
    leaf: &'static Leaf,
    word: Word,
}

fn unmark(text: &str, value: impl Fn(&Found) -> Option<String>) -> String {
    let marks = secrets(text)
        .into_iter()
        .filter(|found| found.word.text == HIDDEN);
    let values = marks.filter_map(|found| Some((found.word.at?.line, value(&found)?)));
    let values: BTreeMap<_, _> = values.collect();
    rewrite(text, |line, _| values.get(&line).cloned())
}

/// Replaces the last word of each line for which `value` has another one, and what follows it.
fn rewrite(text: &str, value: impl Fn(u32, &str) -> Option<String>) -> String {
    let mut out = String::with_capacity(text.len());
    for (number, line) in (1..).zip(without_mark(text).split_inclusive('\n')) {
        match value(number, line).and_then(|value| Some((value, split(line).ok()?.pop()?))) {
            Some((value, (_, column))) => {
                out.extend((1..column).zip(line.chars()).map(|(_, letter)| letter));
                out.push_str(&quote(&value));
                out.push('\n');
            }
            None => out.push_str(line),
        }
    }
    out
}

fn secrets(text: &str) -> Vec<Found> {
    secrets_of(&read(text).0)
}

fn secrets_of(candidate: &Candidate) -> Vec<Found> {
    let mut found = Vec::new();
    collect(&candidate.config, &Path::default, &mut found);
    found
}

/// `path` is a function because few blocks have a secret.
fn collect(block: &Block, path: &dyn Fn() -> Path, found: &mut Vec<Found>) {
    for item in block.branch.items {
        match *item {
            Item::Leaf(leaf) if leaf.kind.is_secret() => {
                found.extend(block.words(leaf).map(|word| Found {
                    path: path(),
                    place: format!("{} {}", path(), leaf.name),
                    leaf,
                    word: word.clone(),
                }));
            }
            Item::Leaf(_) => {}
            Item::Branch(branch) => {
                for inner in block.blocks(branch) {
                    collect(inner, &|| path().below(inner), found);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::walk;

    const TEXT: &str = "# ours\nconfig authority security s key 1 secret  \"one#1\" # of May\n\
        config authority security s key 1 secret one#1\nconfig authority tenant secret\n";

    #[test]
    fn every_secret_leaf_is_looked_for() {
        for place in walk() {
            if let Item::Leaf(leaf) = place.item {
                assert_eq!(
                    leaf.kind.is_secret(),
                    SECRET_WORDS.contains(&leaf.name),
                    "{}",
                    place.path
                );
            }
        }
    }

    #[test]
    fn a_secret_is_hidden_as_often_as_it_was_typed_and_the_rest_stays() {
        let hidden = "# ours\nconfig authority security s key 1 secret  (hidden)\n\
            config authority security s key 1 secret (hidden)\nconfig authority tenant secret\n";
        assert_eq!(hide(TEXT), hidden);
    }

    #[test]
    fn a_comment_gives_away_no_former_secret_and_confirms_no_guess() {
        let kept = "config authority name \"a # secret b\" # is it one#1?\n# no secret\n";
        let former = "# # was: key 2 secret \"öld one\" (May)\n#auth-password\tx\n";
        let hidden = "# # was: key 2 secret (hidden)\n#auth-password\t(hidden)\n";
        assert_eq!(
            hide(&[TEXT, kept, former].concat()),
            hide(TEXT) + kept + hidden
        );
    }

    #[test]
    fn a_mark_gets_the_secret_of_its_own_place_and_no_other() {
        let text = "config authority security s key 1 secret (hidden)\nconfig authority security s key 2 secret (hidden)\n";
        assert_eq!(restore(text, TEXT), text.replacen(HIDDEN, "one#1", 1));
        assert!(Kind::Password.check(HIDDEN).is_err());
    }

    #[test]
    fn an_import_placeholder_is_named_although_the_value_is_hidden() {
        let problems =
            crate::check("config authority security s key 1 secret \"SUPPLY: canary\"\n")
                .unwrap_err();
        let text = format!("{problems:?}");
        assert!(
            text.contains("placeholder") && !text.contains("canary"),
            "{text}"
        );
    }

    #[test]
    fn no_problem_repeats_a_secret() {
        let text = "config authority security s key 1 secret canary?\nconfig authority security s key 1 secret canary2\n\
            config authority security s key 2 secret my canary\n";
        let problems = crate::check(text).unwrap_err();
        assert_eq!(problems.len(), 3, "{problems:?}");
        assert!(!format!("{problems:?}").contains("canary"), "{problems:?}");
    }
}
