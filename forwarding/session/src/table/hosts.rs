//! Sessions per source address, in a count-min sketch, so that forged addresses take no memory.

use std::net::IpAddr;

#[derive(Debug)]
pub(super) struct HostSessionCounts {
    counters: Box<[u32]>,
    hasher: ahash::RandomState,
}

impl HostSessionCounts {
    pub(super) fn new(hasher: ahash::RandomState) -> Self {
        Self {
            counters: vec![0; 1 << u16::BITS].into(),
            hasher,
        }
    }

    pub(super) fn add(&mut self, host: IpAddr, sessions: i32) {
        for index in self.counter_indexes(host) {
            if let Some(counter) = self.counters.get_mut(index) {
                *counter = counter.saturating_add_signed(sessions);
            }
        }
    }

    /// The estimated number of sessions of `host`. It is never too low, and too high only if both of its counters are
    /// shared with other hosts.
    pub(super) fn estimate(&self, host: IpAddr) -> usize {
        let indexes = self.counter_indexes(host).into_iter();
        let counts = indexes.filter_map(|it| self.counters.get(it));
        counts.min().map_or(0, |count| *count as usize)
    }

    /// The indexes of the two sketch counters of `host`: one even and one odd.
    fn counter_indexes(&self, host: IpAddr) -> [usize; 2] {
        let [a, b, c, d, ..] = self.hasher.hash_one(host).to_be_bytes();
        [[a, b & !1], [c, d | 1]].map(|it| u16::from_be_bytes(it).into())
    }
}
