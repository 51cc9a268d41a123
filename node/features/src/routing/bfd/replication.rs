//! Sends the BFD sessions that are Up to the standby. Each message is complete, and replaces the previous one.

use std::time::Duration;

use ::bfd::NeighborCheckpoint;
use context::inputs::WatchedInputs;
use context::peer::{Direction, Replicated};

use super::BfdHandle;

impl Replicated for BfdHandle {
    type State = Vec<NeighborCheckpoint>;

    const CALL_NUMBER: u8 = 13;
    const DIRECTION: Direction = Direction::ToPeer;
    const ACTOR_NAME: &'static str = "bfd replication";
    const METRIC_LABEL: &'static str = "bfd";
    const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

    fn changes(&self) -> WatchedInputs {
        WatchedInputs::default().with(self.sessions_for_peer.subscribe())
    }

    fn is_in_use(&self) -> bool {
        self.sessions_for_peer.get().is_some()
    }

    fn local_state(&self) -> Option<Self::State> {
        self.sessions_for_peer.cloned()
    }

    async fn merge(&self, sessions: Self::State) -> Option<()> {
        self.sessions_to_resume.send(sessions);
        Some(())
    }
}
