//! Storage that grows in chunks. Elements never move, so no packet waits while a million sessions are copied.

/// The number of elements per chunk: large enough that allocations are rare, and small enough that each is quick.
const CHUNK_LEN: usize = 1024;

/// A vector that never moves its elements.
#[derive(Debug)]
pub(crate) struct ChunkedVec<T> {
    chunks: Vec<Vec<T>>,
    len: u32,
}

impl<T> ChunkedVec<T> {
    pub(crate) const fn new() -> Self {
        Self {
            chunks: Vec::new(),
            len: 0,
        }
    }

    #[inline]
    pub(crate) fn get(&self, at: u32) -> Option<&T> {
        let at = at as usize;
        self.chunks.get(at / CHUNK_LEN)?.get(at % CHUNK_LEN)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, at: u32) -> Option<&mut T> {
        let at = at as usize;
        self.chunks.get_mut(at / CHUNK_LEN)?.get_mut(at % CHUNK_LEN)
    }

    /// Appends `value`, and returns its permanent index.
    pub(crate) fn push(&mut self, value: T) -> u32 {
        let index = self.len;
        if let Some(chunk) = self.chunks.last_mut().filter(|it| it.len() < CHUNK_LEN) {
            chunk.push(value);
        } else {
            let mut chunk = Vec::with_capacity(CHUNK_LEN);
            chunk.push(value);
            self.chunks.push(chunk);
        }
        self.len += 1;
        index
    }

    pub(crate) const fn len(&self) -> u32 {
        self.len
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.chunks.iter().flatten()
    }
}

/// Stores values at stable indexes, which are reused after a removal.
#[derive(Debug)]
pub(crate) struct Slab<T> {
    cells: ChunkedVec<Option<T>>,
    free: Vec<u32>,
}

impl<T> Slab<T> {
    pub(crate) const fn new() -> Self {
        Self {
            cells: ChunkedVec::new(),
            free: Vec::new(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.cells.len() as usize - self.free.len()
    }

    pub(crate) const fn slot_count(&self) -> u32 {
        self.cells.len()
    }

    #[inline]
    pub(crate) fn get(&self, at: u32) -> Option<&T> {
        self.cells.get(at)?.as_ref()
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, at: u32) -> Option<&mut T> {
        self.cells.get_mut(at)?.as_mut()
    }

    pub(crate) fn insert(&mut self, value: T) -> u32 {
        if let Some(at) = self.free.pop()
            && let Some(cell) = self.cells.get_mut(at)
        {
            *cell = Some(value);
            return at;
        }
        self.cells.push(Some(value))
    }

    pub(crate) fn remove(&mut self, at: u32) -> Option<T> {
        let value = self.cells.get_mut(at)?.take()?;
        self.free.push(at);
        Some(value)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        let cells = (0..).zip(self.cells.iter());
        cells.filter_map(|(at, cell)| Some((at, cell.as_ref()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn freed_slot_is_reused_and_other_values_stay_in_place() {
        let mut slab = Slab::new();
        let slots: Vec<u32> = (0..3000).map(|value| slab.insert(value)).collect();
        assert_eq!(slab.remove(slots[1500]), Some(1500));
        assert_eq!(slab.remove(slots[1500]), None);
        assert_eq!(slab.len(), 2999);
        assert_eq!(slab.insert(7), slots[1500]);
        assert_eq!(slab.get(slots[2999]), Some(&2999));
        assert_eq!(slab.get(3000), None);
        assert_eq!(
            slab.iter().map(|(_, value)| *value).sum::<i32>(),
            2999 * 1500 - 1500 + 7
        );
    }
}
