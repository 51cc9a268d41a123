//! Computes the data that the losing cluster generation has and the winning one lacks.

use types::{Name, NodeId, Revision};

use super::candidate::Candidate;
use super::cluster_generation::ClusterGeneration;
use super::command::ControlCommand;
use super::forced_quorum::{ForcedQuorum, ForcedQuorums};
use super::state::{ConfigRecord, ControlState};

/// Returns the commands that claim again, in the state `winner`, the NAT port blocks that `node` held in `lost`, the
/// state of a superseded cluster generation.
///
/// Grants follow a fixed order, so they yield the same blocks. A block that `winner` gave to another node stays there.
pub fn commands_to_reclaim_port_blocks(
    lost: &ControlState,
    node: NodeId,
    winner: &ControlState,
) -> Vec<ControlCommand> {
    let claim = |address: &std::net::IpAddr| {
        let taken = winner.port_blocks().get(address);
        let known = winner.granted_port_blocks(node, *address).len();
        let mut missing = lost.granted_port_blocks(node, *address);
        missing.retain(|block| taken.is_none_or(|taken| !taken.contains_key(block)));
        Some(ControlCommand::ClaimPortBlocks {
            node,
            address: *address,
            known_block_count: known.try_into().ok()?,
            count: missing.len().try_into().ok().filter(|count| *count > 0)?,
        })
    };
    lost.port_blocks().keys().filter_map(claim).collect()
}

/// Returns the commands that store, as candidate configurations in the state `winner`, every configuration of the
/// superseded state `lost` that `winner` may lack: those in its history, the `earlier` ones evicted from it, and its
/// own candidates.
///
/// `node` held `lost` as a member of the given cluster generation. Configurations from before the generations diverged
/// are skipped, even if the winner has evicted them. If the point of divergence is unknown, all are included and the
/// winner discards duplicates.
pub fn commands_to_save_lost_configs(
    lost: &ControlState,
    earlier: &[ConfigRecord],
    (node, name, cluster_generation): (NodeId, &Name, ClusterGeneration),
    winner: &ControlState,
) -> Vec<ControlCommand> {
    let common = last_common_revision(lost, winner);
    let committed = earlier
        .iter()
        .chain(lost.history().iter())
        .filter(|record| match winner.history().get(record.revision) {
            // A different commit with the same revision: the loser ran from a restored disk.
            Some(known) => known != *record,
            None => common.is_none_or(|common| record.revision > common),
        })
        .map(|record| ControlCommand::StoreCandidate {
            name: Name::from(format!("{name}-r{}", record.revision)),
            candidate: Candidate {
                record: record.clone(),
                node,
                cluster_generation,
            },
        });
    let is_new = |kept: &Candidate| winner.candidates().iter().all(|(_, known)| known != kept);
    let kept = lost.candidates().iter();
    let kept = kept.filter(|(_, candidate)| is_new(candidate));
    let kept = kept.map(|(name, candidate)| ControlCommand::StoreCandidate {
        name: name.clone(),
        candidate: candidate.clone(),
    });
    committed.chain(kept).collect()
}

/// Returns the commands that copy to `winner` the forced quorum records of `lost` that it lacks, so that an operator
/// can audit them.
pub fn commands_to_copy_forced_quorums(
    lost: &ControlState,
    winner: &ControlState,
) -> Vec<ControlCommand> {
    let is_new = |forced_quorum: &&ForcedQuorum| {
        let mut known = [winner.forced_quorums(), winner.superseded_forced_quorums()].into_iter();
        !known.any(|known| known.contains(forced_quorum.cluster_generation))
    };
    let superseded = lost.superseded_forced_quorums().iter();
    let forced_quorums = superseded.chain(lost.forced_quorums().iter());
    let new = forced_quorums.filter(is_new).cloned();
    new.map(ControlCommand::RecordSupersededForcedQuorum)
        .collect()
}

/// The last configuration revision that both states are known to share. Among the forced quorums that only one of the
/// states has recorded, it is the lowest revision at which one happened.
fn last_common_revision(lost: &ControlState, winner: &ControlState) -> Option<Revision> {
    let only_in = |here: &ForcedQuorums, there: &ForcedQuorums| {
        let is_unknown = |it: &&ForcedQuorum| !there.contains(it.cluster_generation);
        here.iter().filter(is_unknown).map(|it| it.revision).min()
    };
    let (lost, winner) = (lost.forced_quorums(), winner.forced_quorums());
    let both = [only_in(lost, winner), only_in(winner, lost)];
    both.into_iter().flatten().min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::Incarnation;
    use crate::control::{ControlOutcome, ForcedQuorumReason};

    const NODE_A: NodeId = NodeId(1);
    const NODE_B: NodeId = NodeId(2);

    fn commit_config(state: &mut ControlState, text: &str) {
        let base = state.revision();
        let outcome = state.apply(&ControlCommand::SetConfig {
            base,
            text: text.to_owned(),
            author: "root".to_owned(),
            at_unix_ms: 1,
        });
        assert!(matches!(outcome, ControlOutcome::ConfigSet { .. }));
    }

    fn force_quorum(state: &mut ControlState, generation: u64, bootstrap_node: NodeId) {
        let forced_quorum = ForcedQuorum {
            cluster_generation: ClusterGeneration {
                generation,
                incarnation: Incarnation(9),
                bootstrap_node,
            },
            reason: ForcedQuorumReason::Automatic,
            requested_by: "policy".to_owned(),
            at_unix_ms: 1,
            revision: state.revision(),
        };
        state.apply(&ControlCommand::RecordForcedQuorum(forced_quorum));
    }

    fn candidate_names(lost: &ControlState, winner: &ControlState) -> Vec<String> {
        let cluster_generation = ClusterGeneration {
            generation: 2,
            incarnation: Incarnation(9),
            bootstrap_node: NODE_B,
        };
        let commands = commands_to_save_lost_configs(
            lost,
            &[],
            (NODE_B, &Name::from("b"), cluster_generation),
            winner,
        );
        let name = |command| {
            let ControlCommand::StoreCandidate { name, .. } = command else {
                panic!("{command}");
            };
            name.to_string()
        };
        commands.into_iter().map(name).collect()
    }

    #[test]
    fn only_commits_after_the_logs_diverged_are_saved_as_candidate_configs() {
        let mut common = ControlState::default();
        (1..=3).for_each(|number| commit_config(&mut common, &format!("common {number}")));
        let (mut winner, mut lost) = (common.clone(), common);
        force_quorum(&mut winner, 2, NODE_A);
        // Enough commits to evict the common revisions from the winner's history.
        (0..80).for_each(|number| commit_config(&mut winner, &format!("winner {number}")));
        force_quorum(&mut lost, 2, NODE_B);
        commit_config(&mut lost, "lost 4");
        commit_config(&mut lost, "lost 5");
        assert_eq!(candidate_names(&lost, &winner), ["b-r4", "b-r5"]);
    }

    #[test]
    fn conflicting_commit_with_the_same_revision_is_saved_as_a_candidate_config() {
        let mut common = ControlState::default();
        commit_config(&mut common, "common");
        let (mut winner, mut lost) = (common.clone(), common);
        commit_config(&mut winner, "forgotten by the one that lost");
        commit_config(&mut lost, "by one that had forgotten it");
        force_quorum(&mut winner, 2, NODE_A);
        assert_eq!(candidate_names(&lost, &winner), ["b-r2"]);
    }

    #[test]
    fn commit_missed_by_the_node_that_forced_quorum_is_saved_as_a_candidate_config() {
        let mut winner = ControlState::default();
        commit_config(&mut winner, "common");
        let mut lost = winner.clone();
        commit_config(&mut lost, "acknowledged by the one that died");
        force_quorum(&mut winner, 2, NODE_A);
        commit_config(&mut winner, "another");
        assert_eq!(candidate_names(&lost, &winner), ["b-r2"]);
    }

    #[test]
    fn candidate_configs_of_the_discarded_log_are_copied_after_a_split_brain() {
        let mut winner = ControlState::default();
        commit_config(&mut winner, "common");
        let (mut first, mut second) = (winner.clone(), winner.clone());
        force_quorum(&mut first, 2, NODE_B);
        commit_config(&mut first, "of the first to lose");
        force_quorum(&mut second, 2, NODE_A);
        let cluster_generation = ClusterGeneration {
            generation: 2,
            incarnation: Incarnation(9),
            bootstrap_node: NODE_B,
        };
        for command in commands_to_save_lost_configs(
            &first,
            &[],
            (NODE_B, &Name::from("b"), cluster_generation),
            &second,
        ) {
            second.apply(&command);
        }
        force_quorum(&mut winner, 3, NODE_A);
        assert_eq!(candidate_names(&second, &winner), ["b-r2"]);
        // Each candidate is transferred only once.
        for command in commands_to_save_lost_configs(
            &second,
            &[],
            (NODE_B, &Name::from("b"), cluster_generation),
            &winner,
        ) {
            winner.apply(&command);
        }
        assert_eq!(candidate_names(&second, &winner), [] as [&str; 0]);
    }

    #[test]
    fn discarded_log_without_commits_transfers_only_its_forced_quorum_record() {
        let mut winner = ControlState::default();
        commit_config(&mut winner, "common");
        let mut lost = winner.clone();
        force_quorum(&mut winner, 2, NODE_A);
        force_quorum(&mut lost, 2, NODE_B);
        assert_eq!(candidate_names(&lost, &winner), [] as [&str; 0]);
        let founders = |forced_quorums: &ForcedQuorums| {
            let founders = forced_quorums
                .iter()
                .map(|forced_quorum| forced_quorum.cluster_generation.bootstrap_node);
            founders.collect::<Vec<_>>()
        };
        for expected in [1, 0] {
            let commands = commands_to_copy_forced_quorums(&lost, &winner);
            assert_eq!(commands.len(), expected);
            for command in commands {
                winner.apply(&command);
            }
            assert_eq!(founders(winner.forced_quorums()), [NODE_A]);
            assert_eq!(founders(winner.superseded_forced_quorums()), [NODE_B]);
        }
        // The next winner receives both records.
        let mut next = ControlState::default();
        force_quorum(&mut next, 3, NODE_B);
        for command in commands_to_copy_forced_quorums(&winner, &next) {
            next.apply(&command);
        }
        assert_eq!(founders(next.superseded_forced_quorums()), [NODE_B, NODE_A]);
    }

    #[test]
    fn forced_quorum_in_the_surviving_logs_history_is_not_recorded_as_superseded() {
        let mut winner = ControlState::default();
        force_quorum(&mut winner, 2, NODE_A);
        let lost = winner.clone();
        force_quorum(&mut winner, 3, NODE_A);
        assert_eq!(commands_to_copy_forced_quorums(&lost, &winner), []);
        for forced_quorum in lost.forced_quorums().iter().cloned() {
            winner.apply(&ControlCommand::RecordSupersededForcedQuorum(forced_quorum));
        }
        assert_eq!(winner.superseded_forced_quorums().iter().len(), 0);
    }
}
