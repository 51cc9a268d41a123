//! The checksum that nodes compare to verify that their state is equal.
//!
//! It is the sum of per-record hashes, so it is incremental and independent of order. It detects
//! accidents, not attacks; peers are authenticated elsewhere.

use core::convert::Infallible;
use core::fmt;
use core::ops::{AddAssign, SubAssign};

use serde::{Deserialize, Serialize};

/// Sum of the hashes of a set of records.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub struct Checksum(pub u64);

/// Formats the checksum as 16 hexadecimal digits, so that operators can compare it.
impl fmt::Display for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl AddAssign for Checksum {
    fn add_assign(&mut self, rhs: Self) {
        self.0 = self.0.wrapping_add(rhs.0);
    }
}

impl SubAssign for Checksum {
    fn sub_assign(&mut self, rhs: Self) {
        self.0 = self.0.wrapping_sub(rhs.0);
    }
}

impl Checksum {
    /// Hashes one record. The result is the same on every machine, and in every version that encodes the record alike.
    ///
    /// The postcard encoding is hashed, because `core::hash` is not stable across compiler versions.
    pub fn of<T: Serialize>(record: &T) -> Self {
        postcard::serialize_with_flavor(record, Hasher::default()).unwrap_or_default()
    }

    /// Hashes an already encoded record together with its key.
    pub fn of_bytes(key: u128, bytes: &[u8]) -> Self {
        let mut hasher = Hasher::default();
        let (words, rest) = bytes.as_chunks();
        let [high, low] = [key >> 64, key & u128::from(u64::MAX)]
            .map(|half| u64::try_from(half).unwrap_or_default());
        hasher.write_u64(high);
        hasher.write_u64(low);
        for word in words {
            hasher.write_u64(u64::from_le_bytes(*word));
        }
        for byte in rest {
            hasher.write_u8(*byte);
        }
        hasher.finish()
    }
}

/// A non-cryptographic hasher that multiplies and rotates eight bytes at a time. It ends with the Murmur3 finaliser, so
/// that hashes of similar records do not cancel out in a sum. The constants are arbitrary odd numbers.
#[derive(Default)]
struct Hasher {
    state: u64,
    pending_word: u64,
    len: u64,
}

impl Hasher {
    const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

    /// Hashes eight bytes. The length hashed so far must be a multiple of eight.
    const fn write_u64(&mut self, word: u64) {
        self.pending_word = word;
        self.len += 8;
        self.mix();
    }

    fn write_u8(&mut self, byte: u8) {
        self.pending_word |= u64::from(byte) << (8 * (self.len % 8));
        self.len += 1;
        if self.len.is_multiple_of(8) {
            self.mix();
        }
    }

    fn finish(mut self) -> Checksum {
        self.mix();
        let mut hash = self.state ^ self.len;
        hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
        hash = (hash ^ (hash >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
        Checksum(hash ^ (hash >> 33))
    }

    const fn mix(&mut self) {
        self.state = (self.state ^ self.pending_word)
            .wrapping_mul(Self::MULTIPLIER)
            .rotate_left(29);
        self.pending_word = 0;
    }
}

impl postcard::ser_flavors::Flavor for Hasher {
    type Output = Checksum;
    type PushError = Infallible;
    type FinalizeError = Infallible;

    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.write_u8(byte);
        Ok(())
    }

    fn finalize(self) -> Result<Checksum, Infallible> {
        Ok(self.finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksum_values_are_stable_across_versions() {
        // If these values change, nodes of different versions never match. That requires a new snapshot version.
        assert_eq!(Checksum::of(&(1_u8, "a")), Checksum::of(&(1_u8, "a")));
        assert_eq!(Checksum::of(&()).0, 0);
        assert_eq!(Checksum::of(&7_u8).to_string(), "3025cc2a243252cc");
        assert_ne!(Checksum::of(&[0_u8; 7]), Checksum::of(&[0_u8; 8]));
    }

    #[test]
    fn checksum_depends_on_the_key_and_every_byte() {
        let bytes: Vec<u8> = (0..37).collect();
        let sum = Checksum::of_bytes(1 << 70 | 5, &bytes);
        assert_ne!(Checksum::of_bytes(5, &bytes), sum);
        assert_ne!(Checksum::of_bytes(1 << 70, &bytes), sum);
        for place in 0..bytes.len() {
            let mut other = bytes.clone();
            other[place] ^= 1;
            assert_ne!(Checksum::of_bytes(1 << 70 | 5, &other), sum);
        }
    }

    #[test]
    fn checksum_is_order_independent_and_subtraction_undoes_addition() {
        let mut sum = Checksum::default();
        sum += Checksum::of(&1_u8);
        sum += Checksum::of(&2_u8);
        let mut other = Checksum::default();
        other += Checksum::of(&2_u8);
        other += Checksum::of(&1_u8);
        assert_eq!(sum, other);
        sum -= Checksum::of(&2_u8);
        assert_eq!(sum, Checksum::of(&1_u8));
    }
}
