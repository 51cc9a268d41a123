//! Invariant: every node eventually records every forced quorum.
//!
//! This includes those of a superseded cluster generation, because the operator's request may have been a mistake.

use std::collections::BTreeSet;

use raft::MemberKind;
use raft_state::{ClusterGeneration, ControlState};

use super::{AppliedState, FinalClusterState, Invariant, Observation};

/// Checks that, at the end of a run, every node has recorded each forced quorum that any node has applied.
#[derive(Debug, Default)]
pub(super) struct ForcedQuorumsRecorded {
    applied_generations: BTreeSet<ClusterGeneration>,
}

fn recorded_generations(state: &ControlState) -> impl Iterator<Item = ClusterGeneration> + '_ {
    let forced_quorums = state
        .forced_quorums()
        .iter()
        .chain(state.superseded_forced_quorums().iter());
    forced_quorums.map(|forced_quorum| forced_quorum.cluster_generation)
}

impl ForcedQuorumsRecorded {
    fn check_final_state(&self, end: &FinalClusterState) -> Result<(), String> {
        // While quarantined configurations wait for capacity, the records queued behind them wait too.
        if end
            .nodes()
            .any(|node| !node.configs_lost_in_forced_quorums.is_empty())
        {
            return Ok(());
        }
        // A removed member's forced quorums may be recorded only on that member.
        let is_here = |bootstrap_node| end.nodes().any(|node| node.id == bootstrap_node);
        for node in end.nodes() {
            let known: BTreeSet<_> = recorded_generations(&node.control_group_state).collect();
            let mut unknown = self.applied_generations.difference(&known);
            if let Some(cluster_generation) =
                unknown.find(|cluster_generation| is_here(cluster_generation.bootstrap_node))
            {
                return Err(format!(
                    "node {} does not know that node {} forced quorum in {cluster_generation}",
                    node.id, cluster_generation.bootstrap_node
                ));
            }
        }
        Ok(())
    }
}

impl Invariant for ForcedQuorumsRecorded {
    fn name(&self) -> &'static str {
        "known_survivals"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Applied {
                kind: MemberKind::Node,
                state: AppliedState::Control(state),
                ..
            } => {
                self.applied_generations.extend(recorded_generations(state));
                Ok(())
            }
            Observation::Ended(end) => self.check_final_state(end),
            Observation::Applied { .. }
            | Observation::Requested(_)
            | Observation::Replied { .. }
            | Observation::MessageSent { .. }
            | Observation::DiskRestored(_)
            | Observation::Stopped { .. } => Ok(()),
        }
    }
}
