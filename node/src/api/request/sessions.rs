//! `delete sessions`. Each node ends the sessions that it owns, and replication removes the other node's copies.

use std::time::Duration;

use forwarding::Stopped;
use ops::{ApiError, CallContext, Handler, SessionFilter};
use proto::ops::{DeleteSessionsReply, DeleteSessionsRequest};
use types::SessionId;

use crate::api::Api;
use crate::api::error::needs_force;
use crate::peer::rpc::Request;
use crate::status::NodeView;

/// Sessions in one request to the peer.
const BATCH: usize = 8_192;
/// For an answer of the peer, and for replication to make progress.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The peer does not report when replication has removed its copies.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns when neither node has the sessions, so that no takeover restores them; otherwise with a warning.
impl Handler<DeleteSessionsRequest> for Api {
    async fn handle(
        &self,
        request: DeleteSessionsRequest,
        _: &CallContext,
    ) -> Result<DeleteSessionsReply, ApiError> {
        if request == DeleteSessionsRequest::default() {
            let reason =
                "without a filter, this deletes every session (the API confirms that with 'all')";
            return Err(needs_force(reason));
        }
        let filter = SessionFilter::try_from(request).map_err(ApiError::invalid)?;
        let view = &self.view;
        let mut pending = matching_sessions(view, &filter).await?;
        let (mut reply, mut deadline) =
            (DeleteSessionsReply::default(), view.clock.now() + TIMEOUT);
        while !pending.is_empty() && reply.warning.is_none() {
            let local = view.data_plane.flows().delete(&pending).await;
            let local = local.map_err(stopped)?;
            reply.deleted += local.deleted;
            let mut left = local.replicas;
            left.extend(delete_on_peer(self, &pending, &mut reply).await);
            left.sort_unstable();
            left.dedup();
            if left.len() < pending.len() {
                deadline = view.clock.now() + TIMEOUT;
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
    let listed = view
        .data_plane
        .sessions()
        .list(|it| pending.extend(filter.matches(&it.record).then_some(it.record.id)));
    listed.await.map_err(stopped)?;
    // Sessions can outlive their service's name, so only an empty result is checked.
    if pending.is_empty()
        && let Some(name) = &filter.service
    {
        let valid = view.valid();
        if valid.authority().services.iter().all(|it| it.name != *name) {
            return Err(ApiError::refused(format!("there is no service '{name}'")));
        }
    }
    Ok(pending)
}

const fn stopped(_: Stopped) -> ApiError {
    ApiError::NotRunning { part: "data plane" }
}

/// Returns the sessions of which the peer still has a copy.
async fn delete_on_peer(
    ctx: &Api,
    sessions: &[SessionId],
    reply: &mut DeleteSessionsReply,
) -> Vec<SessionId> {
    let mut left = Vec::new();
    if ctx.view.site.peer().is_none() {
        return left;
    }
    for batch in sessions.chunks(BATCH) {
        let request = Request::DeleteSessions(batch.to_vec());
        let answer = ctx.peer.call::<(u64, Vec<SessionId>)>(request, TIMEOUT);
        match answer.await {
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
