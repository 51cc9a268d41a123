//! Invariant: after the faults end, both nodes have the same state and each group has a leader.

use super::{FinalMemberState, Invariant, Observation};

/// Checks that the nodes' final states are equal and that both Raft groups have a leader.
#[derive(Debug, Default)]
pub(super) struct Convergence;

fn first_difference(one: &FinalMemberState, other: &FinalMemberState) -> Option<&'static str> {
    if one.control_group_state.checksum() != other.control_group_state.checksum() {
        return Some("the control state");
    }
    if one.state_group_replica.checksum() != other.state_group_replica.checksum() {
        return Some("the sessions");
    }
    (one.control_and_state_leaders != other.control_and_state_leaders).then_some("the leader")
}

impl Invariant for Convergence {
    fn name(&self) -> &'static str {
        "equal_in_the_end"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        let Some(end) = observation.as_final_cluster_state() else {
            return Ok(());
        };
        let mut nodes = end.nodes();
        let Some(first) = nodes.next() else {
            return Ok(());
        };
        if first.control_and_state_leaders.contains(&None) {
            return Err("a group has no leader".to_owned());
        }
        for node in nodes {
            if let Some(what) = first_difference(first, node) {
                return Err(format!(
                    "{what} of nodes {} and {} differs",
                    first.id, node.id
                ));
            }
        }
        Ok(())
    }
}
