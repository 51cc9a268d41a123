//! The last part of a failover timeline: when the routing protocols converged.

use std::collections::VecDeque;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{Epoch, Name};

use super::role_change::RoleChanges;

/// How one routing protocol converged after a takeover, as reported by the new active node.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct RoutingConvergence {
    /// The redundancy group whose active node runs the routing protocols.
    pub group: Name,
    /// The epoch that the takeover started.
    pub epoch: Epoch,
    /// The name of the routing protocol.
    pub protocol: String,
    /// How long the protocol's stale routes were retained, in milliseconds.
    pub stale_hold_ms: u64,
    /// The conditions that the routing protocol had not met when the hold time for stale routes expired. Empty if it
    /// converged.
    pub unmet_conditions: Vec<String>,
    /// The number of stale routes that were removed.
    pub routes_removed: u64,
    /// The number of the protocol's routes that remained after stale ones were removed.
    pub routes_kept: u64,
    /// Neighbours without graceful restart, each with the milliseconds until it had relearned this router's routes.
    pub neighbor_outage_ms: Vec<(IpAddr, u64)>,
}

/// The routing convergence records of the most recent takeovers.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct RoutingConvergences(VecDeque<RoutingConvergence>);

impl RoutingConvergences {
    /// The records of the takeover of `group` in `epoch`, one per protocol.
    pub fn for_takeover(
        &self,
        group: &Name,
        epoch: Epoch,
    ) -> impl Iterator<Item = &RoutingConvergence> {
        let all = self.0.iter();
        all.filter(move |it| it.epoch == epoch && it.group == *group)
    }

    /// Adds a record, unless its protocol has one for this takeover: later reconvergence is not part of the takeover.
    pub(super) fn record(&mut self, convergence: &RoutingConvergence) {
        let is_new = |it: &RoutingConvergence| it.protocol != convergence.protocol;
        let (group, epoch) = (&convergence.group, convergence.epoch);
        if self.for_takeover(group, epoch).all(is_new) {
            self.0.push_back(convergence.clone());
        }
        if self.0.len() > RoleChanges::MAX_RECORDS {
            self.0.pop_front();
        }
    }
}
