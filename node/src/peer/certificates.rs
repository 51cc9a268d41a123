//! Exchanges the generated HTTPS certificates with the peer, so that both nodes serve the same.

use std::time::Duration;

use ops::web::{CertificateChannels, CertificateRecords};
use runtime::watch;

use super::replicator::{ExchangeOutcome, ReplicationStream};
use super::rpc::{PeerClient, Request};

const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval between exchanges without changes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) struct CertificateReplication {
    own_records: watch::Receiver<CertificateRecords>,
    peer_records: watch::Sender<CertificateRecords>,
    peer: PeerClient,
}

impl CertificateReplication {
    pub(crate) fn new(channels: &CertificateChannels, peer: PeerClient) -> Self {
        Self {
            own_records: channels.own_records.subscribe(),
            peer_records: channels.peer_records.clone(),
            peer,
        }
    }
}

impl ReplicationStream for CertificateReplication {
    const ACTOR_NAME: &'static str = "certificate replication";
    const METRIC_LABEL: &'static str = "web-certificates";

    fn refresh_interval(&self) -> Option<Duration> {
        (!self.own_records.get().is_empty()).then_some(REFRESH_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.own_records.changed().await
    }

    async fn exchange(&mut self) -> ExchangeOutcome {
        let request = Request::WebCertificates(self.own_records.cloned());
        let Ok(records) = self.peer.call(request, EXCHANGE_TIMEOUT).await else {
            return ExchangeOutcome::Failed;
        };
        self.peer_records.send_if_changed(records);
        ExchangeOutcome::Complete
    }
}
