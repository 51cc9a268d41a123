//! `tandem request ha maintenance`: moves the active role to the peer for a limited time.

use std::time::Duration;

use ops::{ApiError, Maintain};
use proto::ops::MaintenanceReply;
use raft_state::{ControlCommand, Maintenance, Maintenances};
use tokio::sync::OwnedMutexGuard;
use types::{Instant, SwitchoverReason};

use super::switchover::{Switchover, hand_over, lock_role_change, plan_switchover};
use crate::api::Api;
use crate::api::error::api_error;
use crate::roles::switchover::{Obstacle, successor};
use crate::status::NodeView;

/// For what was agreed on to be known here.
const KNOWN: Duration = Duration::from_secs(1);

/// Begins or ends it, in the name of `by`. The node that has the role gives it away first.
pub(crate) async fn set_maintenance(
    ctx: &Api,
    order: Maintain,
    by: String,
) -> Result<MaintenanceReply, ApiError> {
    let Maintain::Begin { time, why, force } = order else {
        announce(ctx, None).await?;
        see_maintenance(&ctx.view, false).await;
        return Ok(MaintenanceReply::default());
    };
    let time = crate::process::format::millis(time);
    if !(1..=Maintenances::LONGEST_MS).contains(&time) {
        let reason = "maintenance lasts for seven days at most".to_owned();
        return Err(ApiError::Refused { reason });
    }
    if why.len() > Maintenances::MAX_TEXT || why.contains(ops::is_unseen) {
        // Others read it on their terminals.
        let reason = format!(
            "the reason must be one line of at most {} bytes",
            Maintenances::MAX_TEXT
        );
        return Err(ApiError::Refused { reason });
    }
    let (ways, _turn) = plan_switchovers(ctx, force)?;
    tracing::info!(by, why, time, "maintenance started");
    let now = ctx.view.clock.unix_millis();
    let begun = ctx.view.clock.now();
    announce(
        ctx,
        Some(Maintenance {
            begun_unix_ms: now,
            until_unix_ms: now + time,
            by,
            why,
        }),
    )
    .await?;
    let mut reply = MaintenanceReply {
        until_unix_ms: Some(now + time),
        ..MaintenanceReply::default()
    };
    for way in ways {
        reply = leave(ctx, way, begun, reply).await?;
    }
    if ctx.view.site.peer().is_none() {
        await_another_router(ctx, begun, force).await?;
    }
    reply.still_active = ctx.view.roles.is_active();
    see_maintenance(&ctx.view, true).await;
    Ok(reply)
}

/// One that preempts takes over when it has not heard a better priority for three advertisements.
async fn await_another_router(ctx: &Api, begun: Instant, force: bool) -> Result<(), ApiError> {
    for role in ctx.view.roles.iter().filter(|role| role.is_ours()) {
        let timeout = (role.redundancy.status().interval * 4 + KNOWN * 2).min(KNOWN * 6);
        role.watch(begun, timeout, |_| role.is_ours()).await;
    }
    if force || !ctx.view.roles.is_active() {
        return Ok(());
    }
    announce(ctx, None).await?;
    see_maintenance(&ctx.view, false).await;
    let reason = "this router has no second node, and no other router has taken over: check that another VRRP router \
     is running and healthy";
    Err(ApiError::NeedsForce {
        reason: reason.to_owned(),
    })
}

/// Until `show ha` says the same.
async fn see_maintenance(ctx: &NodeView, goes_on: bool) {
    let mut verdict = ctx.verdict.clone();
    let is_seen = verdict.wait_for(|verdict| verdict.judgement.is_maintenance() == goes_on);
    let _in_time = tokio::time::timeout(KNOWN, is_seen).await.is_ok();
}

/// Gives the role away, if the other node has no fewer links: until this one stops, it serves more.
async fn leave(
    ctx: &Api,
    way: Switchover,
    begun: Instant,
    reply: MaintenanceReply,
) -> Result<MaintenanceReply, ApiError> {
    // Else the better node would take it back at once where `preempt` is on.
    way.role.redundancy.maintain(true);
    match successor(&way.role.redundancy.status()) {
        // Perhaps the role has gone by itself, now that it had better be elsewhere.
        Ok(_) | Err(Obstacle::NotActive) => {}
        Err(Obstacle::Alone | Obstacle::NotReady(_)) => return Ok(reply),
    }
    match hand_over(ctx, &way, begun, SwitchoverReason::Maintenance).await {
        Ok(taken) => Ok(MaintenanceReply {
            to: Some(ctx.view.site.name(way.to)),
            taken_after_us: reply.taken_after_us.max(Some(taken)),
            checks: way.checks,
            ..reply
        }),
        Err(error) => Err(ApiError::OutcomeUnknown {
            reason: format!("this node is in maintenance now, but {error}"),
        }),
    }
}

/// How the roles leave this node that it has and somebody could take, and the turn to move them.
fn plan_switchovers(
    ctx: &Api,
    force: bool,
) -> Result<(Vec<Switchover>, Option<OwnedMutexGuard<()>>), ApiError> {
    if ctx.view.roles.first().is_none() {
        let reason = "this router shares no addresses with another node: set 'maintenance-mode' in the configuration \
         instead";
        return Err(ApiError::Refused {
            reason: reason.to_owned(),
        });
    }
    if !force {
        check_peer_not_in_maintenance(&ctx.view)?;
    }
    let turn = ctx
        .view
        .roles
        .is_active()
        .then(|| lock_role_change(ctx))
        .transpose()?;
    let mut ways = Vec::new();
    // Another router takes the role by itself, when it hears of the lower priority.
    let has_peer = ctx.view.site.peer().is_some();
    for role in ctx
        .view
        .roles
        .iter()
        .filter(|role| role.is_ours() && has_peer)
    {
        match plan_switchover(&ctx.view, role, force) {
            Ok(way) => ways.push(way),
            // The role stays until somebody can take it.
            Err(ApiError::Refused { .. }) if force => {}
            Err(ApiError::Refused { reason }) => {
                return Err(ApiError::NeedsForce { reason });
            }
            Err(other) => return Err(other),
        }
    }
    Ok((ways, turn))
}

/// On the other node.
pub(crate) fn check_peer_not_in_maintenance(ctx: &NodeView) -> Result<(), ApiError> {
    let state = ctx.cluster.control.state();
    let now = ctx.site.maintenance_clock.now(&state, ctx.clock);
    let peer = ctx.site.peer();
    let work = peer.and_then(|peer| Some((state.maintenances().of(peer.id, now)?, peer.name)));
    let Some((work, name)) = work else {
        return Ok(());
    };
    let reason = format!("node {name} is in maintenance, by {}", work.by);
    Err(ApiError::NeedsForce { reason })
}

async fn announce(ctx: &Api, work: Option<Maintenance>) -> Result<(), ApiError> {
    let node = ctx.view.site.id;
    let told = ControlCommand::Maintain { node, work };
    let begins = matches!(&told, ControlCommand::Maintain { work: Some(_), .. });
    let told = ctx.view.cluster.control.propose(told).await;
    told.map_err(|error| api_error(&error))?;
    // Whoever looks next finds it.
    let mut agreed = ctx.view.cluster.control.watch();
    let now = ctx.view.clock.unix_millis();
    let is_known = agreed.wait_for(|state| state.maintenances().of(node, now).is_some() == begins);
    // What has arrived is lent: nobody may go on while it is.
    let _in_time = tokio::time::timeout(KNOWN, is_known).await.is_ok();
    Ok(())
}
