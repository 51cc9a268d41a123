//! Invariant: no acknowledged configuration commit is lost.
//!
//! An applied revision never changes within its lineage. An acknowledged one ends in the winning
//! lineage's history or as a named candidate. If the candidate list is full, it stays quarantined
//! on the node that stepped down. The history holds only configurations that ran, and evicts none
//! while it has space.

use std::collections::BTreeMap;

use raft::MemberKind;
use raft_state::{ControlCommand, ControlLineage, ControlOutcome, ControlState, History};
use types::Revision;

use super::{Applied, End, Final, Invariant, Observation};
use crate::workload::{RequestId, RequestOutcome};

/// The revisions of one lineage, those included that it began with.
type Chain = BTreeMap<Revision, String>;

/// The chains of revisions, as far as anybody has seen them.
#[derive(Debug, Default)]
pub(super) struct NoLostCommit {
    /// By lineage, as it travels with messages.
    chains: BTreeMap<u64, Chain>,
    acknowledged: BTreeMap<String, (Revision, RequestId)>,
}

fn link(chain: &mut Chain, revision: Revision, text: &str) -> Result<(), String> {
    let known = chain.entry(revision).or_insert_with(|| text.to_owned());
    if known == text {
        return Ok(());
    }
    Err(format!(
        "revision {revision} was \"{known}\" and is \"{text}\" now"
    ))
}

impl NoLostCommit {
    fn applied(&mut self, lineage: u64, state: &ControlState) -> Result<(), String> {
        let Some(config) = state.config() else {
            return Ok(());
        };
        if !self.chains.contains_key(&lineage) {
            let mut chain = self.inherited(state);
            if self.chains.is_empty() {
                // What was acknowledged before anybody was seen to have it.
                for (text, (revision, _)) in &self.acknowledged {
                    link(&mut chain, *revision, text)?;
                }
            }
            self.chains.insert(lineage, chain);
        }
        let chain = self.chains.entry(lineage).or_default();
        link(chain, config.revision, &config.text)
    }

    /// What a lineage begins with: the history of its first state, and what that one has forgotten and
    /// another lineage had before the same revision.
    fn inherited(&self, state: &ControlState) -> Chain {
        let mut chain = Chain::new();
        if let Some(oldest) = state.history().iter().next() {
            let is_parent = |chain: &&Chain| {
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

    fn acknowledged(
        &mut self,
        text: &str,
        revision: Revision,
        request: RequestId,
    ) -> Result<(), String> {
        self.acknowledged
            .insert(text.to_owned(), (revision, request));
        // Where only one lineage was ever seen the answer is about that one.
        let mut chains = self.chains.values_mut();
        match (chains.next(), chains.next()) {
            (Some(only), None) => link(only, revision, text),
            (None, _) | (Some(_), Some(_)) => Ok(()),
        }
    }

    fn chain(&self, node: &Final) -> Option<&Chain> {
        let lineage = node.lineage.lineage.map_or(0, ControlLineage::wire);
        self.chains.get(&lineage)
    }

    /// Whether `text` is in the history of `node`, or was there before that had no room for it any more, or is a candidate.
    fn is_kept(&self, node: &Final, text: &str) -> bool {
        let mut history = node.control.history().iter();
        let oldest = history.next();
        let in_history = oldest.is_some_and(|oldest| {
            oldest.text == text || {
                let forgotten = self.chain(node).into_iter();
                let mut forgotten = forgotten.flat_map(|chain| chain.range(..oldest.revision));
                forgotten.any(|(_, known)| known == text)
            }
        }) || history.any(|record| record.text == text);
        let mut candidates = node.control.candidates().iter();
        in_history || candidates.any(|(_, candidate)| candidate.record.text == text)
    }

    /// What a node's history holds is what was seen to run, and of one lineage it is as long as it may be.
    fn history(&self, node: &Final) -> Result<(), String> {
        let history = node.control.history();
        for record in history.iter() {
            let ran = self
                .chain(node)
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
        let made = usize::try_from(node.control.revision().0).unwrap_or(usize::MAX);
        let expected = made.min(History::MAX_RECORDS);
        if self.chains.len() > 1 || kept == expected {
            return Ok(());
        }
        Err(format!(
            "the history of node {} has {kept} of {expected} revisions",
            node.id
        ))
    }
}

/// Whether a node that gave way has `text` still to hand over.
fn waits(end: &End, text: &str) -> bool {
    let mut aside = end.nodes().flat_map(|node| &node.aside);
    aside.any(|record| record.text == text)
}

impl Invariant for NoLostCommit {
    fn name(&self) -> &'static str {
        "no_lost_commit"
    }

    fn see(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Applied {
                kind: MemberKind::Node,
                state: Applied::Control(state),
                place,
                ..
            } => self.applied(place.generation, state),
            Observation::Told {
                request,
                told: RequestOutcome::Outcome(ControlOutcome::ConfigSet { revision }),
                ..
            } => {
                let ControlCommand::SetConfig { text, .. } = &request.command else {
                    return Err(format!("request {} was not a commit", request.id));
                };
                self.acknowledged(text, *revision, request.id)
            }
            Observation::Ended(end) => {
                for node in end.nodes() {
                    self.history(node)?;
                    for (text, (revision, request)) in &self.acknowledged {
                        if !self.is_kept(node, text) && !waits(end, text) {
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
            | Observation::Asked(_)
            | Observation::Told { .. }
            | Observation::Carried { .. }
            | Observation::Aged(_)
            | Observation::Stopped { .. } => Ok(()),
        }
    }
}
