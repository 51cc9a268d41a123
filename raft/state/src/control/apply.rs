//! Applies control commands deterministically.

use std::net::IpAddr;

use types::{Epoch, Name, NodeId, Revision};

use super::candidate::{Candidate, StoreCandidateResult};
use super::cluster_generation::ClusterGeneration;
use super::command::{ControlCommand, ControlOutcome};
use super::commit_annotation::{CommitAnnotation, ConfirmationState};
use super::forced_quorum::ForcedQuorum;
use super::role_change::RoleChange;
use super::state::{ActiveRole, ConfigRecord, ControlState, StateGeneration};
use crate::port_block;

impl ControlState {
    /// Applies `command` and returns its outcome. Never fails or panics, in any state.
    #[expect(clippy::too_many_lines, reason = "a table with a row for each command")]
    pub fn apply(&mut self, command: &ControlCommand) -> ControlOutcome {
        match command {
            ControlCommand::SetConfig {
                base,
                text,
                author,
                at_unix_ms,
            } => self.set_config(*base, text, author, *at_unix_ms),
            ControlCommand::SetConfigAlone {
                base,
                text,
                author,
                at_unix_ms,
            } => match self.unreplicated_count_blocking_commit(text.len()) {
                Some(count) => ControlOutcome::HistoryFull { count },
                None => self.set_config(*base, text, author, *at_unix_ms),
            },
            ControlCommand::TakeRole { group, node, epoch } => {
                self.claim_active_role(group, *node, *epoch)
            }
            ControlCommand::ClaimPortBlocks {
                node,
                address,
                known_block_count,
                count,
            } => self.claim_port_blocks(*node, *address, *known_block_count, *count),
            ControlCommand::ReleasePortBlocks { node } => self.release_port_blocks(*node),
            ControlCommand::StartStateGeneration {
                generation,
                bootstrap_node,
                incarnation,
            } => self.start_state_generation(StateGeneration {
                generation: *generation,
                bootstrap_node: *bootstrap_node,
                incarnation: *incarnation,
                cluster_generation_wire: self.encoded_cluster_generation(),
            }),
            ControlCommand::RaiseClusterVersion(version) => {
                self.cluster_version = self.cluster_version.max(*version);
                ControlOutcome::Nothing
            }
            ControlCommand::Stripped => ControlOutcome::Nothing,
            ControlCommand::StoreCandidate { name, candidate } => {
                self.store_candidate_config(name, candidate)
            }
            ControlCommand::DropCandidate { name } => self.drop_candidate_config(name),
            ControlCommand::RecordForcedQuorum(forced_quorum) => {
                self.forced_quorums.record(forced_quorum);
                ControlOutcome::ForcedQuorumRecorded
            }
            ControlCommand::Members(command) => {
                ControlOutcome::Members(self.members.apply(command))
            }
            ControlCommand::RecordRoleChange(change) => self.record_role_change(change),
            ControlCommand::SetMaintenance { node, window } => {
                self.maintenance_windows.set(*node, window.as_ref());
                ControlOutcome::MaintenanceRecorded
            }
            ControlCommand::RecordDrill(report) => {
                self.drills.modify(|kept| kept.record(report));
                ControlOutcome::DrillRecorded
            }
            ControlCommand::RecordFailoverImpact(impact) => {
                self.failover_impacts.modify(|kept| kept.record(impact));
                ControlOutcome::RoleChangeRecorded
            }
            ControlCommand::RecordConvergence(record) => {
                self.convergences.modify(|kept| kept.record(record));
                ControlOutcome::RoleChangeRecorded
            }
            ControlCommand::RecordSupersededForcedQuorum(forced_quorum) => {
                self.record_superseded_forced_quorum(forced_quorum)
            }
            ControlCommand::AnnotateCommit(annotation) => self.annotate_revision(annotation),
            ControlCommand::EndConfirmedCommit {
                revision,
                confirmed,
            } => self.confirm_or_expire_commit(*revision, *confirmed),
        }
    }

    fn annotate_revision(&mut self, annotation: &CommitAnnotation) -> ControlOutcome {
        self.annotations
            .modify(|kept| kept.insert(annotation, &self.history));
        ControlOutcome::CommitAnnotated
    }

    fn confirm_or_expire_commit(&mut self, revision: Revision, confirmed: bool) -> ControlOutcome {
        let end = if confirmed {
            ConfirmationState::Confirmed
        } else {
            ConfirmationState::Expired
        };
        let mut state = None;
        if let Some(record) = self.history.newest().filter(|it| it.revision == revision) {
            self.annotations
                .modify(|kept| state = kept.resolve_confirmation(record, end));
        }
        ControlOutcome::Confirmation(state)
    }

    /// Checks whether committing a configuration of `bytes` bytes would evict a revision from the history that only
    /// this node has, meaning one made since the last forced quorum. If so, returns the number of revisions made since
    /// then.
    fn unreplicated_count_blocking_commit(&self, bytes: usize) -> Option<u64> {
        let common = self.forced_quorums.iter().next_back();
        let common = common.map(|forced_quorum| forced_quorum.revision)?;
        let forgotten = self.history.newest_revision_evicted_by_adding(bytes)?;
        let count = self.revision().0.saturating_sub(common.0);
        (forgotten > common).then_some(count)
    }

    fn set_config(
        &mut self,
        base: Revision,
        text: &str,
        author: &str,
        at_unix_ms: u64,
    ) -> ControlOutcome {
        if text.len() > Self::MAX_CONFIG_BYTES {
            let bytes = u64::try_from(text.len()).unwrap_or(u64::MAX);
            return ControlOutcome::ConfigTooLarge { bytes };
        }
        let revision = Revision(base.0.saturating_add(1));
        let next = ConfigRecord {
            revision,
            text: text.to_owned(),
            author: author.to_owned(),
            at_unix_ms,
        };
        if self.history.get(revision) == Some(&next) {
            // A retry of a proposal whose reply was lost. Later revisions may have been committed since.
            return ControlOutcome::ConfigSet { revision };
        }
        let current = self.revision();
        if base != current || revision == current {
            let oldest = self.history.iter().next();
            return ControlOutcome::ConfigStale {
                current,
                oldest: oldest.map_or(current, |record| record.revision),
            };
        }
        self.history.push(next);
        ControlOutcome::ConfigSet { revision }
    }

    fn claim_active_role(&mut self, group: &Name, node: NodeId, epoch: Epoch) -> ControlOutcome {
        let wanted = ActiveRole { node, epoch };
        match self.roles.get(group) {
            Some(current) if *current != wanted && current.epoch >= epoch => {
                ControlOutcome::RoleRefused { current: *current }
            }
            Some(_) | None => {
                self.roles.insert(group.clone(), wanted);
                ControlOutcome::RoleTaken
            }
        }
    }

    fn record_role_change(&mut self, change: &RoleChange) -> ControlOutcome {
        if !self.role_changes.is_recorded_or_too_old(change) {
            self.role_changes.modify(|changes| changes.record(change));
        }
        ControlOutcome::RoleChangeRecorded
    }

    fn claim_port_blocks(
        &mut self,
        node: NodeId,
        address: IpAddr,
        held: u16,
        count: u16,
    ) -> ControlOutcome {
        if self.granted_port_blocks(node, address).len() == usize::from(held) && count > 0 {
            let blocks = self.port_blocks.entry(address).or_default();
            let free: Vec<u16> = port_block::block_grant_order(node)
                .filter(|block| !blocks.contains_key(block))
                .take(usize::from(count))
                .collect();
            blocks.modify(|blocks| blocks.extend(free.into_iter().map(|block| (block, node))));
        }
        ControlOutcome::PortBlocks {
            address,
            blocks: self.granted_port_blocks(node, address),
        }
    }

    /// Frees the NAT port blocks of `node`, but only if its removal is recorded: a member, or a node not yet listed,
    /// may be using its blocks. Other nodes keep treating the ports of their existing sessions as in use, even after a
    /// block is granted again.
    fn release_port_blocks(&mut self, node: NodeId) -> ControlOutcome {
        if self.members.removal_record(node).is_none() {
            return ControlOutcome::Nothing;
        }
        self.port_blocks.retain(|_, blocks| {
            if blocks.values().any(|owner| *owner == node) {
                blocks.modify(|blocks| blocks.retain(|_, owner| *owner != node));
            }
            !blocks.is_empty()
        });
        ControlOutcome::PortBlocksReleased
    }

    fn store_candidate_config(&mut self, name: &Name, candidate: &Candidate) -> ControlOutcome {
        let revision = candidate.record.revision;
        if self.history.get(revision) == Some(&candidate.record) {
            return ControlOutcome::CandidateInHistory { revision };
        }
        match self.candidates.store(name, candidate) {
            StoreCandidateResult::StoredAs(name) => ControlOutcome::CandidateStored { name },
            StoreCandidateResult::Full => ControlOutcome::CandidatesFull {
                count: self.candidates.len() as u64,
                bytes: self.candidates.total_text_bytes() as u64,
            },
        }
    }

    fn drop_candidate_config(&mut self, name: &Name) -> ControlOutcome {
        if self.candidates.remove(name.as_str()) {
            ControlOutcome::CandidateDropped
        } else {
            ControlOutcome::CandidateUnknown { name: name.clone() }
        }
    }

    /// Records a forced quorum whose Raft log was later given up for the other node's. Does nothing if that forced
    /// quorum is one of those that led to the current log.
    fn record_superseded_forced_quorum(&mut self, forced_quorum: &ForcedQuorum) -> ControlOutcome {
        let generation = forced_quorum.cluster_generation;
        if !self.forced_quorums.contains(generation) {
            self.superseded_forced_quorums.record(forced_quorum);
        }
        ControlOutcome::ForcedQuorumRecorded
    }

    /// The current cluster generation, encoded as in RPC headers. It is the later of the last recorded forced quorum's
    /// and the one stored with the state generation, because a witness receives no forced quorum records.
    fn encoded_cluster_generation(&self) -> u64 {
        let started = self.forced_quorums.iter().next_back();
        let started = started.map(|forced_quorum| forced_quorum.cluster_generation);
        let current = self.state_generation;
        let known = current.map_or(0, |it| it.cluster_generation_wire);
        let last = started.max(ClusterGeneration::from_wire(known));
        last.map_or(0, ClusterGeneration::to_wire)
    }

    fn start_state_generation(&mut self, wanted: StateGeneration) -> ControlOutcome {
        let current = self.state_generation;
        let next = current.map_or(1, |current| current.generation.saturating_add(1));
        if current != Some(wanted) && wanted.generation != next {
            return ControlOutcome::StateGenerationRefused { current };
        }
        self.state_generation = Some(wanted);
        ControlOutcome::StateGenerationStarted
    }
}

#[cfg(test)]
mod tests;
