//! Counts the sessions that arriving packets show to be missing after a takeover, and adds the count to the
//! failover record in the control group.

use std::time::Duration;

use context::inputs::{InputChanged, WatchedInputs};
use context::peer::clock_offset::peer_clock_ahead_us;
use context::roles::switchover::GroupRole;
use forwarding::DataPlaneCounters;
use raft::Cluster;
use raft_state::{ControlCommand, FailoverImpact, LostSessions};
use runtime::actor::Event;
use runtime::{Actor, Clock, watch};
use types::{Epoch, Instant};

/// How long session loss is measured after a takeover. By then a TCP sender has tried five times, and sessions in
/// flight have been replicated.
pub(crate) const LOSS_WINDOW_AFTER_TAKEOVER: Duration = Duration::from_secs(10);
const RECORD_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which a standby reads the data plane's counters, as the baseline for measuring loss at the next
/// takeover.
const STANDBY_COUNTER_READ_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of session loss measurements that wait to be committed. Beyond it, the oldest is dropped.
const MAX_PENDING_MEASUREMENTS: usize = 32;

pub(crate) struct SessionLossMonitor {
    pub(crate) group: GroupRole,
    pub(crate) clock: Clock,
    pub(crate) cluster: Cluster,
    pub(crate) data_plane: forwarding::Handle,
    /// The epoch in which this node is active; `None` on standby.
    pub(crate) active_epoch: watch::Receiver<Option<Epoch>>,
    /// Signals only changes of the active epoch, so that each wake-up ends the current measurement.
    pub(crate) inputs: WatchedInputs,
    pub(crate) state: SessionLossMonitorState,
}

#[derive(Default)]
pub(crate) struct SessionLossMonitorState {
    /// The data plane's counters as last read on standby. They are read in advance, because forwarding starts before
    /// this actor is notified of a takeover.
    baseline: Option<DataPlaneCounters>,
    measurement: Option<LossMeasurement>,
    pending_records: Vec<FailoverImpact>,
}

struct LossMeasurement {
    epoch: Epoch,
    clock_ahead_us: Option<i64>,
    start_counters: DataPlaneCounters,
    until: Instant,
}

impl Actor for SessionLossMonitor {
    type Message = InputChanged;

    async fn receive(&mut self) -> Option<InputChanged> {
        Some(self.inputs.changed().await)
    }

    fn deadline(&self) -> Option<Instant> {
        if let Some(measurement) = &self.state.measurement {
            Some(measurement.until)
        } else if self.state.pending_records.is_empty() {
            let is_standby = self.active_epoch.get().is_none();
            is_standby.then(|| self.clock.next_tick(STANDBY_COUNTER_READ_INTERVAL))
        } else {
            Some(self.clock.now() + RECORD_RETRY_INTERVAL)
        }
    }

    async fn handle(&mut self, event: Event<InputChanged>, _: Instant) {
        if let Some(measurement) = self.state.measurement.take() {
            let impact = self.finish_measurement(&measurement);
            if self.state.pending_records.len() == MAX_PENDING_MEASUREMENTS {
                self.state.pending_records.remove(0);
            }
            self.state.pending_records.push(impact);
        }
        if event == Event::Started {
            self.state.baseline = Some(DataPlaneCounters::default());
        } else if let (Event::Message(_), Some(epoch)) = (event, *self.active_epoch.get()) {
            let baseline = self.state.baseline.take();
            self.state.measurement = Some(self.start_measurement(epoch, baseline));
            // A slow proposal would delay the end of the measurement.
            return;
        }
        self.commit_pending_measurements().await;
        let counts = self.data_plane.status().counters();
        if !self.group.is_active() {
            self.state.baseline = Some(counts);
        }
    }
}

impl SessionLossMonitor {
    /// Starts measuring session loss from the counters `before`, which are `None` if this node was already active and
    /// only the epoch changed.
    fn start_measurement(
        &self,
        epoch: Epoch,
        before: Option<DataPlaneCounters>,
    ) -> LossMeasurement {
        LossMeasurement {
            epoch,
            clock_ahead_us: peer_clock_ahead_us(
                &self.group.vrrp_handle.status(),
                &self.cluster.state,
                self.clock,
            ),
            start_counters: before.unwrap_or_else(|| self.data_plane.status().counters()),
            until: self.clock.now() + LOSS_WINDOW_AFTER_TAKEOVER,
        }
    }

    fn finish_measurement(&self, measurement: &LossMeasurement) -> FailoverImpact {
        let before = &measurement.start_counters;
        let now = self.data_plane.status().counters();
        let committed = self.cluster.state.committed_sessions_digest().sessions;
        let lacking = committed.saturating_sub(now.sessions);
        FailoverImpact {
            group: self.group.name.clone(),
            epoch: measurement.epoch,
            clock_ahead_us: measurement.clock_ahead_us,
            lost_sessions: LostSessions {
                not_replicated: now
                    .mid_flow_tcp_without_session
                    .saturating_sub(before.mid_flow_tcp_without_session),
                table_full: lacking.min(now.replicated_sessions_refused),
                port_collision: now
                    .nat_port_collisions
                    .saturating_sub(before.nat_port_collisions),
            },
        }
    }

    /// Commits the pending measurements in order, and stops at the first failure.
    async fn commit_pending_measurements(&mut self) {
        let unrecorded = &mut self.state.pending_records;
        while let Some(first) = unrecorded.first() {
            let command = ControlCommand::RecordFailoverImpact(first.clone());
            if let Err(error) = self.cluster.control.propose(command).await {
                return tracing::debug!(%error, "cannot record the failover loss; retrying");
            }
            unrecorded.remove(0);
        }
    }
}
