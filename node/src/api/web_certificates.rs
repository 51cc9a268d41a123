//! Exchanges the generated HTTPS certificates with the peer, so that both nodes serve the same.

use std::time::Duration;

use context::inputs::WatchedInputs;
use context::peer::{Direction, Replicated};
use ops::web::{CertificateChannels, CertificateRecords};
use runtime::watch;

#[derive(Clone)]
pub(super) struct CertificateReplication {
    own_records: watch::Receiver<CertificateRecords>,
    peer_records: watch::Sender<CertificateRecords>,
}

impl CertificateReplication {
    pub(super) fn new(channels: &CertificateChannels) -> Self {
        Self {
            own_records: channels.own_records.subscribe(),
            peer_records: channels.peer_records.clone(),
        }
    }
}

impl Replicated for CertificateReplication {
    type State = CertificateRecords;

    const CALL_NUMBER: u8 = 19;
    const DIRECTION: Direction = Direction::Both;
    const ACTOR_NAME: &'static str = "certificate replication";
    const METRIC_LABEL: &'static str = "web-certificates";
    const REFRESH_INTERVAL: Duration = Duration::from_secs(30);

    fn changes(&self) -> WatchedInputs {
        WatchedInputs::default().with(self.own_records.clone())
    }

    fn is_in_use(&self) -> bool {
        !self.own_records.get().is_empty()
    }

    fn local_state(&self) -> Option<Self::State> {
        Some(self.own_records.cloned())
    }

    async fn merge(&self, records: Self::State) -> Option<()> {
        self.peer_records.send_if_changed(records);
        Some(())
    }
}
