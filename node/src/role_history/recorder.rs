//! Commits this node's active epoch and its role changes to the control group, so that both nodes can read them, also
//! after a restart. Records that a new cluster generation discards are committed again.

use std::time::Duration;

use context::format::micros;
use context::inputs::{InputChanged, WatchedInputs};
use ha::timeline::MAX_TAKEOVER_TO_FIRST_PACKET;
use ha::{ActiveRoleExit, Failover, FailoverHistory};
use raft::ControlGroupHandle;
use raft_state::{ControlCommand, ControlOutcome, RoleChange, RoleChanges, TakeoverPhases};
use runtime::actor::Event;
use runtime::{Actor, Clock, watch};
use types::{Epoch, Instant, Name, NodeId};
use vrrp::{Standing, VrrpGroupHandle};

const EPOCH_COMMIT_RETRY_INTERVAL: Duration = Duration::from_millis(500);
const HISTORY_COMMIT_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The actor that commits one redundancy group's active epoch and role changes to the control group, and retries while
/// there is no quorum.
pub(crate) struct RoleChangeRecorder {
    pub(crate) node: NodeId,
    pub(crate) group: Name,
    pub(crate) vrrp_handle: VrrpGroupHandle,
    pub(crate) control: ControlGroupHandle,
    pub(crate) clock: Clock,
    /// The epoch in which this node is active; `None` on standby.
    pub(crate) active_epoch: watch::Receiver<Option<Epoch>>,
    pub(crate) failover_timeline: watch::Receiver<FailoverHistory>,
    pub(crate) inputs: WatchedInputs,
    /// The active epoch that the control group has not recorded yet, and when to propose it again.
    pub(crate) uncommitted_epoch_and_retry_at: Option<(Epoch, Instant)>,
    /// When to check the role changes again; `None` while all are recorded.
    pub(crate) history_retry_at: Option<Instant>,
}

impl Actor for RoleChangeRecorder {
    type Message = InputChanged;

    async fn receive(&mut self) -> Option<InputChanged> {
        Some(self.inputs.changed().await)
    }

    fn deadline(&self) -> Option<Instant> {
        let retries = [
            self.uncommitted_epoch_and_retry_at.map(|(_, at)| at),
            self.history_retry_at,
        ];
        retries.into_iter().flatten().min()
    }

    async fn handle(&mut self, _: Event<InputChanged>, now: Instant) {
        self.commit_active_epoch(now).await;
        if self.failover_timeline.has_changed() == Ok(true)
            || self.history_retry_at.is_none_or(|at| at <= now)
        {
            self.commit_role_changes().await;
        }
    }
}

impl RoleChangeRecorder {
    async fn commit_active_epoch(&mut self, now: Instant) {
        // Propose only after catching up, because old state may lack the record. Read this flag before the state.
        let has_caught_up = self.control.has_caught_up();
        let recorded = self
            .control
            .state()
            .active_role(&self.group)
            .map(|it| it.epoch);
        // The record would make a serving peer step down for a node whose ports may be blocked.
        let is_proven = self.vrrp_handle.status().standing > Standing::Unproven;
        let epoch = self.active_epoch.get().filter(|_| is_proven);
        let Some(epoch) = epoch.filter(|it| Some(*it) > recorded) else {
            self.uncommitted_epoch_and_retry_at = None;
            return;
        };
        if matches!(self.uncommitted_epoch_and_retry_at, Some((proposed, at)) if proposed == epoch && now < at)
        {
            return;
        }
        self.uncommitted_epoch_and_retry_at = Some((epoch, now + EPOCH_COMMIT_RETRY_INTERVAL));
        if !has_caught_up {
            return;
        }
        let command = ControlCommand::TakeRole {
            group: self.group.clone(),
            node: self.node,
            epoch,
        };
        match self.control.propose(command).await {
            Ok(ControlOutcome::RoleTaken) => {}
            // The control group's epoch reaches the heartbeat thread through the reconciler.
            Ok(refused) => {
                tracing::warn!(%epoch, %refused, "the control group rejected the role record");
            }
            Err(error) if error.is_retryable() => {
                tracing::debug!(%epoch, %error, "cannot record the role; retrying");
            }
            // The control group has stopped; the node keeps forwarding.
            Err(error) => {
                tracing::error!(%epoch, %error, "the role cannot be recorded");
                self.uncommitted_epoch_and_retry_at = None;
            }
        }
    }

    async fn commit_role_changes(&mut self) {
        let (timeline, now) = (self.failover_timeline.get_and_mark_seen(), self.clock.now());
        let (complete, incomplete): (Vec<_>, Vec<_>) = timeline
            .failovers()
            .partition(|it| is_timeline_complete(it, now));
        let takeovers = complete.into_iter().map(|it| self.takeover_record(it));
        let departures = timeline
            .role_exits()
            .map(|it| self.active_role_exit_record(it));
        let mut missing: Vec<_> = takeovers.chain(departures).collect();
        let state = self.control.state();
        missing.retain(|change| !state.role_changes().is_recorded_or_too_old(change));
        let retry_at = (!missing.is_empty()).then(|| now + HISTORY_COMMIT_RETRY_INTERVAL);
        let incomplete = incomplete.iter();
        let complete_at = incomplete.map(|it| it.decided + MAX_TAKEOVER_TO_FIRST_PACKET);
        self.history_retry_at = complete_at.chain(retry_at).min();
        for change in missing {
            let command = ControlCommand::RecordRoleChange(change);
            if let Err(error) = self.control.propose(command).await {
                return tracing::debug!(%error, "cannot record the role change; retrying");
            }
        }
    }

    fn takeover_record(&self, takeover: &Failover) -> RoleChange {
        let before = |at: Instant| micros(takeover.decided.saturating_since(at));
        // A frame may be forwarded before the heartbeat thread has recorded its decision time.
        let after = |at: Instant| micros(at.saturating_since(takeover.decided));
        RoleChange {
            group: self.group.clone(),
            epoch: takeover.epoch,
            node: self.node,
            at_unix_ms: self.unix_ms(takeover.decided),
            cause: truncate_cause(&takeover.cause),
            takeover: Some(TakeoverPhases {
                since_last_seen_us: takeover.last_heard.map(before),
                since_detection_us: before(takeover.detected),
                programmed_us: after(takeover.programmed),
                announced_us: takeover.announced.map(after),
                first_packet_us: takeover.first_packet.map(after),
                installed_sessions: takeover.sessions,
            }),
        }
    }

    fn active_role_exit_record(&self, departure: &ActiveRoleExit) -> RoleChange {
        RoleChange {
            group: self.group.clone(),
            epoch: departure.epoch,
            node: self.node,
            at_unix_ms: self.unix_ms(departure.decided_at),
            cause: truncate_cause(&departure.cause),
            takeover: None,
        }
    }

    fn unix_ms(&self, at: Instant) -> u64 {
        self.clock.unix_nanos(at) / 1_000_000
    }
}

/// Whether a takeover's timeline is final: its first packet was forwarded, or the wait for one has timed out.
fn is_timeline_complete(takeover: &Failover, now: Instant) -> bool {
    takeover.first_packet.is_some() || now - takeover.decided >= MAX_TAKEOVER_TO_FIRST_PACKET
}

fn truncate_cause(cause: &str) -> String {
    let end = cause.floor_char_boundary(RoleChanges::MAX_CAUSE_BYTES);
    cause.get(..end).unwrap_or_default().to_owned()
}
