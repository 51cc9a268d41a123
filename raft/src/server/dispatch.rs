//! Validates a leader's message and passes it to openraft without a race between the two steps.
//!
//! ```text
//!   message ─► lock ─► validate ─┬─ rejected
//!                                └─► [new vote: deliver the vote, validate again] ─► openraft
//! ```
//!
//! Validation and delivery are separate calls to openraft. Validation depends on the vote and the
//! committed log, and both advance, so a valid message could conflict on delivery. Two rules
//! prevent that:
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
use openraft::storage::Snapshot;
use tokio::sync::{Mutex, MutexGuard};

use crate::consensus::instance::Running;
use crate::group::{Group, GroupName, LogId, Membership, Types, Vote};
use crate::protocol::codec::ended;
use crate::protocol::transport::Failure;
use crate::protocol::validate_request::{InvalidRpc, RpcValidator};

/// An answer that is on its way.
pub(super) type Answering<G> = BoxFuture<'static, Result<StreamAppendResult<Types<G>>, Failure>>;

type CommittedLeader<G> = openraft::alias::CommittedLeaderIdOf<Types<G>>;
type SnapshotOf<G> = Snapshot<CommittedLeader<G>, Membership, <G as Group>::State>;

/// Serializes leader messages, per group.
#[derive(Debug, Default)]
pub(crate) struct DispatchLocks {
    control: Mutex<()>,
    state: Mutex<()>,
}

impl DispatchLocks {
    async fn next(&self, group: GroupName) -> MutexGuard<'_, ()> {
        match group {
            GroupName::Control => self.control.lock().await,
            GroupName::State => self.state.lock().await,
        }
    }

    /// Hands `question` over as it is when its turn has come. The answer is waited for without the turn.
    pub(super) async fn entries<G: Group>(
        &self,
        running: &Running<G>,
        ears: RpcValidator,
        question: AppendEntriesRequest<Types<G>>,
    ) -> Result<Answering<G>, Failure> {
        let _turn = self.next(G::NAME).await;
        let vote = question.vote;
        let check =
            move |state: &RaftState<Types<G>>, question: &mut _| ears.entries::<G>(state, question);
        let (mut question, news) = checked(running, vote, question, check).await?;
        let mut introduced = None;
        if let Some(agreed) = news {
            introduced = Some(introduce(running, vote, agreed).await);
            question = validated(running, Some(vote), question, check).await?;
        }
        let raft = running.raft.clone();
        let answering = begun(async move { raft.append_entries(question).await }).await;
        Ok(async move {
            if let Some(introduced) = introduced {
                introduced.await;
            }
            // The wire format has no field for a conflict hint.
            Ok(answering.await.map_err(ended)?.map_err(Into::into))
        }
        .boxed())
    }

    /// The same for a snapshot that has arrived, perhaps long after its description was checked.
    pub(super) async fn snapshot<G: Group>(
        &self,
        running: &Running<G>,
        (ears, vote): (RpcValidator, Vote<G>),
        snapshot: SnapshotOf<G>,
    ) -> Result<SnapshotResponse<Types<G>>, Failure> {
        let turn = self.next(G::NAME).await;
        let check = move |state: &RaftState<Types<G>>, snapshot: &mut SnapshotOf<G>| {
            ears.snapshot::<G>(state, &vote, &snapshot.meta)
        };
        let (mut snapshot, news) = checked(running, vote, snapshot, check).await?;
        if let Some(agreed) = news {
            drop(introduce(running, vote, agreed).await);
            snapshot = validated(running, Some(vote), snapshot, check).await?;
        }
        let last = snapshot.meta.last_log_id;
        let raft = running.raft.clone();
        let is_here = running.raft.with_raft_state(move |state| {
            last.is_some_and(|last| state.log_ids.get(last.index) == Some(last))
        });
        if is_here.await.map_err(ended)? {
            // It was behind when the snapshot was sent, and has the entries by now: they only have to count. The consensus expects
            // no snapshot there, and would lose sight of the entries after it.
            let agreed = AppendEntriesRequest::<Types<G>> {
                vote,
                prev_log_id: last,
                entries: Vec::new(),
                leader_commit: last,
            };
            let answering = begun(async move { raft.append_entries(agreed).await }).await;
            drop(turn);
            let answer = answering.await.map_err(ended)?;
            return Ok(SnapshotResponse::new(match answer {
                Ok(_) => vote,
                Err(AppendError::HigherVote(higher)) => higher,
                Err(AppendError::Conflict { .. }) => return Err(ended("an entry that was there")),
            }));
        }
        let mut installing =
            begun(async move { raft.install_full_snapshot(vote, snapshot).await }).await;
        // Snapshots have a way of their own into the consensus. The turn ends when it has been taken in;
        // that it is installed is not waited for, or nobody would be heard meanwhile.
        while futures::poll!(&mut installing).is_pending() {
            let taken = running.raft.with_raft_state(move |state| {
                state.local_committed() >= last.as_ref() || *state.vote_ref() > vote
            });
            if taken.await.map_err(ended)? {
                drop(turn);
                return installing.await.map_err(ended);
            }
        }
        installing.await.map_err(ended)
    }
}

/// `question`, if the consensus may hear it as it stands now. A leader asks by its `vote`.
pub(super) async fn validated<G: Group, Q: Send + 'static>(
    running: &Running<G>,
    vote: Option<Vote<G>>,
    mut question: Q,
    check: impl FnOnce(&RaftState<Types<G>>, &mut Q) -> Result<(), InvalidRpc> + Send + 'static,
) -> Result<Q, Failure> {
    let checked = running
        .raft
        .with_raft_state(move |state| check(state, &mut question).map(|()| question));
    let checked = checked.await.map_err(ended)?;
    if let (Err(InvalidRpc::Contradicts(index)), Some(vote)) = (&checked, vote) {
        running.contradicted(vote, *index);
    }
    Ok(checked?)
}

/// The same; if `vote` is higher than the one here, also what is agreed on here.
async fn checked<G: Group, Q: Send + 'static>(
    running: &Running<G>,
    vote: Vote<G>,
    question: Q,
    check: impl FnOnce(&RaftState<Types<G>>, &mut Q) -> Result<(), InvalidRpc> + Send + 'static,
) -> Result<(Q, Option<Option<LogId<G>>>), Failure> {
    validated(
        running,
        Some(vote),
        (question, None),
        move |state, (question, news)| {
            if vote > *state.vote_ref() {
                *news = Some(state.local_committed().copied());
            }
            check(state, question)
        },
    )
    .await
}

/// Lets the consensus hear of a leader's `vote`, and nothing else of it.
async fn introduce<G: Group>(
    running: &Running<G>,
    vote: Vote<G>,
    agreed: Option<LogId<G>>,
) -> BoxFuture<'static, ()> {
    let nothing = AppendEntriesRequest::<Types<G>> {
        vote,
        // Every later leader has what is agreed on.
        prev_log_id: agreed,
        entries: Vec::new(),
        leader_commit: None,
    };
    let raft = running.raft.clone();
    begun(async move {
        // Whether it was taken shows in the answer to what follows.
        let _answer = raft.append_entries(nothing).await;
    })
    .await
}

/// `work` with its first step done: its place among the messages to the consensus is settled, since the
/// queue is fair even to those who wait for room in it.
async fn begun<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> BoxFuture<'static, T> {
    let mut work = work.boxed();
    match futures::poll!(&mut work) {
        Poll::Ready(value) => futures::future::ready(value).boxed(),
        Poll::Pending => work,
    }
}
