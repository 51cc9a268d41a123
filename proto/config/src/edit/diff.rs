//! Computes the edits between two candidates and the impact of each.

use super::{Edit, MoveTarget, Path};
use crate::candidate::{Block, Candidate, LocatedText};
use crate::schema::firewall::RULE;
use crate::schema::{Branch, ChangeImpact, Item, Leaf};

/// One difference between two candidates, with its impact.
#[derive(Clone, Debug)]
pub struct Change {
    /// The edit that makes the change.
    pub edit: Edit,
    /// The most severe impact that the schema lists for anything that the edit touches.
    pub impact: ChangeImpact,
}

/// The changes that turn `old` into `new` when applied in order; empty if both are equal.
pub fn diff(old: &Candidate, new: &Candidate) -> Vec<Change> {
    let mut changes = DiffBuilder(Vec::new());
    changes.diff_block(Some(&old.config), &new.config, &Path::default());
    changes.0
}

/// The changes that create a copy of `block` at `path`, where no block exists.
pub(super) fn changes_to_create(block: &Block, path: &Path) -> Vec<Change> {
    let mut changes = DiffBuilder(Vec::new());
    changes.diff_block(None, block, path);
    changes.0
}

struct DiffBuilder(Vec<Change>);

impl DiffBuilder {
    fn push(&mut self, edit: Edit, impact: ChangeImpact) {
        self.0.push(Change { edit, impact });
    }

    fn diff_block(&mut self, old: Option<&Block>, new: &Block, path: &Path) {
        let before = self.0.len();
        for item in new.branch.items {
            match *item {
                Item::Leaf(leaf) => self.diff_leaf(leaf, old, new, path),
                Item::Branch(branch) => self.diff_list(branch, old, new, path),
            }
        }
        if old.is_none() && self.0.len() == before {
            self.push(Edit::Create(path.clone()), most_severe_change_impact(new));
        }
    }

    fn diff_leaf(&mut self, leaf: &'static Leaf, old: Option<&Block>, new: &Block, path: &Path) {
        let old = old.into_iter().flat_map(|old| old.leaf_values(leaf));
        let old: Vec<_> = old.collect();
        let new: Vec<_> = new.leaf_values(leaf).collect();
        if old == new {
            return;
        }
        // Values can only be appended, so the old values that form a prefix of the new list are kept.
        let mut wanted = new.iter().peekable();
        let leaving: Vec<&LocatedText> = old
            .into_iter()
            .filter(|old| wanted.next_if(|new| *new == old).is_none())
            .collect();
        if leaf.is_list() {
            for word in leaving {
                let edit = Edit::Unset(path.clone(), leaf, Some(word.text.clone()));
                self.push(edit, leaf.change_impact);
            }
        } else if new.is_empty() {
            self.push(Edit::Unset(path.clone(), leaf, None), leaf.change_impact);
        }
        for word in wanted {
            let edit = Edit::Set(path.clone(), leaf, word.text.clone());
            self.push(edit, leaf.change_impact);
        }
    }

    fn diff_list(
        &mut self,
        branch: &'static Branch,
        old: Option<&Block>,
        new: &Block,
        path: &Path,
    ) {
        let former = |entry: &Block| old?.entry(branch, &entry.key_values);
        // Usually the keys and their order are unchanged, and no entry has to be looked up.
        if let Some(old) = old
            && (old.blocks(branch).map(|it| &it.key_values))
                .eq(new.blocks(branch).map(|it| &it.key_values))
        {
            let pairs = old.blocks(branch).zip(new.blocks(branch));
            for (old, new) in pairs.filter(|(old, new)| old != new) {
                self.diff_block(Some(old), new, &path.child(new));
            }
            return;
        }
        let mut staying = Vec::new();
        for entry in old.into_iter().flat_map(|old| old.blocks(branch)) {
            match new.entry(branch, &entry.key_values) {
                Some(_) => staying.push(entry),
                None => self.push(
                    Edit::Delete(path.child(entry)),
                    most_severe_change_impact(entry),
                ),
            }
        }
        for entry in new.blocks(branch).filter(|it| former(it) != Some(*it)) {
            self.diff_block(former(entry), entry, &path.child(entry));
        }
        // Firewall rules are always in numeric order.
        if core::ptr::eq(branch, &raw const RULE) {
            return;
        }
        // New entries are now at the end. Keep the longest prefix of the wanted order that is already in sequence, and
        // move the rest to the end.
        let mut wanted = new.blocks(branch).peekable();
        let added = new.blocks(branch).filter(|it| former(it).is_none());
        for entry in staying.into_iter().chain(added) {
            wanted.next_if(|wanted| wanted.key_values == entry.key_values);
        }
        for entry in wanted {
            let worst = branch.keys.iter().map(|key| key.change_impact).max();
            let edit = Edit::Move(path.child(entry), MoveTarget::Last);
            self.push(edit, worst.unwrap_or(ChangeImpact::None));
        }
    }
}

fn most_severe_change_impact(block: &Block) -> ChangeImpact {
    let set = block.branch.leaves().filter(|leaf| block.has(leaf));
    let own = set.chain(block.branch.keys.iter().copied());
    let inner = block.children().map(most_severe_change_impact);
    let worst = own.map(|leaf| leaf.change_impact).chain(inner).max();
    worst.unwrap_or(ChangeImpact::None)
}
