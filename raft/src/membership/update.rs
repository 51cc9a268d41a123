//! Proposes changes to the member list.

use raft_state::{ControlCommand, ControlOutcome, MembersCommand, MembersOutcome};

use crate::error::ProposeError;
use crate::handle::ControlGroupHandle;
use crate::protocol::transport::RpcFailure;

/// The remedy appended to errors of membership changes that lack a quorum.
const NO_QUORUM_ADVICE: &str = "Find the unreachable member with 'tandem show cluster' and start it, or remove it first if \
 it is permanently lost. If that leaves no quorum, run 'tandem request cluster force-quorum' \
 on the remaining node and retry";

/// Commits a change of the member list through the control group.
pub(crate) async fn propose_members_command(
    control: &ControlGroupHandle,
    command: MembersCommand,
) -> Result<MembersOutcome, RpcFailure> {
    match control.propose(ControlCommand::Members(command)).await {
        Ok(ControlOutcome::Members(outcome)) => Ok(outcome),
        Ok(other) => Err(RpcFailure::Broken(other.to_string())),
        Err(error @ ProposeError::NoLeader { .. }) => {
            Err(RpcFailure::Refused(format!("{error}. {NO_QUORUM_ADVICE}")))
        }
        Err(error @ (ProposeError::Frozen { .. } | ProposeError::Stopped { .. })) => {
            Err(RpcFailure::Refused(error.to_string()))
        }
        Err(error @ ProposeError::Unknown { .. }) => Err(RpcFailure::TimedOut(format!(
            "{error}; the change may still commit when quorum returns. {NO_QUORUM_ADVICE}"
        ))),
    }
}
