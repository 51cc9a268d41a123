//! Invariant: a state generation has one bootstrap node per cluster generation, and members join only committed state
//! generations.

use std::collections::{BTreeMap, BTreeSet};

use raft::GroupName;
use raft_state::StateGeneration;

use super::{AppliedState, Invariant, Observation};

/// Checks each state generation (a start of the state group with an empty log) against those that the control group has
/// committed.
#[derive(Debug, Default)]
pub(super) struct StateGenerationsAreCommitted {
    /// The committed state generations, keyed by cluster generation and state generation number.
    committed: BTreeMap<(u64, u64), StateGeneration>,
    /// The wire encodings of all committed state generations (restarts of the state group with an empty log).
    committed_wire_values: BTreeSet<u64>,
}

impl Invariant for StateGenerationsAreCommitted {
    fn name(&self) -> &'static str {
        "one_generation"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Applied {
                state: AppliedState::Control(state),
                position,
                ..
            } => {
                let Some(cluster_generation) = state.state_generation() else {
                    return Ok(());
                };
                self.committed_wire_values
                    .insert(cluster_generation.to_wire());
                let key = (position.generation, cluster_generation.generation);
                let known = *self.committed.entry(key).or_insert(cluster_generation);
                if known == cluster_generation {
                    return Ok(());
                }
                let (one, other) = (known.bootstrap_node, cluster_generation.bootstrap_node);
                Err(format!(
                    "generation {} was bootstrapped by node {one} and by node {other}",
                    cluster_generation.generation
                ))
            }
            Observation::Applied {
                position, member, ..
            } if position.group == GroupName::State
                && !self.committed_wire_values.contains(&position.generation) =>
            {
                Err(format!(
                    "member {member} is in generation {}, which was never committed",
                    position.generation
                ))
            }
            Observation::Applied { .. }
            | Observation::Requested(_)
            | Observation::Replied { .. }
            | Observation::MessageSent { .. }
            | Observation::DiskRestored(_)
            | Observation::Stopped { .. }
            | Observation::Ended(_) => Ok(()),
        }
    }
}
