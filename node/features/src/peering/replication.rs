//! Carries what the active node knows about its paths to peer routers to the standby. Each list replaces the previous one.

use std::time::Duration;

use context::inputs::WatchedInputs;
use context::peer::{Direction, Replicated};
use types::peering::PeerPathRecord;

use super::Peering;

impl Replicated for Peering {
    type State = Vec<PeerPathRecord>;

    const CALL_NUMBER: u8 = 12;
    const DIRECTION: Direction = Direction::ToPeer;
    const ACTOR_NAME: &'static str = "peer path replication";
    const METRIC_LABEL: &'static str = "peer-paths";
    const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

    fn changes(&self) -> WatchedInputs {
        WatchedInputs::default().with(self.node.data_plane.peer_paths().watch_own_records())
    }

    fn is_in_use(&self) -> bool {
        !self
            .node
            .data_plane
            .status()
            .svr_peers()
            .plan
            .paths
            .is_empty()
    }

    fn local_state(&self) -> Option<Self::State> {
        let data_plane = &self.node.data_plane;
        data_plane.status().svr_peers().node_active_since?;
        Some(data_plane.peer_paths().watch_own_records().cloned())
    }

    async fn merge(&self, records: Self::State) -> Option<()> {
        self.node
            .data_plane
            .peer_paths()
            .install_replicated_records(records);
        Some(())
    }
}
