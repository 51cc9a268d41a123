//! Gives the blocks of a merged configuration the comments of both sides. Comments never conflict.

use std::collections::{BTreeSet, HashSet};

use super::numbered::{counterparts, has_same_settings, is_numbered};
use super::{BlockVersions, Versions, entries_of};
use crate::candidate::{Block, Comment, Comments};
use crate::schema::{Branch, Item};

pub(super) fn merge_comments(merged: &mut Block, blocks: BlockVersions<'_>) {
    // A side that has deleted the block has not edited its comments.
    let none = Comments::new();
    let comments = blocks.map(|it| it.or(blocks.base).map_or(&none, |it| &it.comments));
    let anchors: BTreeSet<_> = comments.ours.keys().chain(comments.theirs.keys()).collect();
    let anchors = anchors.into_iter();
    merged.comments = anchors
        .filter_map(|anchor| {
            Some((
                anchor.clone(),
                merge_comment(comments.map(|it| it.get(anchor)))?,
            ))
        })
        .collect();
    for item in merged.branch.items {
        if let Item::Branch(branch) = *item {
            let versions = versions_of_entries(merged, branch, blocks);
            for (entry, versions) in merged.child_blocks_mut(branch).zip(versions) {
                merge_comments(entry, versions);
            }
        }
    }
}

/// The three versions of each entry that `merged` has in the list `branch`.
fn versions_of_entries<'a>(
    merged: &Block,
    branch: &'static Branch,
    parents: BlockVersions<'a>,
) -> Vec<BlockVersions<'a>> {
    let entries = entries_of(Some(merged), branch);
    if !is_numbered(branch) {
        let find = |entry: &Block| parents.map(|it| it?.entry(branch, &entry.key_values));
        return entries.into_iter().map(find).collect();
    }
    let found = parents.map(|it| counterparts(&entries, &entries_of(it, branch)));
    let rows = entries
        .iter()
        .zip(found.base)
        .zip(found.ours)
        .zip(found.theirs);
    rows.map(|(((entry, base), ours), theirs)| {
        // Two new rules with the same number are not one rule.
        let is_same = |it: &&Block| base.is_some() || has_same_settings(it, entry);
        Versions { base, ours, theirs }.map(|it| it.filter(is_same))
    })
    .collect()
}

fn merge_comment(comments: Versions<Option<&Comment>>) -> Option<Comment> {
    if let Some(side) = comments.only_changed_side() {
        return comments.of(side).cloned();
    }
    let mut both = comments.theirs.cloned().unwrap_or_default();
    if let Some(ours) = comments.ours {
        let known: HashSet<_> = comments.theirs.iter().flat_map(|it| &it.above).collect();
        let added = ours.above.iter().filter(|it| !known.contains(it));
        both.above.extend(added.cloned());
        if both.inline != ours.inline {
            both.append_inline(&ours.inline);
        }
    }
    Some(both)
}
