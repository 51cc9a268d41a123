//! Three-way merge of two candidates with a common base.
//!
//! They conflict if both set a leaf to different values, one changes a block that the other deletes, or both
//! reorder a list differently. The result is not validated.

use std::collections::{BTreeMap, BTreeSet};

use super::{Edit, MoveTarget, Path, diff};
use crate::candidate::Candidate;
use crate::schema::Leaf;

/// The side that wins a conflict.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Side {
    /// The candidate that is to be committed.
    Ours,
    /// What has been committed meanwhile.
    Theirs,
}

/// The result of a merge.
#[derive(Clone, Debug)]
pub struct Merged {
    /// Theirs, with our changes.
    pub candidate: Candidate,
    /// Where one of them had to give way.
    pub conflicts: Vec<Conflict>,
}

/// One place that both have changed, and what each of the three has there, as far as it may be shown.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Conflict {
    /// The leaf or the block.
    pub path: String,
    /// Before either changed it.
    pub base: String,
    /// In ours.
    pub ours: String,
    /// In theirs.
    pub theirs: String,
}

/// Where `ours` and `theirs` have changed the same of `base`.
pub fn conflicts(base: &Candidate, ours: &Candidate, theirs: &Candidate) -> Vec<Conflict> {
    let their_edits = edits(base, theirs);
    let marks = Marks::of(&their_edits);
    let crossed = edits(base, ours)
        .into_iter()
        .filter_map(|edit| marks.against(&edit));
    let places: BTreeMap<_, _> = crossed
        .map(|(path, leaf)| (place(&path, leaf), (path, leaf)))
        .collect();
    let conflict = |(name, (path, leaf))| {
        let [base, ours, theirs] = [base, ours, theirs].map(|side| found(side, base, &path, leaf));
        Conflict {
            path: name,
            base,
            ours,
            theirs,
        }
    };
    let orders = crossed_orders(base, ours, theirs).into_iter();
    let orders = orders.map(|(path, entry)| {
        let [base, ours, theirs] = [base, ours, theirs].map(|side| {
            let entries = siblings(side, &entry)
                .into_iter()
                .map(|keys| keys.join(" "));
            entries.collect::<Vec<_>>().join(", ")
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

/// The lists that both have put in another order, and not in the same: by name, with an entry of each.
fn crossed_orders(
    base: &Candidate,
    ours: &Candidate,
    theirs: &Candidate,
) -> BTreeMap<String, Path> {
    let moved = |side| {
        let moves = edits(base, side)
            .into_iter()
            .filter(|edit| matches!(edit, Edit::Move(..)));
        moves
            .map(|edit| (list_of(edit.path()), edit.path().clone()))
            .collect::<BTreeMap<_, _>>()
    };
    let (mut lists, their_lists) = (moved(ours), moved(theirs));
    lists.retain(|name, entry| {
        let [mut one, mut other] = [ours, theirs].map(|side| siblings(side, entry));
        one.retain(|keys| other.contains(keys));
        other.retain(|keys| one.contains(keys));
        their_lists.contains_key(name) && one != other
    });
    lists
}

fn list_of(entry: &Path) -> String {
    format!("{} {} (order)", above(entry), entry.branch().name)
}

/// The keys of all entries in the list of `entry`, in their order.
fn siblings(side: &Candidate, entry: &Path) -> Vec<Vec<String>> {
    side.keys(&above(entry), entry.branch())
}

fn above(path: &Path) -> Path {
    path.up_to(path.steps().len().saturating_sub(1))
}

/// Brings what `ours` has changed of `base` into `theirs`.
pub fn merge(base: &Candidate, ours: &Candidate, theirs: &Candidate, winner: Side) -> Merged {
    let their_edits = edits(base, theirs);
    let marks = Marks::of(&their_edits);
    let (mut candidate, mut restored) = (theirs.clone(), BTreeSet::new());
    let orders = crossed_orders(base, ours, theirs);
    for edit in edits(base, ours) {
        if matches!(&edit, Edit::Move(entry, _) if orders.contains_key(&list_of(entry))) {
            continue;
        }
        let crossed = marks.against(&edit);
        let is_restored = and_above(edit.path()).any(|path| restored.contains(&path.to_string()));
        if is_restored || crossed.is_some() && winner == Side::Theirs {
            continue;
        }
        // A block that they have deleted comes back whole, not with our changes alone.
        let gone = crossed.and_then(|(path, leaf)| {
            Some((ours.find(&path).ok().filter(|_| leaf.is_none())?, path))
        });
        let changes = gone.map(|(block, path)| {
            restored.insert(path.to_string());
            diff::making(block, &path)
                .into_iter()
                .map(|change| change.edit)
                .collect()
        });
        for edit in changes.unwrap_or_else(|| vec![edit]) {
            // What is to go may have gone already.
            let _done_or_needless = candidate.apply(&edit);
        }
    }
    for entry in orders.values().filter(|_| winner == Side::Ours) {
        for keys in siblings(ours, entry) {
            let _done_or_gone =
                candidate.apply(&Edit::Move(entry.with_keys(keys), MoveTarget::Last));
        }
    }
    Merged {
        candidate,
        conflicts: conflicts(base, ours, theirs),
    }
}

fn edits(base: &Candidate, side: &Candidate) -> Vec<Edit> {
    diff(base, side)
        .into_iter()
        .map(|change| change.edit)
        .collect()
}

/// What the other side has done, for looking it up.
#[derive(Default)]
struct Marks<'a> {
    /// Leaves of one value, with the one that they have now.
    values: BTreeMap<String, Option<&'a str>>,
    deleted: BTreeSet<String>,
    /// Blocks in which something was put, however deep.
    built_in: BTreeSet<String>,
}

impl<'a> Marks<'a> {
    fn of(edits: &'a [Edit]) -> Self {
        let mut marks = Self::default();
        for edit in edits {
            marks.values.extend(single_value(edit));
            if let Edit::Delete(path) = edit {
                marks.deleted.insert(path.to_string());
            } else if builds(edit) {
                marks
                    .built_in
                    .extend(and_above(edit.path()).map(|path| path.to_string()));
            }
        }
        marks
    }

    /// Where `edit` and what is marked cannot both hold.
    fn against(&self, edit: &Edit) -> Option<(Path, Option<&'static Leaf>)> {
        let path = edit.path();
        if let Some((leaf, value)) = single_value(edit)
            && self
                .values
                .get(&leaf)
                .is_some_and(|theirs| *theirs != value)
        {
            return Some((path.clone(), edit.leaf()));
        }
        if matches!(edit, Edit::Delete(_)) && self.built_in.contains(&path.to_string()) {
            return Some((path.clone(), None));
        }
        let gone = and_above(path).find(|path| self.deleted.contains(&path.to_string()));
        gone.filter(|_| builds(edit)).map(|path| (path, None))
    }
}

fn single_value(edit: &Edit) -> Option<(String, Option<&str>)> {
    let leaf = edit.leaf().filter(|leaf| !leaf.is_list())?;
    let value = if let Edit::Set(_, _, value) = edit {
        Some(value.as_str())
    } else {
        None
    };
    Some((place(edit.path(), Some(leaf)), value))
}

const fn builds(edit: &Edit) -> bool {
    matches!(edit, Edit::Create(_) | Edit::Set(..))
}

fn and_above(path: &Path) -> impl Iterator<Item = Path> {
    (1..=path.steps().len()).map(|depth| path.up_to(depth))
}

fn place(path: &Path, leaf: Option<&Leaf>) -> String {
    leaf.map_or_else(|| path.to_string(), |leaf| format!("{path} {}", leaf.name))
}

/// What `side` has at a place, in a word.
fn found(side: &Candidate, base: &Candidate, path: &Path, leaf: Option<&'static Leaf>) -> String {
    let word = match (leaf, side.find(path)) {
        (Some(leaf), _) => {
            return side
                .values(path, leaf)
                .pop()
                .unwrap_or_else(|| "(not set)".to_owned());
        }
        (None, Err(_)) => "(deleted)",
        (None, found) if found == base.find(path) => "(there)",
        (None, Ok(_)) => "(changed)",
    };
    word.to_owned()
}
