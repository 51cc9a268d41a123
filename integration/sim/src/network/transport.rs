//! A member's transport: it queues requests in an outbox that the simulator drains after each step.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use proto::raft::{HelloReply, HelloRequest, Reply, Request, SnapshotChunk};
use raft::test_support::{ReplyStream, RpcFailure, StreamingTransport, TrafficClass, Transport};
use tokio::sync::oneshot;
use types::NodeId;

use super::flow::{ClientStream, ReplyQueue, StreamFrame};
use super::message::{EncodedReply, EncodedRequest, Envelope, MessageBody, decode_message};

/// The time without a message after which a connection is dead, whatever the caller's timeout. The real transport uses
/// pings for this. Longer than any simulated snapshot transfer.
pub(super) const CONNECTION_IDLE_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The messages that members have sent, and the calls that await a reply. Shared by all members, which run on one
/// thread.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    pub(crate) messages: Vec<Envelope>,
    pending_calls: BTreeMap<u64, oneshot::Sender<EncodedReply>>,
    /// The open streams whose client still reads replies.
    open_streams: BTreeMap<u64, ReplyQueue>,
    last_call_id: u64,
}

impl Outbox {
    fn send_request(
        &mut self,
        from: NodeId,
        to: NodeId,
        request: EncodedRequest,
    ) -> (u64, oneshot::Receiver<EncodedReply>) {
        self.last_call_id += 1;
        let call_id = self.last_call_id;
        let (sender, receiver) = oneshot::channel();
        self.pending_calls.insert(call_id, sender);
        self.messages.push(Envelope {
            from,
            to,
            call_id,
            body: MessageBody::Request(request),
        });
        (call_id, receiver)
    }

    /// Delivers a reply to the waiting caller. Returns whether the caller was still waiting.
    pub(crate) fn deliver_reply(&mut self, call_id: u64, answer: EncodedReply) -> bool {
        let waiting = self.pending_calls.remove(&call_id);
        waiting.is_some_and(|sender| sender.send(answer).is_ok())
    }

    /// Delivers a reply to the client end of its stream.
    pub(crate) fn deliver_stream_reply(&mut self, call_id: u64, number: u64, reply: EncodedReply) {
        if let Some(flow) = self.open_streams.get_mut(&call_id)
            && !flow.try_queue_reply(number, reply)
        {
            self.open_streams.remove(&call_id);
        }
    }

    pub(super) fn remove_stream(&mut self, call_id: u64) {
        self.open_streams.remove(&call_id);
    }
}

/// The transport of one member process.
pub(crate) struct SimTransport {
    pub(crate) local_id: NodeId,
    pub(crate) outbox: Arc<Mutex<Outbox>>,
    /// Whether log entries are replicated on streams rather than in single calls.
    pub(crate) replicates_over_streams: bool,
}

impl fmt::Debug for SimTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transport of node {}", self.local_id)
    }
}

impl SimTransport {
    async fn round_trip(
        &self,
        to: NodeId,
        request: EncodedRequest,
        time_limit: Duration,
    ) -> EncodedReply {
        let (call_id, answer) = self.outbox.lock().send_request(self.local_id, to, request);
        if let Ok(Ok(answer)) = tokio::time::timeout(time_limit, answer).await {
            return answer;
        }
        self.outbox.lock().pending_calls.remove(&call_id);
        Err(RpcFailure::TimedOut(format!(
            "no answer within {time_limit:?}"
        )))
    }

    /// Opens a stream to the member `to`.
    fn open_stream(&self, to: NodeId) -> ClientStream {
        let mut outbox = self.outbox.lock();
        outbox.last_call_id += 1;
        let call_id = outbox.last_call_id;
        let (replying, replies) = ReplyQueue::new();
        outbox.open_streams.insert(call_id, replying);
        let envelope = Envelope {
            from: self.local_id,
            to,
            call_id,
            body: MessageBody::Stream(StreamFrame::Open),
        };
        outbox.messages.push(envelope.clone());
        ClientStream::new(Arc::clone(&self.outbox), envelope, replies)
    }
}

fn decode_reply<T: prost::Message + Default>(answer: Bytes) -> Result<T, RpcFailure> {
    decode_message(answer).map_err(|error| RpcFailure::Broken(error.to_string()))
}

impl Transport for SimTransport {
    fn call(
        &self,
        to: NodeId,
        _lane: TrafficClass,
        request: Request,
        time_limit: Duration,
    ) -> BoxFuture<'_, Result<Reply, RpcFailure>> {
        Box::pin(async move {
            let request = EncodedRequest::from_rpc_request(&request);
            decode_reply(self.round_trip(to, request, time_limit).await?)
        })
    }

    fn send_snapshot(
        &self,
        to: NodeId,
        chunks: BoxStream<'static, SnapshotChunk>,
        time_limit: Duration,
    ) -> BoxFuture<'_, Result<Reply, RpcFailure>> {
        Box::pin(async move {
            let chunks: Vec<_> = chunks.collect().await;
            let request = EncodedRequest::snapshot(&chunks);
            decode_reply(
                self.round_trip(to, request, time_limit.min(CONNECTION_IDLE_TIMEOUT))
                    .await?,
            )
        })
    }

    fn hello(
        &self,
        to: NodeId,
        request: HelloRequest,
        time_limit: Duration,
    ) -> BoxFuture<'_, Result<HelloReply, RpcFailure>> {
        Box::pin(async move {
            let request = EncodedRequest::hello(&request);
            decode_reply(self.round_trip(to, request, time_limit).await?)
        })
    }

    fn as_streaming_transport(&self) -> Option<&dyn StreamingTransport> {
        self.replicates_over_streams
            .then_some(self as &dyn StreamingTransport)
    }
}

impl StreamingTransport for SimTransport {
    fn open_append_stream(
        &self,
        to: NodeId,
        _lane: TrafficClass,
        requests: BoxStream<'static, Request>,
        time_limit: Duration,
    ) -> BoxFuture<'_, Result<ReplyStream, RpcFailure>> {
        Box::pin(async move {
            let mut flow = self.open_stream(to);
            match tokio::time::timeout(time_limit, flow.replies.next()).await {
                Ok(Some(Ok(_listens))) => Ok(flow.run(requests)),
                Ok(Some(Err(failure))) => Err(failure),
                Ok(None) => Err(RpcFailure::Broken("the stream has ended".to_owned())),
                Err(_late) => Err(RpcFailure::TimedOut(format!(
                    "no answer within {time_limit:?}"
                ))),
            }
        })
    }
}
