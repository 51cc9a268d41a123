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
use parking_lot::Mutex;
use proto::raft::Kind;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::client::{Client, ClientFactory};
use super::entries::{delay_for_witness, redact_entries_for_witness};
use super::heartbeat_stream::{HeartbeatStream, open_append_stream};
use super::leadership::LeadershipWatcher;
use super::log_gap::detect_purged_entries;
use super::snapshot::{SnapshotTransfer, send_snapshot};
use crate::group::{Group, GroupName, GroupSnapshot, TypeConfig, Vote};
use crate::protocol::messages;
use crate::protocol::transport::{RpcFailure, TrafficClass};
use crate::protocol::validate_response::{SentAppend, validate_reply_vote};

/// The delay after a replication stream fails to open. openraft backs off only between requests, so it would otherwise
/// reconnect in a busy loop while the peer refuses connections.
const RECONNECT_DELAY: Duration = Duration::from_millis(20);

pub(crate) struct GroupNetworkFactory<G: Group> {
    pub(crate) client_factory: ClientFactory,
    pub(crate) leadership: LeadershipWatcher<G>,
}

impl<G: Group> RaftNetworkFactory<TypeConfig<G>> for GroupNetworkFactory<G> {
    type Network = GroupClient<G>;

    async fn new_client(&mut self, target: u64, _node: &()) -> GroupClient<G> {
        GroupClient::new(self, target, TrafficClass::Bulk)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &()) -> GroupClient<G> {
        GroupClient::new(self, target, TrafficClass::Urgent)
    }
}

/// Sends the requests of group `G` to one member.
pub(crate) struct GroupClient<G: Group> {
    client: Client,
    /// The stream kept from the previous heartbeat. The mutex is never locked; it only makes the client `Sync`, as
    /// openraft requires.
    heartbeat_stream: Mutex<Option<HeartbeatStream>>,
    leadership: LeadershipWatcher<G>,
}

impl<G: Group> GroupClient<G> {
    fn new(network: &GroupNetworkFactory<G>, target: u64, class: TrafficClass) -> Self {
        Self {
            client: network.client_factory.client::<G>(target, class),
            heartbeat_stream: Mutex::new(None),
            leadership: network.leadership.clone(),
        }
    }

    async fn send_rpc<Q: Serialize + Sync, A: DeserializeOwned>(
        &self,
        kind: Kind,
        request: &Q,
        option: RPCOption,
    ) -> Result<A, RPCError<TypeConfig<G>>> {
        // Votes and leadership transfers are small and urgent, whichever client sends them.
        let class = if kind == Kind::Append {
            self.client.traffic_class
        } else {
            TrafficClass::Urgent
        };
        let call = self.client.call(kind, class, request, option.soft_ttl());
        let reply = with_timeout(option.hard_ttl(), call).await;
        reply.map_err(|failure| {
            self.client.record_failure(&failure);
            unreachable_error::<G>(&failure).into()
        })
    }

    async fn request_vote(
        &self,
        kind: Kind,
        request: VoteRequest<TypeConfig<G>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig<G>>, RPCError<TypeConfig<G>>> {
        let request = messages::VoteRequest::from_openraft(&request);
        let mut response: VoteResponse<TypeConfig<G>> =
            self.send_rpc(kind, &request, option).await?;
        validate_reply_vote::<G>(&mut response.vote, &request.vote)
            .map_err(|failure| unreachable_error::<G>(&failure))?;
        let is_behind = !response.vote_granted && response.last_log_id > request.last_log_id;
        if G::NAME == GroupName::Control
            && is_behind
            && let Some(node) = self.client.target_node
        {
            self.client.local.record_vote_refusal(node);
        }
        Ok(response)
    }
}

/// Limits a whole call, including its connection set-up. openraft cancels no request itself.
async fn with_timeout<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, RpcFailure>>,
) -> Result<T, RpcFailure> {
    let late = |_| Err(RpcFailure::TimedOut(format!("no answer within {limit:?}")));
    tokio::time::timeout(limit, call).await.unwrap_or_else(late)
}

pub(super) fn unreachable_error<G: Group>(failure: &RpcFailure) -> Unreachable<TypeConfig<G>> {
    Unreachable::from_string(failure)
}

fn record_append_failure<G: Group>(
    client: &Client,
    failure: &RpcFailure,
) -> RPCError<TypeConfig<G>> {
    client.local.stats.for_group(G::NAME).append_failures += 1;
    unreachable_error::<G>(failure).into()
}

pub(super) type AppendResults<'s, G> =
    BoxStream<'s, Result<AppendResult<TypeConfig<G>>, RPCError<TypeConfig<G>>>>;

impl<G: Group> GroupClient<G> {
    /// Sends one Raft heartbeat, and reuses the stream of the previous one.
    async fn send_heartbeat<'s>(
        &mut self,
        mut input: impl Stream<Item = AppendEntriesRequest<TypeConfig<G>>> + Unpin,
        option: RPCOption,
    ) -> Result<AppendResults<'s, G>, RPCError<TypeConfig<G>>> {
        let Some(rpc) = input.next().await else {
            return Ok(futures::stream::empty().boxed());
        };
        let heartbeat_stream = self.heartbeat_stream.get_mut().take();
        let client = &self.client;
        let (sent, request) = client.encode_append::<G>(rpc);
        let exchange = HeartbeatStream::send(heartbeat_stream, client, request, option.soft_ttl());
        let exchange = with_timeout(option.hard_ttl(), exchange).await;
        let answered = exchange.and_then(|(heartbeat_stream, reply)| {
            let result = client.process_append_reply(&sent, &reply)?;
            Ok((heartbeat_stream, result))
        });
        if !matches!(answered, Ok((_, Ok(_)))) {
            // The member needs the next heartbeat before its election timeout.
            client.local.idle_mode.end_idle_mode(G::NAME);
        }
        let (heartbeat_stream, result) =
            answered.map_err(|failure| record_append_failure::<G>(client, &failure))?;
        *self.heartbeat_stream.get_mut() = Some(heartbeat_stream);
        Ok(futures::stream::iter([Ok(result)]).boxed())
    }

    /// Streams append requests to the member, without waiting for each reply.
    async fn stream_entries<'s>(
        &mut self,
        input: impl Stream<Item = AppendEntriesRequest<TypeConfig<G>>> + OptionalSend + Unpin + 'static,
        timeout: Duration,
    ) -> Result<AppendResults<'s, G>, RPCError<TypeConfig<G>>> {
        let (sender, receiver) = (self.client.clone(), self.client.clone());
        // Replies arrive in request order.
        let unanswered = Arc::new(Mutex::new(VecDeque::new()));
        let in_flight = Arc::clone(&unanswered);
        let requests = delay_for_witness::<G>(self.client.clone(), input).map(move |rpc| {
            let span = sender.append_span::<G>(&rpc);
            let (sent, mut request) = sender.encode_append::<G>(rpc);
            request.trace = span.context();
            in_flight.lock().push_back((sent, span));
            request
        });
        let replies = match open_append_stream(&self.client, requests.boxed(), timeout).await {
            Ok(replies) => replies,
            Err(failure) => {
                self.client.record_failure(&failure);
                tokio::time::sleep(RECONNECT_DELAY).await;
                return Err(record_append_failure::<G>(&self.client, &failure));
            }
        };
        let results = replies.map(move |reply| {
            let read = |reply: proto::raft::Reply| {
                let sent = unanswered.lock().pop_front();
                let unsolicited = || RpcFailure::Broken("unsolicited response".to_owned());
                let (sent, span) = sent.ok_or_else(unsolicited)?;
                span.finish_ok();
                receiver.process_append_reply(&sent, &reply)
            };
            let result = reply.and_then(read);
            result.map_err(|failure| record_append_failure::<G>(&receiver, &failure))
        });
        Ok(results.boxed())
    }
}

impl<G: Group> RaftNetworkV2<TypeConfig<G>> for GroupClient<G> {
    type SnapshotData = G::State;

    async fn append_entries(
        &mut self,
        mut rpc: AppendEntriesRequest<TypeConfig<G>>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig<G>>, RPCError<TypeConfig<G>>> {
        if self.client.target_is_witness {
            self.client.wait_until_sendable_to_witness(&rpc).await;
            redact_entries_for_witness::<G>(&mut rpc);
        }
        let sent = SentAppend::<G>::from_request(&rpc);
        let last = sent.last_log_id;
        let response = self.send_rpc(Kind::Append, &rpc, option).await?;
        let response = sent
            .validate_unary_reply(response)
            .map_err(|failure| unreachable_error::<G>(&failure))?;
        if response.is_ok() {
            self.client.record_acknowledgement();
            self.client.record_match_index::<G>(last);
        }
        Ok(response.map_err(Into::into))
    }

    /// Pipelines append requests if the transport supports streams, and otherwise sends them one at a time.
    fn stream_append<S>(
        &mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'_, Result<AppendResults<'_, G>, RPCError<TypeConfig<G>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig<G>>> + OptionalSend + Unpin + 'static,
    {
        let heartbeat = self.client.traffic_class == TrafficClass::Urgent;
        let streams = self.client.transport.as_streaming_transport().is_some();
        let target = self.client.header.target;
        let ended = self.leadership.clone().wait_until_not_leader_of(target);
        match (streams, heartbeat) {
            (true, true) => Box::pin(self.send_heartbeat(input, option)),
            (true, false) => {
                let (input, gap) = detect_purged_entries::<G>(input);
                let entries = self.stream_entries(input, option.soft_ttl());
                Box::pin(async {
                    let results = gap.end_replies_with_error_if_set::<G>(entries.await?);
                    Ok(results.take_until(ended).boxed())
                })
            }
            (false, true) => openraft::network::stream_append_sequential(self, input, option),
            (false, false) => {
                let (input, gap) = detect_purged_entries::<G>(input);
                let input = delay_for_witness::<G>(self.client.clone(), input);
                let entries = openraft::network::stream_append_sequential(self, input, option);
                Box::pin(async {
                    let results = gap.end_replies_with_error_if_set::<G>(entries.await?);
                    Ok(results.take_until(ended).boxed())
                })
            }
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig<G>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig<G>>, RPCError<TypeConfig<G>>> {
        self.request_vote(Kind::Vote, rpc, option).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig<G>>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig<G>>, RPCError<TypeConfig<G>>> {
        self.request_vote(Kind::PreVote, rpc, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<G>,
        mut snapshot: GroupSnapshot<G>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig<G>>, StreamingError<TypeConfig<G>>> {
        if self.client.target_is_witness {
            G::redact_state_for_witness(&mut snapshot.snapshot);
        } else if !self.client.is_reachable() {
            // openraft retries for as long as a node is down, and encoding the snapshot each time would take CPU from
            // the only forwarding node.
            let away = RpcFailure::NotSent("the node is unreachable".to_owned());
            return Err(unreachable_error::<G>(&away).into());
        }
        let client = self.client.clone();
        let send = async move {
            let header = client.header.clone();
            let transfer =
                SnapshotTransfer::encode::<G>(header, vote, snapshot, client.target_is_witness)
                    .await?;
            let mut response: SnapshotResponse<TypeConfig<G>> =
                send_snapshot(&client, &transfer, option.soft_ttl()).await?;
            if !client.target_is_witness {
                client.local.stats.for_group(G::NAME).last_snapshot_bytes = transfer.size_bytes();
            }
            validate_reply_vote::<G>(&mut response.vote, &vote).map(|()| response)
        };
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            outcome = send => outcome.map_err(|failure| unreachable_error::<G>(&failure).into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig<G>>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig<G>>, RPCError<TypeConfig<G>>> {
        self.send_rpc(Kind::TransferLeader, &rpc, option).await
    }
}
