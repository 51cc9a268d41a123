//! Per-path event counters, written by all shards. Packets of a known session without metadata do
//! not update them.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;

use svr::session_handshake::HealthEvent;

use crate::stats::counters::Histogram;

/// The upper bounds of the histogram buckets for session recovery time. A final bucket is unbounded.
pub const SESSION_RECOVERY_TIME_BUCKETS: [Duration; 4] = [
    Duration::from_millis(1),
    Duration::from_millis(10),
    Duration::from_millis(100),
    Duration::from_secs(1),
];

/// The events that are counted per peer path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PathCounter {
    /// Packets sent with SVR metadata, whether inserted or generated to carry it.
    MetadataAdded,
    /// Packets from the peer whose metadata was removed.
    MetadataRemoved,
    /// Payloads that start like metadata but are not.
    FalsePositive,
    /// Sessions that moved to this path from another.
    SessionMoved,
    /// Duplicate packets sent on this path.
    Duplicated,
    /// Packets not duplicated because a sequence number did not fit.
    TooBigToDuplicate,
    /// Duplicate packets from the peer that were discarded.
    DuplicateEliminated,
    /// Metadata that claims to be from the peer but has an invalid signature.
    Forged,
    /// Signed metadata that was replayed or outdated.
    Stale,
    /// Requests sent to the peer to enable SVR metadata for a session again.
    SentEnableMetadata,
    /// Requests accepted from the peer to enable SVR metadata for a session again.
    ReceivedEnableMetadata,
    /// BFD packets sent.
    SentHello,
    /// BFD packets accepted from the peer.
    ReceivedHello,
    /// BFD packets that were expected from the peer but did not arrive.
    MissedHello,
    /// Failures of the path.
    Flap,
    /// Restarts of the peer in which it lost its sessions.
    PeerRestart,
    /// Sessions that received nothing for the inactivity timeout.
    SessionSuspect,
    /// Inactive sessions for which the peer was probed.
    SessionProbed,
    /// Sessions that the peer restored from this router's state.
    SessionRecovered,
    /// Sessions that this router restored from the peer's state.
    SessionRebuilt,
    /// Sessions whose probes the peer did not answer.
    SessionLost,
}

/// The event counters of one peer path.
#[derive(Debug, Default)]
pub struct PathCounters {
    counts: [AtomicU64; PathCounter::SessionLost as usize + 1],
    session_recovery_time_histogram: [AtomicU64; SESSION_RECOVERY_TIME_BUCKETS.len() + 1],
    /// One-way latencies, as half the round-trip time of probes. Only the first shard writes them.
    pub one_way_latency_histogram: Histogram,
}

impl PathCounters {
    /// The current value of one counter.
    pub fn get(&self, kind: PathCounter) -> u64 {
        let count = self.counts.get(kind as usize);
        count.map_or(0, |count| count.load(Ordering::Relaxed))
    }

    /// The number of session recoveries in each bucket of [`SESSION_RECOVERY_TIME_BUCKETS`].
    pub fn session_recovery_time_histogram(
        &self,
    ) -> [u64; SESSION_RECOVERY_TIME_BUCKETS.len() + 1] {
        let buckets = self.session_recovery_time_histogram.each_ref();
        buckets.map(|it| it.load(Ordering::Relaxed))
    }

    pub(crate) fn count_many(&self, kind: PathCounter, amount: u64) {
        add_to_counter(self.counts.get(kind as usize), amount);
    }

    pub(crate) fn count_session_health_event(&self, event: HealthEvent) {
        let kind = match event {
            HealthEvent::Suspect => PathCounter::SessionSuspect,
            HealthEvent::Probing => PathCounter::SessionProbed,
            HealthEvent::Lost => PathCounter::SessionLost,
            HealthEvent::Recovered(took) => {
                let bucket = SESSION_RECOVERY_TIME_BUCKETS.partition_point(|bound| *bound < took);
                add_to_counter(self.session_recovery_time_histogram.get(bucket), 1);
                PathCounter::SessionRecovered
            }
        };
        self.count_many(kind, 1);
    }
}

fn add_to_counter(counter: Option<&AtomicU64>, amount: u64) {
    if let Some(counter) = counter {
        counter.fetch_add(amount, Ordering::Relaxed);
    }
}
