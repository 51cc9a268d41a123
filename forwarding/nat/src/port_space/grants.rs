//! The port blocks granted to this node, and which of them have free ports.

use crate::bitmap::{Parity, PortBitmap};
use crate::port_block::PortBlock;
use crate::random::Random;

#[derive(Debug, Default)]
pub(super) struct GrantedBlocks {
    granted_mask: u128,
    /// A bit for each granted block that has a free even port.
    has_free_even: u128,
    has_free_odd: u128,
}

impl GrantedBlocks {
    pub(super) const fn has(&self, block: PortBlock) -> bool {
        self.granted_mask & block.bit_in_block_mask() != 0
    }

    pub(super) const fn add(&mut self, block: PortBlock) {
        self.granted_mask |= block.bit_in_block_mask();
    }

    pub(super) const fn remove(&mut self, block: PortBlock) {
        self.granted_mask &= !block.bit_in_block_mask();
    }

    /// Records whether `block` has free even and odd ports, from its bitmap `free`.
    pub(super) fn update_free_block_masks(&mut self, block: PortBlock, free: &PortBitmap) {
        let (is_granted, bit) = (self.has(block), block.bit_in_block_mask());
        let updated = |mask: u128, parity| {
            if is_granted && free.has_free(parity) {
                mask | bit
            } else {
                mask & !bit
            }
        };
        self.has_free_even = updated(self.has_free_even, Parity::Even);
        self.has_free_odd = updated(self.has_free_odd, Parity::Odd);
    }

    /// A uniformly random granted block.
    pub(super) fn random_block(&self, random: &mut Random) -> Option<PortBlock> {
        let skipped = random.next_below(self.granted_mask.count_ones().max(1));
        let rest = (0..skipped).fold(self.granted_mask, |rest, _| rest & (rest - 1));
        PortBlock::new(u16::try_from(rest.trailing_zeros()).ok()?)
    }

    const fn free_block_mask(&self, parity: Parity) -> u128 {
        match parity {
            Parity::Even => self.has_free_even,
            Parity::Odd => self.has_free_odd,
        }
    }

    /// All granted blocks with a free port of `parity`.
    pub(super) fn blocks_with_free_port(&self, parity: Parity) -> impl Iterator<Item = PortBlock> {
        let mut rest = self.free_block_mask(parity);
        core::iter::from_fn(move || {
            let block = PortBlock::new(u16::try_from(rest.trailing_zeros()).ok()?)?;
            rest &= !block.bit_in_block_mask();
            Some(block)
        })
    }

    /// A granted block with a free port of `parity`. The search starts at a random block.
    pub(super) fn choose_free_block(
        &self,
        parity: Parity,
        random: &mut Random,
    ) -> Option<PortBlock> {
        let open = self.free_block_mask(parity);
        let start = random.next_below(u128::BITS);
        let index = (open != 0)
            .then(|| (open.rotate_right(start).trailing_zeros() + start) % u128::BITS)?;
        PortBlock::new(u16::try_from(index).ok()?)
    }
}
