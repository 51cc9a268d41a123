//! Generates payloads that differ per connection and per block, so that misdelivered data is detected.

/// The maximum size of a payload block in bytes.
pub const MAX_BLOCK_BYTES: usize = 256;

/// The minimum size of a payload block in bytes.
const MIN_BLOCK_BYTES: usize = 64;

/// Writes block number `sequence` of `connection` into `buffer`, and returns its 64 to 256 bytes.
pub fn write_payload_block(
    connection: u32,
    sequence: u32,
    buffer: &mut [u8; MAX_BLOCK_BYTES],
) -> &[u8] {
    let mut state = (u64::from(connection) << 32) | u64::from(sequence);
    let span = u64::try_from(MAX_BLOCK_BYTES - MIN_BLOCK_BYTES + 1).unwrap_or(1);
    let length = MIN_BLOCK_BYTES + usize::try_from(splitmix64_next(&mut state) % span).unwrap_or(0);
    for chunk in buffer.chunks_mut(8) {
        for (to, from) in chunk
            .iter_mut()
            .zip(splitmix64_next(&mut state).to_le_bytes())
        {
            *to = from;
        }
    }
    buffer.get(..length).unwrap_or_default()
}

/// Advances the `SplitMix64` generator and returns its next value.
pub(crate) fn splitmix64_next(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (*state ^ (*state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_differ_by_connection_and_sequence_within_size_limits() {
        let (mut one, mut two, mut three) = (
            [0; MAX_BLOCK_BYTES],
            [0; MAX_BLOCK_BYTES],
            [0; MAX_BLOCK_BYTES],
        );
        let blocks = [
            write_payload_block(1, 1, &mut one),
            write_payload_block(2, 1, &mut two),
            write_payload_block(1, 2, &mut three),
        ];
        assert!(
            blocks
                .iter()
                .all(|block| (MIN_BLOCK_BYTES..=MAX_BLOCK_BYTES).contains(&block.len()))
        );
        assert_ne!(blocks[0][..MIN_BLOCK_BYTES], blocks[1][..MIN_BLOCK_BYTES]);
        assert_ne!(blocks[0][..MIN_BLOCK_BYTES], blocks[2][..MIN_BLOCK_BYTES]);
    }
}
