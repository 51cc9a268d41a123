//! Measures replication latency on a sample of this node's session changes.
//!
//! A change is timestamped when it is published and matched when it is committed. That costs one lookup in a
//! small map, at any change rate.

use std::collections::BTreeMap;
use std::time::Duration;

use ha::drift::EpochAndVersion;
use ha::lag::{Lag, LagMeter};
use raft_state::PackedChange;
use types::{Instant, SessionId};

/// The maximum number of session changes traced at once for replication latency, and the capacity of the trace queue.
pub(crate) const MAX_TRACED_CHANGES: usize = 64;
/// The minimum interval between session changes sampled for replication latency. Under load, the statistics then cover
/// about the last two seconds.
pub(crate) const MIN_TRACE_SAMPLE_INTERVAL: Duration = Duration::from_millis(2);
/// A traced session change that is not committed within this time is assumed lost, or merged into a lost one.
const TRACE_TIMEOUT: Duration = Duration::from_mins(1);

/// An event about a session change that is traced to measure replication latency.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum TraceEvent {
    Published {
        id: SessionId,
        /// The change's epoch and version.
        rank: EpochAndVersion,
        at: Instant,
    },
    Refused(SessionId),
}

/// Tracks sampled session changes from publication to commit, and measures their latency.
#[derive(Debug, Default)]
pub(super) struct LatencyTracer {
    in_flight: BTreeMap<SessionId, (EpochAndVersion, Instant)>,
    meter: LagMeter,
}

impl LatencyTracer {
    pub(super) fn handle(&mut self, trace: TraceEvent) {
        match trace {
            TraceEvent::Published { id, rank, at } => {
                if self.in_flight.len() < MAX_TRACED_CHANGES {
                    self.in_flight.entry(id).or_insert((rank, at));
                }
            }
            TraceEvent::Refused(id) => {
                self.in_flight.remove(&id);
            }
        }
    }

    /// Records the latency of the traced changes among these committed `changes`.
    pub(crate) fn on_committed<'a>(
        &mut self,
        changes: impl Iterator<Item = PackedChange<'a>>,
        now: Instant,
    ) {
        for change in changes {
            if self.in_flight.is_empty() {
                return;
            }
            if let Some((rank, at)) = self.in_flight.get(&change.id())
                && change.epoch_and_version() >= *rank
            {
                self.meter.record_latency(now.saturating_since(*at));
                self.in_flight.remove(&change.id());
            }
        }
    }

    /// Stops tracing session changes that timed out or were committed by another path. `committed` returns a session's
    /// committed epoch and version.
    pub(crate) fn drop_finished_traces(
        &mut self,
        committed: impl Fn(SessionId) -> Option<EpochAndVersion>,
        now: Instant,
    ) {
        self.in_flight.retain(|id, (rank, at)| {
            let known = committed(*id).is_some_and(|known| known >= *rank);
            !known && now.saturating_since(*at) < TRACE_TIMEOUT
        });
    }

    /// The replication lag statistics, including the age of the oldest change in flight.
    pub(super) fn lag(&self, now: Instant) -> Lag {
        let oldest = self.in_flight.values().map(|(_, at)| *at).min();
        self.meter
            .stats(oldest.map_or(Duration::ZERO, |at| now.saturating_since(at)))
    }
}

#[cfg(test)]
mod tests {
    use raft_state::PackedChanges;
    use types::{Epoch, SessionChange};

    use super::*;

    fn at_millis(millis: u64) -> Instant {
        Instant::START + Duration::from_millis(millis)
    }

    const fn session_removal(id: u128, version: u32) -> SessionChange {
        SessionChange::Remove {
            id: SessionId(id),
            epoch: Epoch(1),
            version,
        }
    }

    fn published_event(id: u128, version: u32, millis: u64) -> TraceEvent {
        TraceEvent::Published {
            id: SessionId(id),
            rank: (Epoch(1), version),
            at: at_millis(millis),
        }
    }

    #[test]
    fn latency_trace_completes_on_commit_of_the_same_or_a_newer_session_version() {
        let mut tracer = LatencyTracer::default();
        tracer.handle(published_event(1, 2, 0));
        tracer.on_committed(
            PackedChanges::from(vec![session_removal(1, 1), session_removal(2, 9)]).iter(),
            at_millis(5),
        );
        assert_eq!(tracer.lag(at_millis(7)).now, Duration::from_millis(7));
        tracer.on_committed(
            PackedChanges::from(vec![session_removal(1, 3)]).iter(),
            at_millis(8),
        );
        let lag = tracer.lag(at_millis(9));
        assert_eq!(
            (lag.now, lag.p99),
            (Duration::ZERO, Duration::from_millis(8))
        );
    }

    #[test]
    fn latency_tracer_drops_refused_or_already_committed_changes() {
        let mut tracer = LatencyTracer::default();
        tracer.handle(published_event(1, 1, 0));
        tracer.handle(TraceEvent::Refused(SessionId(1)));
        assert_eq!(tracer.lag(at_millis(9)), Lag::default());
        tracer.handle(published_event(2, 1, 10));
        tracer.drop_finished_traces(|_| None, at_millis(20));
        assert_eq!(tracer.lag(at_millis(20)).now, Duration::from_millis(10));
        tracer.drop_finished_traces(|_| Some((Epoch(1), 1)), at_millis(20));
        assert_eq!(tracer.lag(at_millis(20)).now, Duration::ZERO);
    }
}
