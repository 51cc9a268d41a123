//! Failover results that are known only seconds later, such as lost sessions.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use types::{Epoch, Name};

use super::role_change::RoleChanges;

/// The effects of a failover that the new active node reports some seconds later: lost sessions and the peer's clock
/// offset.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct FailoverImpact {
    /// The redundancy group.
    pub group: Name,
    /// The epoch that the takeover started.
    pub epoch: Epoch,
    /// How far the peer's clock was ahead, in microseconds, according to its last heartbeats. `None` if no heartbeat
    /// was received.
    pub clock_ahead_us: Option<i64>,
    /// The sessions that the failover interrupted.
    pub lost_sessions: LostSessions,
}

/// Sessions that a node lacked after a takeover, by reason.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct LostSessions {
    /// TCP connections whose packets arrived but whose sessions had not been replicated.
    pub not_replicated: u64,
    /// Replicated sessions that did not fit into the node's session table.
    pub table_full: u64,
    /// Sessions whose NAT ports both nodes had allocated during a partition.
    pub port_collision: u64,
}

/// The results of the most recent failovers.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct FailoverImpacts(VecDeque<FailoverImpact>);

impl FailoverImpacts {
    /// The impact of the takeover of `group` in `epoch`.
    pub fn for_takeover(&self, group: &Name, epoch: Epoch) -> Option<&FailoverImpact> {
        let mut all = self.0.iter();
        all.find(|it| it.epoch == epoch && it.group == *group)
    }

    /// Adds a record, unless that takeover already has one.
    pub(super) fn record(&mut self, impact: &FailoverImpact) {
        if self.for_takeover(&impact.group, impact.epoch).is_none() {
            self.0.push_back(impact.clone());
        }
        if self.0.len() > RoleChanges::MAX_RECORDS {
            self.0.pop_front();
        }
    }
}
