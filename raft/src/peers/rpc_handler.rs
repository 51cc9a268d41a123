//! Passes incoming peer RPCs to the node. The sending side is `network::peer_rpc`.

use std::sync::OnceLock;

use bytes::Bytes;
use runtime::Outlet;
use runtime::trace::TraceContext;
use tokio::sync::oneshot;

use crate::protocol::transport::Failure;

/// What every version has said of a question that it has read and left.
const IGNORED: &str = "it gave no answer";

impl Failure {
    /// Whether the other node has got the question and says that it has no answer, as it does to one of a later version. Of what
    /// has failed on the way this is never so.
    pub fn is_ignored(&self) -> bool {
        matches!(self, Self::Broken(why) if why.ends_with(IGNORED))
    }
}

/// An RPC from the other node.
#[derive(Debug)]
pub struct PeerRequest {
    /// What it asks.
    pub question: Bytes,
    /// The caller's span.
    pub trace: TraceContext,
    /// Dropped, it tells the other node that there is no answer.
    pub answer: oneshot::Sender<Bytes>,
}

/// Forwards peer RPCs to the node once it listens.
#[derive(Debug, Default)]
pub(crate) struct RpcHandler(pub(crate) OnceLock<Outlet<PeerRequest>>);

impl RpcHandler {
    pub(crate) async fn answer(
        &self,
        question: Bytes,
        trace: TraceContext,
    ) -> Result<Bytes, Failure> {
        let refused = |why: &str| Failure::Refused(why.to_owned());
        let outlet = self
            .0
            .get()
            .ok_or_else(|| refused("it does not run a configuration yet"))?;
        let (answer, answered) = oneshot::channel();
        let offered = outlet.offer(PeerRequest {
            question,
            trace,
            answer,
        });
        offered.map_err(|_| refused("it has too many pending requests, or is stopping"))?;
        answered
            .await
            .map_err(|_| Failure::Broken(IGNORED.to_owned()))
    }
}
