//! Runs failover drills.
//!
//! ```text
//! baseline rates ─► peer takes the role ─► peer's counters ─► role returns ─► report ─► control group
//!                   (drill/scenario.rs)      └─ fault ─► recall ─► has traffic recovered?
//! ```
//!
//! A drill runs to its end and is reported even if the operator disconnects.

mod scenario;

use std::time::Duration;

use context::format::{self, micros};
use context::identity::NodeIdentity;
use context::peer::status_message;
use context::roles::switchover::GroupRole;
use ha::drill::{InterfacePacketLoss, PACKET_RATE_WINDOW, PacketCounts, PacketLossMeter};
use ha::placement::{DRILL_SWITCHBACK_TIMEOUT, FAILOVER_DRILL_DURATION};
use raft::Cluster;
use raft_state::{ControlCommand, DrillOutcome, DrillReport};
use runtime::actor::Event;
use runtime::{Actor, Clock, Mailbox, Shutdown};
pub(crate) use scenario::DrillScenario;
use tokio::sync::{OwnedMutexGuard, oneshot};
use types::{Giid, Instant, NodeId};
use vrrp::{GroupState, GroupStatus, StateName, Transition};

use crate::health::traffic::accepted_packet_counts;

/// Capacity of the drill queue. One suffices, because each request holds the role-change lock.
pub(crate) const DRILL_QUEUE_CAPACITY: usize = 1;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Tolerance for the delay with which this node detects the peer's role changes.
const PEER_ROLE_DETECTION_DELAY: Duration = Duration::from_millis(200);
/// Extra time after a drill's duration in which the peer may return the active role, before this node takes it back.
const FAILBACK_GRACE_PERIOD: Duration = Duration::from_secs(2);
/// A drill takes the active role back after this many consecutive missed advertisements, but never before
/// `MIN_ADVERTISEMENT_TIMEOUT`.
const MAX_MISSED_ADVERTISEMENTS: u32 = 5;
const MIN_ADVERTISEMENT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a drill waits for traffic to recover after taking the role back. TCP's retransmission backoff can delay
/// that by as long as the outage lasted.
const TRAFFIC_RECOVERY_TIMEOUT: Duration = Duration::from_secs(5);
const REPORT_COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// A failover drill (a planned test of a failover) that has passed its precondition checks.
pub(crate) struct DrillRequest {
    pub(crate) role: GroupRole,
    pub(crate) target_node: NodeId,
    pub(crate) scenario: DrillScenario,
    pub(crate) loss_limit_percent: u8,
    pub(crate) requested_by: String,
    pub(crate) _role_change_guard: OwnedMutexGuard<()>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DrillMeasurements {
    /// The time from the start of the drill until the peer became active.
    pub(crate) takeover_time: Option<Duration>,
    pub(crate) peer_active_for: Duration,
    /// The time from the peer's resignation to this node's first announcement.
    pub(crate) failback_time: Duration,
    /// The highest packet loss measured while the peer was active.
    pub(crate) peak_packet_loss: Option<InterfacePacketLoss>,
    /// Why the drill took the active role back from the peer early, if it did.
    recall_reason: Option<DrillAbortReason>,
}

/// A reason to end a drill by recalling the active role from the peer.
#[derive(Clone, Copy, Debug)]
enum DrillAbortReason {
    /// Packet loss exceeded the drill's limit.
    Loss(InterfacePacketLoss),
    /// The peer's VRRP advertisements do not arrive on this interface, so its other frames from the virtual MAC address
    /// may be blocked too.
    NoAdvertisements(Giid),
    /// The drill's time is over, but the peer has not returned the role.
    Overdue,
}

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum DrillError {
    /// The failover drill revealed a fault of the peer.
    #[error("the drill has failed: {0}")]
    Failed(String),
    /// An unrelated event interrupted the drill, so its result is inconclusive.
    #[error("the drill was interrupted: {0}")]
    Interrupted(String),
}

pub(crate) type DrillJob = (
    DrillRequest,
    oneshot::Sender<Result<DrillMeasurements, DrillError>>,
);

pub(crate) struct DrillRunner {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) cluster: Cluster,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) jobs: Mailbox<DrillJob>,
    pub(crate) shutdown: Shutdown,
}

impl Actor for DrillRunner {
    type Message = DrillJob;

    /// The stall limit is long, because a whole drill is handled as one event.
    const STALL_TIMEOUT: Duration = Duration::from_mins(2);

    async fn receive(&mut self) -> Option<DrillJob> {
        self.jobs.next().await
    }

    async fn handle(&mut self, event: Event<DrillJob>, _: Instant) {
        let Event::Message((request, reply)) = event else {
            return;
        };
        let mut shutdown = self.shutdown.clone();
        // Cancel safe: the heartbeat threads return the role on their own, and it stays with the peer if this node
        // stops.
        tokio::select! {
            result = self.run_and_record(request) => drop(reply.send(result)),
            () = shutdown.requested() => {}
        }
    }
}

impl DrillRunner {
    async fn run_and_record(&self, request: DrillRequest) -> Result<DrillMeasurements, DrillError> {
        let (role, failure_kind) = (&request.role, request.scenario.label(&self.data_plane));
        tracing::info!(by = request.requested_by, failure_kind, group = %role.name, "drill started");
        let (at_unix_ms, before) = (self.clock.unix_millis(), role.vrrp_handle.status().epoch);
        let mut measurements = DrillMeasurements::default();
        let ended = self.run_scenario(&request, &mut measurements).await;
        let (outcome, failure_reason) = match ended.clone() {
            Ok(()) => (DrillOutcome::Passed, String::new()),
            Err(DrillError::Failed(why)) => (DrillOutcome::Failed, why),
            Err(DrillError::Interrupted(why)) => (DrillOutcome::Inconclusive, why),
        };
        tracing::info!(
            event = "drill",
            outcome = outcome.as_str(),
            failure_reason,
            "drill finished"
        );
        let report = DrillReport {
            group: role.name.clone(),
            tested_node: request.target_node,
            epochs: (before, role.vrrp_handle.status().epoch),
            at_unix_ms,
            requested_by: request.requested_by.clone(),
            failure_kind,
            outcome,
            failure_reason,
            takeover_us: measurements.takeover_time.map(micros),
            loss_percent: measurements.peak_packet_loss.map(|loss| loss.percent),
        };
        let command = ControlCommand::RecordDrill(report);
        let recording = self.cluster.control.propose(command);
        let recorded = tokio::time::timeout(REPORT_COMMIT_TIMEOUT, recording).await;
        if !matches!(recorded, Ok(Ok(_))) {
            tracing::warn!(
                "the control group did not confirm the drill report; it may be missing from the history"
            );
        }
        ended.map(|()| measurements)
    }

    async fn run_scenario(
        &self,
        request: &DrillRequest,
        measurements: &mut DrillMeasurements,
    ) -> Result<(), DrillError> {
        let (role, to) = (&request.role, self.site.name(request.target_node));
        let status = role.vrrp_handle.status();
        let interfaces: Vec<Giid> = status.interfaces().collect();
        let mut gauge =
            PacketLossMeter::new(&interfaces, self.sample_packet_counts().await.each_ref());
        let lent = request.scenario.trigger(role, &to).await?;
        measurements.takeover_time = Some(lent.duration);
        let back = self
            .wait_for_failback(request, lent.completed_at, &mut gauge, measurements)
            .await?;
        measurements.peer_active_for = back.decided_at - lent.completed_at;
        let announced = back.first_announcement_sent_at.unwrap_or(back.decided_at);
        measurements.failback_time = announced.saturating_since(back.detected_at);
        if let Some(alarm) = measurements.recall_reason {
            let away = measurements.peer_active_for;
            return Err(self.error_for_abort_reason(alarm, (&to, away), gauge).await);
        }
        // Allow a tolerance, because the two nodes time the drill with different clocks.
        if measurements.peer_active_for + PEER_ROLE_DETECTION_DELAY < FAILOVER_DRILL_DURATION {
            return Err(DrillError::Failed(format!(
                "node {to} had the role for {:.1} s instead of {} s, and this node has it again: {}. See 'tandem show ha history' for why",
                measurements.peer_active_for.as_secs_f32(),
                FAILOVER_DRILL_DURATION.as_secs(),
                back.cause
            )));
        }
        Ok(())
    }

    async fn error_for_abort_reason(
        &self,
        alarm: DrillAbortReason,
        (to, away): (&str, Duration),
        gauge: PacketLossMeter,
    ) -> DrillError {
        let name = |interface| format::interface_display_name(&self.data_plane, interface);
        let recalled = format!("the role was recalled after {:.1} s", away.as_secs_f32());
        let loss = match alarm {
            DrillAbortReason::Loss(loss) => loss,
            DrillAbortReason::NoAdvertisements(interface) => {
                return DrillError::Failed(format!(
                    "the advertisements of node {to} did not arrive on {}, and {recalled}: see whether its switch port lets it send \
                     from the virtual MAC address",
                    name(interface)
                ));
            }
            DrillAbortReason::Overdue => {
                return DrillError::Failed(format!(
                    "node {to} did not give the role back by itself, and {recalled}: see its log for the reason"
                ));
            }
        };
        let (percent, interface) = (loss.percent, name(loss.interface));
        let found = format!(
            "node {to} got {percent} % fewer packets on {interface} than this node before, and {recalled}"
        );
        if self.loss_persists_after_failback(loss, gauge).await {
            DrillError::Interrupted(format!(
                "{found}. Traffic did not recover, so it may have ended by itself: try again, or raise --loss-limit"
            ))
        } else {
            DrillError::Failed(format!(
                "{found}. Traffic then recovered: see 'tandem show drops' on node {to}, and its switch ports"
            ))
        }
    }

    /// Whether more than half of `loss` persists after the role has returned to this node.
    async fn loss_persists_after_failback(
        &self,
        loss: InterfacePacketLoss,
        gauge: PacketLossMeter,
    ) -> bool {
        let gauge = gauge.restricted_to(loss.interface);
        let deadline = self.clock.now() + TRAFFIC_RECOVERY_TIMEOUT;
        while self.clock.now() < deadline {
            let still = gauge.worst_loss(self.sample_packet_counts().await.each_ref());
            if still.is_none_or(|still| still.percent <= loss.percent / 2) {
                return false;
            }
        }
        true
    }

    /// Samples this node's packet counters now and one measurement window later.
    async fn sample_packet_counts(&self) -> [PacketCounts; 2] {
        let first = accepted_packet_counts(&self.data_plane, self.clock);
        self.clock
            .wait_until(Some(first.at + PACKET_RATE_WINDOW))
            .await;
        [first, accepted_packet_counts(&self.data_plane, self.clock)]
    }

    /// Waits for the active role, which the peer took at `peer_active_at`, to return, and returns that transition.
    /// Meanwhile records the worst loss, and takes the role back on a fault.
    async fn wait_for_failback(
        &self,
        request: &DrillRequest,
        peer_active_at: Instant,
        gauge: &mut PacketLossMeter,
        measurements: &mut DrillMeasurements,
    ) -> Result<Transition, DrillError> {
        let (peer, redundancy) = (request.target_node, &request.role.vrrp_handle);
        let to = self.site.name(peer);
        let mut received_at = None;
        while self.clock.now() < peer_active_at + FAILOVER_DRILL_DURATION + DRILL_SWITCHBACK_TIMEOUT
        {
            let status = redundancy.status();
            if status.state == GroupState::Initialize {
                return Err(DrillError::Interrupted(format!(
                    "this node is shutting down, and node {to} keeps the role"
                )));
            }
            if let Some(back) = status.last_transition
                && back.to == StateName::Active
                && back.decided_at > peer_active_at
            {
                return Ok(back);
            }
            let latest =
                status_message::latest_report_if_new(&self.cluster.state, peer, received_at);
            if let Some((report, at)) = latest {
                received_at = Some(at);
                // Skip early reports, whose counters may predate the peer's takeover.
                let loss = (at > peer_active_at + PACKET_RATE_WINDOW)
                    .then(|| gauge.add_sample(&report.packet_counts));
                let losses = measurements
                    .peak_packet_loss
                    .into_iter()
                    .chain(loss.flatten());
                measurements.peak_packet_loss = losses.max_by_key(|loss| loss.percent);
            }
            let limit = request.loss_limit_percent;
            let too_much = measurements
                .peak_packet_loss
                .filter(|loss| loss.percent > limit);
            let silent = || interface_without_advertisements(&status, peer_active_at);
            let is_overdue =
                self.clock.now() > peer_active_at + FAILOVER_DRILL_DURATION + FAILBACK_GRACE_PERIOD;
            measurements.recall_reason = measurements
                .recall_reason
                .or(too_much.map(DrillAbortReason::Loss))
                .or_else(|| silent().map(DrillAbortReason::NoAdvertisements))
                .or(is_overdue.then_some(DrillAbortReason::Overdue));
            if measurements.recall_reason.is_some() {
                redundancy.request_active_role_back();
            }
            let poll_at = self.clock.now() + POLL_INTERVAL;
            self.clock.wait_until(Some(poll_at)).await;
        }
        Err(DrillError::Failed(format!(
            "node {to} has the role, and has not given it back within {} s: see 'tandem show ha' for this node's \
             failed checks, and 'tandem show redundancy-groups' on node {to}",
            DRILL_SWITCHBACK_TIMEOUT.as_secs()
        )))
    }
}

/// Finds an interface that receives no advertisements from the peer, which has been active since `peer_active_at`.
fn interface_without_advertisements(status: &GroupStatus, peer_active_at: Instant) -> Option<Giid> {
    let timeout =
        (status.advert_interval * MAX_MISSED_ADVERTISEMENTS).max(MIN_ADVERTISEMENT_TIMEOUT);
    let members = status.members.iter();
    let found = members.filter(|it| it.link_up && it.advertises).find(|it| {
        let last_advert_at = it.last_advert_at.unwrap_or_default();
        status.captured_at > last_advert_at.max(peer_active_at) + timeout
    });
    found.map(|member| member.giid)
}
