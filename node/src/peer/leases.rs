//! Carries the changes of the DHCP lease table to the peer.

use std::time::Duration;

use runtime::watch;

use super::replicator::{Outcome, Stream};
use super::rpc::{PeerClient, Request};

/// How long an ACK waits for the peer's disk.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The peer retires expired bindings only when it receives an update, even an empty one.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct LeaseStream {
    leases: dhcp::Handle,
    is_enabled: watch::Receiver<bool>,
    peer: PeerClient,
}

impl LeaseStream {
    pub(crate) fn new(leases: dhcp::Handle, peer: PeerClient) -> Self {
        Self {
            is_enabled: leases.replication(),
            leases,
            peer,
        }
    }
}

impl Stream for LeaseStream {
    const ACTOR: &'static str = "lease replication";
    const LABEL: &'static str = "dhcp-leases";
    /// ACKs wait for the exchange.
    const PAUSE: Duration = Duration::ZERO;

    fn refresh_interval(&self) -> Option<Duration> {
        self.is_enabled.get().then_some(REFRESH_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.is_enabled.changed().await
    }

    async fn exchange(&mut self) -> Outcome {
        let Some(update) = self.leases.next_update().await else {
            return Outcome::Failed;
        };
        let reply = self.peer.call(Request::Leases(update), TIMEOUT).await;
        let answer: Option<dhcp::Acknowledgement> = reply.ok().flatten();
        match (answer.is_some(), self.leases.exchanged(answer).await) {
            (false, _) => Outcome::Failed,
            (true, false) => Outcome::Partial,
            (true, true) => Outcome::Complete,
        }
    }

    async fn peer_lost(&mut self) {
        self.leases.exchanged(None).await;
    }
}
