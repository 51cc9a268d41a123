//! The leader's side of a proposal: checks the limits and appends the command.

use std::sync::atomic::Ordering;

use openraft::errors::{ClientWriteError, RaftError};
use runtime::trace::TraceContext;

use crate::consensus::instance::RaftInstance;
use crate::group::Group;
use crate::network::requests::ProposeReply;

/// The number of configuration commits that no other node has, if their total size has reached the limit; otherwise
/// `None`.
fn unreplicated_config_count_if_at_limit<G: Group>(running: &RaftInstance<G>) -> Option<u64> {
    let limit = running.local.limits.max_unreplicated_config_bytes;
    running.log.unreplicated_commit_count_if_over_limit(limit)?;
    // The recorded replication index may be stale: refresh it and check again.
    running.record_index_stored_by_peer();
    running.log.unreplicated_commit_count_if_over_limit(limit)
}

/// Proposes `command` on the local instance. Returns `NotLeader` if that is not the leader.
pub(crate) async fn propose_locally<G: Group>(
    running: &RaftInstance<G>,
    command: G::Command,
) -> ProposeReply<G::Outcome> {
    let local = &running.local;
    let Some(_entered) = running.proposal_gate.try_enter() else {
        return ProposeReply::Frozen;
    };
    // Reject a late request for a new state generation from a node that was isolated: the group is healthy.
    if G::restarts_state_group_log(&command) && local.state_group_healthy.load(Ordering::Relaxed) {
        return ProposeReply::Frozen;
    }
    if G::config_text_bytes(&command).is_some()
        && running.raft.is_leader()
        && let Some(count) = unreplicated_config_count_if_at_limit(running)
    {
        return ProposeReply::Done(G::too_many_unreplicated_configs_outcome(count));
    }
    if let Some(key) = G::commit_trace_key(&command)
        && let Some(context) = TraceContext::current()
    {
        local.commit_traces.insert(key, context);
    }
    running.leave_idle_mode().await;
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
