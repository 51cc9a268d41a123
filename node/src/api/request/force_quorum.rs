//! What operators tell this node to do. Everything else here only looks.

use std::time::Duration;

use ha::verdict::Quorum;
use ops::{ApiError, QuorumRecovery};
use proto::ops::{DropCandidatesReply, LineageReply};
use raft::ProposeError;
use raft_state::{ControlCommand, ControlOutcome, SurvivalReason};
use types::Name;

use crate::api::Desk;
use crate::health::Verdict;
use crate::quorum::View;

/// For both groups to have a leader again, and for the next look at them.
const SETTLING: Duration = Duration::from_secs(2);

impl Desk {
    /// Goes on alone, unless something speaks against it that the operator has not overruled.
    pub(crate) async fn go_on_alone(
        &self,
        order: QuorumRecovery,
        by: String,
    ) -> Result<LineageReply, ApiError> {
        let reason = self.may_go_on(order)?;
        let refused = |error: raft::ForceQuorumError| ApiError::Refused {
            reason: error.to_string(),
        };
        let mut verdict = self.verdict.clone();
        verdict.mark_unchanged();
        let lineage = self.cluster.control.survive(reason, by).await;
        let lineage = lineage.map_err(refused)?;
        // Whoever looks next sees what has come of it, not what was wrong before.
        let is_settled = |verdict: &Verdict| {
            let pair = verdict.pair.as_ref();
            pair.is_some_and(|pair| [&pair.here.control, &pair.here.state] == [&Quorum::Ok; 2])
        };
        let settles = async {
            drop(verdict.changed().await);
            drop(verdict.wait_for(is_settled).await);
            let goes_on =
                |view: &Option<View>| view.as_ref().is_none_or(|view| !view.stands_still());
            drop(self.survivor.clone().wait_for(goes_on).await);
        };
        let _or_later = tokio::time::timeout(SETTLING, settles).await;
        Ok(LineageReply {
            generation: lineage.generation,
            founder: self.site.name(lineage.founder),
            config_revision: self.cluster.control.state().revision().0,
            ..LineageReply::default()
        })
    }

    fn may_go_on(&self, order: QuorumRecovery) -> Result<SurvivalReason, ApiError> {
        let Some(view) = self.survivor.borrow().clone() else {
            return self.may_go_on_unwatched(order);
        };
        let gives_up = order != QuorumRecovery::Thaw && self.cluster.control.is_outdone();
        if self.has_quorum() && !gives_up {
            let reason = match order {
                QuorumRecovery::Survive | QuorumRecovery::SurviveForced => {
                    raft::ForceQuorumError::HasQuorum.to_string()
                }
                QuorumRecovery::Thaw => {
                    "this node has not frozen: the control group has a quorum".to_owned()
                }
            };
            return Err(ApiError::Refused { reason });
        }
        let heard: Vec<_> = view.heard_on.iter().map(Name::as_str).collect();
        let heard =
            (!heard.is_empty()).then(|| format!("the peer is heard on {}", heard.join(", ")));
        // Whatever they agree on would give way to a node that goes on alone.
        let majority = self.silent_witness().map(|witness| {
            format!(
                "the witness ({witness}) does not answer either: it and the other node may go on together, and what they \
                 commit would become candidates"
            )
        });
        let behind = self.cluster.control.knows_more();
        let behind = behind.map(|knowing| {
            let lacks = self.lacks(knowing);
            format!("{lacks}: what is missing would become a candidate")
        });
        let majority = majority.or(behind);
        let is_on = heard.is_some();
        let lost = gives_up.then(|| {
            "the other node had gone on alone, and its store is lost: what it agreed on there is given up for good, unless a \
             backup of its data directory is put back"
                .to_owned()
        });
        match (order, lost.or(heard).or(majority)) {
            (QuorumRecovery::SurviveForced, _) | (QuorumRecovery::Survive, None) => {
                Ok(SurvivalReason::Operator)
            }
            (QuorumRecovery::Survive, Some(reason)) => Err(ApiError::NeedsForce { reason }),
            (QuorumRecovery::Thaw, Some(heard)) if is_on => Err(ApiError::Refused {
                reason: format!("{heard}: it is not off"),
            }),
            (QuorumRecovery::Thaw, Some(majority)) => Err(ApiError::Refused {
                reason: format!(
                    "{majority}. If you know that the others are off, 'tandem request cluster survive --force' goes on without \
                     them"
                ),
            }),
            (QuorumRecovery::Thaw, None) => match &view.verdict {
                ha::survivor::Verdict::Frozen => Ok(SurvivalReason::Thaw),
                other @ (ha::survivor::Verdict::Settled
                | ha::survivor::Verdict::Waiting(_)
                | ha::survivor::Verdict::Surviving) => Err(ApiError::Refused {
                    reason: format!(
                        "this node has not frozen: it is {other}. If the other node is off, 'tandem \
                         request cluster survive' goes on without it"
                    ),
                }),
            },
        }
    }

    /// There is no other node that could be heard anywhere; perhaps a witness.
    fn may_go_on_unwatched(&self, order: QuorumRecovery) -> Result<SurvivalReason, ApiError> {
        let (members, _) = self.cluster.control.roster();
        let has_others = members.iter().any(|member| member.id != self.site.id);
        let refused = |reason: &str| {
            Err(ApiError::Refused {
                reason: reason.to_owned(),
            })
        };
        match order {
            QuorumRecovery::Survive | QuorumRecovery::SurviveForced if has_others => {
                Ok(SurvivalReason::Operator)
            }
            QuorumRecovery::Survive | QuorumRecovery::SurviveForced => {
                refused("a router of one node has nobody to survive")
            }
            QuorumRecovery::Thaw => refused("a router of one node does not freeze"),
        }
    }

    /// Forgets candidates, up to the first one that cannot be.
    pub(crate) async fn forget(&self, names: Vec<String>) -> Result<DropCandidatesReply, ApiError> {
        for (done, name) in names.iter().enumerate() {
            if names.iter().take(done).any(|before| before == name) {
                continue;
            }
            let (why, is_open) = match self.forget_one(name.as_str().into()).await {
                Ok(ControlOutcome::CandidateDropped) => continue,
                Ok(other) => (other.to_string(), false),
                Err(error) => (
                    error.to_string(),
                    matches!(error, ProposeError::Unknown { .. }),
                ),
            };
            let reason = match names.get(..done) {
                None | Some([]) => why,
                Some(forgotten) => format!("{why}; forgotten before: {}", forgotten.join(", ")),
            };
            return Err(if is_open {
                ApiError::OutcomeUnknown { reason }
            } else {
                ApiError::Refused { reason }
            });
        }
        Ok(DropCandidatesReply {
            names,
            ..DropCandidatesReply::default()
        })
    }

    async fn forget_one(&self, name: Name) -> Result<ControlOutcome, ProposeError> {
        let control = &self.cluster.control;
        if control.state().candidates().get(name.as_str()).is_none() {
            // Whatever was typed need not be written down on every disk.
            return Ok(ControlOutcome::CandidateUnknown { name });
        }
        let command = ControlCommand::DropCandidate { name };
        control.propose(command).await
    }
}
