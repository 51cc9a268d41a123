//! Exchanges the records of the uplinks with the peer. Request and reply each carry all of their sender's records.

use std::time::Duration;

use bytes::Bytes;
use runtime::watch;

use super::UplinksHandle;
use super::actor::Command;
use super::records::Records;
use crate::peer::replicator::{ExchangeOutcome, ReplicationStream};
use crate::peer::rpc::{PeerClient, Request};

const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

impl UplinksHandle {
    pub(crate) fn replication_stream(&self, peer: PeerClient) -> impl ReplicationStream + use<> {
        UplinkReplication {
            records: self.snapshots.records.subscribe(),
            uplinks: self.clone(),
            peer,
        }
    }

    /// Merges the records in the peer's request, and returns this node's.
    pub(crate) async fn answer_peer(&self, request: &[u8]) -> Option<Bytes> {
        self.merge_encoded_records(request).await?;
        self.encode_records()
    }

    fn encode_records(&self) -> Option<Bytes> {
        let (mut records, now) = (self.snapshots.records.cloned(), self.clock.now());
        for record in records.values_mut() {
            record.state = record.state_at(now);
        }
        postcard::to_vec(&records).ok().map(Bytes::from)
    }

    async fn merge_encoded_records(&self, bytes: &[u8]) -> Option<()> {
        let command = Command::MergePeerRecords(postcard::from_bytes(bytes).ok()?);
        self.commands.send(command).await.ok()
    }
}

struct UplinkReplication {
    uplinks: UplinksHandle,
    records: watch::Receiver<Records>,
    peer: PeerClient,
}

impl ReplicationStream for UplinkReplication {
    const ACTOR_NAME: &'static str = "uplink replication";
    const METRIC_LABEL: &'static str = "uplinks";

    fn refresh_interval(&self) -> Option<Duration> {
        (!self.records.get().is_empty()).then_some(REFRESH_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.records.changed().await
    }

    async fn exchange(&mut self) -> ExchangeOutcome {
        let exchanged = async {
            let request = Request::Uplinks(self.uplinks.encode_records()?);
            let reply: Bytes = self.peer.call(request, EXCHANGE_TIMEOUT).await.ok()?;
            self.uplinks.merge_encoded_records(&reply).await
        };
        exchanged
            .await
            .map_or(ExchangeOutcome::Failed, |()| ExchangeOutcome::Complete)
    }
}
