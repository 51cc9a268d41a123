//! x

use std::time::Duration;

use bytes::Bytes;
use runtime::Mailbox;
use runtime::mailbox::mailbox;
use types::NodeId;

use super::grpc::Grpc;
use crate::protocol::transport::Failure;

use crate::peers::rpc_handler::Consultation;

/// Questions that wait to be taken; one more is refused, and who asked hears so.
const BOUND: usize = 32;

/// The way to ask, and to be asked. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Counsel(pub(crate) Grpc);

impl Counsel {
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
    pub fn listen(&self) -> Mailbox<Consultation> {
        let (outlet, questions) = mailbox(BOUND);
        let _first = self.0.local().counsellor.0.set(outlet);
        questions
    }
}
