//! Resolves paths that omit blocks, such as `dns` for `authority router pair dns`.
//!
//! Blocks may be omitted only if both the schema and the candidate leave one choice. No list entry is created for them.

use super::{Path, PathEnd, PathError, PathStep, ResolvedPath};
use crate::candidate::Candidate;
use crate::schema::node::MIRROR;
use crate::schema::{Branch, Item};

/// The number of choices that the error for an ambiguous path lists.
const MAX_LISTED_CHOICES: usize = 6;

impl Candidate {
    /// Resolves `words[first..]` relative to `from`, and supplies omitted blocks. All indices refer to `words`.
    pub fn resolve_short_path(
        &self,
        from: &Path,
        words: &[String],
        first: usize,
    ) -> Result<ResolvedPath, PathError> {
        let mut found = from.resolve_words_from(words, first)?;
        while matches!(found.final_item, PathEnd::Block)
            && let Some(parent) =
                self.supply_omitted_blocks(&found.path, words, found.tokens_used)?
        {
            found = parent.resolve_words_from(words, found.tokens_used)?;
        }
        Ok(found)
    }

    /// The block below `from` that has the list or container `words[index]`; `None` if the schema has no such block.
    pub(super) fn supply_omitted_blocks(
        &self,
        from: &Path,
        words: &[String],
        index: usize,
    ) -> Result<Option<Path>, PathError> {
        let Some(word) = words.get(index) else {
            return Ok(None);
        };
        let error = |reason| PathError {
            token_index: index,
            reason,
        };
        let ambiguity = |mut choices: Vec<String>| {
            choices.truncate(MAX_LISTED_CHOICES);
            error(format!(
                "{word} can be in several blocks; put one before it, such as: {}",
                choices.join(", ")
            ))
        };
        let route = match schema_routes(from.branch(), word).as_slice() {
            [] => return Ok(None),
            [only] => only.clone(),
            several => {
                let parents = several.iter().filter_map(|it| it.last());
                return Err(ambiguity(parents.map(|it| it.name.to_owned()).collect()));
            }
        };
        let mut parents = vec![from.clone()];
        for branch in route {
            parents = parents
                .iter()
                .flat_map(|it| self.blocks_of(it, branch))
                .collect();
            if parents.is_empty() {
                return Err(error(format!(
                    "{word} belongs in a {} block, and there is none; name a new one before it",
                    branch.name
                )));
            }
        }
        let has_entry = |parent: &Path| {
            let (depth, named) = (
                parent.steps().len() + 1,
                parent.resolve_words_from(words, index),
            );
            named.is_ok_and(|it| self.has_block_at(&it.path.prefix(depth).without_key_suffixes()))
        };
        if parents.iter().any(has_entry) {
            parents.retain(has_entry);
        }
        if parents.len() > 1 {
            return Err(ambiguity(distinguishing_words(&parents)));
        }
        Ok(parents.pop())
    }

    /// The container `branch` of `parent`, or the entries of that list. A node that mirrors another does not count.
    fn blocks_of(&self, parent: &Path, branch: &'static Branch) -> Vec<Path> {
        if branch.keys.is_empty() {
            let step = PathStep {
                branch,
                keys: Vec::new(),
                key_suffix: None,
            };
            return vec![parent.clone().with_step(step)];
        }
        let entries = self
            .find(parent)
            .into_iter()
            .flat_map(|it| it.blocks(branch));
        let can_mirror = branch.item(MIRROR.name).is_some();
        entries
            .filter(|it| !(can_mirror && it.has(&MIRROR)))
            .map(|it| parent.child(it))
            .collect()
    }
}

impl Path {
    /// The lists and containers further below this block that a path can name directly.
    pub fn short_path_keywords(&self) -> Vec<&'static Branch> {
        let (here, mut all) = (self.branch(), Vec::new());
        let mut pending: Vec<_> = child_branches(here).collect();
        while let Some(branch) = pending.pop() {
            all.push(branch);
            pending.extend(child_branches(branch));
        }
        let is_the_one = |branch: &&Branch| {
            let routes = schema_routes(here, branch.name);
            let [route] = routes.as_slice() else {
                return false;
            };
            route
                .last()
                .is_some_and(|parent| child_branches(parent).any(|it| core::ptr::eq(it, *branch)))
        };
        all.retain(|it| here.item(it.name).is_none() && is_the_one(it));
        all.sort_by_key(|it| it.name);
        all.dedup_by_key(|it| it.name);
        all
    }
}

fn child_branches(branch: &'static Branch) -> impl Iterator<Item = &'static Branch> {
    branch.items.iter().filter_map(|it| match it {
        Item::Branch(child) => Some(*child),
        Item::Leaf(_) => None,
    })
}

/// Each sequence of branches from `from` down to a branch that has the child `word`. The search stops at such a branch.
fn schema_routes(from: &'static Branch, word: &str) -> Vec<Vec<&'static Branch>> {
    if matches!(from.item(word), Some(Item::Branch(_))) {
        return vec![Vec::new()];
    }
    let through = |child| {
        schema_routes(child, word)
            .into_iter()
            .map(move |rest| [vec![child], rest].concat())
    };
    child_branches(from).flat_map(through).collect()
}

/// Describes each of `paths` by the first step in which they differ.
fn distinguishing_words(paths: &[Path]) -> Vec<String> {
    let at_depth = |depth: usize| {
        let steps = paths.iter().filter_map(|it| it.steps().get(depth));
        let mut words: Vec<_> = steps
            .map(|it| format!("{} {}", it.branch.name, it.keys.join(" ")))
            .collect();
        words.dedup();
        words
    };
    let depth = paths.first().map_or(0, |it| it.steps().len());
    (0..depth)
        .map(at_depth)
        .find(|it| it.len() > 1)
        .unwrap_or_default()
}
