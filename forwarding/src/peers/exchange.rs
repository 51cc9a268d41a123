//! The data that the first shard and the node's tasks pass to each other about paths.

use std::collections::BTreeSet;

use arc_swap::ArcSwap;
use runtime::watch;
use types::Giid;
use types::peering::PeerPathRecord;

/// The inputs and outputs of path monitoring, other than packets and the configuration.
#[derive(Default)]
pub struct PathMonitorExchange {
    /// The interfaces whose paths are down because they have lost their carrier.
    pub interfaces_without_carrier: ArcSwap<BTreeSet<Giid>>,
    /// What this node knows about its paths while it is active, for the other node.
    pub own_records: watch::Sender<Vec<PeerPathRecord>>,
    /// What the last active node knew. This node starts from it when it takes over.
    pub inherited_records: ArcSwap<Vec<PeerPathRecord>>,
}
