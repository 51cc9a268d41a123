//! The last part of a failover timeline: when the routing protocols converged.

use std::collections::VecDeque;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{Epoch, Name};

use super::role_change::RoleChanges;

/// One protocol after one takeover, by the node that took over.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Convergence {
    /// The redundancy group that the routing stack goes with.
    pub group: Name,
    /// The epoch that began.
    pub epoch: Epoch,
    /// Its name.
    pub protocol: String,
    /// For how long its stale routes were held.
    pub held_ms: u64,
    /// What it still waited for when the hold time was over; nothing if it has converged.
    pub awaited: Vec<String>,
    /// Stale routes that were taken out.
    pub swept: u64,
    /// Routes that were left.
    pub kept: u64,
    /// Neighbours without graceful restart, each with the milliseconds until it had this router's routes again.
    pub away_ms: Vec<(IpAddr, u64)>,
}

/// Those of the last takeovers.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Convergences(VecDeque<Convergence>);

impl Convergences {
    /// Those of one takeover.
    pub fn of(&self, group: &Name, epoch: Epoch) -> impl Iterator<Item = &Convergence> {
        let all = self.0.iter();
        all.filter(move |it| it.epoch == epoch && it.group == *group)
    }

    /// Adds one; what a protocol goes through later in the same epoch is not of the takeover.
    pub(super) fn record(&mut self, told: &Convergence) {
        if self
            .of(&told.group, told.epoch)
            .all(|it| it.protocol != told.protocol)
        {
            self.0.push_back(told.clone());
        }
        if self.0.len() > RoleChanges::MAX_RECORDS {
            self.0.pop_front();
        }
    }
}
