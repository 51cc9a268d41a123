//! A trie node for one address byte: the routes that end in it, and its child nodes (Eatherton, Varghese and Dittia,
//! "Tree Bitmap", 2004).

use std::sync::Arc;

use crate::path::Path;
use crate::position::route_slot;
use crate::sparse::SparseArray;

/// A copy-on-write trie node, shared between versions of a table. Only a root can be empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    /// The routes whose prefix ends in this node's address byte, indexed by the prefix bits within that byte.
    pub(crate) routes: SparseArray<Arc<Path>, 8>,
    pub(crate) children: SparseArray<Arc<Self>, 4>,
    /// The wrapping sum of the fingerprints of all routes in this subtree.
    pub(crate) checksum: u64,
}

/// The prefix length and path of a route that matches an address.
pub(crate) type PrefixMatch<'a> = (u8, &'a Arc<Path>);

/// A trie node without routes or children, used in place of a missing one when two tries are compared.
pub(crate) static EMPTY_NODE: Node = Node {
    routes: SparseArray::new(),
    children: SparseArray::new(),
    checksum: 0,
};

impl Node {
    /// Length and path of the longest prefix that covers `address`.
    #[inline]
    pub(crate) fn longest_match<const BYTES: usize>(
        &self,
        address: [u8; BYTES],
    ) -> Option<PrefixMatch<'_>> {
        // Start with the default route's slot. Only the best match's path is dereferenced, to avoid cache misses.
        let mut best = (self, 1, 0);
        let mut node = self;
        for (byte, above) in address.iter().zip((0..).step_by(8)) {
            if let Some(bits) = node.longest_covering_prefix_len(*byte) {
                best = (node, route_slot(*byte, bits), above + bits);
            }
            match node.children.get(usize::from(*byte)) {
                Some(below) => node = below,
                None => break,
            }
        }
        let (node, slot, length) = best;
        Some((u8::try_from(length).ok()?, node.routes.get(slot)?))
    }

    /// The length in bits of this node's longest route that covers `byte`. All eight lengths are tested without
    /// branching, to avoid mispredictions.
    #[inline]
    fn longest_covering_prefix_len(&self, byte: u8) -> Option<u32> {
        if self.routes.is_empty() {
            return None;
        }
        let mut lengths = 0;
        for bits in 1..9 {
            lengths |= u32::from(self.routes.is_occupied(route_slot(byte, bits))) << bits;
        }
        lengths.checked_ilog2()
    }

    pub(crate) fn get_route(&self, steps: &[u8], slot: usize) -> Option<&Arc<Path>> {
        let mut node = self;
        for step in steps {
            node = node.children.get(usize::from(*step))?;
        }
        node.routes.get(slot)
    }

    /// Sets or clears the route at `slot` of the node reached by the bytes `steps`, and adds `change` to the checksum
    /// of every node on the way.
    pub(crate) fn set(&mut self, steps: &[u8], slot: usize, path: Option<Arc<Path>>, change: u64) {
        self.checksum = self.checksum.wrapping_add(change);
        let Some((step, rest)) = steps.split_first() else {
            return match path {
                Some(path) => self.routes.insert(slot, path),
                None => self.routes.remove(slot),
            };
        };
        let step = usize::from(*step);
        if !self.children.is_occupied(step) {
            self.children.insert(step, Arc::default());
        }
        if let Some(below) = self.children.get_mut(step).map(Arc::make_mut) {
            below.set(rest, slot, path, change);
            if below.routes.is_empty() && below.children.is_empty() {
                self.children.remove(step);
            }
        }
    }
}
