//! Reuses one stream for Raft heartbeats, because opening a stream costs more than a heartbeat.

use std::time::Duration;

use futures::{StreamExt, stream};
use proto::raft::{Reply, Request};
use tokio::sync::mpsc;

use super::client::Client;
use super::revocable::revocable_stream;
use crate::protocol::codec::broken_rpc_error;
use crate::protocol::transport::{ReplyStream, RpcFailure};

/// An open gRPC stream for Raft heartbeats, with no outstanding request.
pub(super) struct HeartbeatStream {
    requests: mpsc::Sender<Request>,
    replies: ReplyStream,
}

/// Opens a replication stream to the target of `client`. `requests` is dropped when the call fails or is cancelled, or
/// when the returned stream is dropped.
pub(super) async fn open_append_stream(
    client: &Client,
    requests: stream::BoxStream<'static, Request>,
    timeout: Duration,
) -> Result<ReplyStream, RpcFailure> {
    let no_streams = || RpcFailure::NotSent("this transport has no streams".to_owned());
    let streaming = client
        .transport
        .as_streaming_transport()
        .ok_or_else(no_streams)?;
    let (requests, guard) = revocable_stream(requests);
    let (to, class) = (client.target_node()?, client.traffic_class);
    let replies = streaming.open_append_stream(to, class, requests, timeout);
    let replies = replies.await?.map(move |reply| {
        let _held_by_the_replies = &guard;
        reply
    });
    Ok(replies.boxed())
}

impl HeartbeatStream {
    /// Sends `request` on the stream `existing`, or on a new one, and returns the stream with the reply. Cancelling
    /// drops the stream, so that a late reply cannot be mistaken for that of a later request.
    pub(super) async fn send(
        existing: Option<Self>,
        client: &Client,
        request: Request,
        timeout: Duration,
    ) -> Result<(Self, Reply), RpcFailure> {
        if let Some(mut existing) = existing
            && existing.requests.send(request.clone()).await.is_ok()
            && let Some(Ok(reply)) = existing.replies.next().await
        {
            return Ok((existing, reply));
        }
        // There was no stream, or it was broken.
        let (requests, outgoing) = mpsc::channel(1);
        let ended = |_| broken_rpc_error("the stream ended");
        requests.send(request).await.map_err(ended)?;
        let outgoing = stream::unfold(outgoing, |mut outgoing| async move {
            let request = outgoing.recv().await?;
            Some((request, outgoing))
        });
        let mut replies = open_append_stream(client, outgoing.boxed(), timeout).await?;
        let reply = replies.next().await;
        let reply = reply.ok_or_else(|| broken_rpc_error("no answer came"))??;
        Ok((Self { requests, replies }, reply))
    }
}
