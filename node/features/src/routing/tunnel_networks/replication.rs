//! Sends the remembered networks of all tunnels to the peer, which merges them with its own.

use std::time::Duration;

use bytes::Bytes;
use context::inputs::WatchedInputs;
use context::peer::{Direction, Replicated};

use crate::routing::Routing;

#[derive(Clone)]
pub(crate) struct TunnelNetworkReplication(pub Routing);

impl Replicated for TunnelNetworkReplication {
    /// The JSON of the state file.
    type State = Bytes;

    const CALL_NUMBER: u8 = 18;
    const DIRECTION: Direction = Direction::ToPeer;
    const ACTOR_NAME: &'static str = "tunnel network replication";
    const METRIC_LABEL: &'static str = "tunnel-networks";
    const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
    const MIN_EXCHANGE_INTERVAL: Duration = Duration::from_millis(500);

    fn changes(&self) -> WatchedInputs {
        WatchedInputs::default().with(self.0.tunnel_networks.subscribe())
    }

    fn is_in_use(&self) -> bool {
        !self.0.tunnel_networks.get().tunnels.is_empty()
    }

    fn local_state(&self) -> Option<Bytes> {
        serde_json::to_vec(&*self.0.tunnel_networks.get())
            .ok()
            .map(Bytes::from)
    }

    async fn merge(&self, json: Bytes) -> Option<()> {
        let (theirs, routing) = (serde_json::from_slice(&json).ok()?, self.0.get());
        self.0
            .tunnel_networks
            .send_if_modified(|it| it.merge(&theirs, &routing.intent.tunnel_names));
        Some(())
    }
}
