//! Exchanges the records of the tunnels with the other node. Request and reply each carry all of their sender's.

use std::time::Duration;

use bytes::Bytes;
use runtime::watch;

use super::TunnelsHandle;
use super::records::Records;
use crate::peer::replicator::{ExchangeOutcome, ReplicationStream};
use crate::peer::rpc::{PeerClient, Request};

const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

impl TunnelsHandle {
    pub(crate) fn replication_stream(&self, peer: PeerClient) -> impl ReplicationStream + use<> {
        TunnelReplication {
            changes: self.urgent_changes.subscribe(),
            tunnels: self.clone(),
            peer,
        }
    }

    /// Stores the records in the other node's request, and returns this node's.
    pub(crate) fn answer_peer(&self, request: &[u8]) -> Option<Bytes> {
        self.store_peer_records(request)?;
        self.encode_records()
    }

    fn encode_records(&self) -> Option<Bytes> {
        postcard::to_vec(&*self.records.get()).ok().map(Bytes::from)
    }

    fn store_peer_records(&self, bytes: &[u8]) -> Option<()> {
        self.peer_records
            .send_if_changed(postcard::from_bytes(bytes).ok()?);
        Some(())
    }
}

struct TunnelReplication {
    tunnels: TunnelsHandle,
    changes: watch::Receiver<()>,
    peer: PeerClient,
}

impl ReplicationStream for TunnelReplication {
    const ACTOR_NAME: &'static str = "tunnel replication";
    const METRIC_LABEL: &'static str = "tunnels";

    fn refresh_interval(&self) -> Option<Duration> {
        (!self.tunnels.records().is_empty()).then_some(REFRESH_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.changes.changed().await
    }

    async fn exchange(&mut self) -> ExchangeOutcome {
        let exchanged = async {
            let request = Request::Tunnels(self.tunnels.encode_records()?);
            let reply: Bytes = self.peer.call(request, EXCHANGE_TIMEOUT).await.ok()?;
            self.tunnels.store_peer_records(&reply)
        };
        exchanged
            .await
            .map_or(ExchangeOutcome::Failed, |()| ExchangeOutcome::Complete)
    }

    async fn peer_lost(&mut self) {
        self.tunnels.peer_records.send_if_changed(Records::new());
    }
}
