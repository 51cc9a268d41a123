//! Node-to-node RPCs outside Raft. They need no quorum and may go unanswered.
//!
//! The payload is opaque here. They use the member certificates and a separate connection, so they
//! never delay votes or entries.

use std::time::Duration;

use bytes::Bytes;
use runtime::Mailbox;
use runtime::mailbox::mailbox;
use types::NodeId;

use super::grpc::GrpcTransport;
use crate::protocol::transport::RpcFailure;

use crate::peers::rpc_handler::PeerRequest;

/// The maximum number of incoming peer RPCs that wait for the handler. Further ones are rejected with an error.
const MAX_QUEUED_REQUESTS: usize = 32;

/// Sends and receives node-to-node RPCs. Cheap to clone.
#[derive(Clone, Debug)]
pub struct PeerRpc(pub(crate) GrpcTransport);

impl PeerRpc {
    /// Sends `request` to `node` and returns its reply. A cancelled request may still be delivered.
    pub async fn call(
        &self,
        node: NodeId,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, RpcFailure> {
        Box::pin(self.0.call_peer(node, request, timeout)).await
    }

    /// Returns the mailbox of incoming peer RPCs. Only the first caller receives them; until then they are rejected.
    pub fn listen(&self) -> Mailbox<PeerRequest> {
        let (outlet, requests) = mailbox(MAX_QUEUED_REQUESTS);
        let _first = self.0.local().rpc_handler.0.set(outlet);
        requests
    }
}
