//! Handles the RPCs addressed to one group's instance.

use std::cmp::Ordering;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use openraft::raft::{AppendEntriesRequest, SnapshotResponse};
use openraft::storage::Snapshot;
use proto::raft::{Header, Kind, Reply, Request as Message, SnapshotChunk};
use raft_state::VersionedEncoding;
use tracing::{Instrument as _, Span};

use super::Server;
use super::dispatch::{PendingAppendReply, validate_against_state};
use crate::consensus::instance::RaftInstance;
use crate::consensus::propose::leader::propose_locally;
use crate::consensus::slot::CurrentRaftInstance;
use crate::consensus::voters;
use crate::consensus::voters::QUICK_RPC_TIMEOUT;
use crate::group::async_runtime::run_blocking;
use crate::group::{Group, GroupName, MemberId, TypeConfig};
use crate::peers::traces;
use crate::protocol::checksum;
use crate::protocol::codec::{
    broken_rpc_error, decode_append, decode_request, encode_reply, invalid_request_error,
    refused_request_error, require_header,
};
use crate::protocol::entry_run::ENCODING_PLAIN_WITH_IDLE_FLAG;
use crate::protocol::messages::{AppendReply, VoteRequest};
use crate::protocol::snapshot_buffer::SnapshotHeader;
use crate::protocol::transport::{ReplyStream, RpcFailure};
use crate::protocol::validate_request::{InvalidRpc, RpcValidator};

/// The maximum number of append requests from one stream that are dispatched but not yet answered.
const MAX_PIPELINED_APPENDS: usize = 64;

/// Yields `items` up to and including the first one for which `is_last` returns `true`.
fn take_until_inclusive<T>(
    items: impl Stream<Item = T>,
    is_last: impl Fn(&T) -> bool,
) -> impl Stream<Item = T> {
    items.scan(false, move |over, item| {
        let ended = std::mem::replace(over, is_last(&item));
        futures::future::ready((!ended).then_some(item))
    })
}

impl Server {
    pub(super) async fn handle_call_in_span<G: Group>(
        &self,
        slot: &CurrentRaftInstance<G>,
        message: &Message,
        source: MemberId,
    ) -> Result<Reply, RpcFailure> {
        let span = self.server_span::<G>(message, source);
        let call = self.handle_call(slot, message, source);
        call.instrument(span).await
    }

    /// The server span of `message`, if its sender traces it.
    fn server_span<G: Group>(&self, message: &Message, source: MemberId) -> Span {
        traces::received_trace(message.trace.as_ref()).map_or_else(Span::none, |context| {
            let peer = self.local.name_of(source.node);
            context.create_child_span(|| {
                traces::rpc_span(message.kind(), "server", &G::NAME.to_string(), &peer)
            })
        })
    }

    async fn handle_call<G: Group>(
        &self,
        slot: &CurrentRaftInstance<G>,
        message: &Message,
        source: MemberId,
    ) -> Result<Reply, RpcFailure> {
        let header = require_header(message.header.as_ref())?;
        let payload = &message.payload;
        if message.kind() == Kind::Join {
            let joiner = decode_request(payload)?;
            return self.handle_group_join(slot, header, (source, joiner)).await;
        }
        let running = Self::raft_instance_for_header(slot, header)?;
        let (raft, validator) = (&running.raft, self.validator_for(source));
        match message.kind() {
            Kind::Append => {
                let entries = decode_append::<G>(message)?;
                let dispatch = self.dispatch_append(slot, &running, validator, entries);
                let pending_reply = dispatch.await?;
                let response = AppendReply::from_result::<G>(&pending_reply.await?);
                // A message from a deposed leader does not count as leader contact.
                if !matches!(response, AppendReply::HigherVote(_)) {
                    slot.record_leader_contact(self.local.clock.now());
                }
                encode_reply(&response)
            }
            Kind::Vote | Kind::PreVote => self.handle_vote(&running, validator, message).await,
            Kind::TransferLeader if self.local.is_witness() => {
                Err(refused_request_error("a witness cannot be the leader"))
            }
            Kind::TransferLeader => {
                let validated = validate_against_state(
                    &running,
                    None,
                    decode_request(payload)?,
                    move |state, request| validator.validate_leader_transfer::<G>(state, request),
                );
                let response = raft.handle_transfer_leader(validated.await?).await;
                encode_reply(&response.map_err(broken_rpc_error)?)
            }
            Kind::Propose => {
                let command: Vec<u8> = decode_request(payload)?;
                let command = G::Command::decode(&command)
                    .map_err(|error| invalid_request_error(error.to_string()))?;
                validator.validate_proposal::<G>(&command)?;
                encode_reply(&propose_locally(&running, command).await)
            }
            Kind::Join | Kind::Yield | Kind::Unspecified => {
                Err(invalid_request_error("unknown request type"))
            }
        }
    }

    /// Handles a vote or pre-vote request. The control group grants none until the store is confirmed as current: a
    /// restored store could vote twice, or for a candidate that lacks acknowledged entries.
    async fn handle_vote<G: Group>(
        &self,
        running: &RaftInstance<G>,
        validator: RpcValidator,
        message: &Message,
    ) -> Result<Reply, RpcFailure> {
        if G::NAME == GroupName::Control
            && !self
                .local
                .wait_until_confirmed_up_to_date(QUICK_RPC_TIMEOUT)
                .await
        {
            return Err(refused_request_error(
                "this member has not yet verified that its store is current",
            ));
        }
        running.leave_idle_mode().await;
        let request: VoteRequest = decode_request(&message.payload)?;
        let validated = running.raft.with_raft_state(move |state| {
            validator
                .validate_vote_request::<G>(state, &request)
                .map(|()| request.into_openraft::<G>(*state.vote_ref()))
        });
        let request = validated.await.map_err(broken_rpc_error)??;
        let response = if message.kind() == Kind::Vote {
            running.raft.vote(request).await
        } else {
            running.raft.pre_vote(request).await
        };
        encode_reply(&response.map_err(broken_rpc_error)?)
    }

    async fn handle_group_join<G: Group>(
        &self,
        slot: &CurrentRaftInstance<G>,
        header: &Header,
        (source, joiner): (MemberId, (u64, u8)),
    ) -> Result<Reply, RpcFailure> {
        if joiner != (source.to_u64(), self.local.member.id.0) {
            return Err(InvalidRpc::SenderMismatch.into());
        }
        let running = slot.running_instance();
        let Some(running) = running.filter(|it| it.log_generation == header.generation) else {
            return Err(refused_request_error("another generation runs here"));
        };
        if G::NAME == GroupName::Control {
            self.local
                .record_join_request(source.node, source.incarnation);
        }
        encode_reply(&voters::admit_as_voter(slot, &running, source).await)
    }

    /// Passes a stream of append requests to the group's instance. They are pipelined, and answered in order.
    pub(super) fn handle_append_stream<G: Group>(
        &self,
        slot: &Arc<CurrentRaftInstance<G>>,
        first: Message,
        rest: BoxStream<'static, Result<Message, RpcFailure>>,
    ) -> ReplyStream {
        let (server, input_slot) = (self.clone(), Arc::clone(slot));
        let dispatched = futures::stream::iter([Ok(first)])
            .chain(rest)
            .then(move |message| {
                let (server, slot) = (server.clone(), Arc::clone(&input_slot));
                async move { server.handle_streamed_append(&slot, &message?).await }
            });
        let (clock, slot) = (self.local.clock, Arc::clone(slot));
        // An invalid request ends the stream, after the replies to the earlier ones.
        let results = take_until_inclusive(dispatched, Result::is_err)
            .map(|dispatched| async { dispatched?.await })
            .buffered(MAX_PIPELINED_APPENDS);
        // A rejected append also ends the stream; the leader then opens a new one.
        take_until_inclusive(results, |result| !matches!(result, Ok(Ok(_))))
            .map(move |result| {
                let result = result?;
                if result.is_ok() {
                    slot.record_leader_contact(clock.now());
                }
                encode_reply(&result)
            })
            .boxed()
    }

    /// Checks and dispatches one append request of a stream, after all earlier ones.
    async fn handle_streamed_append<G: Group>(
        &self,
        slot: &CurrentRaftInstance<G>,
        message: &Message,
    ) -> Result<PendingAppendReply<G>, RpcFailure> {
        let (_group, source) = self.check_header(message.header.as_ref())?;
        let header = require_header(message.header.as_ref())?;
        checksum::verify_request(message)?;
        let running = Self::raft_instance_for_header(slot, header)?;
        self.local.mark_seen(source.node);
        let entries = decode_append::<G>(message)?;
        if let Some(context) = traces::received_trace(message.trace.as_ref())
            && let Some(key) = traces::trace_key_of_last_config_commit::<G>(&entries)
        {
            self.local.commit_traces.insert(key, context);
        }
        let span = self.server_span::<G>(message, source);
        let is_quiet =
            message.form == ENCODING_PLAIN_WITH_IDLE_FLAG && self.local.allows_idle_mode();
        let vote = entries.vote;
        let dispatch = self.dispatch_append(slot, &running, self.validator_for(source), entries);
        let pending_reply = dispatch.await?;
        if running.is_current_leader_vote(&vote) {
            if is_quiet {
                self.local.idle_mode.enter_or_extend_idle_mode(G::NAME);
            } else {
                self.local.idle_mode.end_idle_mode(G::NAME);
            }
        }
        Ok(if span.is_disabled() {
            pending_reply
        } else {
            pending_reply.instrument(span).boxed()
        })
    }

    /// Validates an append request, passes it to openraft and records the leader's commit index. If the leader has a
    /// quorum without this member, the request counts as leader contact even before the reply.
    async fn dispatch_append<G: Group>(
        &self,
        slot: &CurrentRaftInstance<G>,
        running: &RaftInstance<G>,
        validator: RpcValidator,
        entries: AppendEntriesRequest<TypeConfig<G>>,
    ) -> Result<PendingAppendReply<G>, RpcFailure> {
        let (vote, committed) = (entries.vote, entries.leader_commit);
        let locks = &self.leader_message_locks;
        let pending_reply = locks.dispatch_append(running, validator, entries).await?;
        if let Some(committed) = committed.filter(|_| running.is_current_leader_vote(&vote)) {
            slot.record_leader_commit(running, &committed, self.local.clock.now());
        }
        Ok(pending_reply)
    }

    /// Receives and installs a snapshot stream, or replies to a query for the received offset.
    pub(super) async fn receive_snapshot<G: Group>(
        &self,
        slot: &CurrentRaftInstance<G>,
        (first, source): (SnapshotChunk, MemberId),
        mut rest: BoxStream<'_, Result<SnapshotChunk, RpcFailure>>,
    ) -> Result<Reply, RpcFailure> {
        let header = require_header(first.header.as_ref())?;
        let running = Self::raft_instance_for_header(slot, header)?;
        let header = SnapshotHeader::<G>::read(&first, self.local.member.kind)?;
        let (vote, meta, key) = (header.vote, header.meta, header.transfer_id);
        let validator = self.validator_for(source);
        let validated = validate_against_state(
            &running,
            Some(vote),
            (meta, None),
            move |state, (meta, higher)| {
                let local_vote = *state.vote_ref();
                let lower = vote.partial_cmp(&local_vote).is_none_or(Ordering::is_lt);
                *higher = lower.then_some(local_vote);
                validator.validate_snapshot::<G>(state, &vote, meta)
            },
        );
        let (meta, higher) = validated.await?;
        let now = || self.local.clock.now();
        let buffers = &self.local.snapshot_buffers;
        if first.asks {
            return encode_reply(&buffers.received_bytes(G::NAME, &key));
        }
        if let Some(vote) = higher {
            // The sender is no longer the leader, so none of its snapshot is stored.
            return encode_reply(&SnapshotResponse::<TypeConfig<G>> { vote });
        }
        buffers.start_stream(G::NAME, &key, header.start_offset, now())?;
        while let Some(chunk) = rest.next().await {
            buffers.append_chunk(G::NAME, &key, &chunk?, now())?;
        }
        let data = buffers.finish(G::NAME, &key)?;
        self.local.stats.for_group(G::NAME).last_snapshot_bytes = data.len() as u64;
        let state = run_blocking(move || G::State::decode(&data))
            .await
            .map_err(broken_rpc_error)?;
        let snapshot = Snapshot {
            meta,
            snapshot: state.map_err(|error| invalid_request_error(error.to_string()))?,
        };
        let locks = &self.leader_message_locks;
        let dispatch = locks.dispatch_snapshot(&running, (validator, vote), snapshot);
        let response = dispatch.await?;
        slot.record_leader_contact(now());
        encode_reply(&response)
    }
}
