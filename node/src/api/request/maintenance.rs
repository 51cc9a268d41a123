//! `tandem request ha maintenance`: moves the active role to the peer for a limited time.

use std::time::Duration;

use context::roles::switchover::{SwitchoverError, switchover_target};
use ops::{ApiError, CallContext, Handler};
use proto::ops::{MaintenanceReply, MaintenanceRequest};
use raft_state::{ControlCommand, MaintenanceWindow, MaintenanceWindows};
use tokio::sync::OwnedMutexGuard;
use types::{Instant, SwitchoverReason};

use super::switchover::{SwitchoverPlan, hand_over, lock_role_change, plan_switchover};
use crate::api::Api;
use crate::api::error::{needs_force_error, proposal_error_to_api_error};
use crate::status::NodeView;

const MAINTENANCE_APPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts or ends this node's maintenance. On start, an active node hands its roles to the peer.
impl Handler<MaintenanceRequest> for Api {
    async fn handle(
        &self,
        request: MaintenanceRequest,
        call: &CallContext,
    ) -> Result<MaintenanceReply, ApiError> {
        let MaintenanceRequest {
            end,
            time_ms: time,
            why,
            force,
        } = request;
        if end {
            commit_maintenance(self, None).await?;
            await_maintenance_status(&self.view, false).await;
            return Ok(MaintenanceReply::default());
        }
        if !(1..=MaintenanceWindows::MAX_DURATION_MS).contains(&time) {
            return Err(ApiError::refused(
                "maintenance lasts for seven days at most",
            ));
        }
        let max_bytes = MaintenanceWindows::MAX_TEXT_BYTES;
        if why.len() > max_bytes || why.contains(ops::is_nonprinting) {
            // The reason is shown on other operators' terminals.
            let reason = format!("the reason must be one line of at most {max_bytes} bytes");
            return Err(ApiError::Refused { reason });
        }
        let (switchovers, _turn) = plan_switchovers(self, force)?;
        let started_by = call.caller.to_string();
        tracing::info!(started_by, why, time, "maintenance started");
        let now = self.view.clock.unix_millis();
        let started = self.view.clock.now();
        let window = MaintenanceWindow {
            started_unix_ms: now,
            until_unix_ms: now + time,
            started_by,
            reason: why,
        };
        commit_maintenance(self, Some(window)).await?;
        let mut reply = MaintenanceReply {
            until_unix_ms: Some(now + time),
            ..MaintenanceReply::default()
        };
        for switchover in switchovers {
            reply = hand_over_for_maintenance(self, switchover, started, reply).await?;
        }
        if self.view.identity.peer().is_none() {
            await_vrrp_preemption(self, started, force).await?;
        }
        reply.still_active = self.view.roles.is_active();
        await_maintenance_status(&self.view, true).await;
        Ok(reply)
    }
}

/// Waits for another VRRP router to preempt this one, which takes three advertisement intervals. If none does, ends the
/// maintenance and fails, unless `force` is set.
async fn await_vrrp_preemption(ctx: &Api, started: Instant, force: bool) -> Result<(), ApiError> {
    for role in ctx.view.roles.iter().filter(|role| role.is_active()) {
        let timeout = (role.vrrp_handle.status().advert_interval * 4
            + MAINTENANCE_APPLY_TIMEOUT * 2)
            .min(MAINTENANCE_APPLY_TIMEOUT * 6);
        role.wait_for_outcome(started, timeout, |_| role.is_active())
            .await;
    }
    if force || !ctx.view.roles.is_active() {
        return Ok(());
    }
    commit_maintenance(ctx, None).await?;
    await_maintenance_status(&ctx.view, false).await;
    let reason = "this router has no second node, and no other router has taken over: check that another VRRP router \
     is running and healthy";
    Err(needs_force_error(reason))
}

/// Waits briefly until the maintenance state in `show ha` equals `in_maintenance`.
async fn await_maintenance_status(ctx: &NodeView, in_maintenance: bool) {
    let mut verdict = ctx.health.clone();
    let is_seen =
        verdict.wait_for(|verdict| verdict.verdict_report.reports_maintenance() == in_maintenance);
    let _in_time = tokio::time::timeout(MAINTENANCE_APPLY_TIMEOUT, is_seen).await;
}

/// Hands one active role to the peer for maintenance. Keeps the role if the peer is not ready or has fewer working
/// links.
async fn hand_over_for_maintenance(
    ctx: &Api,
    switchover: SwitchoverPlan,
    started: Instant,
    reply: MaintenanceReply,
) -> Result<MaintenanceReply, ApiError> {
    // Lower the priority first, or with `preempt` this node would take the role straight back.
    switchover.role.vrrp_handle.set_maintenance(true);
    match switchover_target(&switchover.role.vrrp_handle.status()) {
        // The lower priority may already have moved the role.
        Ok(_) | Err(SwitchoverError::NotActive) => {}
        Err(SwitchoverError::PeerUnreachable | SwitchoverError::NotReady(_)) => return Ok(reply),
    }
    match hand_over(ctx, &switchover, started, SwitchoverReason::Maintenance).await {
        Ok(taken) => Ok(MaintenanceReply {
            to: Some(ctx.view.identity.name(switchover.target_node)),
            taken_after_us: reply.taken_after_us.max(Some(taken)),
            checks: switchover.failed_checks,
            ..reply
        }),
        Err(error) => Err(ApiError::OutcomeUnknown {
            reason: format!("this node is in maintenance now, but {error}"),
        }),
    }
}

/// Plans a switchover for each redundancy group that is active here and that the peer can take. Also returns the role
/// change lock, if this node is active.
fn plan_switchovers(
    ctx: &Api,
    force: bool,
) -> Result<(Vec<SwitchoverPlan>, Option<OwnedMutexGuard<()>>), ApiError> {
    if ctx.view.roles.first().is_none() {
        let reason = "this router shares no addresses with another node: set 'maintenance-mode' in the configuration \
         instead";
        return Err(ApiError::refused(reason));
    }
    if !force {
        check_peer_not_in_maintenance(&ctx.view)?;
    }
    let roles = &ctx.view.roles;
    let guard = roles.is_active().then(|| lock_role_change(ctx));
    let guard = guard.transpose()?;
    let mut switchovers = Vec::new();
    // Without a peer, another VRRP router preempts when it receives the lower priority.
    let has_peer = ctx.view.identity.peer().is_some();
    for role in roles.iter().filter(|role| role.is_active() && has_peer) {
        match plan_switchover(&ctx.view, role, force) {
            Ok(switchover) => switchovers.push(switchover),
            // With `force`, the role stays here until the peer can take it.
            Err(ApiError::Refused { .. }) if force => {}
            Err(ApiError::Refused { reason }) => return Err(ApiError::NeedsForce { reason }),
            Err(other) => return Err(other),
        }
    }
    Ok((switchovers, guard))
}

pub(crate) fn check_peer_not_in_maintenance(ctx: &NodeView) -> Result<(), ApiError> {
    let state = ctx.cluster.control.state();
    let now = ctx
        .identity
        .maintenance_clock
        .now_unix_ms(&state, ctx.clock);
    if let Some(peer) = ctx.identity.peer()
        && let Some(window) = state.maintenance_windows().active_for(peer.id, now)
    {
        let (name, by) = (&peer.name, &window.started_by);
        let reason = format!("node {name} is in maintenance, by {by}");
        return Err(ApiError::NeedsForce { reason });
    }
    Ok(())
}

async fn commit_maintenance(ctx: &Api, window: Option<MaintenanceWindow>) -> Result<(), ApiError> {
    let (node, begins) = (ctx.view.identity.id, window.is_some());
    let proposal = ControlCommand::SetMaintenance { node, window };
    let proposal = ctx.view.cluster.control.propose(proposal).await;
    proposal.map_err(|error| proposal_error_to_api_error(&error))?;
    // Wait until the local state has the change, so that the next query shows it.
    let mut committed = ctx.view.cluster.control.watch_committed_state();
    let now = ctx.view.clock.unix_millis();
    let is_known = committed
        .wait_for(|state| state.maintenance_windows().active_for(node, now).is_some() == begins);
    let _in_time = tokio::time::timeout(MAINTENANCE_APPLY_TIMEOUT, is_known).await;
    Ok(())
}
