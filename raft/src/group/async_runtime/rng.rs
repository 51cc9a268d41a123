//! Random numbers for openraft: from the system, unless the thread has a seed.

use std::cell::Cell;
use std::convert::Infallible;

use rand::{Rng, TryRng};

thread_local! {
    static THREAD_RNG_SEED: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Seeds openraft's random numbers on this thread; `None` restores the system generator. Only simulations call this.
pub fn set_thread_seed(seed: Option<u64>) {
    THREAD_RNG_SEED.set(seed);
}

/// A random number generator that uses this thread's seed if set, and the system generator otherwise.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ThreadRng;

impl TryRng for ThreadRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        // The upper 32 bits are better mixed.
        let high = self.try_next_u64()? >> 32;
        Ok(u32::try_from(high).unwrap_or(u32::MAX))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        let Some(state) = THREAD_RNG_SEED.get() else {
            return Ok(rand::rng().next_u64());
        };
        let (next, drawn) = split_mix64_step(state);
        THREAD_RNG_SEED.set(Some(next));
        Ok(drawn)
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        for chunk in bytes.chunks_mut(8) {
            let word = self.try_next_u64()?.to_le_bytes();
            for (byte, random) in chunk.iter_mut().zip(word) {
                *byte = random;
            }
        }
        Ok(())
    }
}

/// One step of `SplitMix64`. Returns the next state and the random output.
const fn split_mix64_step(state: u64) -> (u64, u64) {
    let next = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (next ^ (next >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    (next, mixed ^ (mixed >> 31))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_numbers_are_reproducible_only_with_a_seed() {
        let draw = || [0; 4].map(|_: u32| ThreadRng.next_u64());
        set_thread_seed(Some(7));
        let first = draw();
        set_thread_seed(Some(7));
        assert_eq!(draw(), first);
        set_thread_seed(None);
        assert_ne!(draw(), draw());
    }
}
