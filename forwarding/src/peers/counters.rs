//! Per-path event counters, written by all shards. Packets of a known session without metadata do
//! not update them.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;

use svr::dialogue::Note;

use crate::stats::counters::Histogram;

/// Upper ends of the classes of the time to recover; a last one has none.
pub const RECOVERY_BOUNDS: [Duration; 4] = [
    Duration::from_millis(1),
    Duration::from_millis(10),
    Duration::from_millis(100),
    Duration::from_secs(1),
];

/// What is counted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Count {
    /// Packets that were given metadata, or made for it.
    Added,
    /// Those of the peer.
    Removed,
    /// Payloads that begin like metadata and are none.
    FalsePositive,
    /// Sessions that have come to this path from another.
    Moved,
    /// Copies of packets that were sent on it.
    Duplicated,
    /// Packets that had no room for a number, and so no copy.
    TooBigToDuplicate,
    /// The later one of two of the peer's.
    Eliminated,
    /// Metadata in the peer's name with a wrong signature.
    Forged,
    /// Signed words that had come before or were outdated.
    Stale,
    /// Requests for metadata that were sent.
    SentEnable,
    /// Those that were believed.
    ReceivedEnable,
    /// BFD packets that were sent.
    SentHello,
    /// Those of the peer that were believed.
    HeardHello,
    /// Those that did not come.
    MissedHello,
    /// Times that the path has failed.
    Flap,
    /// Times that the peer has begun anew.
    PeerLost,
    /// Sessions of which nothing has come for the inactivity timeout.
    Suspect,
    /// Those that were asked about.
    Probing,
    /// Sessions that the peer has got back from here.
    Recovered,
    /// Sessions that this router has got back from the peer.
    Rebuilt,
    /// Sessions about which the peer has not answered.
    Lost,
}

/// The event counters of one peer path.
#[derive(Debug, Default)]
pub struct PathCounters {
    counts: [AtomicU64; Count::Lost as usize + 1],
    times: [AtomicU64; RECOVERY_BOUNDS.len() + 1],
    /// Half the round trips of probes; the first shard alone adds.
    pub latencies: Histogram,
}

impl PathCounters {
    /// How often.
    pub fn get(&self, what: Count) -> u64 {
        let count = self.counts.get(what as usize);
        count.map_or(0, |count| count.load(Ordering::Relaxed))
    }

    /// How many recoveries are in each class of [`RECOVERY_BOUNDS`].
    pub fn times(&self) -> [u64; RECOVERY_BOUNDS.len() + 1] {
        self.times.each_ref().map(|it| it.load(Ordering::Relaxed))
    }

    pub(crate) fn count(&self, what: Count) {
        self.count_many(what, 1);
    }

    pub(crate) fn count_many(&self, what: Count, many: u64) {
        add(self.counts.get(what as usize), many);
    }

    pub(crate) fn note(&self, note: Note) {
        self.count(match note {
            Note::Suspect => Count::Suspect,
            Note::Probing => Count::Probing,
            Note::Lost => Count::Lost,
            Note::Recovered(took) => {
                let class = RECOVERY_BOUNDS.partition_point(|bound| *bound < took);
                add(self.times.get(class), 1);
                Count::Recovered
            }
        });
    }
}

fn add(counter: Option<&AtomicU64>, many: u64) {
    if let Some(counter) = counter {
        counter.fetch_add(many, Ordering::Relaxed);
    }
}
