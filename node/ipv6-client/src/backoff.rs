//! Randomised exponential back-off (RFC 8415 §15), which router solicitations also use (RFC 7559).

use core::time::Duration;

use types::digest::splitmix64;

/// A seeded source of delays and transaction IDs.
#[derive(Debug)]
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn transaction_id(&mut self) -> [u8; 3] {
        let [a, b, c, ..] = self.bytes();
        [a, b, c]
    }

    fn bytes(&mut self) -> [u8; 8] {
        self.0 = splitmix64(self.0.wrapping_add(1));
        self.0.to_be_bytes()
    }

    /// A time above zero and up to `limit`.
    pub(crate) fn up_to(&mut self, limit: Duration) -> Duration {
        let [byte, ..] = self.bytes();
        limit * (u32::from(byte) + 1) / 256
    }

    /// The retransmission timeout that follows `previous`, which is zero before the first transmission. The first
    /// timeout exceeds `initial`, as that of a Solicit must (RFC 8415 §18.2.1).
    pub(crate) fn next_timeout(
        &mut self,
        previous: Duration,
        initial: Duration,
        max: Duration,
    ) -> Duration {
        if previous.is_zero() {
            return initial + self.up_to(initial / 10);
        }
        let doubled = previous + self.within_a_tenth_of(previous);
        if doubled > max {
            self.within_a_tenth_of(max)
        } else {
            doubled
        }
    }

    fn within_a_tenth_of(&mut self, time: Duration) -> Duration {
        time * 9 / 10 + self.up_to(time / 5)
    }
}
