//! Node-to-node RPCs outside Raft. They need no quorum and may go unanswered.
//!
//! The payload is opaque here. They use the member certificates and a separate connection, so they
//! never delay votes or entries.

use std::time::Duration;

use bytes::Bytes;
use runtime::Mailbox;
use runtime::mailbox::mailbox;
use types::NodeId;

use super::grpc::Grpc;
use crate::protocol::transport::Failure;

use crate::peers::rpc_handler::PeerRequest;

/// Questions that wait to be taken; one more is refused, and who asked hears so.
const BOUND: usize = 32;

/// Sends and receives node-to-node RPCs. Cheap to clone.
#[derive(Clone, Debug)]
pub struct PeerRpc(pub(crate) Grpc);

impl PeerRpc {
    /// Asks `node`. Cancelling leaves open whether it is heard.
    pub async fn ask(
        &self,
        node: NodeId,
        question: Bytes,
        patience: Duration,
    ) -> Result<Bytes, Failure> {
        Box::pin(self.0.consult(node, question, patience)).await
    }

    /// The other node's questions from now on, for the first who calls; until then they are refused.
    pub fn listen(&self) -> Mailbox<PeerRequest> {
        let (outlet, questions) = mailbox(BOUND);
        let _first = self.0.local().rpc_handler.0.set(outlet);
        questions
    }
}
