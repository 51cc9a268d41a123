//! Exchanges the records of the tunnels with the other node. Request and reply each carry all of their sender's.

use std::time::Duration;

use context::inputs::WatchedInputs;
use context::peer::{Direction, Nested, Replicated};

use super::Tunnels;
use super::records::Records;

impl Replicated for Tunnels {
    type State = Nested<Records>;

    const CALL_NUMBER: u8 = 16;
    const DIRECTION: Direction = Direction::Both;
    const ACTOR_NAME: &'static str = "tunnel replication";
    const METRIC_LABEL: &'static str = "tunnels";
    const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

    fn changes(&self) -> WatchedInputs {
        WatchedInputs::default().with(self.urgent_changes.subscribe())
    }

    fn is_in_use(&self) -> bool {
        !self.records.get().is_empty()
    }

    fn local_state(&self) -> Option<Self::State> {
        Some(Nested(self.records.cloned()))
    }

    async fn merge(&self, Nested(records): Self::State) -> Option<()> {
        self.peer_records.send_if_changed(records);
        Some(())
    }

    fn peer_lost(&self) {
        self.peer_records.send_if_changed(Records::new());
    }
}
