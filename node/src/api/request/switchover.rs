//! `tandem request ha switchover`: makes the peer active without losing packets or sessions.

use std::sync::Arc;
use std::time::Duration;

use ::ha::verdict::{Check, Failed};
use ::vrrp::GroupStatus;
use ops::{ApiError, SwitchOver};
use proto::ops::{FailedCheck, SwitchoverReply};
use tokio::sync::OwnedMutexGuard;
use types::{Instant, NodeId, PeerState, SwitchoverReason};

use super::maintenance::check_peer_not_in_maintenance;
use crate::api::Api;
use crate::redundancy::placement::{worth_here, worth_there};
use crate::roles::switchover::{Obstacle, Outcome, Role, failover_target, would_lose_something};
use crate::status::NodeView;
use crate::status::ha::{await_role_status, check};

/// For the other node to take the role. It needs one message, and its answer one more.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(3);

const NOTHING_SHARED: &str =
    "this router shares no addresses with another node: there is no role to switch over";
const BUSY: &str = "another switchover or drill is in progress: try again when 'tandem show ha' shows an active node";
const OVERTAKEN: &str =
    "this node is shutting down and has released the role: see 'tandem show ha'";

/// A role that can be transferred now, and its target node.
pub(crate) struct Switchover {
    pub(crate) role: Role,
    pub(crate) to: NodeId,
    /// All that is not as it should be, the gravest first.
    pub(crate) checks: Vec<FailedCheck>,
}

/// Gives the role to the other node, or says what would come of it.
pub(crate) async fn switch_over(
    ctx: &Api,
    order: SwitchOver,
    by: String,
) -> Result<SwitchoverReply, ApiError> {
    let _turn = lock_role_change(ctx)?;
    let mut ways = Vec::new();
    for role in selected_groups(&ctx.view, order.group.as_deref())? {
        let way = plan_switchover(&ctx.view, role, order.force)?;
        if !order.force {
            may_stay_there(&way.role.redundancy.status())?;
        }
        ways.push(way);
    }
    let mut reply = SwitchoverReply {
        dry_run: order.dry_run,
        sessions: ctx.view.data_plane.status().counts().sessions,
        ..SwitchoverReply::default()
    };
    for way in ways {
        reply.to = ctx.view.site.name(way.to);
        if !order.dry_run {
            tracing::info!(by, to = reply.to, group = %way.role.name, "switchover requested");
            let taken = hand_over(ctx, &way, ctx.view.clock.now(), SwitchoverReason::Order).await;
            let taken = taken.map_err(|error| in_part(error, &reply.groups))?;
            reply.taken_after_us = reply.taken_after_us.max(Some(taken));
        }
        reply.groups.extend(ctx.view.roles.label(&way.role));
        reply.checks = way.checks;
    }
    Ok(reply)
}

/// The roles that an order is about: that of the `group` that it names, else all that are here. One at least.
pub(crate) fn selected_groups<'a>(
    ctx: &'a NodeView,
    group: Option<&str>,
) -> Result<Vec<&'a Role>, ApiError> {
    let refused = |reason: String| ApiError::Refused { reason };
    let first = ctx.roles.first();
    let first = first.ok_or_else(|| refused(NOTHING_SHARED.to_owned()))?;
    let is_meant = |role: &&Role| group.map_or(role.is_ours(), |name| role.name.as_str() == name);
    let meant: Vec<_> = ctx.roles.iter().filter(is_meant).collect();
    match group {
        _ if !meant.is_empty() => Ok(meant),
        // It will be said where that one is.
        None => Ok(vec![first]),
        Some(_) => Err(refused(format!(
            "this node runs no such redundancy-group; it has {}",
            names(ctx.roles.iter())
        ))),
    }
}

/// For whoever wants the role to move: nobody else does until what this returns is dropped.
pub(crate) fn lock_role_change(ctx: &Api) -> Result<OwnedMutexGuard<()>, ApiError> {
    let turn = Arc::clone(&ctx.turn).try_lock_owned();
    turn.map_err(|_taken| ApiError::Refused {
        reason: BUSY.to_owned(),
    })
}

/// Whether there is a role here that somebody would take, and nothing is lost by it, or it is forced.
pub(crate) fn plan_switchover(
    ctx: &NodeView,
    role: &Role,
    force: bool,
) -> Result<Switchover, ApiError> {
    let status = role.redundancy.status();
    let failover_target = failover_target(&status).map_err(|obstacle| ApiError::Refused {
        reason: describe_obstacle(ctx, obstacle, &status),
    })?;
    let failed = ctx.verdict.borrow().judgement.failed.clone();
    // A link that this node alone lacks is a reason to go.
    let is_reason_to_go = |failed: &Failed| {
        failed.check == Check::Interfaces
            && failover_target.links_down() == 0
            && failover_target.lost <= status.lost
    };
    let would_lose = |failed: &Failed| would_lose_something(failed) && !is_reason_to_go(failed);
    let (grave, light): (Vec<_>, Vec<_>) = failed.into_iter().partition(would_lose);
    if !force {
        check_peer_not_in_maintenance(ctx)?;
        loses_nothing(&grave)?;
    }
    Ok(Switchover {
        role: role.clone(),
        to: failover_target.node,
        checks: grave.into_iter().chain(light).map(check).collect(),
    })
}

/// Gives the role away; it may have begun to go at `begun`. Returns after how many microseconds it was taken.
pub(crate) async fn hand_over(
    ctx: &Api,
    way: &Switchover,
    begun: Instant,
    parting: SwitchoverReason,
) -> Result<u64, ApiError> {
    let refused = |reason: String| ApiError::Refused { reason };
    let to = ctx.view.site.name(way.to);
    let outcome = way
        .role
        .hand_over_since(begun, parting, SWITCHOVER_TIMEOUT)
        .await;
    if matches!(outcome, Outcome::Taken(_)) {
        await_role_status(&ctx.view).await;
    }
    match outcome {
        Outcome::Taken(handover) if !way.role.is_ours() => {
            Ok(u64::try_from(handover.after.as_micros()).unwrap_or(u64::MAX))
        }
        Outcome::Taken(_) | Outcome::CameBack => Err(refused(format!(
            "node {to} did not stay active, and this node is active again; forwarding continued"
        ))),
        Outcome::Overtaken => Err(refused(OVERTAKEN.to_owned())),
        Outcome::Open => Err(ApiError::OutcomeUnknown {
            reason: format!(
                "node {to} has not taken the role within {SWITCHOVER_TIMEOUT:?}; this node is still forwarding. See \
                 'tandem show ha'"
            ),
        }),
    }
}

fn describe_obstacle(ctx: &NodeView, obstacle: Obstacle, status: &GroupStatus) -> String {
    let is_active_there = status
        .peer
        .is_some_and(|peer| peer.state == PeerState::Active);
    let peer = ctx.site.peer().map(|peer| peer.name);
    match (obstacle, peer) {
        (Obstacle::NotActive, Some(peer)) if is_active_there && ctx.roles.is_active() => {
            format!(
                "redundancy-group {} is not active here: run the command on node {peer}",
                status.group
            )
        }
        (Obstacle::NotActive, Some(peer)) if is_active_there => {
            format!("{obstacle}: run the command on node {peer}")
        }
        (Obstacle::NotActive, Some(_)) => {
            format!(
                "{obstacle}, and the other node is not known to be active: see 'tandem show ha'"
            )
        }
        (Obstacle::NotActive | Obstacle::Alone | Obstacle::NotReady(_), _) => obstacle.to_string(),
    }
}

/// The names of these groups, for a sentence.
pub(crate) fn names<'a>(roles: impl Iterator<Item = &'a Role>) -> String {
    let names: Vec<_> = roles.map(|role| role.name.as_str()).collect();
    names.join(", ")
}

/// An order has failed after these groups had `moved`.
fn in_part(error: ApiError, moved: &[String]) -> ApiError {
    if moved.is_empty() {
        return error;
    }
    let reason = format!(
        "{} has moved, and the next group has not: {error}",
        moved.join(" and ")
    );
    ApiError::OutcomeUnknown { reason }
}

/// A node that takes the role from whoever has less weight would have it again at once.
pub(crate) fn may_stay_there(status: &GroupStatus) -> Result<(), ApiError> {
    let Some(theirs) = worth_there(status) else {
        return Ok(());
    };
    let ours = worth_here(status);
    if ours.links_down < theirs.links_down {
        let reason = "the other node lacks a link that this one has: see 'tandem show interfaces' there. With --force, the \
         role stays there";
        return Err(ApiError::NeedsForce {
            reason: reason.to_owned(),
        });
    }
    if ours.reaches_more_than(theirs) {
        let reason = "the other node does not reach tracked neighbours or lacks a service, and would give the role back: see \
         'tandem show ha'. With --force, the role stays there";
        return Err(ApiError::NeedsForce {
            reason: reason.to_owned(),
        });
    }
    if status.preempt && status.effective_priority > theirs.priority {
        let reason = "this node would take the role back after a moment: it has the higher priority, and 'preempt' is on \
                      in the configuration";
        return Err(ApiError::NeedsForce {
            reason: reason.to_owned(),
        });
    }
    Ok(())
}

/// All that speaks against it, and what to do about the worst.
fn loses_nothing(grave: &[Failed]) -> Result<(), ApiError> {
    let Some(worst) = grave.first() else {
        return Ok(());
    };
    let found: Vec<_> = grave.iter().map(|failed| failed.found.as_str()).collect();
    let (found, next) = (found.join("; "), &worst.next_step);
    let reason = format!("a switchover could lose traffic or sessions: {found}. Next: {next}");
    Err(ApiError::NeedsForce { reason })
}
