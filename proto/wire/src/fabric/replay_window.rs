//! An anti-replay window over message sequence numbers, as in RFC 6479.

/// Numbers in one word.
const WORD: u64 = u64::BITS as u64;
/// Words in the ring. Several threads number what they send, and one that has to wait is overtaken by thousands.
const WORDS: usize = 128;

/// Which message of its sender one is.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Mark {
    /// The life in which it was sent.
    pub life: u32,
    /// Its number in that life; the first one is 1.
    pub number: u64,
}

/// The messages of one sender that have come.
#[derive(Debug)]
pub struct Seen {
    newest: Mark,
    /// A bit for each number of the last words, the one of `newest` included.
    ring: [u64; WORDS],
}

impl Default for Seen {
    fn default() -> Self {
        Self::since(0)
    }
}

impl Seen {
    /// Nothing yet in `life`.
    const fn since(life: u32) -> Self {
        Self {
            newest: Mark { life, number: 0 },
            ring: [0; WORDS],
        }
    }

    /// Takes note of a message; `false` if it has come before, or is so old that nobody can tell.
    pub fn is_new(&mut self, mark: Mark) -> bool {
        if mark.life > self.newest.life {
            *self = Self::since(mark.life);
        }
        let (newest, this) = (self.newest.number / WORD, mark.number / WORD);
        if mark.life < self.newest.life || this + WORDS as u64 <= newest {
            return false;
        }
        // Words that come into the window have been used for others.
        for word in (newest + 1..=this).take(WORDS) {
            self.put(word, 0);
        }
        self.newest = self.newest.max(mark);
        let (word, bit) = (self.word(this), 1 << (mark.number % WORD));
        self.put(this, word | bit);
        word & bit == 0
    }

    fn word(&self, number: u64) -> u64 {
        self.ring.get(place(number)).copied().unwrap_or_default()
    }

    fn put(&mut self, number: u64, word: u64) {
        if let Some(there) = self.ring.get_mut(place(number)) {
            *there = word;
        }
    }
}

/// Where in the ring a word is.
fn place(number: u64) -> usize {
    usize::try_from(number % WORDS as u64).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// What is nearer than this to the newest number is always told apart.
    const CERTAIN: u64 = WORD * (WORDS as u64 - 1);

    proptest! {
        #[test]
        fn each_message_counts_once(steps in proptest::collection::vec((1_u32..4, 1_u64..20_000), 0..600)) {
            let mut seen = Seen::default();
            let mut known = BTreeSet::new();
            let mut newest = Mark { life: 0, number: 0 };
            for (life, number) in steps {
                let mark = Mark { life, number };
                let is_new = seen.is_new(mark);
                if life < newest.life || known.contains(&mark) {
                    prop_assert!(!is_new, "{mark:?}");
                } else if life > newest.life || number + CERTAIN > newest.number {
                    prop_assert!(is_new, "{mark:?} after {newest:?}");
                }
                known.insert(mark);
                newest = newest.max(mark);
            }
        }
    }

    #[test]
    fn a_leap_of_any_length_forgets_what_it_must_and_no_more() {
        let mut seen = Seen::default();
        let mark = |number| Mark { life: 1, number };
        for number in [1, 2, 1 << 40, u64::MAX, u64::MAX - 1] {
            assert!(seen.is_new(mark(number)), "{number}");
            assert!(!seen.is_new(mark(number)), "{number}");
        }
        assert!(!seen.is_new(mark(3)), "too old to tell");
        assert!(seen.is_new(Mark { life: 2, number: 1 }));
    }
}
