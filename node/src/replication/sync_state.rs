//! Reports to the data plane whether its tables hold all of the cluster's sessions.

use std::time::Duration;

use ha::coverage::{Facts, Judge, Peer};
use raft::{Health, StateGroup};
use runtime::{Clock, Shutdown};
use types::{GroupId, PerGroup};

use crate::process::site::Site;
use crate::roles::Roles;

/// How often the facts are looked at; well below the time that a judgement takes.
const INTERVAL: Duration = Duration::from_millis(100);

/// Polls the state group's progress for the data plane.
pub(crate) struct SyncMonitor {
    pub(crate) site: Site,
    pub(crate) clock: Clock,
    pub(crate) state: StateGroup,
    pub(crate) roles: Roles,
    pub(crate) data_plane: forwarding::Handle,
}

impl SyncMonitor {
    /// Judges until the subsystem stops.
    pub(crate) async fn run(self, mut shutdown: Shutdown) {
        let mut judges = PerGroup::<Judge>::default();
        let mut told = PerGroup::default();
        let mut logged = u64::MAX;
        loop {
            let status = self.state.status();
            // Under steady load some entry is always pending, so only those of the previous poll must be applied.
            let due = std::mem::replace(&mut logged, status.last_log).min(status.last_log);
            let is_current = status.health == Health::Ok && status.applied >= due;
            for (group, gate) in self.roles.gates().iter() {
                let coverage = judges[group].judge(self.facts(group, is_current), self.clock.now());
                if told[group] != Some(coverage) {
                    if gate.role().is_some() {
                        tracing::info!(%coverage, ?group, "session sync state changed");
                    }
                    self.data_plane.replication().set_coverage(group, coverage);
                    told[group] = Some(coverage);
                }
            }
            // Cancel safe: both only wait.
            tokio::select! {
                () = self.clock.tick(INTERVAL) => {}
                () = shutdown.requested() => return,
            }
        }
    }

    fn facts(&self, group: GroupId, state_current: bool) -> Facts {
        Facts {
            peer: match self.site.peer() {
                None => Peer::None,
                Some(_) if self.roles.hears_peer() => Peer::Heard,
                Some(_) => Peer::Silent,
            },
            active: self.roles.gates().of(group).role().is_some(),
            state_current,
        }
    }
}
