//! An anti-replay window over message sequence numbers, as in RFC 6479.

const WORD_BITS: u64 = u64::BITS as u64;
/// The size of the replay window's circular bitmap, in words. It is large because several threads assign sequence
/// numbers, so thousands of messages may overtake the message of a delayed thread.
const BITMAP_WORD_COUNT: usize = 128;

/// Identifies a fabric message by its sender's incarnation (process run) and sequence number.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct MessageId {
    /// The incarnation (process run) of the sender.
    pub sender_incarnation: u32,
    /// The sequence number within the incarnation, from 1.
    pub sequence: u64,
}

/// An anti-replay window that records which messages of one sender have arrived.
#[derive(Debug)]
pub struct ReplayWindow {
    newest: MessageId,
    /// A ring of bitmap words with one bit per recent sequence number, up to `newest`.
    ring: [u64; BITMAP_WORD_COUNT],
}

impl Default for ReplayWindow {
    fn default() -> Self {
        Self::for_incarnation(0)
    }
}

impl ReplayWindow {
    const fn for_incarnation(sender_incarnation: u32) -> Self {
        Self {
            newest: MessageId {
                sender_incarnation,
                sequence: 0,
            },
            ring: [0; BITMAP_WORD_COUNT],
        }
    }

    /// Records a message. Returns `false` if it is a duplicate or older than the window.
    pub fn record_if_new(&mut self, id: MessageId) -> bool {
        if id.sender_incarnation > self.newest.sender_incarnation {
            *self = Self::for_incarnation(id.sender_incarnation);
        }
        let (newest, this) = (self.newest.sequence / WORD_BITS, id.sequence / WORD_BITS);
        if id.sender_incarnation < self.newest.sender_incarnation
            || this + BITMAP_WORD_COUNT as u64 <= newest
        {
            return false;
        }
        // Clear the ring words that are reused as the window advances.
        for word in (newest + 1..=this).take(BITMAP_WORD_COUNT) {
            if let Some(bits) = self.bitmap_word(word) {
                *bits = 0;
            }
        }
        self.newest = self.newest.max(id);
        let bit = 1_u64 << (id.sequence % WORD_BITS);
        self.bitmap_word(this).is_some_and(|word| {
            let is_new = *word & bit == 0;
            *word |= bit;
            is_new
        })
    }

    /// Returns the bitmap word with the running index `number`, which wraps around in the circular buffer.
    fn bitmap_word(&mut self, number: u64) -> Option<&mut u64> {
        let index = usize::try_from(number % BITMAP_WORD_COUNT as u64).ok()?;
        self.ring.get_mut(index)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// A sequence number within this distance of the newest is always inside the window.
    const GUARANTEED_WINDOW_SIZE: u64 = WORD_BITS * (BITMAP_WORD_COUNT as u64 - 1);

    proptest! {
        #[test]
        fn replay_window_accepts_each_message_once(steps in proptest::collection::vec((1_u32..4, 1_u64..20_000), 0..600)) {
            let mut seen = ReplayWindow::default();
            let mut known = BTreeSet::new();
            let mut newest = MessageId { sender_incarnation: 0, sequence: 0 };
            for (sender_incarnation, sequence) in steps {
                let mark = MessageId { sender_incarnation, sequence };
                let is_new = seen.record_if_new(mark);
                if sender_incarnation < newest.sender_incarnation || known.contains(&mark) {
                    prop_assert!(!is_new, "{mark:?}");
                } else if sender_incarnation > newest.sender_incarnation || sequence + GUARANTEED_WINDOW_SIZE > newest.sequence {
                    prop_assert!(is_new, "{mark:?} after {newest:?}");
                }
                known.insert(mark);
                newest = newest.max(mark);
            }
        }
    }

    #[test]
    fn replay_window_handles_arbitrarily_large_sequence_jumps() {
        let mut seen = ReplayWindow::default();
        let mark = |sequence| MessageId {
            sender_incarnation: 1,
            sequence,
        };
        for sequence in [1, 2, 1 << 40, u64::MAX, u64::MAX - 1] {
            assert!(seen.record_if_new(mark(sequence)), "{sequence}");
            assert!(!seen.record_if_new(mark(sequence)), "{sequence}");
        }
        assert!(!seen.record_if_new(mark(3)), "older than the window");
        assert!(seen.record_if_new(MessageId {
            sender_incarnation: 2,
            sequence: 1
        }));
    }
}
