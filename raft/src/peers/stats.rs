//! Raft counters per group. They are used only for reporting.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use types::Durations;

use crate::group::GroupName;

/// How many proposals the latency is about the mean of.
const SMOOTHED: u32 = 8;

/// The Raft counters of one group since process start.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct RaftStats {
    /// Proposals of this member that have had their outcome.
    pub proposals: u64,
    /// Those that it has given up.
    pub failed_proposals: u64,
    /// About how many bytes the former had.
    pub proposed_bytes: u64,
    /// How long the last few took, all tries included.
    pub proposal_latency: Duration,
    /// The same of each.
    pub proposal_times: Durations,
    /// Entries and heartbeats of this member as the leader that found no way to a member, or got no proper answer.
    pub append_failures: u64,
    /// Of the last snapshot that went to another node or came from one; 0 before the first.
    pub snapshot_bytes: u64,
    /// How often the group's status has had another leader than before, or the same in another term.
    pub leader_changes: u64,
    /// Generation and term of the last one.
    reign: Option<(u64, u64)>,
}

impl RaftStats {
    pub(crate) fn proposed(&mut self, bytes: usize, took: Duration) {
        let before = if self.proposals == 0 {
            took
        } else {
            self.proposal_latency
        };
        self.proposal_latency = (before * (SMOOTHED - 1) + took) / SMOOTHED;
        self.proposal_times.add(took);
        self.proposals += 1;
        self.proposed_bytes += bytes as u64;
    }

    pub(crate) fn is_led_in(&mut self, generation: u64, term: u64) {
        let before = self.reign.replace((generation, term));
        self.leader_changes += u64::from(before.is_some() && before != self.reign);
    }
}

/// The counters of both groups.
#[derive(Debug, Default)]
pub(crate) struct StatsByGroup {
    control: Mutex<RaftStats>,
    state: Mutex<RaftStats>,
}

impl StatsByGroup {
    pub(crate) fn of(&self, group: GroupName) -> MutexGuard<'_, RaftStats> {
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
    fn the_first_leader_is_no_change_and_the_first_proposal_is_the_mean() {
        let mut effort = RaftStats::default();
        for (generation, term) in [(1, 1), (1, 1), (1, 4), (2, 4)] {
            effort.is_led_in(generation, term);
        }
        effort.proposed(10, Duration::from_millis(8));
        effort.proposed(10, Duration::from_millis(16));
        assert_eq!(
            (effort.leader_changes, effort.proposal_latency),
            (2, Duration::from_millis(9))
        );
    }
}
