//! Packet replication and elimination (RFC 8655 §3.2.2.2), with the vector recovery algorithm of
//! IEEE 802.1CB.

use crate::dialogue::Stamp;

/// Numbers that are remembered. A copy that is later than so many other packets of its session is taken for one too many.
const HISTORY: u64 = 1_024;

/// The numbers of one session's packets, in both directions. They are not replicated.
#[derive(Clone, Debug, Default)]
pub struct Sequence {
    sent: Option<u64>,
    /// The highest number that has been delivered, and the latest word of all.
    newest: Option<(u64, Stamp)>,
    /// A bit for each number up to that one, in a ring.
    delivered: [u64; 16],
}

impl Sequence {
    /// The number of the next packet to the peer. The first one is the time in microseconds, so a node that takes over counts
    /// far from its predecessor.
    pub fn number(&mut self, unix_ms: u64) -> u64 {
        let first = unix_ms.saturating_mul(1_000);
        *self
            .sent
            .insert(self.sent.map_or(first, |it| it.wrapping_add(1)))
    }

    /// Whether the peer's packet of this number has yet to be delivered. A number far from the others counts only in a word that
    /// is later than theirs: then another node counts, or much was lost. Else it is late, or somebody repeats it.
    pub fn is_new(&self, number: u64, stamp: Stamp) -> bool {
        let Some((newest, latest)) = self.newest else {
            return true;
        };
        if newest.abs_diff(number) >= HISTORY {
            return stamp > latest;
        }
        let (word, bit) = place(number);
        number > newest || self.delivered.get(word).is_some_and(|it| it & bit == 0)
    }

    /// One that [was new](Self::is_new) has been.
    pub fn deliver(&mut self, number: u64, stamp: Stamp) {
        let near = self.newest.filter(|(it, _)| it.abs_diff(number) < HISTORY);
        if near.is_none() {
            self.delivered.fill(0);
        }
        let (newest, latest) = near.unwrap_or((number, stamp));
        for (word, bit) in (newest..number).skip(1).map(place) {
            self.change(word, |it| it & !bit);
        }
        let (word, bit) = place(number);
        self.change(word, |it| it | bit);
        self.newest = Some((newest.max(number), latest.max(stamp)));
    }

    fn change(&mut self, word: usize, change: impl FnOnce(u64) -> u64) {
        if let Some(word) = self.delivered.get_mut(word) {
            *word = change(*word);
        }
    }
}

const fn place(number: u64) -> (usize, u64) {
    ((number % HISTORY / 64) as usize, 1 << (number % 64))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use types::digest::mix;

    use super::*;

    #[test]
    fn each_number_is_new_once_in_any_order_unless_it_is_far_behind() {
        for (base, spread) in [(0, 10), (0, 3_000), (u64::MAX - 21_000, 1_000)] {
            let (mut sequence, mut model) = (Sequence::default(), BTreeSet::<u64>::new());
            for number in (0..20_000).map(|step| base + step + mix(step) % spread) {
                let is_near = model
                    .last()
                    .is_none_or(|it| it.saturating_sub(number) < 1_024);
                let is_new = is_near && model.insert(number);
                assert_eq!(sequence.is_new(number, at(number)), is_new, "{number}");
                if is_new {
                    sequence.deliver(number, at(number));
                }
            }
        }
    }

    #[test]
    fn a_successor_is_followed_at_once_wherever_it_counts_and_its_predecessor_no_more() {
        for first in [5, 50_000] {
            let mut sequence = Sequence::default();
            sequence.deliver(9_000, at(1));
            assert!(sequence.is_new(first, at(2)));
            sequence.deliver(first, at(2));
            assert!(!sequence.is_new(first, at(3)) && !sequence.is_new(9_000, at(1)));
        }
    }

    const fn at(sent_us: u64) -> Stamp {
        Stamp {
            met_at: types::Instant::START,
            sent_us,
        }
    }
}
