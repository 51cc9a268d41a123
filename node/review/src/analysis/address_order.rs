//! An order of all addresses in which the members of a large set are neighbours.
//!
//! A diagram stores a set once for each leaf to which it maps the set's flows. In this order a scattered set is one
//! interval, or a few if other large sets overlap it.

use std::sync::Arc;

use ahash::{HashMap, RandomState};
use session::policy::{FieldCondition, Range, RangeSet};

/// The number of ranges from which a set is worth a place in the order.
const MIN_RANGES_OF_LARGE_SET: usize = 16;

/// A run of addresses that are in the same large sets.
#[derive(Clone, Copy, Debug)]
struct Piece {
    first: u128,
    last: u128,
    /// The position of `first` in the order.
    position: u128,
}

/// A permutation of the address keys. The default is the identity.
#[derive(Debug, Default)]
pub(super) struct AddressOrder {
    by_address: Vec<Piece>,
    by_position: Vec<Piece>,
    /// The parts of `by_position` whose pieces are in the same sets. Their addresses ascend.
    blocks: Vec<std::ops::Range<usize>>,
    /// The positions of shared sets, by their address in memory. An entry keeps its set alive.
    known: HashMap<*const RangeSet, (Arc<RangeSet>, RangeSet)>,
}

pub(super) fn is_large(set: &RangeSet) -> bool {
    set.ranges().len() >= MIN_RANGES_OF_LARGE_SET
}

impl AddressOrder {
    pub(super) fn new<'a>(sets: impl Iterator<Item = &'a RangeSet>) -> Self {
        // The sum of these tags identifies a combination of sets. A collision only makes the order less compact.
        let hasher = RandomState::with_seeds(1, 2, 3, 4);
        let (mut tags, mut changes) = (HashMap::default(), vec![(0, 0)]);
        for set in sets.filter(|it| is_large(it)) {
            let tag = hasher.hash_one(tags.len());
            if *tags.entry(std::ptr::from_ref(set)).or_insert(tag) == tag {
                let bounds = set
                    .ranges()
                    .iter()
                    .map(|it| [Some(it.0), it.1.checked_add(1)]);
                changes.extend(bounds.flatten().flatten().map(|it| (it, tag)));
            }
        }
        changes.sort_unstable();
        let (mut blocks, mut numbers, mut sum) = (Vec::new(), HashMap::default(), 0);
        let mut starts = changes.chunk_by(|one, other| one.0 == other.0).peekable();
        while let Some(changes @ [(first, _), ..]) = starts.next() {
            sum = changes.iter().fold(sum, |all, it| all ^ it.1);
            let next = starts.peek().and_then(|it| it.first());
            let number = *numbers.entry(sum).or_insert(blocks.len());
            blocks.resize(blocks.len().max(number + 1), Vec::new());
            if let Some(block) = blocks.get_mut(number) {
                block.push((*first, next.map_or(u128::MAX, |it| it.0 - 1)));
            }
        }
        Self::of_blocks(blocks)
    }

    fn of_blocks(blocks: Vec<Vec<Range>>) -> Self {
        let (mut order, mut position) = (Self::default(), 0_u128);
        for block in blocks {
            let start = order.by_position.len();
            for (first, last) in block {
                order.by_position.push(Piece {
                    first,
                    last,
                    position,
                });
                position = position.wrapping_add(last - first).wrapping_add(1);
            }
            order.blocks.push(start..order.by_position.len());
        }
        order.by_address.clone_from(&order.by_position);
        order.by_address.sort_unstable_by_key(|it| it.first);
        order
    }

    pub(super) fn position_of(&self, address: u128) -> u128 {
        let piece = overlapping(&self.by_address, (address, address)).first();
        piece.map_or(address, |it| it.position + (address - it.first))
    }

    /// The positions of the members of `set`.
    pub(super) fn positions(&self, set: &RangeSet) -> RangeSet {
        if self.blocks.len() < 2 {
            return set.clone();
        }
        let mut all = Vec::new();
        for &(first, last) in set.ranges() {
            let span = |pieces: &[Piece]| {
                let (low, high) = pieces.first().zip(pieces.last())?;
                Some((
                    low.position + first.saturating_sub(low.first),
                    high.position + (last.min(high.last) - high.first),
                ))
            };
            let pieces = overlapping(&self.by_address, (first, last));
            if pieces.len() <= self.blocks.len() {
                all.extend(pieces.chunks(1).filter_map(span));
            } else {
                let blocks = self.blocks.iter().cloned();
                let blocks = blocks.filter_map(|it| self.by_position.get(it));
                all.extend(blocks.filter_map(|it| span(overlapping(it, (first, last)))));
            }
        }
        all.into_iter().collect()
    }

    /// The positions of the addresses that meet `condition`.
    pub(super) fn matching_positions(&mut self, condition: &FieldCondition) -> RangeSet {
        let excluded = self.positions_of_any(&condition.exclude);
        if condition.include.is_empty() {
            return excluded.complement();
        }
        self.positions_of_any(&condition.include)
            .difference(&excluded)
    }

    /// The positions of the addresses that are in one of `sets`. Each large set is read once.
    pub(super) fn positions_of_any(&mut self, sets: &[Arc<RangeSet>]) -> RangeSet {
        let mut all = Vec::new();
        for set in sets {
            if let Some((_, known)) = self.known.get(&Arc::as_ptr(set)) {
                all.extend_from_slice(known.ranges());
                continue;
            }
            let positions = self.positions(set);
            all.extend_from_slice(positions.ranges());
            if is_large(set) {
                let entry = (Arc::clone(set), positions);
                self.known.insert(Arc::as_ptr(set), entry);
            }
        }
        all.into_iter().collect()
    }

    /// The addresses at the positions from `first` to `last`.
    pub(super) fn addresses(&self, (first, last): Range) -> impl Iterator<Item = Range> {
        let start = self.by_position.partition_point(|it| it.position <= first);
        let rest = self.by_position.get(start.saturating_sub(1)..);
        let pieces = rest.unwrap_or_default().iter();
        let ranges = pieces
            .take_while(move |it| it.position <= last)
            .map(move |it| {
                let length = (last - it.position).min(it.last - it.first);
                (
                    it.first + first.saturating_sub(it.position),
                    it.first + length,
                )
            });
        ranges.chain(self.by_position.is_empty().then_some((first, last)))
    }
}

/// The `pieces`, whose addresses ascend, that have an address from `first` to `last`.
fn overlapping(pieces: &[Piece], (first, last): Range) -> &[Piece] {
    let start = pieces.partition_point(|it| it.last < first);
    let end = pieces.partition_point(|it| it.first <= last);
    pieces.get(start..end).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use types::digest::splitmix64;

    use super::*;

    fn scattered(seed: u64, count: u64) -> RangeSet {
        let range = |index| {
            let random = splitmix64(seed * 1_000 + index);
            let first = u128::from(random % 2_000);
            (first, first + u128::from(random >> 61))
        };
        (0..count).map(range).collect()
    }

    #[test]
    fn large_set_is_one_interval() {
        let set = scattered(1, 100);
        let order = AddressOrder::new([&set].into_iter());
        assert_eq!(order.positions(&set).ranges().len(), 1);
    }

    #[test]
    fn every_set_is_restored_from_its_positions() {
        for seed in 0..200 {
            let large = [0, 1, 2].map(|it| scattered(3 * seed + it, 40));
            let order = AddressOrder::new(large.iter());
            let few = scattered(seed + 1_000, seed % 5);
            for set in [few.complement(), few, RangeSet::from((7, 1_500))] {
                let positions = order.positions(&set);
                let restored = positions
                    .ranges()
                    .iter()
                    .flat_map(|it| order.addresses(*it));
                assert_eq!(restored.collect::<RangeSet>(), set, "seed {seed}");
                for address in (0..2_100).step_by(13).chain([u128::MAX]) {
                    let position = order.position_of(address);
                    assert_eq!(positions.contains(position), set.contains(address));
                }
            }
        }
    }
}
