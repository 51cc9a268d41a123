//! Three-way merge of two candidates with a common base.
//!
//! They conflict if both set a leaf to different values, one changes a block that the other deletes, or both
//! reorder a list differently. The result is not validated.

use std::collections::{BTreeMap, BTreeSet};

use super::{Change, Edit, MoveTarget, Path, diff};
use crate::candidate::Candidate;
use crate::schema::Leaf;

/// The side of a three-way merge that wins a conflict.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MergeSide {
    /// The candidate that is to be committed.
    Ours,
    /// The configuration that has been committed since the base.
    Theirs,
}

/// The result of a merge.
#[derive(Clone, Debug)]
pub struct Merged {
    /// The committed configuration (theirs) with the candidate's changes (ours) applied.
    pub candidate: Candidate,
    /// The conflicts, in each of which one side's change was discarded.
    pub conflicts: Vec<Conflict>,
}

/// A leaf, block or list order that both sides of a merge changed, with its content in all three versions. Secrets are
/// hidden.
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

/// The conflicts between the changes that `ours` and `theirs` have made to `base`.
pub fn conflicts(base: &Candidate, ours: &Candidate, theirs: &Candidate) -> Vec<Conflict> {
    let their_edits = edits_since_base(base, theirs);
    let index = EditIndex::from_edits(&their_edits);
    let conflicting = edits_since_base(base, ours)
        .into_iter()
        .filter_map(|edit| index.conflict_with(&edit));
    let places: BTreeMap<_, _> = conflicting
        .map(|(path, leaf)| (display_path(&path, leaf), (path, leaf)))
        .collect();
    let conflict = |(name, (path, leaf))| {
        let [base, ours, theirs] =
            [base, ours, theirs].map(|side| describe_side_of_conflict(side, base, &path, leaf));
        Conflict {
            path: name,
            base,
            ours,
            theirs,
        }
    };
    let orders = list_order_conflicts(base, ours, theirs).into_iter();
    let orders = orders.map(|(path, entry)| {
        let [base, ours, theirs] = [base, ours, theirs].map(|side| {
            let entries = keys_of_containing_list(side, &entry);
            let entries: Vec<_> = entries.iter().map(|keys| keys.join(" ")).collect();
            entries.join(", ")
        });
        Conflict {
            path,
            base,
            ours,
            theirs,
        }
    });
    places.into_iter().map(conflict).chain(orders).collect()
}

/// The lists that both sides have reordered differently, by name, each with the path of one of its entries.
fn list_order_conflicts(
    base: &Candidate,
    ours: &Candidate,
    theirs: &Candidate,
) -> BTreeMap<String, Path> {
    let moved = |side| {
        let moves = edits_since_base(base, side)
            .into_iter()
            .filter(|edit| matches!(edit, Edit::Move(..)));
        moves
            .map(|edit| (list_order_conflict_path(edit.path()), edit.path().clone()))
            .collect::<BTreeMap<_, _>>()
    };
    let (mut lists, their_lists) = (moved(ours), moved(theirs));
    lists.retain(|name, entry| {
        let [mut one, mut other] = [ours, theirs].map(|side| keys_of_containing_list(side, entry));
        one.retain(|keys| other.contains(keys));
        other.retain(|keys| one.contains(keys));
        their_lists.contains_key(name) && one != other
    });
    lists
}

fn list_order_conflict_path(entry: &Path) -> String {
    format!("{} {} (order)", parent_path(entry), entry.branch().name)
}

/// The keys of all entries in the list of `entry`, in their order.
fn keys_of_containing_list(side: &Candidate, entry: &Path) -> Vec<Vec<String>> {
    side.list_entry_keys(&parent_path(entry), entry.branch())
}

fn parent_path(path: &Path) -> Path {
    path.prefix(path.steps().len().saturating_sub(1))
}

/// Applies the changes from `base` to `ours` to a copy of `theirs`. `winner` decides conflicts.
pub fn merge(base: &Candidate, ours: &Candidate, theirs: &Candidate, winner: MergeSide) -> Merged {
    let their_edits = edits_since_base(base, theirs);
    let index = EditIndex::from_edits(&their_edits);
    let (mut candidate, mut restored) = (theirs.clone(), BTreeSet::new());
    let orders = list_order_conflicts(base, ours, theirs);
    for edit in edits_since_base(base, ours) {
        if matches!(&edit, Edit::Move(entry, _) if orders.contains_key(&list_order_conflict_path(entry)))
        {
            continue;
        }
        let conflicting = index.conflict_with(&edit);
        let is_restored =
            path_and_ancestors(edit.path()).any(|path| restored.contains(&path.to_string()));
        if is_restored || conflicting.is_some() && winner == MergeSide::Theirs {
            continue;
        }
        // A block that `theirs` has deleted is restored whole, not just with the changes of `ours`.
        let gone = conflicting.and_then(|(path, leaf)| {
            Some((ours.find(&path).ok().filter(|_| leaf.is_none())?, path))
        });
        let changes = gone.map(|(block, path)| {
            restored.insert(path.to_string());
            changes_to_edits(diff::changes_to_create(block, &path))
        });
        for edit in changes.unwrap_or_else(|| vec![edit]) {
            // The target of a removal may be gone already.
            let _done_or_needless = candidate.apply(&edit);
        }
    }
    for entry in orders.values().filter(|_| winner == MergeSide::Ours) {
        for keys in keys_of_containing_list(ours, entry) {
            let _done_or_gone =
                candidate.apply(&Edit::Move(entry.sibling_with_keys(keys), MoveTarget::Last));
        }
    }
    Merged {
        candidate,
        conflicts: conflicts(base, ours, theirs),
    }
}

fn edits_since_base(base: &Candidate, side: &Candidate) -> Vec<Edit> {
    changes_to_edits(diff(base, side))
}

fn changes_to_edits(changes: Vec<Change>) -> Vec<Edit> {
    changes.into_iter().map(|change| change.edit).collect()
}

/// An index of one side's edits, for finding conflicts with the other side's.
#[derive(Default)]
struct EditIndex<'a> {
    /// The changed single-valued leaves by path, each with its new value.
    values: BTreeMap<String, Option<&'a str>>,
    deleted: BTreeSet<String>,
    /// The blocks in which something was created or set, at any depth.
    added_to: BTreeSet<String>,
}

impl<'a> EditIndex<'a> {
    fn from_edits(edits: &'a [Edit]) -> Self {
        let mut index = Self::default();
        for edit in edits {
            index.values.extend(single_leaf_path_and_value(edit));
            if let Edit::Delete(path) = edit {
                index.deleted.insert(path.to_string());
            } else if is_create_or_set(edit) {
                index
                    .added_to
                    .extend(path_and_ancestors(edit.path()).map(|path| path.to_string()));
            }
        }
        index
    }

    /// The block or leaf at which `edit` conflicts with the indexed edits, if any.
    fn conflict_with(&self, edit: &Edit) -> Option<(Path, Option<&'static Leaf>)> {
        let path = edit.path();
        if let Some((leaf, value)) = single_leaf_path_and_value(edit)
            && self.values.get(&leaf).is_some_and(|it| *it != value)
        {
            return Some((path.clone(), edit.leaf()));
        }
        if matches!(edit, Edit::Delete(_)) && self.added_to.contains(&path.to_string()) {
            return Some((path.clone(), None));
        }
        let gone = path_and_ancestors(path).find(|path| self.deleted.contains(&path.to_string()));
        gone.filter(|_| is_create_or_set(edit))
            .map(|path| (path, None))
    }
}

fn single_leaf_path_and_value(edit: &Edit) -> Option<(String, Option<&str>)> {
    let leaf = edit.leaf().filter(|leaf| !leaf.is_list())?;
    let value = if let Edit::Set(_, _, value) = edit {
        Some(value.as_str())
    } else {
        None
    };
    Some((display_path(edit.path(), Some(leaf)), value))
}

const fn is_create_or_set(edit: &Edit) -> bool {
    matches!(edit, Edit::Create(_) | Edit::Set(..))
}

fn path_and_ancestors(path: &Path) -> impl Iterator<Item = Path> {
    (1..=path.steps().len()).map(|depth| path.prefix(depth))
}

fn display_path(path: &Path, leaf: Option<&Leaf>) -> String {
    leaf.map_or_else(|| path.to_string(), |leaf| format!("{path} {}", leaf.name))
}

/// A short description of what `side` has at `path`: the leaf's value, or the block's state relative to `base`.
fn describe_side_of_conflict(
    side: &Candidate,
    base: &Candidate,
    path: &Path,
    leaf: Option<&'static Leaf>,
) -> String {
    let word = match (leaf, side.find(path)) {
        (Some(leaf), _) => {
            let value = side.values(path, leaf).pop();
            return value.unwrap_or_else(|| "(not set)".to_owned());
        }
        (None, Err(_)) => "(deleted)",
        (None, found) if found == base.find(path) => "(there)",
        (None, Ok(_)) => "(changed)",
    };
    word.to_owned()
}
