//! State that the auditor keeps between audits.

use std::collections::VecDeque;
use std::time::Duration;

use ha::drift::{DriftMonitor, Suspect};
use ha::lag::LagMeter;
use types::Instant;

const REFUSAL_WINDOW: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(crate) struct AuditState {
    pub(super) own: DriftMonitor,
    pub(super) peers: DriftMonitor,
    /// The shards whose sessions were listed, the suspect sessions found in them, and the time of the listing.
    pub(super) listed: Option<(Vec<usize>, Vec<Suspect>, Instant)>,
    pub(super) inbound: LagMeter,
    /// Whether this node is active, and the state generation. `since` is the time of their last change.
    role_and_generation: (bool, u64),
    pub(super) since: Instant,
    /// Samples of the total number of refused changes, taken during the last minute.
    refused: VecDeque<(Instant, u64)>,
}

impl AuditState {
    /// Records the role and the state generation. If either changed, the listed suspects are discarded.
    pub(super) fn update_role_and_generation(
        &mut self,
        active: bool,
        generation: u64,
        now: Instant,
    ) {
        if self.role_and_generation != (active, generation) {
            self.role_and_generation = (active, generation);
            self.since = now;
            self.listed = None;
        }
    }

    /// Finishes the current listing. Shards without a confirmed difference only had changes in flight, and are marked
    /// as verified.
    pub(super) fn finish_listing(&mut self, confirmed: &[Suspect], now: Instant) {
        let Some((mut shards, _, at)) = self.listed.take() else {
            return;
        };
        shards.retain(|shard| confirmed.iter().all(|suspect| suspect.id.shard() != *shard));
        self.mark_verified(&shards, at.min(now));
    }

    pub(super) fn mark_verified(&mut self, shards: &[usize], at: Instant) {
        for shard in shards {
            self.own.mark_verified(*shard, at);
        }
    }

    pub(super) fn count_recent_refusals(&mut self, refused: u64, now: Instant) -> u64 {
        self.refused.push_back((now, refused));
        while self.refused.len() > 1
            && let Some((at, _)) = self.refused.front()
            && now.saturating_since(*at) > REFUSAL_WINDOW
        {
            self.refused.pop_front();
        }
        let before = self.refused.front().map_or(refused, |(_, count)| *count);
        refused.saturating_sub(before)
    }
}
