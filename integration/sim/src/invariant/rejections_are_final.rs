//! Invariant: a commit that was reported as failed or stale never takes effect.

use std::collections::{BTreeMap, BTreeSet};

use raft::MemberKind;
use raft_state::{ControlCommand, ControlOutcome};

use super::{AppliedState, Invariant, Observation};
use crate::workload::{RequestId, RequestOutcome};

/// Checks that no rejected commit is ever applied. Holds the applied and the rejected configuration texts.
#[derive(Debug, Default)]
pub(super) struct RejectionsAreFinal {
    applied_texts: BTreeSet<String>,
    rejected_texts: BTreeMap<String, RequestId>,
}

impl Invariant for RejectionsAreFinal {
    fn name(&self) -> &'static str {
        "honest_answers"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        let violation = |request: &RequestId, text: &str| {
            Err(format!(
                "request {request} was denied but took effect: \"{text}\""
            ))
        };
        match observation {
            Observation::Applied {
                kind: MemberKind::Node,
                state: AppliedState::Control(state),
                ..
            } => {
                let Some(config) = state.config() else {
                    return Ok(());
                };
                if let Some(request) = self.rejected_texts.get(&config.text) {
                    return violation(request, &config.text);
                }
                if !self.applied_texts.contains(&config.text) {
                    self.applied_texts.insert(config.text.clone());
                }
                Ok(())
            }
            Observation::Replied {
                request,
                outcome:
                    RequestOutcome::NotProposed
                    | RequestOutcome::Committed(ControlOutcome::ConfigStale { .. }),
                ..
            } => {
                let ControlCommand::SetConfig { text, .. } = &request.command else {
                    return Ok(());
                };
                if self.applied_texts.contains(text) {
                    return violation(&request.id, text);
                }
                self.rejected_texts.insert(text.clone(), request.id);
                Ok(())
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
