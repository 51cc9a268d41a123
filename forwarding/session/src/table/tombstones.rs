//! Remembers recently ended sessions, so that late updates from the previously active node cannot recreate them.

use std::collections::{HashMap, VecDeque};

use types::{Epoch, SessionId, SessionRecord};

/// The number of ended sessions that are remembered. At 10,000 removals per second this covers over a second, about 30
/// times the Raft log's lag. A session that is recreated anyway expires again.
///
/// A hash table that is more than half full eventually doubles as entries are replaced. This number is just under half
/// the capacity of one with 32,768 buckets.
const MAX_TOMBSTONES: usize = 14_000;

/// The most recently ended sessions, each with the epoch of its last record.
#[derive(Debug)]
pub(super) struct Tombstones {
    epochs: HashMap<SessionId, Epoch, ahash::RandomState>,
    insertion_order: VecDeque<SessionId>,
}

impl Tombstones {
    pub(super) fn new(hasher: ahash::RandomState) -> Self {
        Self {
            epochs: HashMap::with_hasher(hasher),
            insertion_order: VecDeque::new(),
        }
    }

    pub(super) fn insert(&mut self, record: &SessionRecord) {
        if record.epoch == Epoch::NONE || self.epochs.insert(record.id, record.epoch).is_some() {
            return;
        }
        if self.insertion_order.len() >= MAX_TOMBSTONES
            && let Some(oldest) = self.insertion_order.pop_front()
        {
            self.epochs.remove(&oldest);
        }
        self.insertion_order.push_back(record.id);
    }

    /// Whether `record` was written before its session ended on this node. A record with a later epoch was not: the
    /// peer node was active in between and kept the session alive.
    pub(super) fn is_obsolete(&self, record: &SessionRecord) -> bool {
        let ended = self.epochs.get(&record.id);
        ended.is_some_and(|ended| record.epoch <= *ended)
    }
}
