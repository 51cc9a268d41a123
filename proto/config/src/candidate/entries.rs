//! List entries indexed by key: a configuration may hold a hundred thousand tenants, and each of its lines
//! names one.

use std::collections::HashMap;

use crate::candidate::{Block, Word};
use crate::schema::Branch;

/// The blocks of one branch, in the order of typing; a container has at most one.
#[derive(Clone, Debug)]
pub(super) struct Entries {
    branch: &'static Branch,
    blocks: Vec<Block>,
    /// Where the block with these keys stands.
    places: HashMap<Vec<Word>, usize>,
}

impl PartialEq for Entries {
    fn eq(&self, other: &Self) -> bool {
        self.is_of(other.branch) && self.blocks == other.blocks
    }
}

impl Eq for Entries {}

impl Entries {
    pub(super) fn new(branch: &'static Branch) -> Self {
        Self {
            branch,
            blocks: Vec::new(),
            places: HashMap::new(),
        }
    }

    pub(super) const fn branch(&self) -> &'static Branch {
        self.branch
    }

    pub(super) fn is_of(&self, branch: &'static Branch) -> bool {
        core::ptr::eq(self.branch, branch)
    }

    pub(super) fn iter(&self) -> core::slice::Iter<'_, Block> {
        self.blocks.iter()
    }

    pub(super) fn iter_mut(&mut self) -> core::slice::IterMut<'_, Block> {
        self.blocks.iter_mut()
    }

    pub(super) fn get(&self, keys: &[Word]) -> Option<&Block> {
        self.blocks.get(*self.places.get(keys)?)
    }

    /// Takes the block with these keys out. No key is hashed anew: a merge may do this for each of them.
    pub(super) fn take(&mut self, keys: &[Word]) -> Option<Block> {
        let place = self.places.remove(keys)?;
        self.places
            .values_mut()
            .filter(|it| **it > place)
            .for_each(|it| *it -= 1);
        Some(self.blocks.remove(place))
    }

    /// Moves the block with these keys to what `place` makes of where the one with the keys `beside` is among the others.
    pub(super) fn shift(
        &mut self,
        keys: &[Word],
        beside: &[Word],
        place: impl FnOnce(Option<usize>) -> usize,
    ) {
        if let Some(block) = (keys != beside).then(|| self.take(keys)).flatten() {
            let place = place(self.places.get(beside).copied()).min(self.blocks.len());
            self.places
                .values_mut()
                .filter(|it| **it >= place)
                .for_each(|it| *it += 1);
            self.places.insert(block.keys.clone(), place);
            self.blocks.insert(place, block);
        }
    }

    /// The block with these keys: the one that is there, or one that `make` makes.
    #[expect(
        clippy::indexing_slicing,
        reason = "places are indices of blocks, and move with them"
    )]
    pub(super) fn enter(
        &mut self,
        keys: &[Word],
        make: impl FnOnce(&'static Branch, &[Word]) -> Block,
    ) -> &mut Block {
        if let Some(place) = self.places.get(keys) {
            return &mut self.blocks[*place];
        }
        self.places.insert(keys.to_vec(), self.blocks.len());
        self.blocks.push_mut(make(self.branch, keys))
    }
}
