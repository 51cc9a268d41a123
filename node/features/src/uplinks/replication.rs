//! Exchanges the records of the uplinks with the peer. Request and reply each carry all of their sender's records.

use std::time::Duration;

use context::inputs::WatchedInputs;
use context::peer::{Direction, Nested, Replicated};

use super::Uplinks;
use super::actor::Command;
use super::records::Records;

impl Replicated for Uplinks {
    type State = Nested<Records>;

    const CALL_NUMBER: u8 = 14;
    const DIRECTION: Direction = Direction::Both;
    const ACTOR_NAME: &'static str = "uplink replication";
    const METRIC_LABEL: &'static str = "uplinks";
    const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

    fn changes(&self) -> WatchedInputs {
        WatchedInputs::default().with(self.snapshots.records.subscribe())
    }

    fn is_in_use(&self) -> bool {
        !self.snapshots.records.get().is_empty()
    }

    fn local_state(&self) -> Option<Self::State> {
        let (mut records, now) = (self.snapshots.records.cloned(), self.node.clock.now());
        for record in records.values_mut() {
            record.state = record.state_at(now);
        }
        Some(Nested(records))
    }

    async fn merge(&self, Nested(records): Self::State) -> Option<()> {
        self.commands
            .send(Command::MergePeerRecords(records))
            .await
            .ok()
    }
}
