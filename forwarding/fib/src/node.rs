//! One byte of the address: the routes that end in it, and the nodes below it (Eatherton, Varghese and Dittia, "Tree
//! Bitmap", 2004).

use std::sync::Arc;

use crate::path::Path;
use crate::position::slot;
use crate::sparse::Sparse;

/// Shared between versions of a table, and copied by the first one that changes it. Only a root is ever empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    /// By slot.
    pub(crate) routes: Sparse<Arc<Path>, 8>,
    /// By byte.
    pub(crate) below: Sparse<Arc<Self>, 4>,
    /// Of the fingerprints of all routes here and below.
    pub(crate) sum: u64,
}

/// Length and path of a prefix.
pub(crate) type Match<'a> = (u8, &'a Arc<Path>);

/// What stands where there is no node.
pub(crate) static NOTHING: Node = Node {
    routes: Sparse::new(),
    below: Sparse::new(),
    sum: 0,
};

impl Node {
    /// Length and path of the longest prefix that covers `address`.
    #[inline]
    pub(crate) fn longest<const BYTES: usize>(&self, address: [u8; BYTES]) -> Option<Match<'_>> {
        // The default route, if there is one. Paths lie elsewhere in memory: only the best one is fetched.
        let mut best = (self, 1, 0);
        let mut node = self;
        for (byte, above) in address.iter().zip((0..).step_by(8)) {
            if let Some(bits) = node.covering(*byte) {
                best = (node, slot(*byte, bits), above + bits);
            }
            match node.below.get(usize::from(*byte)) {
                Some(below) => node = below,
                None => break,
            }
        }
        let (node, slot, length) = best;
        Some((u8::try_from(length).ok()?, node.routes.get(slot)?))
    }

    /// Bits of the longest route here that covers `byte`. All eight are asked: a branch for each would be guessed wrong.
    #[inline]
    fn covering(&self, byte: u8) -> Option<u32> {
        if self.routes.is_empty() {
            return None;
        }
        let mut lengths = 0;
        for bits in 1..9 {
            lengths |= u32::from(self.routes.has(slot(byte, bits))) << bits;
        }
        lengths.checked_ilog2()
    }

    pub(crate) fn get(&self, steps: &[u8], slot: usize) -> Option<&Arc<Path>> {
        let mut node = self;
        for step in steps {
            node = node.below.get(usize::from(*step))?;
        }
        node.routes.get(slot)
    }

    /// Fills or empties a slot, which makes the sums on the way greater by `change`.
    pub(crate) fn set(&mut self, steps: &[u8], slot: usize, path: Option<Arc<Path>>, change: u64) {
        self.sum = self.sum.wrapping_add(change);
        let Some((step, rest)) = steps.split_first() else {
            return match path {
                Some(path) => self.routes.insert(slot, path),
                None => self.routes.remove(slot),
            };
        };
        let step = usize::from(*step);
        if !self.below.has(step) {
            self.below.insert(step, Arc::default());
        }
        if let Some(below) = self.below.get_mut(step).map(Arc::make_mut) {
            below.set(rest, slot, path, change);
            if below.routes.is_empty() && below.below.is_empty() {
                self.below.remove(step);
            }
        }
    }
}
