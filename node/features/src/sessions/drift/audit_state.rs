//! State that the session auditor keeps between audits.

use std::collections::VecDeque;
use std::time::Duration;

use ha::drift::{DifferingSession, SessionTableDriftMonitor};
use ha::lag::LagMeter;
use types::Instant;

const REFUSED_CHANGES_COUNT_WINDOW: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub struct AuditState {
    pub(super) local_drift_monitor: SessionTableDriftMonitor,
    pub(super) peer_drift_monitor: SessionTableDriftMonitor,
    /// The pending comparison: the shards whose sessions were listed, the sessions that differed in them, and the time
    /// of the listing.
    pub(super) pending_shard_comparison: Option<(Vec<usize>, Vec<DifferingSession>, Instant)>,
    pub(super) inbound_lag: LagMeter,
    /// Whether this node was active at the last audit, and the generation (lifetime) of the state group then.
    role_and_generation: (bool, u64),
    pub(super) role_or_generation_changed_at: Instant,
    /// Samples of the total number of refused session changes, taken during the last minute.
    refusal_samples: VecDeque<(Instant, u64)>,
}

impl AuditState {
    /// Records the role and the state generation. If either changed, the differing sessions that await a second check
    /// are discarded.
    pub(super) fn update_role_and_generation(
        &mut self,
        active: bool,
        generation: u64,
        now: Instant,
    ) {
        if self.role_and_generation != (active, generation) {
            self.role_and_generation = (active, generation);
            self.role_or_generation_changed_at = now;
            self.pending_shard_comparison = None;
        }
    }

    /// Ends the pending comparison of listed shards. Those without a `confirmed` difference only had changes in flight,
    /// and are marked as verified.
    pub(super) fn finish_shard_comparison(&mut self, confirmed: &[DifferingSession], now: Instant) {
        let Some((mut shards, _, at)) = self.pending_shard_comparison.take() else {
            return;
        };
        shards.retain(|shard| {
            confirmed
                .iter()
                .all(|suspect| suspect.id.digest_shard_index() != *shard)
        });
        self.mark_shards_verified(&shards, at.min(now));
    }

    pub(super) fn mark_shards_verified(&mut self, shards: &[usize], at: Instant) {
        for shard in shards {
            self.local_drift_monitor.mark_verified(*shard, at);
        }
    }

    pub(super) fn count_recently_refused_changes(&mut self, refused: u64, now: Instant) -> u64 {
        self.refusal_samples.push_back((now, refused));
        while self.refusal_samples.len() > 1
            && let Some((at, _)) = self.refusal_samples.front()
            && now.saturating_since(*at) > REFUSED_CHANGES_COUNT_WINDOW
        {
            self.refusal_samples.pop_front();
        }
        let oldest = self.refusal_samples.front();
        oldest.map_or(0, |(_, count)| refused.saturating_sub(*count))
    }
}
