//! Invariant: cluster generations never decrease, and all members end in the same one, with the highest number.
//!
//! A removed member may have forced quorum too; the others do not follow it.

use std::collections::BTreeMap;

use raft::GroupName;
use raft_state::ClusterGeneration;
use types::NodeId;

use super::{Invariant, Observation};

/// Checks that cluster generations, which forced quorums start, never decrease and finally converge. Holds each
/// member's latest and highest generation.
#[derive(Debug, Default)]
pub(super) struct ClusterGenerationsConverge {
    latest_by_member: BTreeMap<NodeId, ClusterGeneration>,
    highest_by_member: BTreeMap<NodeId, u64>,
}

impl Invariant for ClusterGenerationsConverge {
    fn name(&self) -> &'static str {
        "one_lineage"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Applied {
                member, position, ..
            } if position.group == GroupName::Control => {
                let Some(cluster_generation) = ClusterGeneration::from_wire(position.generation)
                else {
                    return Err(format!(
                        "{} is not a valid cluster generation",
                        position.generation
                    ));
                };
                let highest = self.highest_by_member.entry(*member).or_default();
                *highest = cluster_generation.generation.max(*highest);
                let last = self.latest_by_member.insert(*member, cluster_generation);
                match last.filter(|last| last.generation > cluster_generation.generation) {
                    Some(last) => Err(format!(
                        "member {member} went from {last} back to {cluster_generation}"
                    )),
                    None => Ok(()),
                }
            }
            Observation::DiskRestored(member) => {
                self.latest_by_member.remove(member);
                Ok(())
            }
            Observation::Ended(end) => {
                let mut generations = end
                    .members
                    .iter()
                    .map(|member| member.cluster_generation.cluster_generation);
                let Some(Some(first)) = generations.next() else {
                    return Err("a member takes part in no cluster generation".to_owned());
                };
                if generations.any(|cluster_generation| cluster_generation != Some(first)) {
                    return Err("members take part in different cluster generations".to_owned());
                }
                let were = end.members.iter();
                let were = were.filter_map(|member| self.highest_by_member.get(&member.id));
                match were.max() {
                    Some(highest) if *highest > first.generation => Err(format!(
                        "cluster generation {first} is left, and there was a generation {highest}"
                    )),
                    Some(_) | None => Ok(()),
                }
            }
            Observation::Applied { .. }
            | Observation::Requested(_)
            | Observation::Replied { .. }
            | Observation::MessageSent { .. }
            | Observation::Stopped { .. } => Ok(()),
        }
    }
}
