//! The leader's side of a proposal: checks the limits and appends the command.

use std::sync::atomic::Ordering;

use openraft::errors::{ClientWriteError, RaftError};
use runtime::trace::TraceContext;

use crate::consensus::instance::Running;
use crate::group::Group;
use crate::network::requests::ProposeReply;
use crate::peers::local::Local;

/// How many commits no other node has, if there are as many as there may be.
fn lacks_elsewhere<G: Group>(local: &Local, running: &Running<G>) -> Option<u64> {
    let limit = local.limits.unshared;
    running.log.is_full_beyond(limit)?;
    // Many may have been made since somebody looked.
    running.note_shared(local);
    running.log.is_full_beyond(limit)
}

/// Proposes on this member, which may or may not lead.
pub(crate) async fn propose_here<G: Group>(
    local: &Local,
    running: &Running<G>,
    command: G::Command,
) -> ProposeReply<G::Outcome> {
    let Some(_entered) = running.gate.enter() else {
        return ProposeReply::Frozen;
    };
    // Whoever was cut off asked for it, and its question comes when it is heard again.
    if G::ends_state(&command) && local.state_is_well.load(Ordering::Relaxed) {
        return ProposeReply::Frozen;
    }
    if G::commits(&command).is_some()
        && running.raft.is_leader()
        && let Some(count) = lacks_elsewhere(local, running)
    {
        return ProposeReply::Done(G::full(count));
    }
    if let Some(key) = G::commit_key(&command)
        && let Some(context) = TraceContext::current()
    {
        local.traces.insert(key, context);
    }
    match running.raft.client_write(command).await {
        Ok(response) => ProposeReply::Done(response.data),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
            ProposeReply::NotLeader(forward.leader_id)
        }
        Err(
            RaftError::APIError(
                ClientWriteError::LogEntryDiscarded(_)
                | ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_),
            )
            | RaftError::Fatal(_),
        ) => ProposeReply::Unknown,
    }
}
