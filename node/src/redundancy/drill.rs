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

use ha::drill::{Gauge, Loss, Tally, WINDOW};
use ha::placement::{LENT, RETURN};
use raft::Cluster;
use raft_state::{ControlCommand, DrillOutcome, DrillReport};
use runtime::{Clock, Mailbox, Shutdown};
use tokio::sync::{OwnedMutexGuard, oneshot};
use types::{Giid, Instant, NodeId};
use vrrp::{GroupState, GroupStatus, StateName, Transition};

use crate::health::traffic::tally;
use crate::peer::status_message;
use crate::process::format;
use crate::process::format::micros;
use crate::process::site::Site;
use crate::roles::switchover::Role;

pub(crate) use scenario::Scenario;

/// One at a time: whoever orders one has the turn to move roles.
pub(crate) const BOUND: usize = 1;
/// Between two looks at who has the role.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// What this node may have noticed late of the other one's role.
const NOTICED: Duration = Duration::from_millis(200);
/// After its time, for the other node to give the role back by itself.
const GRACE: Duration = Duration::from_secs(2);
/// Advertisements that may be missing in a row, and the least time for that.
const MISSED: u32 = 5;
const SILENCE: Duration = Duration::from_secs(2);
/// For traffic to come back: TCP waits as long again as it has waited in vain.
const RECOVERY: Duration = Duration::from_secs(5);
/// For the report to be agreed on.
const RECORDED: Duration = Duration::from_secs(2);

/// A drill that has passed its precondition checks.
pub(crate) struct DrillRequest {
    pub(crate) role: Role,
    pub(crate) to: NodeId,
    pub(crate) rehearsal: Scenario,
    pub(crate) loss_limit_percent: u8,
    pub(crate) by: String,
    pub(crate) _turn: OwnedMutexGuard<()>,
}

/// The results of a drill so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Measurements {
    /// Until the other node had the role.
    pub(crate) taken_after: Option<Duration>,
    /// For how long it had it.
    pub(crate) away: Duration,
    /// From its resignation to this node's first announcement.
    pub(crate) returned_after: Duration,
    /// The most that was missing there.
    pub(crate) loss: Option<Loss>,
    /// Why the role was called back, if it was.
    alarm: Option<Alarm>,
}

/// A reason to call the role back.
#[derive(Clone, Copy, Debug)]
enum Alarm {
    /// More is missing than may be.
    Loss(Loss),
    /// The other node's advertisements do not arrive there: nor may anything else that it sends as the virtual router.
    Unheard(Giid),
    /// Its time is over, and it sees a reason to keep the role.
    Overdue,
}

/// Why a drill did not pass.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum DrillError {
    /// The other node is at fault.
    #[error("the drill has failed: {0}")]
    Failed(String),
    /// Something else came between.
    #[error("the drill was interrupted: {0}")]
    CutShort(String),
}

/// An order, and who waits for its end.
pub(crate) type Job = (
    DrillRequest,
    oneshot::Sender<Result<Measurements, DrillError>>,
);

/// Runs one drill at a time.
pub(crate) struct DrillRunner {
    pub(crate) site: Site,
    pub(crate) clock: Clock,
    pub(crate) cluster: Cluster,
    pub(crate) data_plane: forwarding::Handle,
}

impl DrillRunner {
    /// Until the subsystem stops.
    pub(crate) async fn run(self, mut jobs: Mailbox<Job>, mut shutdown: Shutdown) {
        let work = async {
            while let Some((order, reply)) = jobs.next().await {
                let ended = self.conduct(order).await;
                let _nobody_waits = reply.send(ended);
            }
            std::future::pending::<()>().await;
        };
        // Cancel safe: a lent role comes back by heartbeats alone, or stays where it is if this node ends.
        tokio::select! {
            () = work => {}
            () = shutdown.requested() => {}
        }
    }

    async fn conduct(&self, order: DrillRequest) -> Result<Measurements, DrillError> {
        let (role, kind) = (&order.role, order.rehearsal.words(&self.data_plane));
        tracing::info!(by = order.by, kind, group = %role.name, "drill started");
        let (at_unix_ms, before) = (self.clock.unix_millis(), role.redundancy.status().epoch);
        let mut figures = Measurements::default();
        let ended = self.try_out(&order, &mut figures).await;
        let (outcome, finding) = match ended.clone() {
            Ok(()) => (DrillOutcome::Passed, String::new()),
            Err(DrillError::Failed(finding)) => (DrillOutcome::Failed, finding),
            Err(DrillError::CutShort(finding)) => (DrillOutcome::Inconclusive, finding),
        };
        tracing::info!(
            event = "drill",
            outcome = outcome.as_str(),
            finding,
            "drill finished"
        );
        let report = DrillReport {
            group: role.name.clone(),
            tried: order.to,
            epochs: (before, role.redundancy.status().epoch),
            at_unix_ms,
            by: order.by.clone(),
            kind,
            outcome,
            finding,
            taken_after_us: figures.taken_after.map(micros),
            loss_percent: figures.loss.map(|loss| loss.percent),
        };
        let recording = self
            .cluster
            .control
            .propose(ControlCommand::RecordDrill(report));
        if !matches!(tokio::time::timeout(RECORDED, recording).await, Ok(Ok(_))) {
            tracing::warn!(
                "the control group did not confirm the drill report; it may be missing from the history"
            );
        }
        ended.map(|()| figures)
    }

    async fn try_out(
        &self,
        order: &DrillRequest,
        figures: &mut Measurements,
    ) -> Result<(), DrillError> {
        let (role, to) = (&order.role, self.site.name(order.to));
        let status = role.redundancy.status();
        let interfaces: Vec<Giid> = status.interfaces().collect();
        let mut gauge = Gauge::new(&interfaces, self.window().await.each_ref());
        let lent = order.rehearsal.lend(role, &to).await?;
        figures.taken_after = Some(lent.after);
        let back = self.comes_back(order, lent.at, &mut gauge, figures).await?;
        figures.away = back.decided_at - lent.at;
        let announced = back.announced_at.unwrap_or(back.decided_at);
        figures.returned_after = announced.saturating_since(back.detected_at);
        if let Some(alarm) = figures.alarm {
            return Err(self.finding(alarm, (&to, figures.away), gauge).await);
        }
        // Two clocks have measured it.
        if figures.away + NOTICED < LENT {
            return Err(DrillError::Failed(format!(
                "node {to} had the role for {:.1} s instead of {} s, and this node has it again: {}. See 'tandem show ha history' for why",
                figures.away.as_secs_f32(),
                LENT.as_secs(),
                back.cause
            )));
        }
        Ok(())
    }

    /// What it means that the role was called back from node `to`, and is here again after it was `away`.
    async fn finding(
        &self,
        alarm: Alarm,
        (to, away): (&str, Duration),
        gauge: Gauge,
    ) -> DrillError {
        let name = |interface| format::interface(&self.data_plane, interface);
        let recalled = format!("the role was recalled after {:.1} s", away.as_secs_f32());
        let loss = match alarm {
            Alarm::Loss(loss) => loss,
            Alarm::Unheard(interface) => {
                return DrillError::Failed(format!(
                    "the advertisements of node {to} did not arrive on {}, and {recalled}: see whether its switch port lets it send \
                     from the virtual MAC address",
                    name(interface)
                ));
            }
            Alarm::Overdue => {
                return DrillError::Failed(format!(
                    "node {to} did not give the role back by itself, and {recalled}: see its log for the reason"
                ));
            }
        };
        let (percent, interface) = (loss.percent, name(loss.interface));
        let found = format!(
            "node {to} got {percent} % fewer packets on {interface} than this node before, and {recalled}"
        );
        if self.stays_away(loss, gauge).await {
            DrillError::CutShort(format!(
                "{found}. Traffic did not recover, so it may have ended by itself: try again, or raise --loss-limit"
            ))
        } else {
            DrillError::Failed(format!(
                "{found}. Traffic then recovered: see 'tandem show drops' on node {to}, and its switch ports"
            ))
        }
    }

    /// Whether most of what was missing there is still missing here.
    async fn stays_away(&self, loss: Loss, gauge: Gauge) -> bool {
        let (gauge, given_up) = (gauge.only(loss.interface), self.clock.now() + RECOVERY);
        while self.clock.now() < given_up {
            let still = gauge.between(self.window().await.each_ref());
            if still.is_none_or(|still| still.percent <= loss.percent / 2) {
                return false;
            }
        }
        true
    }

    /// What has come in here, now and a window later.
    async fn window(&self) -> [Tally; 2] {
        let first = tally(&self.data_plane, self.clock);
        self.clock.wait_until(Some(first.at + WINDOW)).await;
        [first, tally(&self.data_plane, self.clock)]
    }

    /// How this node got the role back that was taken at `lent_at`. Meanwhile notes the worst loss, and calls the role back if
    /// there is a reason.
    async fn comes_back(
        &self,
        order: &DrillRequest,
        lent_at: Instant,
        gauge: &mut Gauge,
        figures: &mut Measurements,
    ) -> Result<Transition, DrillError> {
        let (to, redundancy) = (self.site.name(order.to), &order.role.redundancy);
        let mut heard_at = None;
        while self.clock.now() < lent_at + LENT + RETURN {
            let status = redundancy.status();
            if status.state == GroupState::Initialize {
                return Err(DrillError::CutShort(format!(
                    "this node is shutting down, and node {to} keeps the role"
                )));
            }
            let last = status.last_transition;
            if let Some(back) =
                last.filter(|last| last.to == StateName::Active && last.decided_at > lent_at)
            {
                return Ok(back);
            }
            if let Some((report, at)) =
                status_message::news(&self.cluster.state, order.to, heard_at)
            {
                heard_at = Some(at);
                // An earlier one may have been counted before it had the role.
                let loss = (at > lent_at + WINDOW).then(|| gauge.see(&report.tally));
                let losses = figures.loss.into_iter().chain(loss.flatten());
                figures.loss = losses.max_by_key(|loss| loss.percent);
            }
            let too_much = figures
                .loss
                .filter(|loss| loss.percent > order.loss_limit_percent);
            let is_overdue = self.clock.now() > lent_at + LENT + GRACE;
            figures.alarm = figures
                .alarm
                .or(too_much.map(Alarm::Loss))
                .or_else(|| unheard(&status, lent_at).map(Alarm::Unheard))
                .or(is_overdue.then_some(Alarm::Overdue));
            if figures.alarm.is_some() {
                redundancy.recall();
            }
            self.clock
                .wait_until(Some(self.clock.now() + POLL_INTERVAL))
                .await;
        }
        Err(DrillError::Failed(format!(
            "node {to} has the role, and has not given it back within {} s: see 'tandem show ha' for this node's \
             failed checks, and 'tandem show redundancy-groups' on node {to}",
            RETURN.as_secs()
        )))
    }
}

/// An interface on which nothing is heard of the node that has had the role since `lent_at`.
fn unheard(status: &GroupStatus, lent_at: Instant) -> Option<Giid> {
    let timeout = (status.interval * MISSED).max(SILENCE);
    let mut members = status
        .members
        .iter()
        .filter(|member| member.link_up && member.advertises);
    let found = members
        .find(|member| status.at > member.heard_at.unwrap_or_default().max(lent_at) + timeout);
    found.map(|member| member.giid)
}
