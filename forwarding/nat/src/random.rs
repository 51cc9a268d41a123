//! Randomizes where port searches start (RFC 6056 §3.3), with a new seed at each start. It hinders
//! off-path guessing but is not cryptographic.

/// The `SplitMix64` generator.
#[derive(Clone, Debug)]
pub(crate) struct Random(u64);

impl Random {
    pub(crate) const fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(crate) const fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let word = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ (word >> 31)
    }

    /// A random number below `end`, which must be small enough for the modulo bias not to matter.
    #[expect(clippy::cast_possible_truncation, reason = "a remainder below a u32")]
    pub(crate) const fn next_below(&mut self, end: u32) -> u32 {
        (self.next_u64() % end as u64) as u32
    }

    pub(crate) fn random_hasher(&mut self) -> ahash::RandomState {
        let [a, b, c, d] = core::array::from_fn(|_| self.next_u64());
        ahash::RandomState::with_seeds(a, b, c, d)
    }
}
