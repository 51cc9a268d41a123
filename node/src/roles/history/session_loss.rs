//! Counts the sessions that arriving packets show to be missing after a takeover, and adds the count to the
//! failover record in the control group.

use std::time::Duration;

use forwarding::Counts;
use raft::Cluster;
use raft_state::{ControlCommand, FailoverImpact, LostSessions};
use runtime::Clock;
use tokio::sync::watch;
use types::{Epoch, Instant};

use crate::roles::switchover::Role;

/// A connection that had something to say has tried five times by then, and sessions that were on their way have come.
pub(crate) const WATCHED: Duration = Duration::from_secs(10);
/// Between two attempts to have it agreed on.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Between two readings of the counters on standby.
const READ: Duration = Duration::from_secs(1);
/// Takeovers that wait for that, at most: the oldest is given up.
const WAITING: usize = 32;

/// Measures session loss after each takeover of one group.
pub(crate) struct LossMonitor {
    pub(crate) group: Role,
    pub(crate) clock: Clock,
    pub(crate) cluster: Cluster,
    pub(crate) data_plane: forwarding::Handle,
    /// The epoch under which this node has the role.
    pub(crate) role: watch::Receiver<Option<Epoch>>,
}

/// A loss measurement in progress.
struct Measurement {
    epoch: Epoch,
    clock_ahead_us: Option<i64>,
    counts: Counts,
    until: Instant,
}

impl LossMonitor {
    /// Until the role is told no more.
    pub(crate) async fn run(mut self) {
        let mut begun: Option<Measurement> = None;
        let mut untold = Vec::new();
        // Packets pass before this task hears of the role, so what they count is measured from a reading before that.
        let mut on_standby = Some(Counts::default());
        loop {
            let counts = self.data_plane.status().counts();
            if !self.group.is_ours() {
                on_standby = Some(counts);
            }
            let pause = if untold.is_empty() {
                READ
            } else {
                RETRY_INTERVAL
            };
            let due = begun.as_ref().map(|begun| begun.until);
            let due = due.or(Some(self.clock.now() + pause));
            // Cancel safe: both only wait.
            let has_moved = tokio::select! {
                changed = self.role.changed() => match changed {
                    Ok(()) => true,
                    Err(_) => return,
                },
                () = self.clock.wait_until(due) => false,
            };
            untold.extend(begun.take().map(|begun| self.end(&begun)));
            untold.drain(..untold.len().saturating_sub(WAITING));
            if has_moved {
                let epoch = *self.role.borrow_and_update();
                begun = epoch.map(|epoch| self.begin(epoch, on_standby.take()));
            }
            // A proposal may take long, and what begins meanwhile would be watched late.
            if !has_moved || begun.is_none() {
                self.tell(&mut untold).await;
            }
        }
    }

    /// `before` is missing where only the epoch is new.
    fn begin(&self, epoch: Epoch, before: Option<Counts>) -> Measurement {
        Measurement {
            epoch,
            clock_ahead_us: self.group.redundancy.status().clock_ahead_us(),
            counts: before.unwrap_or_else(|| self.data_plane.status().counts()),
            until: self.clock.now() + WATCHED,
        }
    }

    fn end(&self, begun: &Measurement) -> FailoverImpact {
        let (before, now) = (&begun.counts, self.data_plane.status().counts());
        let lacking = self
            .cluster
            .state
            .total()
            .sessions
            .saturating_sub(now.sessions);
        FailoverImpact {
            group: self.group.name.clone(),
            epoch: begun.epoch,
            clock_ahead_us: begun.clock_ahead_us,
            lost: LostSessions {
                not_replicated: now.orphans.saturating_sub(before.orphans),
                no_room: lacking.min(now.unheld),
                port_collision: now.collisions.saturating_sub(before.collisions),
            },
        }
    }

    /// As far as there is a quorum.
    async fn tell(&self, untold: &mut Vec<FailoverImpact>) {
        while let Some(first) = untold.first() {
            let command = ControlCommand::RecordAftermath(first.clone());
            if let Err(error) = self.cluster.control.propose(command).await {
                return tracing::debug!(%error, "cannot record the failover loss; retrying");
            }
            untold.remove(0);
        }
    }
}
