//! Three-way merge of two candidates with a common base.
//!
//! Each leaf, new entry and numbered rule comes whole from one side, and it is a conflict if both sides changed it
//! differently. Changes at different places can also combine into access that neither side allows. So the policy changes
//! of both sides conflict as a whole, unless [`effect`] shows that they are independent. The result is not validated.

mod comments;
mod effect;
mod numbered;

use std::collections::{HashMap, HashSet};

use super::{Edit, Path, diff};
use crate::candidate::{Block, Candidate, LocatedText};
use crate::schema::authority::AUTHORITY;
use crate::schema::{Branch, Item, Leaf};
use crate::secrets::{SECRET_MASK, mask_if_secret};
use effect::Effect;
use numbered::is_numbered;

/// The side of a three-way merge that wins a conflict.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MergeSide {
    /// The candidate that is to be committed.
    Ours,
    /// The configuration that has been committed since the base.
    Theirs,
}

impl MergeSide {
    const fn other(self) -> Self {
        match self {
            Self::Ours => Self::Theirs,
            Self::Theirs => Self::Ours,
        }
    }
}

/// The result of a merge.
#[derive(Clone, Debug)]
pub struct Merged {
    /// The changes of both sides, with the winner's version in each conflict.
    pub candidate: Candidate,
    /// The conflicts, ordered by path.
    pub conflicts: Vec<Conflict>,
}

impl Merged {
    /// Completes a merge of configurations with hidden secrets, in which a secret that the other side has replaced looks
    /// unchanged. `is_committed` tells whether the commits since `base` have an edit that is displayed as the given line.
    pub fn add_secret_conflicts(
        &mut self,
        base: &Candidate,
        ours: &Candidate,
        winner: MergeSide,
        is_committed: impl Fn(&str) -> bool,
    ) {
        for change in diff(base, ours) {
            let Edit::Set(path, leaf, _) = &change.edit else {
                continue;
            };
            let is_hidden = (leaf.kind.is_secret() || leaf.kind.is_url())
                && base
                    .values(path, leaf)
                    .iter()
                    .any(|it| it.contains(SECRET_MASK));
            if !is_hidden || !is_committed(&change.edit.to_string()) {
                continue;
            }
            let [base, ours, theirs] =
                [SECRET_MASK, "(a new secret)", "(a new secret)"].map(str::to_owned);
            self.conflicts.push(Conflict {
                path: format!("{path} {}", leaf.name),
                base,
                ours,
                theirs,
            });
            if winner == MergeSide::Theirs && self.candidate.has_block_at(path) {
                let _infallible =
                    self.candidate
                        .apply(&Edit::Set(path.clone(), leaf, SECRET_MASK.to_owned()));
            }
        }
    }
}

/// A leaf, block or list order in which the merge takes the winner's version, with its content in all three versions.
/// Secrets are hidden.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Conflict {
    /// The path of the conflicting leaf, block or list.
    pub path: String,
    /// The conflicting item's content in the common base.
    pub base: String,
    /// The conflicting item's content in the candidate to be committed.
    pub ours: String,
    /// The conflicting item's content in the configuration committed since the base.
    pub theirs: String,
}

/// Combines the changes from `base` to `ours` and to `theirs`. `winner` decides conflicts. With either winner, the
/// result admits no flow that neither side admits.
pub fn merge(base: &Candidate, ours: &Candidate, theirs: &Candidate, winner: MergeSide) -> Merged {
    let roots = Versions { base, ours, theirs }.map(|it| Some(&it.config));
    let run = |is_policy_contested| {
        let mut merger = Merger {
            winner,
            is_policy_contested,
            base_authority: base.config.block(&AUTHORITY),
            effects: Vec::new(),
            has_policy_conflict: false,
            conflicts: Vec::new(),
        };
        let config = merger.merge_content(&theirs.config, roots, &Path::default());
        (config, merger)
    };
    let (mut config, mut merger) = run(false);
    if merger.has_policy_conflict || !effect::are_independent(&merger.effects) {
        (config, merger) = run(true);
    }
    comments::merge_comments(&mut config, roots);
    let mut conflicts = merger.conflicts;
    conflicts.sort_by(|one, other| one.path.cmp(&other.path));
    Merged {
        candidate: Candidate {
            config,
            removed_settings: Vec::new(),
        },
        conflicts,
    }
}

/// One item in the base and in both sides.
#[derive(Clone, Copy)]
struct Versions<T> {
    base: T,
    ours: T,
    theirs: T,
}

type BlockVersions<'a> = Versions<Option<&'a Block>>;

impl<T> Versions<T> {
    fn map<U>(self, mut convert: impl FnMut(T) -> U) -> Versions<U> {
        Versions {
            base: convert(self.base),
            ours: convert(self.ours),
            theirs: convert(self.theirs),
        }
    }

    const fn each_ref(&self) -> Versions<&T> {
        Versions {
            base: &self.base,
            ours: &self.ours,
            theirs: &self.theirs,
        }
    }

    const fn of(&self, side: MergeSide) -> &T {
        match side {
            MergeSide::Ours => &self.ours,
            MergeSide::Theirs => &self.theirs,
        }
    }
}

impl<T: PartialEq> Versions<T> {
    /// The side that has the change, if the other one is as in the base.
    fn only_changed_side(&self) -> Option<MergeSide> {
        if self.ours == self.base {
            Some(MergeSide::Theirs)
        } else {
            (self.theirs == self.base).then_some(MergeSide::Ours)
        }
    }
}

/// One pass over the three trees.
struct Merger<'a> {
    winner: MergeSide,
    /// Whether every change of the policy is a conflict, so that the winner's policy stays whole.
    is_policy_contested: bool,
    base_authority: Option<&'a Block>,
    /// The policy changes that only one side has.
    effects: Vec<(MergeSide, Effect<'a>)>,
    has_policy_conflict: bool,
    conflicts: Vec<Conflict>,
}

impl<'a> Merger<'a> {
    /// Selects the side to take at a place where the sides differ. `author` is `None` if both have changed it.
    fn decide(
        &mut self,
        author: Option<MergeSide>,
        effect: Effect<'a>,
        describe: impl FnOnce() -> (String, Versions<String>),
    ) -> MergeSide {
        let is_contested = self.is_policy_contested && effect.may_admit();
        if let Some(side) = author.filter(|_| !is_contested) {
            self.effects
                .extend(effect.may_admit().then_some((side, effect)));
            return side;
        }
        self.has_policy_conflict |= effect.may_admit();
        let (path, Versions { base, ours, theirs }) = describe();
        self.conflicts.push(Conflict {
            path,
            base,
            ours,
            theirs,
        });
        self.winner
    }

    /// Merges a container or a list entry. Returns `None` if the result lacks it.
    fn merge_block(&mut self, blocks: BlockVersions<'a>, parent: &Path) -> Option<Block> {
        let Versions { base, ours, theirs } = blocks;
        if ours == theirs {
            return theirs.cloned();
        }
        let any = ours.or(theirs)?;
        let (path, exists) = (parent.child(any), blocks.map(|it| it.is_some()));
        // Entries that both sides have created have only their name in common.
        let is_shared = exists.ours && exists.theirs && (exists.base || any.branch.keys.is_empty());
        if is_shared || effect::only_groups(any.branch) {
            let merged = self.merge_content(any, blocks, &path);
            let stays = exists.only_changed_side().is_none_or(|it| *exists.of(it));
            return (stays || !merged.is_empty()).then_some(merged);
        }
        let author = blocks.only_changed_side();
        let is_new = base.is_none() && author.is_some();
        let effect = Effect::of_block(any, &path, is_new, self.base_authority);
        let describe = |block: Option<&Block>| match (base, block) {
            (None, None) => "(not there)".to_owned(),
            (None, Some(new)) => format!("(new) {}", numbered::summary(new)),
            (Some(_), None) => "(deleted)".to_owned(),
            (Some(_), Some(_)) if block == base => "(there)".to_owned(),
            (Some(_), Some(_)) => "(changed)".to_owned(),
        };
        let side = self.decide(author, effect, || (path.to_string(), blocks.map(describe)));
        blocks.of(side).cloned()
    }

    /// Merges the leaves and lists of a block, of which `any` is one version.
    fn merge_content(&mut self, any: &Block, blocks: BlockVersions<'a>, path: &Path) -> Block {
        let mut merged = any.without_content();
        for item in any.branch.items {
            match *item {
                Item::Leaf(leaf) => {
                    for value in self.merge_leaf(leaf, blocks, path) {
                        merged.add_value(leaf, value.clone());
                    }
                }
                Item::Branch(branch) => {
                    let entries = if is_numbered(branch) {
                        self.merge_numbered_list(blocks.map(|it| entries_of(it, branch)), path)
                    } else {
                        self.merge_list(branch, blocks, path)
                    };
                    for entry in entries {
                        merged.insert_child(entry);
                    }
                }
            }
        }
        merged
    }

    fn merge_leaf(
        &mut self,
        leaf: &'static Leaf,
        blocks: BlockVersions<'a>,
        path: &Path,
    ) -> Vec<&'a LocatedText> {
        let values: Versions<Vec<_>> =
            blocks.map(|it| it.into_iter().flat_map(|it| it.leaf_values(leaf)).collect());
        if values.ours == values.theirs {
            return values.theirs;
        }
        let describe = |values: &Vec<&LocatedText>| {
            let shown = values.iter().map(|it| mask_if_secret(leaf, &it.text));
            let shown: Vec<_> = shown.collect();
            abbreviated_list(shown.iter().map(|it| &**it).collect(), "(not set)")
        };
        let conflict = || {
            (
                format!("{path} {}", leaf.name),
                values.each_ref().map(describe),
            )
        };
        let side = self.decide(
            values.only_changed_side(),
            Effect::of_leaf(leaf, path),
            conflict,
        );
        values.of(side).clone()
    }

    fn merge_list(
        &mut self,
        branch: &'static Branch,
        parents: BlockVersions<'a>,
        path: &Path,
    ) -> Vec<Block> {
        let keys: Versions<Vec<Keys<'a>>> = parents.map(|parent| {
            let entries = entries_of(parent, branch).into_iter();
            entries.map(|it| it.key_values.as_slice()).collect()
        });
        let lead = self.side_that_orders(branch, &keys, path);
        let order = interleave(keys.of(lead), keys.of(lead.other())).into_iter();
        order
            .filter_map(|keys| self.merge_block(parents.map(|it| it?.entry(branch, keys)), path))
            .collect()
    }

    /// The side whose order the merged list takes.
    fn side_that_orders(
        &mut self,
        branch: &'static Branch,
        keys: &Versions<Vec<Keys<'_>>>,
        path: &Path,
    ) -> MergeSide {
        let Versions { base, ours, theirs } = keys;
        if !orders_differ(ours, theirs) {
            return MergeSide::Theirs;
        }
        let author = match (orders_differ(base, ours), orders_differ(base, theirs)) {
            (true, false) => Some(MergeSide::Ours),
            (false, true) => Some(MergeSide::Theirs),
            (true, true) | (false, false) => None,
        };
        let describe = |list: &Vec<Keys<'_>>| {
            let words = |keys: &Keys<'_>| {
                keys.iter()
                    .map(|it| &*it.text)
                    .collect::<Vec<_>>()
                    .join(" ")
            };
            let entries: Vec<_> = list.iter().map(words).collect();
            abbreviated_list(entries.iter().map(String::as_str).collect(), "(empty)")
        };
        let conflict = || {
            (
                format!("{path} {} (order)", branch.name),
                keys.each_ref().map(describe),
            )
        };
        self.decide(author, Effect::of_order(branch, path), conflict)
    }
}

type Keys<'a> = &'a [LocatedText];

fn entries_of<'a>(parent: Option<&'a Block>, branch: &'static Branch) -> Vec<&'a Block> {
    let entries = parent.into_iter().flat_map(|it| it.blocks(branch));
    entries.collect()
}

/// Whether the entries that both lists have are in a different order.
fn orders_differ(one: &[Keys<'_>], other: &[Keys<'_>]) -> bool {
    if one == other {
        return false;
    }
    let positions: HashMap<_, _> = other.iter().copied().zip(0_usize..).collect();
    !one.iter().filter_map(|it| positions.get(it)).is_sorted()
}

/// The entries of `lead` in their order, and each further entry of `other` before the shared one that follows it there.
fn interleave<'a>(lead: &[Keys<'a>], other: &[Keys<'a>]) -> Vec<Keys<'a>> {
    let known: HashSet<_> = lead.iter().copied().collect();
    let (mut before, mut waiting) = (HashMap::new(), Vec::new());
    for &keys in other {
        if known.contains(keys) {
            before.insert(keys, core::mem::take(&mut waiting));
        } else {
            waiting.push(keys);
        }
    }
    let mut order = Vec::new();
    for &keys in lead {
        order.extend(before.remove(keys).unwrap_or_default());
        order.push(keys);
    }
    order.extend(waiting);
    order
}

/// Joins `items` for a row of the conflict table, in which a set of thousands of addresses does not fit.
fn abbreviated_list(mut items: Vec<&str>, if_empty: &str) -> String {
    const MAX_ITEMS: usize = 12;
    let more = items.len().saturating_sub(MAX_ITEMS);
    items.truncate(MAX_ITEMS);
    match (items.join(", "), more) {
        (_, _) if items.is_empty() => if_empty.to_owned(),
        (shown, 0) => shown,
        (shown, more) => format!("{shown} and {more} more"),
    }
}
