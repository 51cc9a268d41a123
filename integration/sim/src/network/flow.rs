//! Reliable, ordered streams over the simulated network.
//!
//! ```text
//!   client ── open ─────────────────────────► server
//!          ◄───────────────────── opened ──
//!          ── request 1, request 2, … ──────►
//!          ◄──────── reply 1, reply 2, … ──
//!          ── end ──────────────────────────►
//! ```
//!
//! Sequence numbers undo reordering and duplication. Lost messages are retransmitted while the link is up, and a
//! timeout ends the stream.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::channel::mpsc;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use proto::raft::{Reply, Request};
use raft::test_support::{ReplyStream, RpcFailure, Server, describe_append_reply};
use tokio::time::{Sleep, sleep};

use super::message::{Envelope, MessageBody, decode_message, describe_request};
use super::transport::{CONNECTION_IDLE_TIMEOUT, Outbox};

/// The capacity of a stream's queue of unread requests or replies.
const STREAM_QUEUE_CAPACITY: usize = 1_024;

/// One message of a stream, with its sequence number in its direction.
#[derive(Clone, Debug)]
pub(crate) enum StreamFrame {
    /// The client opens the stream.
    Open,
    /// An encoded request with its sequence number.
    Request(u64, Bytes),
    /// The client will send no more requests.
    End(u64),
    /// A reply from the server. Number 0 acknowledges the open; a failure ends the stream.
    Reply(u64, Result<Bytes, RpcFailure>),
}

/// Formats the frame for the trace.
impl std::fmt::Display for StreamFrame {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Open => f.write_str("open"),
            Self::Request(number, bytes) => {
                write!(f, "question {number} {}", describe_request(bytes))
            }
            Self::End(number) => write!(f, "end after {number}"),
            // Reply 0 acknowledges the open.
            Self::Reply(0, Ok(_)) => f.write_str("listens"),
            Self::Reply(number, Ok(bytes)) => {
                let text = decode_message(bytes.clone());
                let text = text.map_or_else(
                    |failure| failure.to_string(),
                    |it| describe_append_reply(&it),
                );
                write!(f, "reply {number} {text}")
            }
            Self::Reply(number, Err(failure)) => write!(f, "reply {number} {failure}"),
        }
    }
}

/// Restores the sequence order of messages and drops duplicates.
#[derive(Debug)]
struct ReorderBuffer<T> {
    next_sequence: u64,
    out_of_order: BTreeMap<u64, T>,
}

impl<T> ReorderBuffer<T> {
    const fn new() -> Self {
        Self {
            next_sequence: 0,
            out_of_order: BTreeMap::new(),
        }
    }

    /// Adds message `number`, and returns the messages that are now in sequence. Drops duplicates.
    fn insert_and_drain(&mut self, number: u64, message: T) -> Vec<T> {
        if number >= self.next_sequence {
            self.out_of_order.entry(number).or_insert(message);
        }
        let mut ready = Vec::new();
        while let Some(message) = self.out_of_order.remove(&self.next_sequence) {
            self.next_sequence += 1;
            ready.push(message);
        }
        ready
    }
}

/// Delivers a stream's replies to the client in order.
#[derive(Debug)]
pub(super) struct ReplyQueue {
    reorder_buffer: ReorderBuffer<ReplyResult>,
    sender: mpsc::Sender<ReplyResult>,
}

type ReplyResult = Result<Bytes, RpcFailure>;

impl ReplyQueue {
    pub(super) fn new() -> (Self, mpsc::Receiver<ReplyResult>) {
        let (sender, from) = mpsc::channel(STREAM_QUEUE_CAPACITY);
        let reorder_buffer = ReorderBuffer::new();
        (
            Self {
                reorder_buffer,
                sender,
            },
            from,
        )
    }

    /// Queues a reply for the client. Returns false if the client no longer reads the stream.
    pub(super) fn try_queue_reply(&mut self, number: u64, reply: ReplyResult) -> bool {
        // Connection failures bypass the reorder buffer.
        let ready = match reply {
            Err(RpcFailure::NotSent(_) | RpcFailure::Broken(_)) => vec![reply],
            reply => self.reorder_buffer.insert_and_drain(number, reply),
        };
        ready
            .into_iter()
            .all(|reply| self.sender.try_send(reply).is_ok())
    }
}

/// The client end of an open stream.
pub(super) struct ClientStream {
    pub(super) outbox: Arc<Mutex<Outbox>>,
    pub(super) envelope: Envelope,
    pub(super) replies: mpsc::Receiver<ReplyResult>,
    requests_sent: u64,
    pending_replies: u64,
}

impl Drop for ClientStream {
    fn drop(&mut self) {
        let end = StreamFrame::End(self.requests_sent);
        self.outbox.lock().remove_stream(self.envelope.call_id);
        self.send(end);
    }
}

impl ClientStream {
    pub(super) const fn new(
        outbox: Arc<Mutex<Outbox>>,
        envelope: Envelope,
        replies: mpsc::Receiver<ReplyResult>,
    ) -> Self {
        Self {
            outbox,
            envelope,
            replies,
            requests_sent: 0,
            pending_replies: 0,
        }
    }

    fn send(&self, part: StreamFrame) {
        let envelope = Envelope {
            body: MessageBody::Stream(part),
            ..self.envelope.clone()
        };
        self.outbox.lock().messages.push(envelope);
    }

    fn send_request(&mut self, request: &Request) {
        let bytes = prost::Message::encode_to_vec(request).into();
        self.send(StreamFrame::Request(self.requests_sent, bytes));
        self.requests_sent += 1;
        self.pending_replies += 1;
    }

    /// Sends `requests` as they become available, and returns the stream of replies.
    pub(super) fn run(self, requests: BoxStream<'static, Request>) -> ReplyStream {
        let begin = Some((self, Some(requests)));
        futures::stream::unfold(begin, |open| async move {
            let (mut flow, mut requests) = open?;
            // Each reply restarts the idle timeout.
            let mut silence = idle_timer(&flow);
            loop {
                if requests.is_none() && flow.pending_replies == 0 {
                    return None;
                }
                // Cancel safe: both queues keep the items that were not taken.
                tokio::select! {
                    biased;
                    reply = flow.replies.next() => {
                        flow.pending_replies = flow.pending_replies.saturating_sub(1);
                        return match reply? {
                            Ok(bytes) => Some((decode_stream_reply(bytes), Some((flow, requests)))),
                            Err(failure) => Some((Err(failure), None)),
                        };
                    }
                    request = next_request(&mut requests) => match request {
                        Some(request) => {
                            flow.send_request(&request);
                            silence = silence.or_else(|| idle_timer(&flow));
                        }
                        None => requests = None,
                    },
                    () = wait_for_idle_timeout(&mut silence) => {
                        let failure = RpcFailure::Broken("the connection timed out".to_owned());
                        return Some((Err(failure), None));
                    }
                }
            }
        })
        .boxed()
    }
}

/// A timer that expires when the stream counts as dead, or `None` if no reply is outstanding.
fn idle_timer(flow: &ClientStream) -> Option<Pin<Box<Sleep>>> {
    (flow.pending_replies > 0).then(|| Box::pin(sleep(CONNECTION_IDLE_TIMEOUT)))
}

async fn wait_for_idle_timeout(silence: &mut Option<Pin<Box<Sleep>>>) {
    match silence {
        Some(silence) => silence.await,
        None => std::future::pending().await,
    }
}

/// The next request, or `None` at the end of the stream.
async fn next_request(requests: &mut Option<BoxStream<'static, Request>>) -> Option<Request> {
    match requests {
        Some(requests) => requests.next().await,
        None => std::future::pending().await,
    }
}

fn decode_stream_reply(bytes: Bytes) -> Result<Reply, RpcFailure> {
    decode_message(bytes).map_err(|error| RpcFailure::Broken(error.to_string()))
}

/// The server ends of the streams of one member process, by stream ID.
#[derive(Debug, Default)]
pub(crate) struct ServerStreams(BTreeMap<u64, ServerStream>);

#[derive(Debug)]
struct ServerStream {
    reorder_buffer: ReorderBuffer<Option<Bytes>>,
    sender: mpsc::Sender<Bytes>,
}

impl ServerStreams {
    /// Handles an incoming stream frame. For a new stream, returns the server task to spawn.
    pub(crate) fn handle_frame(
        &mut self,
        part: StreamFrame,
        envelope: Envelope,
        server: &Server,
        outbox: &Arc<Mutex<Outbox>>,
    ) -> Option<impl Future<Output = ()> + Send + 'static> {
        let ticket = envelope.call_id;
        match part {
            StreamFrame::Open => {
                if self.0.contains_key(&ticket) {
                    return None;
                }
                let (sender, requests) = mpsc::channel(STREAM_QUEUE_CAPACITY);
                let reorder_buffer = ReorderBuffer::new();
                self.0.insert(
                    ticket,
                    ServerStream {
                        reorder_buffer,
                        sender,
                    },
                );
                let (server, outbox) = (server.clone(), Arc::clone(outbox));
                return Some(serve_stream(requests, envelope, server, outbox));
            }
            StreamFrame::Request(number, bytes) => {
                self.enqueue_request(number, Some(bytes), &envelope, outbox);
            }
            StreamFrame::End(number) => self.enqueue_request(number, None, &envelope, outbox),
            // Replies are delivered to the client end, not here.
            StreamFrame::Reply(..) => {}
        }
        None
    }

    fn enqueue_request(
        &mut self,
        number: u64,
        bytes: Option<Bytes>,
        envelope: &Envelope,
        outbox: &Arc<Mutex<Outbox>>,
    ) {
        let ticket = envelope.call_id;
        let Some(flow) = self.0.get_mut(&ticket) else {
            // The stream belongs to an earlier incarnation or is closed.
            return outbox
                .lock()
                .messages
                .push(connection_reset_reply(envelope));
        };
        for request in flow.reorder_buffer.insert_and_drain(number, bytes) {
            let queued = request.is_some_and(|bytes| flow.sender.try_send(bytes).is_ok());
            if !queued {
                self.0.remove(&ticket);
                return;
            }
        }
    }
}

/// The connection reset that a host sends for an unknown stream.
fn connection_reset_reply(envelope: &Envelope) -> Envelope {
    let reset = RpcFailure::Broken("the connection was reset".to_owned());
    Envelope {
        body: MessageBody::Stream(StreamFrame::Reply(0, Err(reset))),
        ..envelope.clone()
    }
}

async fn serve_stream(
    requests: mpsc::Receiver<Bytes>,
    envelope: Envelope,
    server: Server,
    outbox: Arc<Mutex<Outbox>>,
) {
    let mut number = 0;
    let mut send = |reply: ReplyResult| {
        let message = Envelope {
            body: MessageBody::Stream(StreamFrame::Reply(number, reply)),
            ..envelope.clone()
        };
        outbox.lock().messages.push(message);
        number += 1;
    };
    send(Ok(Bytes::new()));
    let mut requests = requests.map(decode_message::<Request>).boxed();
    let replies = match requests.next().await {
        Some(Ok(first)) => server.dispatch_append_stream(first, requests),
        Some(Err(failure)) => Err(failure),
        None => return,
    };
    match replies {
        Ok(mut replies) => {
            while let Some(reply) = replies.next().await {
                send(reply.map(|reply| prost::Message::encode_to_vec(&reply).into()));
            }
        }
        Err(failure) => send(Err(failure)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reorder_buffer_holds_early_messages_and_drops_duplicates() {
        let mut order = ReorderBuffer::new();
        assert_eq!(order.insert_and_drain(1, 'b'), []);
        assert_eq!(order.insert_and_drain(0, 'a'), ['a', 'b']);
        assert_eq!(order.insert_and_drain(0, 'a'), []);
        assert_eq!(order.insert_and_drain(3, 'd'), []);
        assert_eq!(order.insert_and_drain(3, 'x'), []);
        assert_eq!(order.insert_and_drain(2, 'c'), ['c', 'd']);
    }
}
