//! The transport interface, implemented by gRPC and by the simulator.
//!
//! A transport must report precisely how a request failed. A proposal counts as failed only if it
//! was certainly not delivered; otherwise its outcome is unknown.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use proto::raft::{HelloReply, HelloRequest, Reply, Request, SnapshotChunk};
use types::NodeId;

/// The traffic class of a connection.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TrafficClass {
    /// Small, latency-sensitive messages: votes, heartbeats and hello requests.
    Urgent,
    /// Log entries, snapshots and forwarded proposals.
    Bulk,
}

/// The reason why an RPC to another member failed.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum RpcFailure {
    /// The request was never sent, because there is no connection.
    #[error("not sent: {0}")]
    NotSent(String),
    /// The receiver rejected the request as misaddressed or not allowed. It had no effect.
    #[error("refused: {0}")]
    Refused(String),
    /// The receiver could not decode or validate the request. It had no effect.
    #[error("not understood: {0}")]
    Invalid(String),
    /// The sender could not be authenticated as the member that it claims to be.
    #[error("not trusted: {0}")]
    Unauthenticated(String),
    /// No reply arrived in time. The request may have been processed.
    #[error("no answer: {0}")]
    TimedOut(String),
    /// Any other failure, such as a broken connection. The request may have been processed.
    #[error("broken: {0}")]
    Broken(String),
}

/// Sends requests to other members and returns their replies. A cancelled request may still be delivered.
pub trait Transport: Debug + Send + Sync + 'static {
    /// Sends one request for a Raft group, and returns the reply.
    fn call(
        &self,
        to: NodeId,
        class: TrafficClass,
        request: Request,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Reply, RpcFailure>>;

    /// Sends a snapshot in chunks. The first chunk carries the header.
    fn send_snapshot(
        &self,
        to: NodeId,
        chunks: BoxStream<'static, SnapshotChunk>,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Reply, RpcFailure>>;

    /// Sends a hello request, which returns the member's status.
    fn hello(
        &self,
        to: NodeId,
        request: HelloRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<HelloReply, RpcFailure>>;

    /// This transport's interface for pipelined replication, if it supports streams.
    fn as_streaming_transport(&self) -> Option<&dyn StreamingTransport> {
        None
    }
}

/// The replies to a stream of requests, in request order.
pub type ReplyStream = BoxStream<'static, Result<Reply, RpcFailure>>;

/// A transport that can send append requests without waiting for earlier replies.
pub trait StreamingTransport: Send + Sync {
    /// Opens a stream of append requests. Each request gets one reply.
    fn open_append_stream(
        &self,
        to: NodeId,
        class: TrafficClass,
        requests: BoxStream<'static, Request>,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<ReplyStream, RpcFailure>>;
}

pub(crate) type SharedTransport = Arc<dyn Transport>;
