//! Sends the remembered networks of all tunnels to the peer, which merges them with its own.

use std::time::Duration;

use runtime::watch;

use super::LearnedTunnelNetworks;
use crate::peer::replicator::{ExchangeOutcome, ReplicationStream};
use crate::peer::rpc::{PeerClient, Request};

const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
const PEER_RPC_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct TunnelNetworkReplication {
    pub(crate) networks: watch::Receiver<LearnedTunnelNetworks>,
    pub(crate) peer: PeerClient,
}

impl ReplicationStream for TunnelNetworkReplication {
    const ACTOR_NAME: &'static str = "tunnel network replication";
    const METRIC_LABEL: &'static str = "tunnel-networks";
    const MIN_EXCHANGE_INTERVAL: Duration = Duration::from_millis(500);

    fn refresh_interval(&self) -> Option<Duration> {
        (!self.networks.get().tunnels.is_empty()).then_some(REFRESH_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.networks.changed().await
    }

    async fn exchange(&mut self) -> ExchangeOutcome {
        // Every member knows this request, because tunnels need the same cluster version.
        let Ok(encoded) = serde_json::to_vec(&*self.networks.get()) else {
            return ExchangeOutcome::Failed;
        };
        let request = Request::TunnelNetworks(encoded.into());
        let reply = self.peer.call(request, PEER_RPC_TIMEOUT).await;
        reply.map_or(ExchangeOutcome::Failed, |()| ExchangeOutcome::Complete)
    }
}
