//! Drops candidates: configurations that were superseded when a partition ended.

use ops::{ApiError, CallContext, Handler};
use proto::ops::{DropCandidatesReply, DropCandidatesRequest};
use raft::ProposeError;
use raft_state::{ControlCommand, ControlOutcome};
use types::Name;

use crate::api::Api;

/// Drops the named configuration candidates in order, and stops at the first failure.
impl Handler<DropCandidatesRequest> for Api {
    async fn handle(
        &self,
        request: DropCandidatesRequest,
        _: &CallContext,
    ) -> Result<DropCandidatesReply, ApiError> {
        let names = request.names;
        for (done, name) in names.iter().enumerate() {
            if names.iter().take(done).any(|before| before == name) {
                continue;
            }
            let (why, is_outcome_unknown) =
                match delete_superseded_config(self, name.as_str().into()).await {
                    Ok(ControlOutcome::CandidateDropped) => continue,
                    Ok(other) => (other.to_string(), false),
                    Err(error @ ProposeError::Unknown { .. }) => (error.to_string(), true),
                    Err(error) => (error.to_string(), false),
                };
            let reason = match names.get(..done) {
                None | Some([]) => why,
                Some(dropped) => format!("{why}; already dropped: {}", dropped.join(", ")),
            };
            return Err(if is_outcome_unknown {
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
}

async fn delete_superseded_config(ctx: &Api, name: Name) -> Result<ControlOutcome, ProposeError> {
    let control = &ctx.view.cluster.control;
    if control.state().candidates().get(name.as_str()).is_none() {
        // Do not write an arbitrary unknown name to every member's log.
        return Ok(ControlOutcome::CandidateUnknown { name });
    }
    let command = ControlCommand::DropCandidate { name };
    control.propose(command).await
}
