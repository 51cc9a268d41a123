//! Counts the sessions that arriving packets show to be missing after a takeover, and adds the count to the
//! failover record in the control group.

use std::time::Duration;

use forwarding::DataPlaneCounters;
use raft::Cluster;
use raft_state::{ControlCommand, FailoverImpact, LostSessions};
use runtime::{Clock, watch};
use types::{Epoch, Instant};

use crate::roles::switchover::Role;

/// How long session loss is measured after a takeover. By then a TCP sender has tried five times, and sessions in
/// flight have been replicated.
pub(crate) const MEASUREMENT_PERIOD: Duration = Duration::from_secs(10);
/// Delay between attempts to commit a measurement.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// How often the counters are read on standby, as the baseline for the next takeover.
const BASELINE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of measurements that wait to be committed. Beyond it, the oldest is dropped.
const MAX_UNRECORDED: usize = 32;

/// Measures session loss after each takeover of one group.
pub(crate) struct LossMonitor {
    pub(crate) group: Role,
    pub(crate) clock: Clock,
    pub(crate) cluster: Cluster,
    pub(crate) data_plane: forwarding::Handle,
    /// The epoch in which this node is active; `None` on standby.
    pub(crate) role: watch::Receiver<Option<Epoch>>,
}

/// A loss measurement in progress.
struct Measurement {
    epoch: Epoch,
    clock_ahead_us: Option<i64>,
    counts: DataPlaneCounters,
    until: Instant,
}

impl LossMonitor {
    /// Runs until the sender of the active epoch is dropped.
    pub(crate) async fn run(mut self) {
        let mut measurement: Option<Measurement> = None;
        let mut unrecorded = Vec::new();
        // Packets are forwarded before this task learns of the takeover, so the baseline is read while still on
        // standby.
        let mut on_standby = Some(DataPlaneCounters::default());
        loop {
            let counts = self.data_plane.status().counts();
            if !self.group.is_active() {
                on_standby = Some(counts);
            }
            let pause = if unrecorded.is_empty() {
                BASELINE_INTERVAL
            } else {
                RETRY_INTERVAL
            };
            let due = measurement.as_ref().map(|measurement| measurement.until);
            let due = due.or(Some(self.clock.now() + pause));
            // Cancel safe: both branches only wait.
            let has_moved = tokio::select! {
                changed = self.role.changed() => match changed {
                    Ok(()) => true,
                    Err(_) => return,
                },
                () = self.clock.wait_until(due) => false,
            };
            unrecorded.extend(
                measurement
                    .take()
                    .map(|measurement| self.finish_measurement(&measurement)),
            );
            unrecorded.drain(..unrecorded.len().saturating_sub(MAX_UNRECORDED));
            if has_moved {
                let epoch = *self.role.get_and_update();
                measurement = epoch.map(|epoch| self.start_measurement(epoch, on_standby.take()));
            }
            // Do not propose at the start of a measurement: a slow proposal would delay it.
            if !has_moved || measurement.is_none() {
                self.record_pending(&mut unrecorded).await;
            }
        }
    }

    /// Starts a measurement from the baseline `before`, which is `None` if this node was already active and only the
    /// epoch changed.
    fn start_measurement(&self, epoch: Epoch, before: Option<DataPlaneCounters>) -> Measurement {
        Measurement {
            epoch,
            clock_ahead_us: self.group.redundancy.status().clock_ahead_us(),
            counts: before.unwrap_or_else(|| self.data_plane.status().counts()),
            until: self.clock.now() + MEASUREMENT_PERIOD,
        }
    }

    fn finish_measurement(&self, measurement: &Measurement) -> FailoverImpact {
        let (before, now) = (&measurement.counts, self.data_plane.status().counts());
        let lacking = self
            .cluster
            .state
            .total_digest()
            .sessions
            .saturating_sub(now.sessions);
        FailoverImpact {
            group: self.group.name.clone(),
            epoch: measurement.epoch,
            clock_ahead_us: measurement.clock_ahead_us,
            lost: LostSessions {
                not_replicated: now.orphans.saturating_sub(before.orphans),
                table_full: lacking.min(now.install_failures),
                port_collision: now.nat_collisions.saturating_sub(before.nat_collisions),
            },
        }
    }

    /// Commits the pending measurements in order, and stops at the first failure.
    async fn record_pending(&self, unrecorded: &mut Vec<FailoverImpact>) {
        while let Some(first) = unrecorded.first() {
            let command = ControlCommand::RecordFailoverImpact(first.clone());
            if let Err(error) = self.cluster.control.propose(command).await {
                return tracing::debug!(%error, "cannot record the failover loss; retrying");
            }
            unrecorded.remove(0);
        }
    }
}
