//! Proposes changes to the member list.

use raft_state::{
    Certificates, ControlCommand, ControlOutcome, MemberRecord, MembersCommand, MembersOutcome,
};

use crate::error::ProposeError;
use crate::handle::Control;
use crate::protocol::transport::Failure;

/// What to do about members that do not answer.
const NO_QUORUM: &str = "Find the unreachable member with 'tandem show cluster' and start it, or remove it first if \
 it is permanently lost. If that leaves no quorum, run 'tandem request cluster force-quorum' \
 on the remaining node and retry";

/// Writes a member down.
pub(crate) async fn set_member(
    control: &Control,
    record: MemberRecord,
    certificates: Certificates,
) -> Result<(), Failure> {
    let command = MembersCommand::SetMember {
        record,
        certificates,
        now_unix_s: control.local.clock.unix_millis() / 1_000,
    };
    match propose(control, command).await? {
        MembersOutcome::MemberSet => Ok(()),
        other @ (MembersOutcome::TokenAdded
        | MembersOutcome::TokensRevoked { .. }
        | MembersOutcome::Redeemed { .. }
        | MembersOutcome::TokenRefused(_)
        | MembersOutcome::NameTaken { .. }
        | MembersOutcome::Retiring
        | MembersOutcome::Removed
        | MembersOutcome::NotAMember
        | MembersOutcome::LastNode) => Err(Failure::Refused(other.to_string())),
    }
}

/// Gets a change of the members agreed on.
pub(crate) async fn propose(
    control: &Control,
    command: MembersCommand,
) -> Result<MembersOutcome, Failure> {
    match control.propose(ControlCommand::Members(command)).await {
        Ok(ControlOutcome::Members(outcome)) => Ok(outcome),
        Ok(other) => Err(Failure::Broken(other.to_string())),
        Err(error @ ProposeError::NoLeader { .. }) => {
            Err(Failure::Refused(format!("{error}. {NO_QUORUM}")))
        }
        Err(error @ (ProposeError::Frozen { .. } | ProposeError::Stopped { .. })) => {
            Err(Failure::Refused(error.to_string()))
        }
        Err(error @ ProposeError::Unknown { .. }) => Err(Failure::Late(format!(
            "{error}; the change may still commit when quorum returns. {NO_QUORUM}"
        ))),
    }
}
