//! The simulated operator: restarts members whose group stopped, and issues the policy's
//! forced-quorum requests.

use raft::Health;
use types::NodeId;

use crate::clock::Millis;
use crate::member::{Member, Process};

/// An action of the simulated operator.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum OperatorAction {
    /// Restart the member, because one of its Raft groups has stopped.
    Restart(NodeId),
    /// Force a quorum on the node, because the conditions of the quorum-loss policy are met.
    ForceQuorumByPolicy(NodeId),
    /// Force a quorum on an operator's request.
    ForceQuorumByOperator(NodeId),
}

/// Periodically restarts members on which a Raft group has stopped.
#[derive(Debug, Default)]
pub(crate) struct StoppedMemberRestarter {
    next_check_at: Millis,
}

/// Interval between the operator's checks.
const STOPPED_GROUP_CHECK_INTERVAL: Millis = Millis(500);

impl StoppedMemberRestarter {
    /// Returns a restart for each member with a stopped group, if a check is due.
    pub(crate) fn due_actions(
        &mut self,
        now: Millis,
        members: &mut [Member],
    ) -> Vec<OperatorAction> {
        if now < self.next_check_at {
            return Vec::new();
        }
        self.next_check_at = now + STOPPED_GROUP_CHECK_INTERVAL;
        let mut orders = Vec::new();
        for member in members {
            let id = member.id;
            if member
                .running_process()
                .is_some_and(|process| raft_group_stop_reason(process).is_some())
            {
                orders.push(OperatorAction::Restart(id));
            }
        }
        orders
    }
}

/// The reason why a Raft group stopped in this process, if one has.
pub(crate) fn raft_group_stop_reason(process: &Process) -> Option<String> {
    process.with_cluster(|cluster| {
        [cluster.control.status(), cluster.state.status()]
            .into_iter()
            .find_map(|status| match status.health {
                Health::Stopped(reason) => Some(format!("{}: {reason}", status.group)),
                Health::Starting | Health::Ok | Health::NoQuorum => None,
            })
    })
}
