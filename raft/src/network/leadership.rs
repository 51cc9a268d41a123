//! Signals to a replication stream that its leader no longer needs it.
//!
//! openraft reads a closed stream to its end. A follower with a full disk never replies, and an entry may be withheld
//! from the witness indefinitely, so that task would keep the log and the store alive.

use std::sync::Arc;

use openraft::ServerState;
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use tokio::sync::SetOnce;

use crate::group::{Group, TypeConfig};
use crate::store::RaftHandle;

type Metrics<G> = WatchReceiverOf<TypeConfig<G>, RaftServerMetrics<TypeConfig<G>>>;

/// Watches a Raft instance's role and membership, to end its replication streams when it stops leading.
#[derive(Clone, Default)]
pub(crate) struct LeadershipWatcher<G: Group>(Arc<SetOnce<Metrics<G>>>);

impl<G: Group> LeadershipWatcher<G> {
    /// Starts to observe `raft`, which is created after its network.
    pub(crate) fn observe(&self, raft: &RaftHandle<G>) {
        let _once = self.0.set(raft.server_metrics());
    }

    /// Completes when the instance stops, ends its term as leader or removes the member `target`.
    pub(super) async fn wait_until_not_leader_of(self, target: u64) {
        let mut metrics = self.0.wait().await.clone();
        // A stream can start before the metrics show its term and target.
        let mut seen = None;
        loop {
            let leads = {
                let now = metrics.borrow_watched();
                let has_target = now.membership_config.get_node(&target).is_some();
                (now.state == ServerState::Leader && has_target).then_some(now.vote)
            };
            seen = seen.or(leads);
            if leads != seen || metrics.changed().await.is_err() {
                return;
            }
        }
    }
}
