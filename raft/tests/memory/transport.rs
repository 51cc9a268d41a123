//! An in-memory transport with per-link delay that records every message.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use parking_lot::Mutex;
use proto::raft::{HelloReply, HelloRequest, Reply, Request, SnapshotChunk};
use raft::test_support::{
    ReplyStream, RpcFailure, Server, StreamingTransport, TrafficClass, Transport,
};
use runtime::Clock;
use tokio::sync::mpsc;
use types::NodeId;

/// Maximum number of messages in flight on one delayed stream.
const MAX_IN_FLIGHT_PER_STREAM: usize = 1_024;

/// A Raft message that the in-memory network recorded.
#[derive(Clone, Debug)]
pub(crate) enum RecordedMessage {
    UnaryCall(Request),
    Append(Request),
    SnapshotChunk(SnapshotChunk),
    Hello(HelloRequest),
}

/// The point at which a snapshot stream is broken by fault injection.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SnapshotStreamBreakPoint {
    /// The stream breaks after this many chunks.
    AfterChunks(usize),
    /// The stream breaks in the middle of the chunk that follows this many chunks.
    WithinChunk(usize),
}

/// The simulated network between all members, with delays, partitions and message recording.
#[derive(Default)]
pub(crate) struct MemoryNetwork {
    servers: Mutex<BTreeMap<NodeId, Server>>,
    /// How often each member has been stopped. Messages from a stopped incarnation are dropped.
    stop_count: Mutex<BTreeMap<NodeId, u64>>,
    one_way_delays: Mutex<BTreeMap<NodeId, Duration>>,
    /// The pairs of members that cannot reach each other.
    partitioned: Mutex<Vec<[NodeId; 2]>>,
    recorded_messages: Mutex<Vec<(NodeId, NodeId, RecordedMessage)>>,
    is_recording: Mutex<bool>,
    /// The faults to inject into the next snapshot streams, one per stream.
    stream_breaks: Mutex<VecDeque<SnapshotStreamBreakPoint>>,
    /// While set, all snapshot RPCs fail without being sent.
    snapshots_forbidden: Mutex<bool>,
    snapshots_started: Mutex<usize>,
}

impl MemoryNetwork {
    pub(crate) fn transport_for(self: &Arc<Self>, local_id: NodeId) -> Arc<dyn Transport> {
        Arc::new(MemoryTransport {
            local_id,
            stop_count: self.stop_count_of(local_id),
            network: Arc::clone(self),
        })
    }

    fn stop_count_of(&self, id: NodeId) -> u64 {
        self.stop_count.lock().get(&id).copied().unwrap_or_default()
    }

    pub(super) fn connect(&self, id: NodeId, server: Server) {
        self.servers.lock().insert(id, server);
    }

    pub(super) fn disconnect(&self, id: NodeId) {
        self.servers.lock().remove(&id);
        *self.stop_count.lock().entry(id).or_default() += 1;
    }

    pub(crate) fn server(&self, id: NodeId) -> Result<Server, RpcFailure> {
        let server = self.servers.lock().get(&id).cloned();
        server.ok_or_else(|| RpcFailure::NotSent("the member is not running".to_owned()))
    }

    /// Delays all further messages to and from `member` by `one_way`.
    pub(crate) fn set_latency(&self, member: NodeId, one_way: Duration) {
        self.one_way_delays.lock().insert(member, one_way);
    }

    /// Partitions exactly these pairs of members, and reconnects all others. Messages in flight between a pair are
    /// lost.
    pub(crate) fn partition(&self, pairs: &[[NodeId; 2]]) {
        *self.partitioned.lock() = pairs.to_vec();
    }

    fn are_partitioned(&self, one: NodeId, other: NodeId) -> bool {
        let partitioned = self.partitioned.lock();
        let mut partitioned = partitioned.iter();
        partitioned.any(|pair| pair.contains(&one) && pair.contains(&other))
    }

    /// Makes the next snapshot streams fail at the given points, one per stream.
    pub(crate) fn break_snapshot_streams(
        &self,
        stream_breaks: impl IntoIterator<Item = SnapshotStreamBreakPoint>,
    ) {
        self.stream_breaks.lock().extend(stream_breaks);
    }

    /// The number of queued stream breaks that have not been injected yet.
    pub(crate) fn pending_stream_breaks(&self) -> usize {
        self.stream_breaks.lock().len()
    }

    pub(crate) fn forbid_snapshots(&self, forbidden: bool) {
        *self.snapshots_forbidden.lock() = forbidden;
    }

    /// Starts recording the messages that members send.
    pub(crate) fn start_recording(&self) {
        *self.is_recording.lock() = true;
    }

    /// Discards the messages recorded so far.
    pub(crate) fn clear_recording(&self) {
        self.recorded_messages.lock().clear();
    }

    /// The recorded messages, each with its sender and recipient.
    pub(crate) fn recorded_messages(&self) -> Vec<(NodeId, NodeId, RecordedMessage)> {
        self.recorded_messages.lock().clone()
    }

    /// The number of snapshot transfers attempted, whether or not the recipient was running.
    pub(crate) fn snapshots_started(&self) -> usize {
        *self.snapshots_started.lock()
    }

    fn delay_between(&self, from: NodeId, to: NodeId) -> Duration {
        let delays = self.one_way_delays.lock();
        let of = |id| delays.get(&id).copied().unwrap_or_default();
        of(from) + of(to)
    }
}

/// One member's `Transport` on the simulated network.
#[derive(Clone)]
struct MemoryTransport {
    local_id: NodeId,
    stop_count: u64,
    network: Arc<MemoryNetwork>,
}

impl fmt::Debug for MemoryTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transport of node {}", self.local_id)
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "a sent message is delivered even if the sender stops waiting"
)]
fn spawn_delivery(task: impl Future<Output = ()> + Send + 'static) {
    drop(tokio::spawn(task));
}

impl MemoryTransport {
    /// Records `message`, unless its sender was stopped: openraft's tasks can outlive a killed member.
    fn record_message(&self, to: NodeId, message: impl FnOnce() -> RecordedMessage) {
        let network = &self.network;
        if *network.is_recording.lock() && network.stop_count_of(self.local_id) == self.stop_count {
            network
                .recorded_messages
                .lock()
                .push((self.local_id, to, message()));
        }
    }

    /// Returns a closure that checks whether this member and `to` are still connected: neither has restarted and they
    /// are not partitioned.
    fn connectivity_checker(
        &self,
        to: NodeId,
    ) -> impl Fn() -> bool + Clone + Send + Sync + 'static {
        let (network, local_id, local_stops) =
            (Arc::clone(&self.network), self.local_id, self.stop_count);
        let peer_stops = self.network.stop_count_of(to);
        move || {
            network.stop_count_of(local_id) == local_stops
                && network.stop_count_of(to) == peer_stops
                && !network.are_partitioned(local_id, to)
        }
    }

    /// Makes one RPC. The request is delivered even if the caller times out.
    async fn round_trip<A: Send + 'static, F>(
        &self,
        to: NodeId,
        timeout: Duration,
        request: impl FnOnce(Server) -> F + Send + 'static,
    ) -> Result<A, RpcFailure>
    where
        F: Future<Output = Result<A, RpcFailure>> + Send,
    {
        let (answer, answered) = tokio::sync::oneshot::channel();
        let (network, local_id) = (Arc::clone(&self.network), self.local_id);
        let live = self.connectivity_checker(to);
        spawn_delivery(async move {
            tokio::time::sleep(network.delay_between(local_id, to)).await;
            if !live() {
                return;
            }
            let reply = match network.server(to) {
                Ok(server) => request(server).await,
                Err(failure) => Err(failure),
            };
            tokio::time::sleep(network.delay_between(local_id, to)).await;
            if live() {
                let _given_up = answer.send(reply);
            }
        });
        match tokio::time::timeout(timeout, answered).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) | Err(_) => Err(RpcFailure::TimedOut(format!(
                "no answer within {timeout:?}"
            ))),
        }
    }
}

/// Delays each item of `stream` by `delay`, preserving order.
fn delay_stream<T: Send + 'static>(
    mut stream: BoxStream<'static, T>,
    delay: Duration,
) -> BoxStream<'static, T> {
    if delay.is_zero() {
        return stream;
    }
    let (sender, receiver) = mpsc::channel(MAX_IN_FLIGHT_PER_STREAM);
    let clock = Clock::start();
    spawn_delivery(async move {
        while let Some(item) = stream.next().await {
            if sender.send((clock.now() + delay, item)).await.is_err() {
                break;
            }
        }
    });
    futures::stream::unfold(receiver, move |mut receiver| async move {
        let (at, item) = receiver.recv().await?;
        clock.wait_until(Some(at)).await;
        Some((item, receiver))
    })
    .boxed()
}

impl Transport for MemoryTransport {
    fn call(
        &self,
        to: NodeId,
        _lane: TrafficClass,
        request: Request,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Reply, RpcFailure>> {
        self.record_message(to, || RecordedMessage::UnaryCall(request.clone()));
        Box::pin(self.round_trip(to, timeout, move |server| async move {
            server.handle_request(request).await
        }))
    }

    fn send_snapshot(
        &self,
        to: NodeId,
        chunks: BoxStream<'static, SnapshotChunk>,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Reply, RpcFailure>> {
        let (network, transport) = (Arc::clone(&self.network), self.clone());
        *network.snapshots_started.lock() += 1;
        if *network.snapshots_forbidden.lock() {
            let unsent = RpcFailure::NotSent("no snapshots now".to_owned());
            return Box::pin(std::future::ready(Err(unsent)));
        }
        Box::pin(self.round_trip(to, timeout, move |server| async move {
            let mut chunks = chunks;
            let first = chunks.next().await.unwrap();
            transport.record_message(to, || RecordedMessage::SnapshotChunk(first.clone()));
            let cut = if first.asks {
                None
            } else {
                network.stream_breaks.lock().pop_front()
            };
            let broken = || Err(RpcFailure::Broken("the stream broke".to_owned()));
            let rest = match cut {
                None => chunks.map(Ok).boxed(),
                Some(SnapshotStreamBreakPoint::AfterChunks(whole)) => {
                    let end = futures::stream::once(async move { broken() });
                    chunks.take(whole).map(Ok).chain(end).boxed()
                }
                Some(SnapshotStreamBreakPoint::WithinChunk(whole)) => {
                    let numbered = chunks.take(whole + 1).enumerate();
                    let torn = numbered.map(move |(number, mut chunk)| {
                        if number == whole {
                            chunk.data.truncate(chunk.data.len() / 2);
                        }
                        Ok(chunk)
                    });
                    let end = futures::stream::once(async move { broken() });
                    torn.chain(end).boxed()
                }
            };
            let rest = rest.inspect(move |chunk| {
                if let Ok(chunk) = chunk {
                    transport.record_message(to, || RecordedMessage::SnapshotChunk(chunk.clone()));
                }
            });
            server.handle_snapshot(first, rest.boxed()).await
        }))
    }

    fn hello(
        &self,
        to: NodeId,
        request: HelloRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<HelloReply, RpcFailure>> {
        self.record_message(to, || RecordedMessage::Hello(request.clone()));
        Box::pin(self.round_trip(to, timeout, move |server| async move {
            server.handle_hello(&request)
        }))
    }

    fn as_streaming_transport(&self) -> Option<&dyn StreamingTransport> {
        Some(self)
    }
}

impl StreamingTransport for MemoryTransport {
    fn open_append_stream(
        &self,
        to: NodeId,
        _lane: TrafficClass,
        requests: BoxStream<'static, Request>,
        _timeout: Duration,
    ) -> BoxFuture<'_, Result<ReplyStream, RpcFailure>> {
        Box::pin(async move {
            let delay = self.network.delay_between(self.local_id, to);
            let live = self.connectivity_checker(to);
            let transport = self.clone();
            let requests = requests.map(move |request| {
                transport.record_message(to, || RecordedMessage::Append(request.clone()));
                request
            });
            let requests = delay_stream(requests.boxed(), delay);
            let up = live.clone();
            let requests = requests.take_while(move |_| futures::future::ready(up()));
            let mut requests = requests.boxed();
            let network = Arc::clone(&self.network);
            let replies = async move {
                let Some(first) = requests.next().await else {
                    return futures::stream::empty().boxed();
                };
                // A stopped member sends no replies on the stream.
                let opened = network.server(to);
                match opened.and_then(|server| {
                    server.dispatch_append_stream(first, requests.map(Ok).boxed())
                }) {
                    Ok(replies) => replies,
                    Err(failure) => futures::stream::iter([Err(failure)]).boxed(),
                }
            };
            let replies = futures::stream::once(replies).flatten();
            let replies = delay_stream(replies.boxed(), delay);
            let replies = replies.take_while(move |_| futures::future::ready(live()));
            Ok(replies.boxed())
        })
    }
}
