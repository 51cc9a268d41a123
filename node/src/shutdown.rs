//! Stops the process on a signal, on removal from the cluster, on diverged state, or when a task exits.

use std::time::Duration;

use admin::bootstrap::removed::{MemberRemovedError, RemovalWatch};
use anyhow::{Context, bail};
use context::roles::GroupRoles;
use features::sessions::divergence::{DivergenceMonitor, StateDivergedError};
use runtime::{Subsystem, TaskExit};
use tokio::signal::unix::{SignalKind, signal};
use types::SwitchoverReason;

/// Time allowed for the tasks to stop. A redundancy group resigns within one advertisement interval, and the stores
/// have no unwritten data.
const TASK_STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// How long shutdown waits for the peer to become active. That takes one message, and this node forwards meanwhile.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(500);

/// The longest that a single-node router waits at shutdown for another VRRP router to take over.
const MAX_WAIT_FOR_VRRP_TAKEOVER: Duration = Duration::from_secs(1);
/// Time allowed for FRR to notify its neighbours at shutdown.
const ROUTING_STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Releases the roles and notifies routing neighbours before the node stops.
pub(crate) struct ShutdownSteps {
    pub(crate) roles: GroupRoles,
    pub(crate) is_single_node: bool,
    pub(crate) routing: features::routing::Routing,
}

impl ShutdownSteps {
    /// Hands over the active role, and only then notifies the routing neighbours, because they must keep sending to
    /// this node until the role has moved.
    async fn run(self) {
        self.roles.hand_over_all(HANDOVER_TIMEOUT).await;
        let role = self.roles.first();
        if let Some(role) = role.filter(|role| self.is_single_node && role.is_active()) {
            // Another router, if there is one, takes over after its skew time (RFC 9568 §6.4.2).
            let skew = role
                .vrrp_handle
                .status()
                .advert_interval
                .min(MAX_WAIT_FOR_VRRP_TAKEOVER);
            role.hand_over(SwitchoverReason::Stop, skew).await;
        }
        let notified = self.routing.notify_neighbors_of_shutdown();
        let _in_time = tokio::time::timeout(ROUTING_STOP_TIMEOUT, notified).await;
    }
}

enum StopReason {
    Signal,
    RemovedFromCluster(MemberRemovedError),
    /// The replicated state has diverged, and the process must restart.
    Diverged(StateDivergedError),
    TaskExited(Option<TaskExit>),
}

/// Runs until SIGTERM, SIGINT, removal from the cluster, diverged state or the exit of any task, then stops the
/// subsystem.
///
/// The exit of a task is returned as an error, so that the peer takes over from a process in which a task is missing.
pub(crate) async fn run_until_stopped(
    mut subsystem: Subsystem,
    mut removal: RemovalWatch,
    divergence: Option<DivergenceMonitor>,
    departure: Option<ShutdownSteps>,
) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
    // Cancel safe: all five branches only wait.
    let end = tokio::select! {
        biased;
        _ = terminate.recv() => StopReason::Signal,
        _ = interrupt.recv() => StopReason::Signal,
        removed = removal.wait_for_removal() => StopReason::RemovedFromCluster(removed),
        diverged = wait_for_optional_divergence(divergence) => StopReason::Diverged(diverged),
        end = subsystem.next_task_exit() => StopReason::TaskExited(end),
    };
    tracing::info!("stopping");
    if let Some(departure) = departure.filter(|_| !matches!(end, StopReason::TaskExited(_))) {
        departure.run().await;
    }
    let late = subsystem.stop(TASK_STOP_TIMEOUT).await;
    if !late.is_empty() {
        tracing::warn!(?late, "tasks did not stop in time");
    }
    // A signal received while stopping cancels the restart.
    let is_signalled = tokio::select! {
        biased;
        _ = terminate.recv() => true,
        _ = interrupt.recv() => true,
        () = std::future::ready(()) => false,
    };
    match end {
        StopReason::Signal => Ok(()),
        StopReason::RemovedFromCluster(removed) => Err(removed.into()),
        StopReason::Diverged(_) if is_signalled => Ok(()),
        StopReason::Diverged(diverged) => Err(diverged.into()),
        StopReason::TaskExited(end) => task_exit_error(end),
    }
}

/// Waits for a divergence, or forever if there is no monitor. Cancel safe.
async fn wait_for_optional_divergence(divergence: Option<DivergenceMonitor>) -> StateDivergedError {
    match divergence {
        Some(mut divergence) => divergence.wait_for_divergence().await,
        None => std::future::pending().await,
    }
}

pub(crate) fn task_exit_error(end: Option<TaskExit>) -> anyhow::Result<()> {
    let TaskExit { name, outcome } = end.context("all tasks exited unexpectedly")?;
    match outcome {
        Ok(()) => bail!("{name} exited unexpectedly"),
        Err(why) => bail!("{name} failed: {why}"),
    }
}
