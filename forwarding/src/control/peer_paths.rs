//! Passes link states and replicated records to the monitoring of SVR paths.

use std::collections::BTreeSet;
use std::sync::Arc;

use runtime::watch;
use types::Giid;
use types::peering::PeerPathRecord;

use crate::control::context::DataPlaneContext;

/// Reports lost carriers to the SVR paths, and replicates what is known about the paths.
#[derive(Clone, Copy)]
pub struct PeerPathsHandle<'a>(pub(super) &'a DataPlaneContext);

impl PeerPathsHandle<'_> {
    /// The interfaces that have an adjacency in the running plan.
    pub fn interfaces_with_adjacencies(self) -> BTreeSet<Giid> {
        let live = self.0.running_plan.load();
        let adjacencies = live.topology.plan.svr_peers.paths.iter();
        adjacencies.map(|it| it.interface).collect()
    }

    /// Takes the paths of `interfaces` down at once, and lets those of all others come up again.
    pub fn set_interfaces_without_carrier(self, interfaces: BTreeSet<Giid>) {
        let current = &self.0.shared.svr_path_exchange.interfaces_without_carrier;
        if **current.load() != interfaces {
            current.store(Arc::new(interfaces));
            self.0.wake_workers();
        }
    }

    /// Returns a receiver of what this node knows about its paths. The list is empty on standby.
    pub fn watch_own_records(self) -> watch::Receiver<Vec<PeerPathRecord>> {
        self.0.shared.svr_path_exchange.own_records.subscribe()
    }

    /// Stores what the active node knows about the paths, for a takeover.
    pub fn install_replicated_records(self, records: Vec<PeerPathRecord>) {
        let current = &self.0.shared.svr_path_exchange.inherited_records;
        if **current.load() != records {
            current.store(Arc::new(records));
            self.0.wake_workers();
        }
    }
}
