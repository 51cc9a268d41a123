//! `delete sessions`. Each node ends the sessions that it owns, and replication removes the other node's copies.

use std::time::Duration;

use context::format::data_plane_stopped_error;
use ops::{ApiError, CallContext, Handler, SessionFilter};
use proto::ops::{DeleteSessionsReply, DeleteSessionsRequest};
use types::SessionId;

use crate::api::Api;
use crate::api::error::needs_force_error;
use crate::peer_calls;
use crate::status::NodeView;

const MAX_SESSIONS_PER_REQUEST: usize = 8_192;
/// The time limit for the peer's reply to a delete request, and for replication to remove any of the deleted sessions.
const DELETE_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between checks of whether replication has removed the peer's copies of deleted sessions.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Deletes the matching sessions, and waits until neither node has them, so that no takeover restores them. If that
/// fails, the reply has a warning.
impl Handler<DeleteSessionsRequest> for Api {
    async fn handle(
        &self,
        request: DeleteSessionsRequest,
        _: &CallContext,
    ) -> Result<DeleteSessionsReply, ApiError> {
        if request == DeleteSessionsRequest::default() {
            let reason =
                "without a filter, this deletes every session (the API confirms that with 'all')";
            return Err(needs_force_error(reason));
        }
        let filter = SessionFilter::try_from(request).map_err(ApiError::invalid)?;
        let view = &self.view;
        let mut pending = matching_sessions(view, &filter).await?;
        let mut reply = DeleteSessionsReply::default();
        let mut deadline = view.clock.now() + DELETE_TIMEOUT;
        while !pending.is_empty() && reply.warning.is_none() {
            let local = view.data_plane.flows().delete_sessions(&pending).await;
            let local = local.map_err(data_plane_stopped_error)?;
            reply.deleted += local.deleted_count;
            let mut left = local.owned_by_peer;
            left.extend(delete_on_peer(self, &pending, &mut reply).await);
            left.sort_unstable();
            left.dedup();
            if left.len() < pending.len() {
                deadline = view.clock.now() + DELETE_TIMEOUT;
            } else if view.clock.now() >= deadline {
                reply.warning.get_or_insert_with(|| format!("the standby keeps {} of the sessions until replication resumes; see 'tandem show ha'", left.len()));
            } else {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            pending = left;
        }
        Ok(reply)
    }
}

async fn matching_sessions(
    view: &NodeView,
    filter: &SessionFilter,
) -> Result<Vec<SessionId>, ApiError> {
    let mut pending = Vec::new();
    let sessions = view.data_plane.sessions();
    let listed =
        sessions.list(|it| pending.extend(filter.matches(&it.record).then_some(it.record.id)));
    listed.await.map_err(data_plane_stopped_error)?;
    // Sessions can outlive their service's name, so only an empty result is checked.
    if pending.is_empty()
        && let Some(name) = &filter.service
    {
        let valid = view.valid_config();
        if valid.authority().services.iter().all(|it| it.name != *name) {
            return Err(ApiError::refused(format!("there is no service '{name}'")));
        }
    }
    Ok(pending)
}

/// Requests the peer to delete `sessions`, and adds its count or a warning to `reply`. Returns the sessions of which it
/// still has a replica.
async fn delete_on_peer(
    ctx: &Api,
    sessions: &[SessionId],
    reply: &mut DeleteSessionsReply,
) -> Vec<SessionId> {
    let mut left = Vec::new();
    if ctx.view.identity.peer().is_none() {
        return left;
    }
    for batch in sessions.chunks(MAX_SESSIONS_PER_REQUEST) {
        let request = batch.to_vec();
        match ctx
            .view
            .peer
            .call(peer_calls::DELETE_SESSIONS, request, DELETE_TIMEOUT)
            .await
        {
            Ok((deleted, replicas)) => {
                reply.deleted += deleted;
                left.extend(replicas);
            }
            Err(failure) => {
                reply.warning = Some(format!(
                    "the other node did not confirm the deletion: {failure}"
                ));
                break;
            }
        }
    }
    left
}
