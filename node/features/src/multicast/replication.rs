//! Sends the multicast state to the peer. Each snapshot is complete, and replaces the previous one.

use std::time::Duration;

use context::inputs::WatchedInputs;
use context::peer::{Direction, Replicated};
use multicast::Snapshot;

use super::Multicast;

impl Replicated for Multicast {
    type State = Snapshot;

    const CALL_NUMBER: u8 = 8;
    const DIRECTION: Direction = Direction::ToPeer;
    const ACTOR_NAME: &'static str = "multicast replication";
    const METRIC_LABEL: &'static str = "multicast";
    /// Each snapshot also renews the standby's membership timers.
    const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

    fn changes(&self) -> WatchedInputs {
        WatchedInputs::default().with(self.table_changes.subscribe())
    }

    fn is_in_use(&self) -> bool {
        !self.router.get().plan().is_empty()
    }

    fn local_state(&self) -> Option<Snapshot> {
        Some(self.router.get().snapshot(self.node.clock.now()))
            .filter(|it| *it != Snapshot::default())
    }

    async fn merge(&self, snapshot: Snapshot) -> Option<()> {
        self.peer_snapshot.send(snapshot);
        Some(())
    }
}
