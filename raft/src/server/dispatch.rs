//! Validates a leader's message and passes it to openraft without a race between the two steps.
//!
//! ```text
//!   message ─► lock ─► validate ─┬─ rejected
//!                                └─► [new vote: deliver the vote, validate again] ─► openraft
//! ```
//!
//! Validation and delivery are separate calls to openraft. Validation depends on the vote and the committed log, and
//! both advance, so a valid message could conflict on delivery. Two rules prevent that:
//!
//! - Leader messages are validated and delivered one at a time, and openraft processes them in
//!   order. Each validation sees the effect of all earlier messages.
//! - Otherwise only this member's own leadership commits entries. A new vote is delivered alone
//!   first, which ends that leadership, and the message is then validated again.
//!
//! Vote and leadership transfer requests are checked only against the vote, and stay valid when it
//! rises. Responses are checked against their requests, which do not change.

use std::future::Future;
use std::task::Poll;

use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::RaftState;
use openraft::raft::{AppendEntriesRequest, AppendError, SnapshotResponse, StreamAppendResult};
use tokio::sync::{Mutex, MutexGuard};

use crate::consensus::instance::RaftInstance;
use crate::group::{Group, GroupName, GroupSnapshot, LogId, TypeConfig, Vote};
use crate::protocol::codec::broken_rpc_error;
use crate::protocol::transport::RpcFailure;
use crate::protocol::validate_request::{InvalidRpc, RpcValidator};

/// The future of openraft's reply to a dispatched append request.
pub(super) type PendingAppendReply<G> =
    BoxFuture<'static, Result<StreamAppendResult<TypeConfig<G>>, RpcFailure>>;

/// One lock per Raft group, so that a leader's messages are validated and delivered one at a time.
#[derive(Debug, Default)]
pub(crate) struct LeaderMessageLocks {
    control: Mutex<()>,
    state: Mutex<()>,
}

impl LeaderMessageLocks {
    async fn lock(&self, group: GroupName) -> MutexGuard<'_, ()> {
        match group {
            GroupName::Control => self.control.lock().await,
            GroupName::State => self.state.lock().await,
        }
    }

    /// Validates `request` and passes it to openraft under the group's lock. The returned future waits for the reply
    /// without the lock.
    pub(super) async fn dispatch_append<G: Group>(
        &self,
        running: &RaftInstance<G>,
        validator: RpcValidator,
        request: AppendEntriesRequest<TypeConfig<G>>,
    ) -> Result<PendingAppendReply<G>, RpcFailure> {
        let _guard = self.lock(G::NAME).await;
        let vote = request.vote;
        let check = move |state: &RaftState<TypeConfig<G>>, request: &mut _| {
            validator.validate_append::<G>(state, request)
        };
        let (mut request, committed_if_new_vote) =
            validate_and_detect_higher_vote(running, vote, request, check).await?;
        let mut vote_delivery = None;
        if let Some(committed) = committed_if_new_vote {
            vote_delivery = Some(deliver_vote_in_empty_append(running, vote, committed).await);
            request = validate_against_state(running, Some(vote), request, check).await?;
        }
        let raft = running.raft.clone();
        let pending_reply = poll_once(async move { raft.append_entries(request).await }).await;
        Ok(async move {
            if let Some(vote_delivery) = vote_delivery {
                vote_delivery.await;
            }
            let reply = pending_reply.await.map_err(broken_rpc_error)?;
            // The wire format has no field for a conflict hint.
            Ok(reply.map_err(Into::into))
        }
        .boxed())
    }

    /// Validates a complete snapshot and installs it under the group's lock. The validation is repeated here because
    /// the first check of the metadata may have been long ago.
    pub(super) async fn dispatch_snapshot<G: Group>(
        &self,
        running: &RaftInstance<G>,
        (validator, vote): (RpcValidator, Vote<G>),
        snapshot: GroupSnapshot<G>,
    ) -> Result<SnapshotResponse<TypeConfig<G>>, RpcFailure> {
        let guard = self.lock(G::NAME).await;
        let check = move |state: &RaftState<TypeConfig<G>>, snapshot: &mut GroupSnapshot<G>| {
            validator.validate_snapshot::<G>(state, &vote, &snapshot.meta)
        };
        let (mut snapshot, committed_if_new_vote) =
            validate_and_detect_higher_vote(running, vote, snapshot, check).await?;
        if let Some(committed) = committed_if_new_vote {
            drop(deliver_vote_in_empty_append(running, vote, committed).await);
            snapshot = validate_against_state(running, Some(vote), snapshot, check).await?;
        }
        let last = snapshot.meta.last_log_id;
        let raft = running.raft.clone();
        let is_in_log = running.raft.with_raft_state(move |state| {
            last.is_some_and(|last| state.log_ids.get(last.index) == Some(last))
        });
        if is_in_log.await.map_err(broken_rpc_error)? {
            // The log has caught up since the snapshot was sent, so only commit the entries. openraft expects no
            // snapshot here, and would lose track of the later entries.
            let committed = AppendEntriesRequest::<TypeConfig<G>> {
                vote,
                prev_log_id: last,
                entries: Vec::new(),
                leader_commit: last,
            };
            let pending_reply =
                poll_once(async move { raft.append_entries(committed).await }).await;
            drop(guard);
            let reply = pending_reply.await.map_err(broken_rpc_error)?;
            return Ok(SnapshotResponse::new(match reply {
                Ok(_) => vote,
                Err(AppendError::HigherVote(higher)) => higher,
                Err(AppendError::Conflict { .. }) => {
                    return Err(broken_rpc_error("an entry that was there"));
                }
            }));
        }
        let mut installing =
            poll_once(async move { raft.install_full_snapshot(vote, snapshot).await }).await;
        // Snapshots reach openraft by a separate path. Release the lock once it has accepted the snapshot; waiting for
        // the installation would block all leader messages.
        while futures::poll!(&mut installing).is_pending() {
            let taken = running.raft.with_raft_state(move |state| {
                state.local_committed() >= last.as_ref() || *state.vote_ref() > vote
            });
            if taken.await.map_err(broken_rpc_error)? {
                drop(guard);
                return installing.await.map_err(broken_rpc_error);
            }
        }
        installing.await.map_err(broken_rpc_error)
    }
}

/// Runs `check` on `request` against the current Raft state, and returns the request if it is valid. A log conflict is
/// recorded under the leader's `vote`.
pub(super) async fn validate_against_state<G: Group, Q: Send + 'static>(
    running: &RaftInstance<G>,
    vote: Option<Vote<G>>,
    mut request: Q,
    check: impl FnOnce(&RaftState<TypeConfig<G>>, &mut Q) -> Result<(), InvalidRpc> + Send + 'static,
) -> Result<Q, RpcFailure> {
    let checked = running
        .raft
        .with_raft_state(move |state| check(state, &mut request).map(|()| request));
    let checked = checked.await.map_err(broken_rpc_error)?;
    if let (Err(InvalidRpc::ConflictsWithCommitted(index)), Some(vote)) = (&checked, vote) {
        running.record_log_conflict(vote, *index);
    }
    Ok(checked?)
}

/// Runs `check` on `request` against the current Raft state, and returns the valid request. If `vote` is higher than
/// the local vote, also returns the locally committed log ID.
async fn validate_and_detect_higher_vote<G: Group, Q: Send + 'static>(
    running: &RaftInstance<G>,
    vote: Vote<G>,
    request: Q,
    check: impl FnOnce(&RaftState<TypeConfig<G>>, &mut Q) -> Result<(), InvalidRpc> + Send + 'static,
) -> Result<(Q, Option<Option<LogId<G>>>), RpcFailure> {
    validate_against_state(
        running,
        Some(vote),
        (request, None),
        move |state, (request, committed_if_new_vote)| {
            if vote > *state.vote_ref() {
                *committed_if_new_vote = Some(state.local_committed().copied());
            }
            check(state, request)
        },
    )
    .await
}

/// Passes only a leader's `vote` to openraft, in an empty append request.
async fn deliver_vote_in_empty_append<G: Group>(
    running: &RaftInstance<G>,
    vote: Vote<G>,
    committed: Option<LogId<G>>,
) -> BoxFuture<'static, ()> {
    let empty = AppendEntriesRequest::<TypeConfig<G>> {
        vote,
        // Every later leader has the committed entries, so this log ID matches.
        prev_log_id: committed,
        entries: Vec::new(),
        leader_commit: None,
    };
    let raft = running.raft.clone();
    poll_once(async move {
        // The reply to the following message shows whether the vote was accepted.
        let _reply = raft.append_entries(empty).await;
    })
    .await
}

/// Polls `work` once and returns a future for its completion. The first poll fixes its position in openraft's message
/// queue, which is FIFO even for senders that wait for capacity.
async fn poll_once<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> BoxFuture<'static, T> {
    let mut work = work.boxed();
    match futures::poll!(&mut work) {
        Poll::Ready(value) => futures::future::ready(value).boxed(),
        Poll::Pending => work,
    }
}
