//! Sends the BFD sessions that are Up to the standby. Each message is complete, and replaces the previous one.

use std::time::Duration;

use ::bfd::NeighborCheckpoint;
use runtime::watch;

use crate::peer::replicator::{ExchangeOutcome, ReplicationStream};
use crate::peer::rpc::{PeerClient, Request};

const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const PEER_RPC_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct BfdReplication {
    /// The sessions for the peer; `None` on the standby, with `prefer both`, and without BFD.
    pub(super) sessions: watch::Receiver<Option<Vec<NeighborCheckpoint>>>,
    pub(super) peer: PeerClient,
}

impl ReplicationStream for BfdReplication {
    const ACTOR_NAME: &'static str = "bfd replication";
    const METRIC_LABEL: &'static str = "bfd";

    fn refresh_interval(&self) -> Option<Duration> {
        self.sessions.get().is_some().then_some(REFRESH_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.sessions.changed().await
    }

    async fn exchange(&mut self) -> ExchangeOutcome {
        let Some(sessions) = self.sessions.cloned() else {
            return ExchangeOutcome::Complete;
        };
        let request = Request::BfdSessions(sessions);
        let reply = self.peer.call(request, PEER_RPC_TIMEOUT).await;
        reply.map_or(ExchangeOutcome::Failed, |()| ExchangeOutcome::Complete)
    }
}
