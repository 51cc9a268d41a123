//! List entries indexed by key: a configuration may hold a hundred thousand tenants, and each of its lines
//! names one.

use std::collections::HashMap;
use std::sync::Arc;

use super::{Block, UNINDEXED, Word};
use crate::schema::Branch;
use crate::schema::firewall::RULE;

/// The blocks of one branch, in the order of typing, or of their numbers for firewall rules; a container has at most one.
///
/// Clones share each block until one of them changes it, so copying and comparing a tree is cheap.
#[derive(Clone, Debug)]
pub(super) struct Entries {
    branch: &'static Branch,
    blocks: Vec<Arc<Block>>,
    /// Positions by key, once the list is longer than [`UNINDEXED`].
    places: Option<Arc<HashMap<Vec<Word>, usize>>>,
}

impl PartialEq for Entries {
    fn eq(&self, other: &Self) -> bool {
        self.is_of(other.branch) && self.blocks == other.blocks
    }
}

impl Eq for Entries {}

impl Entries {
    pub(super) const fn new(branch: &'static Branch) -> Self {
        Self {
            branch,
            blocks: Vec::new(),
            places: None,
        }
    }

    pub(super) const fn branch(&self) -> &'static Branch {
        self.branch
    }

    pub(super) fn is_of(&self, branch: &'static Branch) -> bool {
        core::ptr::eq(self.branch, branch)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Block> {
        self.blocks.iter().map(Arc::as_ref)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Block> {
        self.blocks.iter_mut().map(Arc::make_mut)
    }

    fn place(&self, keys: &[Word]) -> Option<usize> {
        match &self.places {
            Some(places) => places.get(keys).copied(),
            None => self.blocks.iter().position(|it| it.keys == keys),
        }
    }

    pub(super) fn get(&self, keys: &[Word]) -> Option<&Block> {
        self.blocks.get(self.place(keys)?).map(Arc::as_ref)
    }

    /// Takes the block with these keys out. No key is hashed anew: a merge may do this for each of them.
    pub(super) fn take(&mut self, keys: &[Word]) -> Option<Arc<Block>> {
        let place = self.place(keys)?;
        if let Some(places) = self.places.as_mut().map(Arc::make_mut) {
            places.remove(keys);
            places
                .values_mut()
                .filter(|it| **it > place)
                .for_each(|it| *it -= 1);
        }
        Some(self.blocks.remove(place))
    }

    /// Moves the block with these keys to what `place` makes of where the one with the keys `beside` is among the others.
    pub(super) fn shift(
        &mut self,
        keys: &[Word],
        beside: &[Word],
        place: impl FnOnce(Option<usize>) -> usize,
    ) {
        let is_movable = keys != beside && !self.is_of(&RULE);
        if let Some(block) = is_movable.then(|| self.take(keys)).flatten() {
            self.insert(place(self.place(beside)).min(self.blocks.len()), block);
        }
    }

    fn insert(&mut self, place: usize, block: Arc<Block>) -> &mut Arc<Block> {
        if let Some(places) = self.places.as_mut().map(Arc::make_mut) {
            if place < self.blocks.len() {
                places
                    .values_mut()
                    .filter(|it| **it >= place)
                    .for_each(|it| *it += 1);
            }
            places.insert(block.keys.clone(), place);
        }
        self.blocks.insert_mut(place, block)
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
        if let Some(place) = self.place(keys) {
            return Arc::make_mut(&mut self.blocks[place]);
        }
        if self.places.is_none() && self.blocks.len() >= UNINDEXED {
            self.places = Some(Arc::new(
                self.iter().map(|it| it.keys.clone()).zip(0..).collect(),
            ));
        }
        let block = make(self.branch, keys);
        let number = |it: &Block| (it.key().len(), it.key().to_owned());
        let place = if self.is_of(&RULE) {
            self.blocks
                .partition_point(|it| number(it) < number(&block))
        } else {
            self.blocks.len()
        };
        Arc::make_mut(self.insert(place, Arc::new(block)))
    }
}
