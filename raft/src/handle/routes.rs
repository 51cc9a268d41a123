//! Replicates this node's routes to the state group while the node runs the routing protocols.

use std::sync::Arc;
use std::time::Duration;

use fib::Fib;
use raft_state::{CommittedRoutes, StateCommand};
use runtime::watch;

use super::StateGroupHandle;

/// The maximum number of routes in one log entry: a few hundred kilobytes, which delay session changes by two
/// milliseconds.
const MAX_ROUTES_PER_LOG_ENTRY: usize = 8_192;
/// How often an unchanged local route table is compared with the committed one, which a new state generation can reset.
const ROUTE_RECONCILE_INTERVAL: Duration = Duration::from_millis(200);
/// The interval of the polls that check whether a committed route change is applied locally.
const LOCAL_APPLY_POLL_INTERVAL: Duration = Duration::from_millis(2);
const MAX_POLLS_FOR_LOCAL_APPLY: usize = 100;

impl StateGroupHandle {
    /// A cheap copy-on-write clone of the committed routes on this member.
    pub fn routes(&self) -> CommittedRoutes {
        self.change_broadcaster
            .with_state(|state| state.routes().clone())
    }

    /// Subscribes to notifications that [`Self::routes`] may have changed.
    pub fn route_changes(&self) -> watch::Receiver<()> {
        self.change_broadcaster.route_changes.subscribe()
    }

    /// Keeps the committed routes equal to the latest table in `wanted`, while there is one. Returns when the sender is
    /// dropped, and is cancel safe. A change that is reverted between two log entries is never replicated.
    pub async fn replicate_routes(self, mut wanted: watch::Receiver<Option<Fib>>) {
        let mut rotation = 0_u8;
        loop {
            let table = Option::clone(&wanted.get_and_mark_seen());
            let Some(table) = table else {
                match wanted.changed().await {
                    Ok(()) => continue,
                    Err(_gone) => return,
                }
            };
            // 101 is coprime to 256, so every starting point is eventually used.
            rotation = rotation.wrapping_add(101);
            if self.try_commit_next_route_changes(table, rotation).await {
                continue;
            }
            // Cancel safe: both only wait.
            tokio::select! {
                changed = wanted.changed() => if changed.is_err() { return },
                () = self.local.idle_mode.sleep_between_polls(ROUTE_RECONCILE_INTERVAL) => {}
            }
        }
    }

    /// Proposes one log entry with route changes that bring the committed routes closer to `wanted`. Returns whether an
    /// entry was committed.
    async fn try_commit_next_route_changes(&self, wanted: Fib, rotation: u8) -> bool {
        let mark = |routes: &CommittedRoutes| (routes.fib.checksum(), routes.was_complete);
        // Drop both tables before proposing; otherwise a concurrent update would have to copy them.
        let (before, changes) = {
            let committed = self.routes();
            let changes =
                committed.next_changes_towards(&wanted, MAX_ROUTES_PER_LOG_ENTRY, rotation);
            (mark(&committed), changes)
        };
        drop(wanted);
        let Some(changes) = changes else {
            return false;
        };
        let command = StateCommand::Routes(Arc::new(changes));
        if let Err(error) = self.proposer.propose(&command).await {
            tracing::debug!(%error, "retrying route replication");
            tokio::time::sleep(ROUTE_RECONCILE_INTERVAL).await;
            return false;
        }
        // Wait for the local apply, or the same changes would be proposed again.
        for _ in 0..MAX_POLLS_FOR_LOCAL_APPLY {
            if self
                .change_broadcaster
                .with_state(|state| mark(state.routes()))
                != before
            {
                break;
            }
            tokio::time::sleep(LOCAL_APPLY_POLL_INTERVAL).await;
        }
        true
    }
}
