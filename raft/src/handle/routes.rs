//! Replicates this node's routes to the state group while the node runs the routing protocols.

use std::sync::Arc;
use std::time::Duration;

use fib::Fib;
use raft_state::{AgreedRoutes, StateCommand};
use tokio::sync::watch;

use super::StateGroup;

/// Routes in one entry: some hundred kilobytes, and two milliseconds in which no session is applied.
const ROUTES_AN_ENTRY: usize = 8_192;
/// Between two comparisons while the table does not change: the agreed one may, as when a generation begins.
const COMPARE_INTERVAL: Duration = Duration::from_millis(200);
/// Between two looks at whether what was answered is applied here, and how many there are.
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(2);
const APPLY_POLLS: usize = 100;

impl StateGroup {
    /// What this member knows to be agreed on; a frozen clone, cheap.
    pub fn routes(&self) -> AgreedRoutes {
        self.hub.agreed().ask(|state| state.routes().clone())
    }

    /// Makes the agreed routes what is `wanted`, the newest only, whenever that is anything. Ends with its sender, and may be
    /// dropped at any time. What changes and changes back between two entries is never told.
    pub async fn share_routes(self, mut wanted: watch::Receiver<Option<Fib>>) {
        let mut turn = 0_u8;
        loop {
            let table = wanted.borrow_and_update().clone();
            let Some(table) = table else {
                match wanted.changed().await {
                    Ok(()) => continue,
                    Err(_gone) => return,
                }
            };
            // Prime to 256: every place comes first some time.
            turn = turn.wrapping_add(101);
            if !self.step_to(table, turn).await
                && let Ok(Err(_gone)) =
                    tokio::time::timeout(COMPARE_INTERVAL, wanted.changed()).await
            {
                return;
            }
        }
    }

    /// Whether the group has taken a step.
    async fn step_to(&self, wanted: Fib, turn: u8) -> bool {
        let mark = |routes: &AgreedRoutes| (routes.fib.checksum(), routes.was_whole);
        // Neither table is held while the group is asked: whoever changes it meanwhile would have to copy.
        let (before, changes) = {
            let agreed = self.routes();
            (
                mark(&agreed),
                agreed.step_to(&wanted, ROUTES_AN_ENTRY, turn),
            )
        };
        drop(wanted);
        let Some(changes) = changes else {
            return false;
        };
        let command = StateCommand::Routes(Arc::new(changes));
        if let Err(error) = self.proposer.propose(&command).await {
            tracing::debug!(%error, "retrying route replication");
            tokio::time::sleep(COMPARE_INTERVAL).await;
            return false;
        }
        // Or the same step would be taken again.
        for _ in 0..APPLY_POLLS {
            if self.hub.agreed().ask(|state| mark(state.routes())) != before {
                break;
            }
            tokio::time::sleep(APPLY_POLL_INTERVAL).await;
        }
        true
    }
}
