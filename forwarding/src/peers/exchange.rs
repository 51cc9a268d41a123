//! The data that the first shard and the node's tasks pass to each other about paths.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::collections::BTreeSet;

use arc_swap::ArcSwap;
use runtime::watch;
use types::peering::PeerPathRecord;
use types::{Giid, Instant};

/// The inputs and outputs of path monitoring, other than packets and the configuration.
#[derive(Default)]
pub struct PathMonitorExchange {
    /// The interfaces whose paths are down because they have lost their carrier.
    pub interfaces_without_carrier: ArcSwap<BTreeSet<Giid>>,
    /// What this node knows about its paths while it is active, for the other node.
    pub own_records: watch::Sender<Vec<PeerPathRecord>>,
    /// What the last active node knew. This node starts from it when it takes over.
    pub inherited_records: ArcSwap<Vec<PeerPathRecord>>,
    /// See [`Self::last_overloaded_at`]; 0 for never.
    last_overloaded_at_ns: AtomicU64,
}

impl PathMonitorExchange {
    pub(crate) fn record_overload(&self, now: Instant) {
        self.last_overloaded_at_ns
            .fetch_max(now.as_nanos(), Ordering::Relaxed);
    }

    /// When any shard last dropped or delayed packets that may have included a hello.
    pub(crate) fn last_overloaded_at(&self) -> Option<Instant> {
        let at_ns = self.last_overloaded_at_ns.load(Ordering::Relaxed);
        (at_ns > 0).then(|| Instant::START + Duration::from_nanos(at_ns))
    }
}
