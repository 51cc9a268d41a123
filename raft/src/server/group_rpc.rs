//! Handles the RPCs addressed to one group's instance.

use std::cmp::Ordering;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use openraft::raft::{AppendEntriesRequest, SnapshotResponse};
use openraft::storage::Snapshot;
use proto::raft::{Header, Kind, Reply, Request as Message, SnapshotChunk};
use raft_state::Versioned;
use tracing::{Instrument as _, Span};

use super::Server;
use super::dispatch::{Answering, validated};
use crate::consensus::instance::Running;
use crate::consensus::propose::leader::propose_here;
use crate::consensus::slot::InstanceSlot;
use crate::consensus::voters;
use crate::consensus::voters::QUERY_TIMEOUT;
use crate::group::async_runtime::aside;
use crate::group::{Group, GroupName, MemberId, Types};
use crate::peers::traces;
use crate::protocol::checksum;
use crate::protocol::codec::{bad, ended, entries, question, reply, wrong};
use crate::protocol::messages::{AppendReply, VoteRequest};
use crate::protocol::snapshot_buffer::Announced;
use crate::protocol::transport::{Failure, Replies};
use crate::protocol::validate_request::{InvalidRpc, RpcValidator};

/// Requests on one stream that are handed over before the first of them is answered.
const UNANSWERED: usize = 64;

/// `items` up to and with the first one that is `last`.
fn until_one<T>(items: impl Stream<Item = T>, last: impl Fn(&T) -> bool) -> impl Stream<Item = T> {
    items.scan(false, move |over, item| {
        let ended = std::mem::replace(over, last(&item));
        futures::future::ready((!ended).then_some(item))
    })
}

impl Server {
    pub(super) async fn call_group<G: Group>(
        &self,
        seat: &InstanceSlot<G>,
        message: &Message,
        source: MemberId,
    ) -> Result<Reply, Failure> {
        let span = self.span::<G>(message, source);
        self.answer_call(seat, message, source)
            .instrument(span)
            .await
    }

    /// The server span of `message`, if its sender traces it.
    fn span<G: Group>(&self, message: &Message, source: MemberId) -> Span {
        traces::received(message.trace.as_ref()).map_or_else(Span::none, |context| {
            let peer = self.local.name_of(source.node);
            context
                .child(|| traces::rpc_span(message.kind(), "server", &G::NAME.to_string(), &peer))
        })
    }

    async fn answer_call<G: Group>(
        &self,
        seat: &InstanceSlot<G>,
        message: &Message,
        source: MemberId,
    ) -> Result<Reply, Failure> {
        let header = message.header.as_ref().ok_or_else(|| bad("no header"))?;
        let payload = &message.payload;
        if message.kind() == Kind::Join {
            let newcomer = question(payload)?;
            return self.join(seat, header, (source, newcomer)).await;
        }
        let running = Self::target(seat, header)?;
        let (raft, ears) = (&running.raft, self.ears(source));
        match message.kind() {
            Kind::Append => {
                let entries = entries::<G>(message)?;
                let answering = self.hand_over(seat, &running, ears, entries).await?;
                let answer = AppendReply::of::<G>(&answering.await?);
                // A deposed leader is no sign of the current one.
                if !matches!(answer, AppendReply::HigherVote(_)) {
                    seat.heard_leader(self.local.clock.now());
                }
                reply(&answer)
            }
            Kind::Vote | Kind::PreVote => self.vote(&running, ears, message).await,
            Kind::TransferLeader if self.local.is_witness() => {
                Err(wrong("a witness cannot be the leader"))
            }
            Kind::TransferLeader => {
                let validated = validated(
                    &running,
                    None,
                    question(payload)?,
                    move |state, question| ears.transfer::<G>(state, question),
                );
                let answer = raft.handle_transfer_leader(validated.await?).await;
                reply(&answer.map_err(ended)?)
            }
            Kind::Propose => {
                let command: Vec<u8> = question(payload)?;
                let command =
                    G::Command::decode(&command).map_err(|error| bad(error.to_string()))?;
                ears.proposal::<G>(&command)?;
                reply(&propose_here(&self.local, &running, command).await)
            }
            Kind::Join | Kind::Yield | Kind::Unspecified => Err(bad("unknown request type")),
        }
    }

    /// A vote that this disk may have forgotten could be given twice, and to somebody who lacks what this member has
    /// acknowledged since: so it gives none before it is known that the disk is the newest.
    async fn vote<G: Group>(
        &self,
        running: &Running<G>,
        ears: RpcValidator,
        message: &Message,
    ) -> Result<Reply, Failure> {
        if G::NAME == GroupName::Control && !self.local.settles(QUERY_TIMEOUT).await {
            return Err(wrong(
                "this member has not yet verified that its store is current",
            ));
        }
        let request: VoteRequest = question(&message.payload)?;
        let validated = running.raft.with_raft_state(move |state| {
            ears.candidacy::<G>(state, &request)
                .map(|()| request.received::<G>(*state.vote_ref()))
        });
        let question = validated.await.map_err(ended)??;
        let answer = if message.kind() == Kind::Vote {
            running.raft.vote(question).await
        } else {
            running.raft.pre_vote(question).await
        };
        reply(&answer.map_err(ended)?)
    }

    async fn join<G: Group>(
        &self,
        seat: &InstanceSlot<G>,
        header: &Header,
        (source, newcomer): (MemberId, (u64, u8)),
    ) -> Result<Reply, Failure> {
        if newcomer != (source.to_u64(), self.local.me.id.0) {
            return Err(InvalidRpc::AnothersWords.into());
        }
        let Some(running) = seat
            .running()
            .filter(|running| running.generation == header.generation)
        else {
            return Err(wrong("another generation runs here"));
        };
        if G::NAME == GroupName::Control {
            self.local.asked(source.node, source.incarnation);
        }
        reply(&voters::admit(&self.local, seat, &running, source).await)
    }

    /// Feeds a stream of entries to the group's instance: each is answered in its turn, and what follows
    /// does not wait for that.
    pub(super) fn append_group<G: Group>(
        &self,
        seat: &Arc<InstanceSlot<G>>,
        first: Message,
        rest: BoxStream<'static, Result<Message, Failure>>,
    ) -> Replies {
        let (server, seat_of_input) = (self.clone(), Arc::clone(seat));
        let handed_over = futures::stream::iter([Ok(first)])
            .chain(rest)
            .then(move |message| {
                let (server, seat) = (server.clone(), Arc::clone(&seat_of_input));
                async move { server.entries_of(&seat, &message?).await }
            });
        let (clock, seat) = (self.local.clock, Arc::clone(seat));
        // A request that is not understood ends the stream, behind the answers to what came before.
        let results = until_one(handed_over, Result::is_err)
            .map(|handed_over| async { handed_over?.await })
            .buffered(UNANSWERED);
        // And so does one that does not fit: its sender begins anew.
        until_one(results, |result| !matches!(result, Ok(Ok(_))))
            .map(move |result| {
                let result = result?;
                if result.is_ok() {
                    seat.heard_leader(clock.now());
                }
                reply(&result)
            })
            .boxed()
    }

    /// Hands the entries of one message over, when everything before them has been.
    async fn entries_of<G: Group>(
        &self,
        seat: &InstanceSlot<G>,
        message: &Message,
    ) -> Result<Answering<G>, Failure> {
        let (_group, source) = self.group(message.header.as_ref())?;
        let header = message.header.as_ref().ok_or_else(|| bad("no header"))?;
        checksum::check_question(message)?;
        let running = Self::target(seat, header)?;
        self.local.heard(source.node);
        let entries = entries::<G>(message)?;
        if let Some(context) = traces::received(message.trace.as_ref())
            && let Some(key) = traces::last_commit::<G>(&entries)
        {
            self.local.traces.insert(key, context);
        }
        let span = self.span::<G>(message, source);
        let answering = self
            .hand_over(seat, &running, self.ears(source), entries)
            .await?;
        Ok(if span.is_disabled() {
            answering
        } else {
            answering.instrument(span).boxed()
        })
    }

    /// A leader counts as heard when its entries are answered, and before that if it needs no answer from here.
    async fn hand_over<G: Group>(
        &self,
        seat: &InstanceSlot<G>,
        running: &Running<G>,
        ears: RpcValidator,
        entries: AppendEntriesRequest<Types<G>>,
    ) -> Result<Answering<G>, Failure> {
        let (vote, agreed) = (entries.vote, entries.leader_commit);
        let answering = self.turns.entries(running, ears, entries).await?;
        if let Some(agreed) = agreed.filter(|_| running.is_led_with(&vote)) {
            seat.heard_agreed(running, &agreed, self.local.clock.now());
        }
        Ok(answering)
    }

    /// Takes in a stream with a snapshot, or a question about one.
    pub(super) async fn install<G: Group>(
        &self,
        seat: &InstanceSlot<G>,
        (first, source): (SnapshotChunk, MemberId),
        mut rest: BoxStream<'_, Result<SnapshotChunk, Failure>>,
    ) -> Result<Reply, Failure> {
        let header = first.header.as_ref().ok_or_else(|| bad("no header"))?;
        let running = Self::target(seat, header)?;
        let Announced {
            vote,
            meta,
            parcel,
            position,
        } = Announced::<G>::read(&first, self.local.me.kind)?;
        let ears = self.ears(source);
        let validated = validated(
            &running,
            Some(vote),
            (meta, None),
            move |state, (meta, higher)| {
                let mine = *state.vote_ref();
                let lower = vote.partial_cmp(&mine).is_none_or(Ordering::is_lt);
                *higher = lower.then_some(mine);
                ears.snapshot::<G>(state, &vote, meta)
            },
        );
        let (meta, higher) = validated.await?;
        let now = || self.local.clock.now();
        let partials = &self.local.partials;
        if first.asks {
            return reply(&partials.position(G::NAME, &parcel));
        }
        if let Some(vote) = higher {
            // Somebody else leads: nothing of this one's is kept.
            return reply(&SnapshotResponse::<Types<G>> { vote });
        }
        partials.begin(G::NAME, &parcel, position, now())?;
        while let Some(chunk) = rest.next().await {
            partials.take(G::NAME, &parcel, &chunk?, now())?;
        }
        let data = partials.finish(G::NAME, &parcel)?;
        self.local.efforts.of(G::NAME).snapshot_bytes = data.len() as u64;
        let state = aside(move || G::State::decode(&data))
            .await
            .map_err(ended)?;
        let snapshot = Snapshot {
            meta,
            snapshot: state.map_err(|error| bad(error.to_string()))?,
        };
        let answer = self
            .turns
            .snapshot(&running, (ears, vote), snapshot)
            .await?;
        seat.heard_leader(now());
        reply(&answer)
    }
}
