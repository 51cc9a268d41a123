//! Packet replication and elimination (RFC 8655 §3.2.2.2), with the vector recovery algorithm of IEEE 802.1CB.

use crate::session_handshake::MessageTimestamp;

/// The size of the duplicate detection window. A copy that this many packets have overtaken is discarded.
const DUPLICATE_WINDOW_PACKETS: u64 = 1_024;

/// The sequence numbers of one session's duplicated packets, in both directions. They are not replicated.
#[derive(Clone, Debug, Default)]
pub struct DuplicationSequenceState {
    last_sent_number: Option<u64>,
    /// The highest sequence number delivered, and the latest message stamp.
    newest: Option<(u64, MessageTimestamp)>,
    /// A ring bitmap of the delivered sequence numbers up to `newest`.
    delivered: [u64; 16],
}

impl DuplicationSequenceState {
    /// Returns the sequence number of the next packet to the peer. The first number is the time in microseconds, so a
    /// node that takes over starts far from its predecessor's numbers.
    pub fn next_number(&mut self, unix_ms: u64) -> u64 {
        let first = unix_ms.saturating_mul(1_000);
        let next = self.last_sent_number.map_or(first, |it| it.wrapping_add(1));
        *self.last_sent_number.insert(next)
    }

    /// Whether the peer's packet with this sequence number has not been delivered yet. A number outside the window is
    /// accepted only with a newer `stamp`, which indicates a takeover or heavy loss. Otherwise the packet is late or
    /// replayed.
    pub fn is_new(&self, number: u64, stamp: MessageTimestamp) -> bool {
        let Some((newest, latest)) = self.newest else {
            return true;
        };
        if newest.abs_diff(number) >= DUPLICATE_WINDOW_PACKETS {
            return stamp > latest;
        }
        let (word, bit) = word_index_and_bit_mask(number);
        number > newest || self.delivered.get(word).is_some_and(|it| it & bit == 0)
    }

    /// Records the delivery of a packet that passed [`Self::is_new`].
    pub fn mark_delivered(&mut self, number: u64, stamp: MessageTimestamp) {
        let near = self
            .newest
            .filter(|it| it.0.abs_diff(number) < DUPLICATE_WINDOW_PACKETS);
        if near.is_none() {
            self.delivered.fill(0);
        }
        let (newest, latest) = near.unwrap_or((number, stamp));
        for (word, bit) in (newest..number).skip(1).map(word_index_and_bit_mask) {
            self.update_window_word(word, |it| it & !bit);
        }
        let (word, bit) = word_index_and_bit_mask(number);
        self.update_window_word(word, |it| it | bit);
        self.newest = Some((newest.max(number), latest.max(stamp)));
    }

    fn update_window_word(&mut self, word: usize, change: impl FnOnce(u64) -> u64) {
        if let Some(word) = self.delivered.get_mut(word) {
            *word = change(*word);
        }
    }
}

const fn word_index_and_bit_mask(number: u64) -> (usize, u64) {
    (
        (number % DUPLICATE_WINDOW_PACKETS / 64) as usize,
        1 << (number % 64),
    )
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use types::digest::splitmix64;

    use super::*;

    #[test]
    fn sequence_numbers_within_the_window_are_accepted_once_in_any_order() {
        for (base, spread) in [(0, 10), (0, 3_000), (u64::MAX - 21_000, 1_000)] {
            let (mut sequence, mut model) =
                (DuplicationSequenceState::default(), BTreeSet::<u64>::new());
            for number in (0..20_000).map(|step| base + step + splitmix64(step) % spread) {
                let is_near = model
                    .last()
                    .is_none_or(|it| it.saturating_sub(number) < 1_024);
                let is_new = is_near && model.insert(number);
                assert_eq!(
                    sequence.is_new(number, stamp_at(number)),
                    is_new,
                    "{number}"
                );
                if is_new {
                    sequence.mark_delivered(number, stamp_at(number));
                }
            }
        }
    }

    #[test]
    fn window_jumps_to_the_new_senders_numbers_after_a_takeover() {
        for first in [5, 50_000] {
            let mut sequence = DuplicationSequenceState::default();
            sequence.mark_delivered(9_000, stamp_at(1));
            assert!(sequence.is_new(first, stamp_at(2)));
            sequence.mark_delivered(first, stamp_at(2));
            assert!(!sequence.is_new(first, stamp_at(3)) && !sequence.is_new(9_000, stamp_at(1)));
        }
    }

    const fn stamp_at(sent_us: u64) -> MessageTimestamp {
        MessageTimestamp {
            peer_process_seen_at: types::Instant::START,
            sent_us,
        }
    }
}
