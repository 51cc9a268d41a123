//! A sparse array: an occupancy bitmap and densely stored items.

use smallvec::SmallVec;

/// `64 * WORDS` places. Whatever lies beyond them is empty, and stays so.
#[derive(Clone, Debug)]
pub(crate) struct Sparse<T, const WORDS: usize> {
    taken: [u64; WORDS],
    /// Items before each word: one count of bits finds an item, and not one for each word.
    before: [u16; WORDS],
    /// Most of the nodes of IPv6 have one, which is not fetched from elsewhere.
    items: SmallVec<[T; 2]>,
}

impl<T, const WORDS: usize> Default for Sparse<T, WORDS> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T, const WORDS: usize> Sparse<T, WORDS> {
    pub(crate) const fn new() -> Self {
        Self {
            taken: [0; WORDS],
            before: [0; WORDS],
            items: SmallVec::new_const(),
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    #[inline]
    pub(crate) fn has(&self, place: usize) -> bool {
        let word = self.taken.get(place / 64);
        word.is_some_and(|word| word >> (place % 64) & 1 == 1)
    }

    /// Where the item of `place` stands, or would.
    #[inline]
    fn rank(&self, place: usize) -> Option<usize> {
        let below = self.taken.get(place / 64)? & !(u64::MAX << (place % 64));
        Some(usize::from(*self.before.get(place / 64)?) + below.count_ones() as usize)
    }

    #[inline]
    pub(crate) fn get(&self, place: usize) -> Option<&T> {
        if !self.has(place) {
            return None;
        }
        self.items.get(self.rank(place)?)
    }

    pub(crate) fn get_mut(&mut self, place: usize) -> Option<&mut T> {
        let rank = self.rank(place).filter(|_| self.has(place))?;
        self.items.get_mut(rank)
    }

    pub(crate) fn insert(&mut self, place: usize, item: T) {
        if let Some(known) = self.get_mut(place) {
            *known = item;
        } else if let Some(rank) = self.rank(place) {
            // Doubling would leave a third of a full table's memory empty.
            if self.items.len() == self.items.capacity() {
                self.items.reserve_exact(self.items.len() / 4 + 1);
            }
            self.items.insert(rank, item);
            self.flip(place);
        }
    }

    pub(crate) fn remove(&mut self, place: usize) {
        if let Some(rank) = self.rank(place).filter(|_| self.has(place)) {
            self.items.remove(rank);
            self.flip(place);
        }
    }

    fn flip(&mut self, place: usize) {
        let change = if self.has(place) { -1 } else { 1 };
        if let Some(word) = self.taken.get_mut(place / 64) {
            *word ^= 1 << (place % 64);
        }
        for before in self.before.iter_mut().skip(place / 64 + 1) {
            *before = before.wrapping_add_signed(change);
        }
    }

    /// The places that are taken, rising, with their items.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (usize, &T)> {
        ones(self.taken).zip(&self.items)
    }

    /// The places that are taken here or in `other`, rising.
    pub(crate) fn places_with(&self, other: &Self) -> impl Iterator<Item = usize> + Clone {
        let mut taken = self.taken;
        for (word, others) in taken.iter_mut().zip(other.taken) {
            *word |= others;
        }
        ones(taken)
    }
}

fn ones<const WORDS: usize>(words: [u64; WORDS]) -> impl Iterator<Item = usize> + Clone {
    words.into_iter().enumerate().flat_map(|(index, word)| {
        let rest = |word: u64| Some(word).filter(|word| *word != 0);
        core::iter::successors(rest(word), move |word| rest(word & (word - 1)))
            .map(move |word| index * 64 + word.trailing_zeros() as usize)
    })
}
