//! Stops the process on a signal, on removal from the cluster, on diverged state, or when a task exits.

use std::time::Duration;

use anyhow::{Context, bail};
use runtime::{Outlet, Subsystem, SubsystemEnd};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{oneshot, watch};
use types::SwitchoverReason;

use crate::bootstrap::removed::{RemovalWatch, Removed};
use crate::replication::divergence::{Diverged, DivergenceMonitor};
use crate::roles::Roles;
use crate::routing;

/// What the parts get to drain: the redundancy group resigns within one of its intervals, the stores
/// have nothing that is not on disk.
const STOP_TIMEOUT: Duration = Duration::from_secs(3);

/// For the other node to take the role. One message is enough, and packets go on through this node meanwhile.
const HAND_OVER: Duration = Duration::from_millis(500);

/// For another router to take it, at most.
const SKEW: Duration = Duration::from_secs(1);
/// For the routing stack to tell its neighbours.
const ROUTING_STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Releases the roles and notifies routing neighbours before the node stops.
pub(crate) struct ShutdownSteps {
    pub(crate) roles: Roles,
    /// Its router has no other node.
    pub(crate) is_alone: bool,
    pub(crate) routing: (watch::Receiver<routing::View>, Outlet<routing::Order>),
}

impl ShutdownSteps {
    /// The role goes first: until then neighbours are right to send their packets here.
    async fn take_leave(self) {
        let (view, orders) = self.routing;
        self.roles.leave(HAND_OVER).await;
        let role = self.roles.first();
        if let Some(role) = role.filter(|role| self.is_alone && role.is_ours()) {
            // Another router, if there is one, takes over after its skew time (RFC 9568 §6.4.2).
            let skew = role.redundancy.status().interval.min(SKEW);
            role.hand_over(SwitchoverReason::Stop, skew).await;
        }
        if !view.borrow().speaks_for_itself {
            return;
        }
        let (done, is_done) = oneshot::channel();
        let told = async {
            orders.send(routing::Order::Leave(done)).await.ok()?;
            is_done.await.ok()
        };
        let _in_time = tokio::time::timeout(ROUTING_STOP_TIMEOUT, told).await;
    }
}

/// Why a process ends.
enum End {
    /// Somebody wants it to.
    Asked,
    /// This machine is a member no more.
    Removed(Removed),
    /// It has to start again.
    Diverged(Diverged),
    /// A part of it did.
    Part(Option<SubsystemEnd>),
}

/// Waits for SIGTERM or SIGINT, or for the first part that ends on its own, which is an error: a
/// process without one of its parts is worth less than its peer. Or until this machine is a member no more.
pub(crate) async fn run_until_stopped(
    mut subsystem: Subsystem,
    mut removal: RemovalWatch,
    divergence: Option<DivergenceMonitor>,
    departure: Option<ShutdownSteps>,
) -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
    // Cancel safe: all five only wait.
    let end = tokio::select! {
        biased;
        _ = terminate.recv() => End::Asked,
        _ = interrupt.recv() => End::Asked,
        removed = removal.come() => End::Removed(removed),
        contradicted = comes(divergence) => End::Diverged(contradicted),
        end = subsystem.first_end() => End::Part(end),
    };
    tracing::info!("stopping");
    if let Some(departure) = departure.filter(|_| !matches!(end, End::Part(_))) {
        departure.take_leave().await;
    }
    let late = subsystem.stop(STOP_TIMEOUT).await;
    if !late.is_empty() {
        tracing::warn!(?late, "tasks did not stop in time");
    }
    // Somebody may have wanted it to end for good meanwhile.
    let is_asked = tokio::select! {
        biased;
        _ = terminate.recv() => true,
        _ = interrupt.recv() => true,
        () = std::future::ready(()) => false,
    };
    match end {
        End::Asked => Ok(()),
        End::Removed(removed) => Err(removed.into()),
        End::Diverged(_) if is_asked => Ok(()),
        End::Diverged(contradicted) => Err(contradicted.into()),
        End::Part(end) => ended(end),
    }
}

/// Cancel safe.
async fn comes(divergence: Option<DivergenceMonitor>) -> Diverged {
    match divergence {
        Some(mut divergence) => divergence.come().await,
        None => std::future::pending().await,
    }
}

/// What is said of a part that ended by itself.
pub(crate) fn ended(end: Option<SubsystemEnd>) -> anyhow::Result<()> {
    match end {
        None => bail!("all tasks exited unexpectedly"),
        Some(SubsystemEnd {
            name,
            outcome: Ok(()),
        }) => bail!("{name} exited unexpectedly"),
        Some(SubsystemEnd {
            name,
            outcome: Err(why),
        }) => bail!("{name} failed: {why}"),
    }
}
