//! Reports to the data plane whether its tables hold all of the cluster's sessions.

use std::time::Duration;

use ha::sync_state::{PeerReachability, SyncFacts, SyncStateTracker};
use raft::{Health, StateGroup};
use runtime::{Clock, Shutdown};
use types::{GroupId, PerGroup};

use crate::process::site::NodeIdentity;
use crate::roles::Roles;

/// How often the sync state is evaluated; well below the time that a state change needs to be confirmed.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Polls the state group's progress for the data plane.
pub(crate) struct SyncMonitor {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) state: StateGroup,
    pub(crate) roles: Roles,
    pub(crate) data_plane: forwarding::Handle,
}

impl SyncMonitor {
    /// Updates the data plane's sync state until the subsystem stops.
    pub(crate) async fn run(self, mut shutdown: Shutdown) {
        let mut judges = PerGroup::<SyncStateTracker>::default();
        let mut reported = PerGroup::default();
        let mut logged = u64::MAX;
        loop {
            let status = self.state.status();
            // Under steady load some entry is always pending, so only those of the previous poll must be applied.
            let due = std::mem::replace(&mut logged, status.last_log).min(status.last_log);
            let is_current = status.health == Health::Ok && status.applied >= due;
            for (group, gate) in self.roles.gates().iter() {
                let sync_state =
                    judges[group].update(self.facts(group, is_current), self.clock.now());
                if reported[group] != Some(sync_state) {
                    if gate.role().is_some() {
                        tracing::info!(%sync_state, ?group, "session sync state changed");
                    }
                    self.data_plane
                        .replication()
                        .set_sync_state(group, sync_state);
                    reported[group] = Some(sync_state);
                }
            }
            // Cancel safe: both branches only wait.
            tokio::select! {
                () = self.clock.tick(POLL_INTERVAL) => {}
                () = shutdown.requested() => return,
            }
        }
    }

    fn facts(&self, group: GroupId, state_current: bool) -> SyncFacts {
        SyncFacts {
            peer: match self.site.peer() {
                None => PeerReachability::None,
                Some(_) if self.roles.is_peer_reachable() => PeerReachability::Reachable,
                Some(_) => PeerReachability::Unreachable,
            },
            active: self.roles.gates().of(group).role().is_some(),
            state_current,
        }
    }
}
