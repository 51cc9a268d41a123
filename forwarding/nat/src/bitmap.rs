//! The free-port bitmap of a block, with constant-time search.

use crate::port_block::PortBlock;
use crate::random::Random;

const BITMAP_WORDS: usize = PortBlock::PORTS as usize / 64;

/// Whether a port is even or odd. NAT preserves this for RTP and RTCP (RFC 4787 REQ-4).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Parity {
    Even,
    Odd,
}

impl Parity {
    pub(crate) const fn of(port: u16) -> Self {
        if port.is_multiple_of(2) {
            Self::Even
        } else {
            Self::Odd
        }
    }

    pub(crate) const fn opposite(self) -> Self {
        match self {
            Self::Even => Self::Odd,
            Self::Odd => Self::Even,
        }
    }

    /// The bits of a bitmap word with this parity. Blocks start at even ports, so a port has the parity of its bit.
    const fn mask(self) -> u64 {
        match self {
            Self::Even => 0x5555_5555_5555_5555,
            Self::Odd => 0xaaaa_aaaa_aaaa_aaaa,
        }
    }
}

/// The free ports of one NAT port block, with one bit per port; set means free.
#[derive(Clone, Debug)]
pub(crate) struct PortBitmap([u64; BITMAP_WORDS]);

impl PortBitmap {
    pub(crate) const ALL_FREE: Self = Self([u64::MAX; BITMAP_WORDS]);

    #[cfg(test)]
    pub(crate) fn is_free(&self, offset: u16) -> bool {
        let (word, bit) = word_index_and_mask(offset);
        self.0.get(word).is_some_and(|word| word & bit != 0)
    }

    pub(crate) fn set_free(&mut self, offset: u16) {
        let (word, bit) = word_index_and_mask(offset);
        if let Some(word) = self.0.get_mut(word) {
            *word |= bit;
        }
    }

    pub(crate) fn set_taken(&mut self, offset: u16) {
        let (word, bit) = word_index_and_mask(offset);
        if let Some(word) = self.0.get_mut(word) {
            *word &= !bit;
        }
    }

    pub(crate) fn has_free(&self, parity: Parity) -> bool {
        self.0.iter().any(|word| word & parity.mask() != 0)
    }

    pub(crate) fn count_free(&self) -> u32 {
        self.0.iter().map(|word| word.count_ones()).sum()
    }

    /// Finds a free offset with this parity, searching from a random position.
    pub(crate) fn pick_free_offset(&self, parity: Parity, random: &mut Random) -> Option<u16> {
        let start = random.next_below(u32::from(PortBlock::PORTS)) as usize / 64;
        let rotation = random.next_below(64);
        let words = (0..BITMAP_WORDS).map(|step| (start + step) % BITMAP_WORDS);
        words
            .filter_map(|at| Some((at, self.0.get(at)? & parity.mask())))
            .find(|(_, word)| *word != 0)
            .and_then(|(at, word)| {
                let bit = (word.rotate_right(rotation).trailing_zeros() + rotation) % 64;
                u16::try_from(at * 64 + bit as usize).ok()
            })
    }
}

const fn word_index_and_mask(offset: u16) -> (usize, u64) {
    (offset as usize / 64, 1 << (offset % 64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pick_finds_the_only_free_port_at_any_offset() {
        let mut random = Random::new(1);
        for offset in 0..PortBlock::PORTS {
            let mut bitmap = PortBitmap([0; BITMAP_WORDS]);
            bitmap.set_free(offset);
            let parity = Parity::of(offset);
            assert_eq!(bitmap.pick_free_offset(parity, &mut random), Some(offset));
            assert_eq!(
                bitmap.pick_free_offset(parity.opposite(), &mut random),
                None
            );
            assert!(bitmap.is_free(offset) && bitmap.has_free(parity));
            assert!(!bitmap.has_free(parity.opposite()));
            assert_eq!(bitmap.count_free(), 1);
            bitmap.set_taken(offset);
            assert_eq!(bitmap.pick_free_offset(parity, &mut random), None);
        }
    }

    #[test]
    fn randomly_picked_ports_are_spread_over_the_block() {
        let mut random = Random::new(7);
        let mut seen = std::collections::HashSet::new();
        for _ in 0..1000 {
            seen.insert(
                PortBitmap::ALL_FREE
                    .pick_free_offset(Parity::Even, &mut random)
                    .unwrap(),
            );
        }
        assert!(
            seen.len() > 200,
            "only {} of 256 even ports in 1000 picks",
            seen.len()
        );
    }
}
