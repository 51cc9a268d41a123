//! Carries what the active node knows about its paths to peer routers to the standby.

use std::time::Duration;

use runtime::watch;
use types::peering::PeerPathRecord;

use super::replicator::{ExchangeOutcome, ReplicationStream};
use super::rpc::{PeerClient, Request};

const UPDATE_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval between updates without changes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// Sends the records of all paths to the other node. Each list is complete, and replaces the previous one.
pub(crate) struct PeerPathReplication {
    data_plane: forwarding::Handle,
    records: watch::Receiver<Vec<PeerPathRecord>>,
    other_node: PeerClient,
}

impl PeerPathReplication {
    pub(crate) fn new(data_plane: forwarding::Handle, other_node: PeerClient) -> Self {
        Self {
            records: data_plane.peer_paths().watch_own_records(),
            data_plane,
            other_node,
        }
    }
}

impl ReplicationStream for PeerPathReplication {
    const ACTOR_NAME: &'static str = "peer path replication";
    const METRIC_LABEL: &'static str = "peer-paths";

    fn refresh_interval(&self) -> Option<Duration> {
        let peers = self.data_plane.status().svr_peers();
        (!peers.plan.paths.is_empty()).then_some(REFRESH_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.records.changed().await
    }

    async fn exchange(&mut self) -> ExchangeOutcome {
        let records = self.records.cloned();
        let is_active = self
            .data_plane
            .status()
            .svr_peers()
            .node_active_since
            .is_some();
        if !is_active {
            return ExchangeOutcome::Complete;
        }
        let reply = self
            .other_node
            .call(Request::PeerPaths(records), UPDATE_TIMEOUT)
            .await;
        reply.map_or(ExchangeOutcome::Failed, |()| ExchangeOutcome::Complete)
    }
}
