//! Passes incoming peer RPCs to the node. The sending side is `network::peer_rpc`.

use std::sync::OnceLock;

use bytes::Bytes;
use runtime::MailboxSender;
use runtime::trace::TraceContext;
use tokio::sync::oneshot;

use crate::protocol::codec::{broken_rpc_error, refused_request_error};
use crate::protocol::transport::RpcFailure;

/// The error text for a peer RPC that was received but not handled. Every released version sends this exact text.
const UNHANDLED_RPC_MESSAGE: &str = "it gave no answer";

impl RpcFailure {
    /// Whether the other node received the request and dropped it, as it does with a request from a later version.
    /// Never `true` for a transport failure.
    pub fn was_ignored_by_peer(&self) -> bool {
        matches!(self, Self::Broken(why) if why.ends_with(UNHANDLED_RPC_MESSAGE))
    }
}

/// An RPC from the other node.
#[derive(Debug)]
pub struct PeerRequest {
    /// The opaque request payload.
    pub payload: Bytes,
    /// The trace context of the caller's span.
    pub trace: TraceContext,
    /// The channel for the reply. Dropping it reports to the other node that the request was ignored.
    pub reply: oneshot::Sender<Bytes>,
}

/// Forwards incoming peer RPCs to the mailbox that `PeerRpc::listen` registers; rejects them until then.
#[derive(Debug, Default)]
pub(crate) struct RpcHandler(pub(crate) OnceLock<MailboxSender<PeerRequest>>);

impl RpcHandler {
    pub(crate) async fn respond(
        &self,
        payload: Bytes,
        trace: TraceContext,
    ) -> Result<Bytes, RpcFailure> {
        let handler = self.0.get();
        let handler =
            handler.ok_or_else(|| refused_request_error("it does not run a configuration yet"))?;
        let (reply, answered) = oneshot::channel();
        let offered = handler.try_send(PeerRequest {
            payload,
            trace,
            reply,
        });
        offered.map_err(|_| {
            refused_request_error("it has too many pending requests, or is stopping")
        })?;
        let answer = answered.await;
        answer.map_err(|_| broken_rpc_error(UNHANDLED_RPC_MESSAGE))
    }
}
