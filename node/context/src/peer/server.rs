//! Answers the calls of the other node.

use std::collections::BTreeMap;

use anyhow::bail;
use futures::future::{BoxFuture, ready};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use raft::{Cluster, PeerRequest};
use runtime::actor::{Actor, Event};
use runtime::{Clock, Mailbox, Subsystem};
use tracing::{Instrument as _, Span};
use types::Instant;

use super::call::{Payload, PeerCall, decode, encode, number_of};

/// Maximum number of peer requests handled concurrently; a relayed request may take 30 s.
const MAX_CONCURRENT_REQUESTS: usize = 16;

type EncodedReply = BoxFuture<'static, Option<Vec<u8>>>;
type StartAnswer = Box<dyn Fn(&[u8]) -> Option<EncodedReply> + Send>;

struct Handler {
    span: fn(&str) -> Span,
    start: StartAnswer,
}

/// The handler of each call. A request without a handler, or one that cannot be decoded, gets no reply.
#[derive(Default)]
pub struct PeerHandlers {
    by_number: BTreeMap<u8, Handler>,
    duplicate: Option<u8>,
}

impl PeerHandlers {
    /// Answers `call` with a function that may wait. It gets a clone of `owner`, and `None` sends no reply.
    pub fn serve<O, Q, R, F>(
        &mut self,
        call: PeerCall<Q, R>,
        owner: &O,
        answer: impl Fn(O, Q) -> F + Send + 'static,
    ) where
        O: Clone + Send + 'static,
        Q: Payload,
        R: Payload,
        F: Future<Output = Option<R>> + Send + 'static,
    {
        let owner = owner.clone();
        let start: StartAnswer = Box::new(move |bytes| {
            let (_, request) = decode::<(u8, Q)>(bytes).ok()?;
            let reply = answer(owner.clone(), request);
            Some(reply.map(|it| encode(it?).ok()).boxed())
        });
        let handler = Handler {
            span: call.span,
            start,
        };
        if self.by_number.insert(call.number, handler).is_some() {
            self.duplicate = Some(call.number);
        }
    }

    /// Answers `call` from the snapshots of `owner`.
    pub fn answer<O, Q, R>(&mut self, call: PeerCall<Q, R>, owner: &O, answer: fn(&O, Q) -> R)
    where
        O: Clone + Send + 'static,
        Q: Payload,
        R: Payload,
    {
        self.serve(call, owner, move |owner, request| {
            ready(Some(answer(&owner, request)))
        });
    }

    /// Starts to answer. Fails if two calls have the same number.
    pub fn start(
        self,
        cluster: &Cluster,
        clock: Clock,
        subsystem: &mut Subsystem,
    ) -> anyhow::Result<()> {
        if let Some(number) = self.duplicate {
            bail!("two peer calls have the number {number}");
        }
        if let Some(rpc) = &cluster.peer_rpc {
            let server = PeerServer {
                handlers: self.by_number,
                requests: rpc.listen(),
                in_progress: FuturesUnordered::new(),
            };
            subsystem.spawn_actor("peer server", clock, server);
        }
        Ok(())
    }
}

struct PeerServer {
    handlers: BTreeMap<u8, Handler>,
    requests: Mailbox<PeerRequest>,
    /// The peer requests being handled, which are polled while the actor waits for the next one.
    in_progress: FuturesUnordered<BoxFuture<'static, ()>>,
}

impl Actor for PeerServer {
    type Message = PeerRequest;

    async fn receive(&mut self) -> Option<PeerRequest> {
        loop {
            let has_room = self.in_progress.len() < MAX_CONCURRENT_REQUESTS;
            // Cancel safe: the requests in progress stay in `self`.
            tokio::select! {
                request = self.requests.next(), if has_room => return request,
                Some(()) = self.in_progress.next() => {}
            }
        }
    }

    async fn handle(&mut self, event: Event<PeerRequest>, _: Instant) {
        if let Event::Message(call) = event
            && let Some(handler) = number_of(&call.payload).and_then(|it| self.handlers.get(&it))
            && let Some(reply) = (handler.start)(&call.payload)
        {
            let span = call.trace.create_child_span(|| (handler.span)("server"));
            let answer = async move {
                if let Some(bytes) = reply.await {
                    let _peer_is_gone = call.reply.send(bytes.into());
                }
            };
            self.in_progress.push(answer.instrument(span).boxed());
        }
    }
}
