//! The port blocks granted to this node, and which of them have free ports.

use crate::bitmap::{Bitmap, Parity};
use crate::port_block::Block;
use crate::random::Random;

#[derive(Debug, Default)]
pub(super) struct Grants {
    granted: u128,
    /// A bit for each granted block that has a free even port. `open_odd` is the same for odd ports.
    open_even: u128,
    open_odd: u128,
}

impl Grants {
    pub(super) const fn has(&self, block: Block) -> bool {
        self.granted & block.bit() != 0
    }

    pub(super) const fn add(&mut self, block: Block) {
        self.granted |= block.bit();
    }

    pub(super) const fn remove(&mut self, block: Block) {
        self.granted &= !block.bit();
    }

    /// Updates `open_even` and `open_odd` from a block's bitmap of free ports.
    pub(super) fn refresh(&mut self, block: Block, free: &Bitmap) {
        let granted = self.has(block);
        let even = granted && free.has_free(Parity::Even);
        let odd = granted && free.has_free(Parity::Odd);
        for (mask, open) in [(&mut self.open_even, even), (&mut self.open_odd, odd)] {
            if open {
                *mask |= block.bit();
            } else {
                *mask &= !block.bit();
            }
        }
    }

    /// A uniformly random granted block.
    pub(super) fn any(&self, random: &mut Random) -> Option<Block> {
        let skipped = random.below(self.granted.count_ones().max(1));
        let rest = (0..skipped).fold(self.granted, |rest, _| rest & (rest - 1));
        Block::new(u16::try_from(rest.trailing_zeros()).ok()?)
    }

    /// A granted block with a free port of `parity`. The search starts at a random block.
    pub(super) fn choose(&self, parity: Parity, random: &mut Random) -> Option<Block> {
        let open = match parity {
            Parity::Even => self.open_even,
            Parity::Odd => self.open_odd,
        };
        let start = random.below(u128::BITS);
        let index = (open != 0)
            .then(|| (open.rotate_right(start).trailing_zeros() + start) % u128::BITS)?;
        Block::new(u16::try_from(index).ok()?)
    }
}
