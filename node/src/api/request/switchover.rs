//! `tandem request ha switchover`: makes the peer active without losing packets or sessions.

use std::sync::Arc;

use ::ha::verdict::{Check, CheckFailure};
use ::vrrp::GroupStatus;
use context::format::micros;
use context::roles::switchover::{
    GroupRole, SWITCHOVER_TIMEOUT, SwitchoverError, SwitchoverOutcome, failover_target,
    makes_switchover_unsafe,
};
use ops::{ApiError, CallContext, Handler};
use proto::ops::{FailedCheck, SwitchoverReply, SwitchoverRequest};
use tokio::sync::OwnedMutexGuard;
use types::{Instant, NodeId, PeerState, SwitchoverReason};

use super::maintenance::check_peer_not_in_maintenance;
use crate::api::Api;
use crate::api::error::needs_force_error;
use crate::redundancy::placement::{local_priority, peer_priority};
use crate::status::NodeView;
use crate::status::ha::{await_current_health, failed_check_row};

const NO_SHARED_ADDRESSES_MESSAGE: &str =
    "this router shares no addresses with another node: there is no role to switch over";
const SWITCHOVER_IN_PROGRESS_MESSAGE: &str = "another switchover or drill is in progress: try again when 'tandem show ha' shows an active node";
const SHUTTING_DOWN_MESSAGE: &str =
    "this node is shutting down and has released the role: see 'tandem show ha'";

pub(crate) struct SwitchoverPlan {
    pub(crate) role: GroupRole,
    pub(crate) target_node: NodeId,
    /// The failed checks of `show ha`, most severe first.
    pub(crate) failed_checks: Vec<FailedCheck>,
}

/// Hands the active role of the selected redundancy groups to the peer. A dry run only reports the health checks.
impl Handler<SwitchoverRequest> for Api {
    async fn handle(
        &self,
        request: SwitchoverRequest,
        call: &CallContext,
    ) -> Result<SwitchoverReply, ApiError> {
        self.switch_over_for(request, &call.caller.to_string())
            .await
    }
}

impl features::rollout::PairControl for Api {
    fn problem(&self) -> Option<String> {
        let (health, is_alone) = (self.view.health.get(), self.view.identity.peer().is_none());
        let mut failed = health.verdict_report.failed.iter();
        let worst = failed.find(|it| !is_alone || it.check != Check::Peer);
        worst.map(|it| it.found.clone())
    }

    async fn switch_over(&self) -> Result<(), String> {
        let result = self
            .switch_over_for(SwitchoverRequest::default(), "a rollout")
            .await;
        result.map(drop).map_err(|it| it.to_string())
    }
}

impl Api {
    async fn switch_over_for(
        &self,
        request: SwitchoverRequest,
        by: &str,
    ) -> Result<SwitchoverReply, ApiError> {
        let _turn = lock_role_change(self)?;
        let mut switchovers = Vec::new();
        for role in selected_groups(&self.view, request.group.as_deref())? {
            let switchover = plan_switchover(&self.view, role, request.force)?;
            if !request.force {
                check_no_immediate_failback(&switchover.role.vrrp_handle.status())?;
            }
            switchovers.push(switchover);
        }
        let mut reply = SwitchoverReply {
            dry_run: request.dry_run,
            sessions: self.view.data_plane.status().counters().sessions,
            ..SwitchoverReply::default()
        };
        for switchover in switchovers {
            reply.to = self.view.identity.name(switchover.target_node);
            if !request.dry_run {
                tracing::info!(by, to = reply.to, group = %switchover.role.name, "switchover requested");
                let now = self.view.clock.now();
                let taken = hand_over(self, &switchover, now, SwitchoverReason::Order).await;
                let taken =
                    taken.map_err(|error| partial_switchover_error(error, &reply.groups))?;
                reply.taken_after_us = reply.taken_after_us.max(Some(taken));
            }
            let label = self.view.roles.group_name_if_several(&switchover.role);
            reply.groups.extend(label);
            reply.checks = switchover.failed_checks;
        }
        Ok(reply)
    }
}

/// The redundancy groups that a request applies to: the named `group`, or else all that are active here. Never empty.
pub(crate) fn selected_groups<'a>(
    ctx: &'a NodeView,
    group: Option<&str>,
) -> Result<Vec<&'a GroupRole>, ApiError> {
    let first = ctx.roles.first();
    let first = first.ok_or_else(|| ApiError::refused(NO_SHARED_ADDRESSES_MESSAGE))?;
    let is_meant =
        |role: &&GroupRole| group.map_or(role.is_active(), |name| role.name.as_str() == name);
    let meant: Vec<_> = ctx.roles.iter().filter(is_meant).collect();
    match group {
        _ if !meant.is_empty() => Ok(meant),
        // No group is active here. Return the first, whose check reports where it is active.
        None => Ok(vec![first]),
        Some(_) => Err(ApiError::refused(format!(
            "this node runs no such redundancy-group; it has {}",
            group_names(ctx.roles.iter())
        ))),
    }
}

/// Takes the lock that allows only one switchover or drill at a time. Fails if it is held.
pub(crate) fn lock_role_change(ctx: &Api) -> Result<OwnedMutexGuard<()>, ApiError> {
    let guard = Arc::clone(&ctx.role_change_lock).try_lock_owned();
    guard.map_err(|_taken| ApiError::refused(SWITCHOVER_IN_PROGRESS_MESSAGE))
}

/// Checks that `role` is active here and that the peer can take it. Without `force`, also checks that no traffic or
/// sessions would be lost.
pub(crate) fn plan_switchover(
    ctx: &NodeView,
    role: &GroupRole,
    force: bool,
) -> Result<SwitchoverPlan, ApiError> {
    let status = role.vrrp_handle.status();
    let peer = failover_target(&status)
        .map_err(|obstacle| ApiError::refused(switchover_error_message(ctx, obstacle, &status)))?;
    let failed = ctx.health.get().verdict_report.failed.clone();
    // A link that is down only on this node is a reason to switch over, not an obstacle.
    let is_reason_to_go = |failed: &CheckFailure| {
        failed.check == Check::Interfaces
            && peer.links_down() == 0
            && peer.priority_penalty <= status.priority_penalty
    };
    let would_lose =
        |failed: &CheckFailure| makes_switchover_unsafe(failed) && !is_reason_to_go(failed);
    let (severe, minor): (Vec<_>, Vec<_>) = failed.into_iter().partition(would_lose);
    if !force {
        check_peer_not_in_maintenance(ctx)?;
        check_switchover_is_safe(&severe)?;
    }
    let failed = severe.into_iter().chain(minor);
    Ok(SwitchoverPlan {
        role: role.clone(),
        target_node: peer.node,
        failed_checks: failed.map(failed_check_row).collect(),
    })
}

/// Hands the active role to the peer, in a switchover that began at `started`. Returns the microseconds until the peer
/// took it.
pub(crate) async fn hand_over(
    ctx: &Api,
    switchover: &SwitchoverPlan,
    started: Instant,
    cause: SwitchoverReason,
) -> Result<u64, ApiError> {
    let to = ctx.view.identity.name(switchover.target_node);
    let role = &switchover.role;
    let outcome = role.release_role_and_wait(started, cause, SWITCHOVER_TIMEOUT);
    let outcome = outcome.await;
    if matches!(outcome, SwitchoverOutcome::Taken(_)) {
        await_current_health(&ctx.view).await;
    }
    match outcome {
        SwitchoverOutcome::Taken(handover) if !role.is_active() => Ok(micros(handover.duration)),
        SwitchoverOutcome::Taken(_) | SwitchoverOutcome::Returned => {
            Err(ApiError::refused(format!(
                "node {to} did not stay active, and this node is active again; forwarding continued"
            )))
        }
        SwitchoverOutcome::ShuttingDown => Err(ApiError::refused(SHUTTING_DOWN_MESSAGE)),
        SwitchoverOutcome::Pending => Err(ApiError::OutcomeUnknown {
            reason: format!(
                "node {to} has not taken the role within {SWITCHOVER_TIMEOUT:?}; this node is still forwarding. See \
                 'tandem show ha'"
            ),
        }),
    }
}

fn switchover_error_message(
    ctx: &NodeView,
    obstacle: SwitchoverError,
    status: &GroupStatus,
) -> String {
    let is_active_there = status.peer.is_some_and(|it| it.state == PeerState::Active);
    let peer = ctx.identity.peer().map(|peer| peer.name);
    match (obstacle, peer) {
        (SwitchoverError::NotActive, Some(peer)) if is_active_there && ctx.roles.is_active() => {
            format!(
                "redundancy-group {} is not active here: run the command on node {peer}",
                status.group
            )
        }
        (SwitchoverError::NotActive, Some(peer)) if is_active_there => {
            format!("{obstacle}: run the command on node {peer}")
        }
        (SwitchoverError::NotActive, Some(_)) => {
            format!(
                "{obstacle}, and the other node is not known to be active: see 'tandem show ha'"
            )
        }
        _ => obstacle.to_string(),
    }
}

/// The names of these redundancy groups, separated by commas.
pub(crate) fn group_names<'a>(roles: impl Iterator<Item = &'a GroupRole>) -> String {
    let names: Vec<_> = roles.map(|role| role.name.as_str()).collect();
    names.join(", ")
}

/// Converts `error` to `OutcomeUnknown` if the redundancy groups in `moved` had already switched over when it occurred.
fn partial_switchover_error(error: ApiError, moved: &[String]) -> ApiError {
    if moved.is_empty() {
        return error;
    }
    let moved = moved.join(" and ");
    let reason = format!("{moved} has moved, and the next group has not: {error}");
    ApiError::OutcomeUnknown { reason }
}

/// Fails with `NeedsForce` if the active role would return to this node right after a switchover, because of links,
/// tracking or `preempt`.
pub(crate) fn check_no_immediate_failback(status: &GroupStatus) -> Result<(), ApiError> {
    let Some(peer) = peer_priority(status) else {
        return Ok(());
    };
    let local = local_priority(status);
    if local.links_down < peer.links_down {
        let reason = "the other node lacks a link that this one has: see 'tandem show interfaces' there. With --force, the \
         role stays there";
        return Err(needs_force_error(reason));
    }
    if local.has_better_reachability_than(peer) {
        let reason = "the other node does not reach tracked neighbours or lacks a service, and would give the role back: see \
         'tandem show ha'. With --force, the role stays there";
        return Err(needs_force_error(reason));
    }
    if status.preempt && status.effective_priority > peer.priority {
        let reason = "this node would take the role back after a moment: it has the higher priority, and 'preempt' is on \
                      in the configuration";
        return Err(needs_force_error(reason));
    }
    Ok(())
}

/// Fails with `NeedsForce` if `severe` has any failed health check. The error lists all of them, and the remedy for the
/// worst.
fn check_switchover_is_safe(severe: &[CheckFailure]) -> Result<(), ApiError> {
    let Some(worst) = severe.first() else {
        return Ok(());
    };
    let found: Vec<_> = severe.iter().map(|failed| failed.found.as_str()).collect();
    let (found, next) = (found.join("; "), &worst.next_step);
    let reason = format!("a switchover could lose traffic or sessions: {found}. Next: {next}");
    Err(ApiError::NeedsForce { reason })
}
