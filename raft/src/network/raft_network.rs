//! Implements openraft's network traits.

use std::collections::VecDeque;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use parking_lot::Mutex;
use proto::raft::Kind;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::client::{Client, Clients};
use super::entries::{strip, witness_last};
use super::heartbeat_stream::{HeartbeatStream, open};
use super::leadership::Leadership;
use super::log_gap::watched;
use super::snapshot::{SnapshotTransfer, deliver};
use crate::group::{Group, GroupName, Membership, Types, Vote};
use crate::protocol::messages;
use crate::protocol::transport::{Failure, Lane};
use crate::protocol::validate_response::{Sent, validate_response};

/// After a stream that did not open. The consensus library rests between requests, and where none could
/// be sent it would try again at once, for as long as the other host says that nobody is there.
const REST: Duration = Duration::from_millis(20);

type CommittedLeader<G> = openraft::alias::CommittedLeaderIdOf<Types<G>>;

/// Creates the clients of one instance for openraft.
pub(crate) struct Network<G: Group> {
    pub(crate) clients: Clients,
    pub(crate) leadership: Leadership<G>,
}

impl<G: Group> RaftNetworkFactory<Types<G>> for Network<G> {
    type Network = GroupClient<G>;

    async fn new_client(&mut self, target: u64, _node: &()) -> GroupClient<G> {
        GroupClient::new(self, target, Lane::Bulk)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &()) -> GroupClient<G> {
        GroupClient::new(self, target, Lane::Urgent)
    }
}

/// Sends the requests of group `G` to one member.
pub(crate) struct GroupClient<G: Group> {
    client: Client,
    /// The stream of earlier heartbeats; locked by nobody, since the library wants to share what it does
    /// not use at a time.
    line: Mutex<Option<HeartbeatStream>>,
    leadership: Leadership<G>,
}

impl<G: Group> GroupClient<G> {
    fn new(network: &Network<G>, target: u64, lane: Lane) -> Self {
        Self {
            client: network.clients.client::<G>(target, lane),
            line: Mutex::new(None),
            leadership: network.leadership.clone(),
        }
    }

    async fn rpc<Q: Serialize + Sync, A: DeserializeOwned>(
        &self,
        kind: Kind,
        question: &Q,
        option: RPCOption,
    ) -> Result<A, RPCError<Types<G>>> {
        // Votes and leadership are small and in a hurry, whichever client they are asked through.
        let lane = match kind {
            Kind::Append => self.client.lane,
            Kind::Unspecified
            | Kind::Vote
            | Kind::PreVote
            | Kind::TransferLeader
            | Kind::Propose
            | Kind::Join
            | Kind::Yield => Lane::Urgent,
        };
        let call = self.client.call(kind, lane, question, option.soft_ttl());
        within(option.hard_ttl(), call).await.map_err(|failure| {
            self.client.missed(&failure);
            unreachable::<G>(&failure).into()
        })
    }
}

impl<G: Group> GroupClient<G> {
    async fn candidacy(
        &self,
        kind: Kind,
        question: VoteRequest<Types<G>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<G>>, RPCError<Types<G>>> {
        let question = messages::VoteRequest::of(&question);
        let mut answer: VoteResponse<Types<G>> = self.rpc(kind, &question, option).await?;
        validate_response::<G>(&mut answer.vote, &question.vote)
            .map_err(|failure| unreachable::<G>(&failure))?;
        let is_behind = !answer.vote_granted && answer.last_log_id > question.last_log_id;
        if G::NAME == GroupName::Control
            && is_behind
            && let Some(node) = self.client.to
        {
            self.client.local.is_behind(node);
        }
        Ok(answer)
    }
}

/// Limits a whole call, including its connection set-up. openraft cancels no request itself.
async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let late = |_| Err(Failure::Late(format!("no answer within {limit:?}")));
    tokio::time::timeout(limit, call).await.unwrap_or_else(late)
}

pub(super) fn unreachable<G: Group>(failure: &Failure) -> Unreachable<Types<G>> {
    Unreachable::from_string(failure)
}

fn not_appended<G: Group>(client: &Client, failure: &Failure) -> RPCError<Types<G>> {
    client.local.efforts.of(G::NAME).append_failures += 1;
    unreachable::<G>(failure).into()
}

/// What came back for requests with entries.
pub(super) type Results<'s, G> = BoxStream<'s, Result<AppendResult<Types<G>>, RPCError<Types<G>>>>;

impl<G: Group> GroupClient<G> {
    /// One heartbeat, on the stream of the ones before.
    async fn heartbeat<'s>(
        &mut self,
        mut input: impl Stream<Item = AppendEntriesRequest<Types<G>>> + Unpin,
        option: RPCOption,
    ) -> Result<Results<'s, G>, RPCError<Types<G>>> {
        let Some(rpc) = input.next().await else {
            return Ok(futures::stream::empty().boxed());
        };
        let line = self.line.get_mut().take();
        let client = &self.client;
        let (sent, request) = client.entries::<G>(rpc);
        let asked = HeartbeatStream::ask(line, client, request, option.soft_ttl());
        let asked = within(option.hard_ttl(), asked).await;
        let answered = asked.and_then(|(line, reply)| Ok((line, client.answer(&sent, &reply)?)));
        let (line, result) = answered.map_err(|failure| not_appended::<G>(client, &failure))?;
        *self.line.get_mut() = Some(line);
        Ok(futures::stream::iter([Ok(result)]).boxed())
    }

    /// Entries, as they come.
    async fn entries<'s>(
        &mut self,
        input: impl Stream<Item = AppendEntriesRequest<Types<G>>> + OptionalSend + Unpin + 'static,
        patience: Duration,
    ) -> Result<Results<'s, G>, RPCError<Types<G>>> {
        let (sender, receiver) = (self.client.clone(), self.client.clone());
        // Answers come in the order of their questions.
        let unanswered = Arc::new(Mutex::new(VecDeque::new()));
        let asked = Arc::clone(&unanswered);
        let requests = witness_last::<G>(self.client.clone(), input).map(move |rpc| {
            let span = sender.append_span::<G>(&rpc);
            let (sent, mut request) = sender.entries::<G>(rpc);
            request.trace = span.context();
            asked.lock().push_back((sent, span));
            request
        });
        let replies = match open(&self.client, requests.boxed(), patience).await {
            Ok(replies) => replies,
            Err(failure) => {
                self.client.missed(&failure);
                tokio::time::sleep(REST).await;
                return Err(not_appended::<G>(&self.client, &failure));
            }
        };
        let results = replies.map(move |reply| {
            let read = |reply: proto::raft::Reply| {
                let sent = unanswered.lock().pop_front();
                let unasked = || Failure::Broken("unsolicited response".to_owned());
                let (sent, span) = sent.ok_or_else(unasked)?;
                span.answered();
                receiver.answer(&sent, &reply)
            };
            reply
                .and_then(read)
                .map_err(|failure| not_appended::<G>(&receiver, &failure))
        });
        Ok(results.boxed())
    }
}

impl<G: Group> RaftNetworkV2<Types<G>> for GroupClient<G> {
    type SnapshotData = G::State;

    async fn append_entries(
        &mut self,
        mut rpc: AppendEntriesRequest<Types<G>>,
        option: RPCOption,
    ) -> Result<AppendResult<Types<G>>, RPCError<Types<G>>> {
        if self.client.strip {
            self.client.turn(&rpc).await;
            strip::<G>(&mut rpc);
        }
        let sent = Sent::<G>::of(&rpc);
        let last = sent.last;
        let answer = self.rpc(Kind::Append, &rpc, option).await?;
        let answer = sent
            .answered(answer)
            .map_err(|failure| unreachable::<G>(&failure))?;
        if answer.is_ok() {
            self.client.acknowledged();
            self.client.holds::<G>(last);
        }
        Ok(answer.map_err(Into::into))
    }

    /// Entries flow without waiting for answers, where the transport can do that.
    fn stream_append<S>(
        &mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'_, Result<Results<'_, G>, RPCError<Types<G>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types<G>>> + OptionalSend + Unpin + 'static,
    {
        let heartbeat = match self.client.lane {
            Lane::Urgent => true,
            Lane::Bulk => false,
        };
        let streams = self.client.peers.streaming().is_some();
        let ended = self.leadership.clone().ended(self.client.header.target);
        match (streams, heartbeat) {
            (true, true) => Box::pin(self.heartbeat(input, option)),
            (true, false) => {
                let (input, gap) = watched::<G>(input);
                let entries = self.entries(input, option.soft_ttl());
                Box::pin(async { Ok(gap.ends::<G>(entries.await?).take_until(ended).boxed()) })
            }
            (false, true) => openraft::network::stream_append_sequential(self, input, option),
            (false, false) => {
                let (input, gap) = watched::<G>(input);
                let input = witness_last::<G>(self.client.clone(), input);
                let entries = openraft::network::stream_append_sequential(self, input, option);
                Box::pin(async { Ok(gap.ends::<G>(entries.await?).take_until(ended).boxed()) })
            }
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types<G>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<G>>, RPCError<Types<G>>> {
        self.candidacy(Kind::Vote, rpc, option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types<G>>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types<G>>, RPCError<Types<G>>> {
        self.candidacy(Kind::PreVote, rpc, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<G>,
        mut snapshot: Snapshot<CommittedLeader<G>, Membership, G::State>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types<G>>, StreamingError<Types<G>>> {
        if self.client.strip {
            G::strip_state(&mut snapshot.snapshot);
        } else if !self.client.is_there() {
            // The consensus asks again and again for as long as a node is away, and packing takes a processor from
            // the only one that forwards.
            let away = Failure::Unsent("the node is unreachable".to_owned());
            return Err(unreachable::<G>(&away).into());
        }
        let client = self.client.clone();
        let send = async move {
            let header = client.header.clone();
            let parcel = SnapshotTransfer::pack::<G>(header, vote, snapshot, client.strip).await?;
            let mut answer: SnapshotResponse<Types<G>> =
                deliver(&client, &parcel, option.soft_ttl()).await?;
            if !client.strip {
                client.local.efforts.of(G::NAME).snapshot_bytes = parcel.bytes();
            }
            validate_response::<G>(&mut answer.vote, &vote).map(|()| answer)
        };
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            outcome = send => outcome.map_err(|failure| unreachable::<G>(&failure).into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<Types<G>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types<G>>, RPCError<Types<G>>> {
        self.rpc(Kind::TransferLeader, &rpc, option).await
    }
}
