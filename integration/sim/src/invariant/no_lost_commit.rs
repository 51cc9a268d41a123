//! Invariant: no acknowledged configuration commit is lost.
//!
//! An applied revision never changes within its cluster generation. An acknowledged one ends in the winning
//! generation's history or as a named candidate. If the candidate list is full, it stays quarantined on the node that
//! stepped down. The history holds only configurations that ran, and evicts none while it has space.

use std::collections::BTreeMap;

use raft::MemberKind;
use raft_state::{ClusterGeneration, ConfigHistory, ControlCommand, ControlOutcome, ControlState};
use types::Revision;

use super::{AppliedState, FinalClusterState, FinalMemberState, Invariant, Observation};
use crate::workload::{RequestId, RequestOutcome};

/// The configuration text of each revision in one cluster generation, including inherited revisions.
type ConfigTextByRevision = BTreeMap<Revision, String>;

/// Checks that every acknowledged commit survives, by tracking the revisions observed in each cluster generation.
#[derive(Debug, Default)]
pub(super) struct NoLostCommit {
    /// The configuration text of each revision, per cluster generation in its wire encoding.
    chains: BTreeMap<u64, ConfigTextByRevision>,
    acknowledged_commits: BTreeMap<String, (Revision, RequestId)>,
}

fn record_revision(
    chain: &mut ConfigTextByRevision,
    revision: Revision,
    text: &str,
) -> Result<(), String> {
    let known = chain.entry(revision).or_insert_with(|| text.to_owned());
    if known == text {
        return Ok(());
    }
    Err(format!(
        "revision {revision} was \"{known}\" and is \"{text}\" now"
    ))
}

impl NoLostCommit {
    fn record_applied(&mut self, generation: u64, state: &ControlState) -> Result<(), String> {
        let Some(config) = state.config() else {
            return Ok(());
        };
        if !self.chains.contains_key(&generation) {
            let mut chain = self.revisions_from_parent_generation(state);
            if self.chains.is_empty() {
                // Include the commits that were acknowledged before any apply was observed.
                for (text, (revision, _)) in &self.acknowledged_commits {
                    record_revision(&mut chain, *revision, text)?;
                }
            }
            self.chains.insert(generation, chain);
        }
        let chain = self.chains.entry(generation).or_default();
        record_revision(chain, config.revision, &config.text)
    }

    /// The revisions that a new cluster generation starts with: the history in its first state, preceded by the evicted
    /// revisions of its parent generation.
    fn revisions_from_parent_generation(&self, state: &ControlState) -> ConfigTextByRevision {
        let mut chain = ConfigTextByRevision::new();
        if let Some(oldest) = state.history().iter().next() {
            let is_parent = |chain: &&ConfigTextByRevision| {
                chain
                    .get(&oldest.revision)
                    .is_some_and(|text| *text == oldest.text)
            };
            if let Some(parent) = self.chains.values().find(is_parent) {
                let before = parent.range(..oldest.revision);
                chain.extend(before.map(|(revision, text)| (*revision, text.clone())));
            }
        }
        let records = state.history().iter();
        chain.extend(records.map(|record| (record.revision, record.text.clone())));
        chain
    }

    fn record_acknowledged(
        &mut self,
        text: &str,
        revision: Revision,
        request: RequestId,
    ) -> Result<(), String> {
        self.acknowledged_commits
            .insert(text.to_owned(), (revision, request));
        // If only one cluster generation was observed, the reply refers to that one.
        let mut chains = self.chains.values_mut();
        match (chains.next(), chains.next()) {
            (Some(only), None) => record_revision(only, revision, text),
            (None, _) | (Some(_), Some(_)) => Ok(()),
        }
    }

    fn config_history_of(&self, node: &FinalMemberState) -> Option<&ConfigTextByRevision> {
        let generation = node
            .cluster_generation
            .cluster_generation
            .map_or(0, ClusterGeneration::to_wire);
        self.chains.get(&generation)
    }

    /// Whether the configuration `text` is in the history of `node`, was evicted from that history, or is a named
    /// candidate.
    fn is_commit_retained(&self, node: &FinalMemberState, text: &str) -> bool {
        let mut history = node.control_group_state.history().iter();
        let oldest = history.next();
        let in_history = oldest.is_some_and(|oldest| {
            oldest.text == text || {
                let forgotten = self.config_history_of(node).into_iter();
                let mut forgotten = forgotten.flat_map(|chain| chain.range(..oldest.revision));
                forgotten.any(|(_, known)| known == text)
            }
        }) || history.any(|record| record.text == text);
        let mut candidates = node.control_group_state.candidates().iter();
        in_history || candidates.any(|(_, candidate)| candidate.record.text == text)
    }

    /// Checks that a node's history matches the applied revisions and, with only one cluster generation, has evicted
    /// none early.
    fn check_history(&self, node: &FinalMemberState) -> Result<(), String> {
        let history = node.control_group_state.history();
        for record in history.iter() {
            let ran = self
                .config_history_of(node)
                .and_then(|chain| chain.get(&record.revision));
            if ran.is_some_and(|ran| *ran != record.text) {
                let (revision, text) = (record.revision, &record.text);
                return Err(format!(
                    "the history of node {} says that revision {revision} was \"{text}\", and it was {ran:?}",
                    node.id
                ));
            }
        }
        let kept = history.iter().len();
        let made = usize::try_from(node.control_group_state.revision().0).unwrap_or(usize::MAX);
        let expected = made.min(ConfigHistory::MAX_RECORDS);
        if self.chains.len() > 1 || kept == expected {
            return Ok(());
        }
        Err(format!(
            "the history of node {} has {kept} of {expected} revisions",
            node.id
        ))
    }
}

/// Whether any node still holds the configuration `text` in quarantine at the end of the run.
fn is_kept_as_superseded_config(end: &FinalClusterState, text: &str) -> bool {
    let mut aside = end
        .nodes()
        .flat_map(|node| &node.configs_lost_in_forced_quorums);
    aside.any(|record| record.text == text)
}

impl Invariant for NoLostCommit {
    fn name(&self) -> &'static str {
        "no_lost_commit"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Applied {
                kind: MemberKind::Node,
                state: AppliedState::Control(state),
                position,
                ..
            } => self.record_applied(position.generation, state),
            Observation::Replied {
                request,
                outcome: RequestOutcome::Committed(ControlOutcome::ConfigSet { revision }),
                ..
            } => {
                let ControlCommand::SetConfig { text, .. } = &request.command else {
                    return Err(format!("request {} was not a commit", request.id));
                };
                self.record_acknowledged(text, *revision, request.id)
            }
            Observation::Ended(end) => {
                for node in end.nodes() {
                    self.check_history(node)?;
                    for (text, (revision, request)) in &self.acknowledged_commits {
                        if !self.is_commit_retained(node, text)
                            && !is_kept_as_superseded_config(end, text)
                        {
                            return Err(format!(
                                "request {request} was acknowledged as revision {revision}; \
                                 node {} has it neither in its history nor as a candidate, \
                                 and no node has it in quarantine",
                                node.id
                            ));
                        }
                    }
                }
                Ok(())
            }
            Observation::Applied { .. }
            | Observation::Requested(_)
            | Observation::Replied { .. }
            | Observation::MessageSent { .. }
            | Observation::DiskRestored(_)
            | Observation::Stopped { .. } => Ok(()),
        }
    }
}
