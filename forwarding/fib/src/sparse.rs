//! A sparse array: an occupancy bitmap and densely stored items.

use smallvec::SmallVec;

/// A sparse array of `64 * WORDS` entries. Indexes beyond that are always empty.
#[derive(Clone, Debug)]
pub(crate) struct SparseArray<T, const WORDS: usize> {
    occupied: [u64; WORDS],
    /// The number of items before each bitmap word, so that a lookup needs only one population count.
    items_before_word: [u16; WORDS],
    /// The items in index order. They are stored inline if few, because most IPv6 nodes have only one.
    items: SmallVec<T, 2>,
}

impl<T, const WORDS: usize> Default for SparseArray<T, WORDS> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T, const WORDS: usize> SparseArray<T, WORDS> {
    pub(crate) const fn new() -> Self {
        Self {
            occupied: [0; WORDS],
            items_before_word: [0; WORDS],
            items: SmallVec::new(),
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    #[inline]
    pub(crate) fn is_occupied(&self, position: usize) -> bool {
        let word = self.occupied.get(position / 64);
        word.is_some_and(|word| word >> (position % 64) & 1 == 1)
    }

    /// The index in `items` at which the item of `position` is, or would be inserted.
    #[inline]
    fn dense_index(&self, position: usize) -> Option<usize> {
        let below = self.occupied.get(position / 64)? & !(u64::MAX << (position % 64));
        Some(usize::from(*self.items_before_word.get(position / 64)?) + below.count_ones() as usize)
    }

    #[inline]
    pub(crate) fn get(&self, position: usize) -> Option<&T> {
        if !self.is_occupied(position) {
            return None;
        }
        self.items.get(self.dense_index(position)?)
    }

    pub(crate) fn get_mut(&mut self, position: usize) -> Option<&mut T> {
        let rank = self
            .dense_index(position)
            .filter(|_| self.is_occupied(position))?;
        self.items.get_mut(rank)
    }

    pub(crate) fn insert(&mut self, position: usize, item: T) {
        if let Some(known) = self.get_mut(position) {
            *known = item;
        } else if let Some(rank) = self.dense_index(position) {
            // Doubling would leave a third of a full table's memory empty.
            if self.items.len() == self.items.capacity() {
                self.items.reserve_exact(self.items.len() / 4 + 1);
            }
            self.items.insert(rank, item);
            self.toggle_occupied(position);
        }
    }

    pub(crate) fn remove(&mut self, position: usize) {
        if let Some(rank) = self
            .dense_index(position)
            .filter(|_| self.is_occupied(position))
        {
            self.items.remove(rank);
            self.toggle_occupied(position);
        }
    }

    fn toggle_occupied(&mut self, position: usize) {
        let change = if self.is_occupied(position) { -1 } else { 1 };
        if let Some(word) = self.occupied.get_mut(position / 64) {
            *word ^= 1 << (position % 64);
        }
        for before in self.items_before_word.iter_mut().skip(position / 64 + 1) {
            *before = before.wrapping_add_signed(change);
        }
    }

    /// The occupied positions in ascending order, with their items.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, &T)> {
        positions_of_set_bits(self.occupied).zip(&self.items)
    }

    /// The positions occupied in this array or in `other`, in ascending order.
    pub(crate) fn union_positions(&self, other: &Self) -> impl Iterator<Item = usize> + Clone {
        let mut occupied = self.occupied;
        for (word, others) in occupied.iter_mut().zip(other.occupied) {
            *word |= others;
        }
        positions_of_set_bits(occupied)
    }
}

fn positions_of_set_bits<const WORDS: usize>(
    words: [u64; WORDS],
) -> impl Iterator<Item = usize> + Clone {
    words.into_iter().enumerate().flat_map(|(index, word)| {
        let rest = |word: u64| Some(word).filter(|word| *word != 0);
        core::iter::successors(rest(word), move |word| rest(word & (word - 1)))
            .map(move |word| index * 64 + word.trailing_zeros() as usize)
    })
}
