//! Raft counters per group. They are used only for reporting.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use types::DurationHistogram;

use crate::group::GroupName;

/// The smoothing factor of the proposal latency: each sample has a weight of one over this number.
const LATENCY_EWMA_DIVISOR: u32 = 8;

/// The Raft counters of one group since process start.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct RaftStats {
    /// The number of this member's proposals that returned an outcome.
    pub completed_proposals: u64,
    /// The number of this member's proposals that failed or timed out.
    pub failed_proposals: u64,
    /// The approximate total size of the proposals that returned an outcome.
    pub proposed_bytes: u64,
    /// The moving average of the proposal latency, including retries.
    pub average_proposal_latency: Duration,
    /// The distribution of proposal latencies, including retries.
    pub latency_histogram: DurationHistogram,
    /// The number of append requests and heartbeats, sent as the leader, that could not be delivered or got no valid
    /// reply.
    pub append_failures: u64,
    /// The size of the last snapshot sent to or received from another node; 0 before the first.
    pub last_snapshot_bytes: u64,
    /// The number of observed leader changes, including re-elections of the same leader in a new term.
    pub leader_changes: u64,
    /// The generation and term of the last observed leader.
    last_leader_term: Option<(u64, u64)>,
}

impl RaftStats {
    pub(crate) fn record_proposal(&mut self, bytes: usize, took: Duration) {
        let before = if self.completed_proposals == 0 {
            took
        } else {
            self.average_proposal_latency
        };
        self.average_proposal_latency =
            (before * (LATENCY_EWMA_DIVISOR - 1) + took) / LATENCY_EWMA_DIVISOR;
        self.latency_histogram.add(took);
        self.completed_proposals += 1;
        self.proposed_bytes += bytes as u64;
    }

    pub(crate) fn record_leader_term(&mut self, generation: u64, term: u64) {
        let before = self.last_leader_term.replace((generation, term));
        self.leader_changes += u64::from(before.is_some() && before != self.last_leader_term);
    }
}

#[derive(Debug, Default)]
pub(crate) struct StatsByGroup {
    control: Mutex<RaftStats>,
    state: Mutex<RaftStats>,
}

impl StatsByGroup {
    pub(crate) fn for_group(&self, group: GroupName) -> MutexGuard<'_, RaftStats> {
        match group {
            GroupName::Control => self.control.lock(),
            GroupName::State => self.state.lock(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_leader_is_not_counted_as_a_change_and_first_latency_seeds_the_average() {
        let mut stats = RaftStats::default();
        for (generation, term) in [(1, 1), (1, 1), (1, 4), (2, 4)] {
            stats.record_leader_term(generation, term);
        }
        stats.record_proposal(10, Duration::from_millis(8));
        stats.record_proposal(10, Duration::from_millis(16));
        assert_eq!(
            (stats.leader_changes, stats.average_proposal_latency),
            (2, Duration::from_millis(9))
        );
    }
}
