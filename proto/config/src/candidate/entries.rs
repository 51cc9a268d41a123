//! List entries indexed by key: a configuration may hold a hundred thousand tenants, and each of its lines
//! names one.

use std::collections::HashMap;
use std::sync::Arc;

use super::{Block, LocatedText, MAX_LINEAR_SEARCH_LEN};
use crate::schema::Branch;
use crate::schema::firewall::RULE;

/// The blocks of one branch, in input order, or in numeric order for firewall rules; a container has at most one.
///
/// Clones share each block until one of them changes it, so copying and comparing a tree is cheap.
#[derive(Clone, Debug)]
pub(super) struct BranchBlocks {
    branch: &'static Branch,
    blocks: Vec<Arc<Block>>,
    /// Positions by key, once the list is longer than [`MAX_LINEAR_SEARCH_LEN`].
    positions: Option<Arc<HashMap<Vec<LocatedText>, usize>>>,
}

impl PartialEq for BranchBlocks {
    fn eq(&self, other: &Self) -> bool {
        self.is_for_branch(other.branch) && self.blocks == other.blocks
    }
}

impl Eq for BranchBlocks {}

impl BranchBlocks {
    pub(super) const fn new(branch: &'static Branch) -> Self {
        Self {
            branch,
            blocks: Vec::new(),
            positions: None,
        }
    }

    pub(super) const fn branch(&self) -> &'static Branch {
        self.branch
    }

    pub(super) fn is_for_branch(&self, branch: &'static Branch) -> bool {
        core::ptr::eq(self.branch, branch)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Block> {
        self.blocks.iter().map(Arc::as_ref)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Block> {
        self.blocks.iter_mut().map(Arc::make_mut)
    }

    fn position(&self, keys: &[LocatedText]) -> Option<usize> {
        match &self.positions {
            Some(positions) => positions.get(keys).copied(),
            None => self.blocks.iter().position(|it| it.key_values == keys),
        }
    }

    pub(super) fn get(&self, keys: &[LocatedText]) -> Option<&Arc<Block>> {
        self.blocks.get(self.position(keys)?)
    }

    pub(super) fn shared(&self) -> &[Arc<Block>] {
        &self.blocks
    }

    /// Removes and returns the block with these keys. The index of positions is adjusted in place, not rebuilt, because
    /// a merge may remove every entry in turn.
    pub(super) fn take(&mut self, keys: &[LocatedText]) -> Option<Arc<Block>> {
        let index = self.position(keys)?;
        if let Some(positions) = self.positions.as_mut().map(Arc::make_mut) {
            positions.remove(keys);
            let later = positions.values_mut().filter(|it| **it > index);
            later.for_each(|it| *it -= 1);
        }
        Some(self.blocks.remove(index))
    }

    /// Moves the block with `keys` within the list. The block is removed first; `new_index` then receives the index of
    /// the block with the keys `beside`, and returns the index at which to insert the removed block.
    pub(super) fn move_entry(
        &mut self,
        keys: &[LocatedText],
        beside: &[LocatedText],
        new_index: impl FnOnce(Option<usize>) -> usize,
    ) {
        if let Some(block) = (keys != beside).then(|| self.take(keys)).flatten() {
            let index = new_index(self.position(beside));
            self.insert(index.min(self.blocks.len()), block);
        }
    }

    fn insert(&mut self, index: usize, block: Arc<Block>) -> &mut Arc<Block> {
        if let Some(positions) = self.positions.as_mut().map(Arc::make_mut) {
            if index < self.blocks.len() {
                let later = positions.values_mut().filter(|it| **it >= index);
                later.for_each(|it| *it += 1);
            }
            positions.insert(block.key_values.clone(), index);
        }
        self.blocks.insert_mut(index, block)
    }

    /// Returns the block with these keys, and creates it with `make` if it is missing.
    #[expect(
        clippy::indexing_slicing,
        reason = "positions are kept in step with blocks"
    )]
    pub(super) fn get_or_insert(
        &mut self,
        keys: &[LocatedText],
        make: impl FnOnce(&'static Branch, &[LocatedText]) -> Block,
    ) -> &mut Block {
        if let Some(index) = self.position(keys) {
            return Arc::make_mut(&mut self.blocks[index]);
        }
        if self.positions.is_none() && self.blocks.len() >= MAX_LINEAR_SEARCH_LEN {
            let keys = self.iter().map(|it| it.key_values.clone());
            self.positions = Some(Arc::new(keys.zip(0..).collect()));
        }
        let block = make(self.branch, keys);
        let number = |it: &Block| (it.key().len(), it.key().to_owned());
        let index = if self.is_for_branch(&RULE) {
            self.blocks
                .partition_point(|it| number(it) < number(&block))
        } else {
            self.blocks.len()
        };
        Arc::make_mut(self.insert(index, Arc::new(block)))
    }
}
