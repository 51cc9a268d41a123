//! Decides when this node may update the replicated copy of its learnt routes, and detects when the copy
//! lags.

use std::collections::VecDeque;
use std::time::Duration;

use context::identity::is_voter;
use fib::Fib;
use raft::Health;
use types::Instant;

use super::RoutingContext;

/// The replicated routes count as lagging after matching no recent local version for this long.
const MAX_REPLICA_LAG: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct RouteReplica {
    /// Whether this node has loaded the replicated routes into its RIB. Publishing before that would withdraw routes
    /// from the peer.
    pub(super) has_loaded_replicated_routes: bool,
    /// Checksums of the recent local route tables, each with the last time it was current.
    recent_checksums: VecDeque<(u64, Instant)>,
    /// Since when the replicated routes have matched none of the recent local route tables.
    differs_since: Option<Instant>,
}

impl RouteReplica {
    /// Returns the committed routes once, as soon as this node is a voter in a state group with a leader.
    pub(super) fn load_replicated_routes_once(&mut self, ctx: &RoutingContext) -> Option<Fib> {
        if self.has_loaded_replicated_routes {
            return None;
        }
        let status = ctx.state_group.status();
        self.has_loaded_replicated_routes =
            status.health == Health::Ok && is_voter(&status, ctx.site.id);
        self.has_loaded_replicated_routes
            .then(|| ctx.state_group.routes().fib)
    }

    /// Records the checksum of the learned routes, and returns the routes to replicate; `None` until the committed
    /// routes have been loaded into the RIB.
    pub(super) fn routes_to_replicate(
        &mut self,
        learnt: &Fib,
        ctx: &RoutingContext,
    ) -> Option<Fib> {
        let now = ctx.clock.now();
        let ours = learnt.checksum();
        self.recent_checksums
            .retain(|(version, at)| *version != ours && now - *at < MAX_REPLICA_LAG);
        self.recent_checksums.push_back((ours, now));
        let committed = ctx.state_group.routes().fib.checksum();
        let differs = self.recent_checksums.iter().all(|it| it.0 != committed);
        self.differs_since = differs.then(|| self.differs_since.unwrap_or(now));
        self.has_loaded_replicated_routes.then(|| learnt.clone())
    }

    pub(super) fn is_replication_lagging(&self, now: Instant) -> bool {
        self.differs_since
            .is_some_and(|since| now - since > MAX_REPLICA_LAG)
    }
}
