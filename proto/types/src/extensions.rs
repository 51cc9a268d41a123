//! Tagged fields after the fixed part of a record.
//!
//! ```text
//! tag (1 byte) | length (LEB128, at most 4 bytes) | value | tag | length | value | …
//! ```
//! Tags start at 1 and ascend. Each record type defines its own tags, and a reader skips unknown ones.

/// The number of value bits in each byte of a LEB128 length; the eighth bit is the continuation flag.
const LEB128_VALUE_BITS_PER_BYTE: usize = 7;
const CONTINUATION_BIT: u8 = 1 << LEB128_VALUE_BITS_PER_BYTE;
const MAX_LENGTH_PREFIX_BYTES: usize = 4;

/// Appends one extension field to `out`. The caller must write tags in ascending order and keep values below 256 MiB.
pub fn write_field(out: &mut Vec<u8>, tag: u8, value: &[u8]) {
    out.push(tag);
    let mut length = value.len();
    loop {
        let [low, ..] = length.to_le_bytes();
        length >>= LEB128_VALUE_BITS_PER_BYTE;
        if length == 0 {
            out.push(low);
            break;
        }
        out.push(low | CONTINUATION_BIT);
    }
    out.extend_from_slice(value);
}

/// A validated list of tag-length-value extension fields, which may be empty.
#[derive(Clone, Copy, Debug)]
pub struct Extensions<'a>(&'a [u8]);

impl<'a> Extensions<'a> {
    /// Validates `bytes` as a list of extension fields. `None` if a field is truncated or out of order.
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (mut rest, mut previous) = (bytes, 0);
        while !rest.is_empty() {
            (previous, _) = take_field(&mut rest).filter(|(tag, _)| *tag > previous)?;
        }
        Some(Self(bytes))
    }

    /// The value of the field with this tag.
    pub fn get(self, tag: u8) -> Option<&'a [u8]> {
        let mut rest = self.0;
        core::iter::from_fn(|| take_field(&mut rest))
            .find_map(|(found, value)| (found == tag).then_some(value))
    }
}

fn take_field<'a>(rest: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let tag = *rest.split_off_first()?;
    let mut length = 0;
    for position in 0..MAX_LENGTH_PREFIX_BYTES {
        let byte = *rest.split_off_first()?;
        length |= usize::from(byte & !CONTINUATION_BIT) << (position * LEB128_VALUE_BITS_PER_BYTE);
        if byte & CONTINUATION_BIT == 0 {
            return Some((tag, rest.split_off(..length)?));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn extension_fields_round_trip_and_truncation_is_rejected(fields in btree_map(1..=u8::MAX, vec(any::<u8>(), 0..300), 1..5)) {
            let mut bytes = Vec::new();
            for (tag, value) in &fields {
                write_field(&mut bytes, *tag, value);
            }
            let parsed = Extensions::parse(&bytes).unwrap();
            for tag in 0..=u8::MAX {
                prop_assert_eq!(parsed.get(tag), fields.get(&tag).map(Vec::as_slice));
            }
            prop_assert!(Extensions::parse(&bytes[..bytes.len() - 1]).is_none());
        }
    }

    #[test]
    fn extension_tags_that_are_zero_repeated_or_descending_are_refused() {
        for bytes in [&[0, 0][..], &[1, 0, 1, 0], &[2, 0, 1, 0]] {
            assert!(Extensions::parse(bytes).is_none(), "{bytes:?}");
        }
    }
}
