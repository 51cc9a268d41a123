//! Failover results that are known only seconds later, such as lost sessions.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use types::{Epoch, Name};

use super::role_change::RoleChanges;

/// The failover results that the new active node reports later.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct FailoverImpact {
    /// The redundancy group.
    pub group: Name,
    /// The epoch that began.
    pub epoch: Epoch,
    /// By how many microseconds the other node's clock was ahead, by its last heartbeats; `None` if it was never heard.
    pub clock_ahead_us: Option<i64>,
    /// Sessions that did not go on.
    pub lost: LostSessions,
}

/// Sessions that a node lacked after a takeover, by reason.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct LostSessions {
    /// TCP connections that went on and were not known.
    pub not_replicated: u64,
    /// Agreed sessions for which its table had no room.
    pub no_room: u64,
    /// Sessions whose ports both nodes had given out, while they were apart.
    pub port_collision: u64,
}

/// The results of the most recent failovers.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct FailoverImpacts(VecDeque<FailoverImpact>);

impl FailoverImpacts {
    /// That of one takeover.
    pub fn of(&self, group: &Name, epoch: Epoch) -> Option<&FailoverImpact> {
        self.0
            .iter()
            .find(|it| it.epoch == epoch && it.group == *group)
    }

    /// Adds one; a second word about the same takeover is nothing new.
    pub(super) fn record(&mut self, aftermath: &FailoverImpact) {
        if self.of(&aftermath.group, aftermath.epoch).is_none() {
            self.0.push_back(aftermath.clone());
        }
        if self.0.len() > RoleChanges::MAX_RECORDS {
            self.0.pop_front();
        }
    }
}
