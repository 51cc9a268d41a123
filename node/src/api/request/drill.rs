//! `tandem request ha drill`: checks the preconditions and builds the report. [`crate::redundancy::drill`]
//! runs the drill.

use std::time::Duration;

use ::ha::verdict::Check;
use ::vrrp::{GroupStatus, REHEARSAL};
use ops::{ApiError, Drill, DrillKind};
use proto::ops::DrillReply;
use tokio::sync::oneshot;

use super::switchover::{
    lock_role_change, may_stay_there, names, plan_switchover, selected_groups,
};
use crate::api::Api;
use crate::process::format::micros;
use crate::redundancy::drill::{DrillRequest, Scenario};
use crate::roles::switchover::Role;
use crate::status::NodeView;
use crate::status::ha::await_role_status;
use crate::status::redundancy::interfaces_of;

/// For the other node to notice that this one says nothing.
const LONGEST_SILENCE: Duration = Duration::from_secs(8);

/// Lends the role. The drill goes on when the future is dropped.
pub(crate) async fn run_drill(ctx: &Api, order: Drill, by: String) -> Result<DrillReply, ApiError> {
    let role = single_group(&ctx.view, order.group.as_deref())?;
    if role.is_lent() {
        return Err(refused(
            "a drill started on the other node is in progress".to_owned(),
        ));
    }
    let turn = lock_role_change(ctx)?;
    let way = plan_switchover(&ctx.view, role, false).map_err(for_good)?;
    let status = role.redundancy.status();
    may_stay_there(&status).map_err(for_good)?;
    let rehearsal = drill_scenario(&ctx.view, &order.kind, &status)?;
    let sessions_before = ctx.view.data_plane.status().counts().sessions;
    let order = DrillRequest {
        role: way.role,
        to: way.to,
        rehearsal,
        loss_limit_percent: order.loss_limit_percent,
        by,
        _turn: turn,
    };
    let (reply, ended) = oneshot::channel();
    let stopped = || ApiError::NotRunning { part: "drill" };
    ctx.drills.offer((order, reply)).map_err(|_| stopped())?;
    let figures = ended.await.map_err(|_| stopped())?;
    let figures = figures.map_err(|setback| refused(setback.to_string()))?;
    await_role_status(&ctx.view).await;
    Ok(DrillReply {
        to: ctx.view.site.name(way.to),
        taken_after_us: micros(figures.taken_after.unwrap_or_default()),
        returned_after_us: micros(figures.returned_after),
        away_ms: crate::process::format::millis(figures.away),
        sessions_before,
        sessions_after: ctx.view.data_plane.status().counts().sessions,
        // What was to be said of earlier drills may be over by this one.
        checks: way
            .checks
            .into_iter()
            .filter(|it| it.name != Check::Drill.as_str())
            .collect(),
        played_dead: rehearsal == Scenario::NodeFailure,
        lost_link: match rehearsal {
            Scenario::LinkFailure(interface) => Some(ctx.view.interface_name(interface)),
            Scenario::Switchover | Scenario::NodeFailure => None,
        },
        loss_percent: figures.loss.map(|loss| loss.percent.into()),
        ..DrillReply::default()
    })
}

/// A drill is of one group.
fn single_group<'a>(ctx: &'a NodeView, group: Option<&str>) -> Result<&'a Role, ApiError> {
    match selected_groups(ctx, group)?.as_slice() {
        [role] => Ok(role),
        several => Err(refused(format!(
            "this node is active for {}: name one of them with --group",
            names(several.iter().copied())
        ))),
    }
}

/// What is to be rehearsed, if this group can.
fn drill_scenario(
    ctx: &NodeView,
    kind: &DrillKind,
    status: &GroupStatus,
) -> Result<Scenario, ApiError> {
    match kind {
        DrillKind::Switchover => Ok(Scenario::Switchover),
        DrillKind::NodeFailure if status.interval * REHEARSAL > LONGEST_SILENCE => {
            Err(refused(format!(
                "with an advertisement every {:?} failure detection takes too long: lower advertisement-interval to \
                 {:?}, or less, or try '--kind switchover'",
                status.interval,
                LONGEST_SILENCE / REHEARSAL
            )))
        }
        DrillKind::NodeFailure => Ok(Scenario::NodeFailure),
        DrillKind::LinkFailure(named) => {
            let mut interfaces = status.interfaces();
            let is_meant = |giid| {
                named
                    .as_ref()
                    .is_none_or(|name| *name == ctx.interface_name(giid))
            };
            let found = interfaces.find(|giid| is_meant(*giid));
            found.map(Scenario::LinkFailure).ok_or_else(|| {
                refused(format!(
                    "redundancy-group {} has no such interface; it has {}",
                    status.group,
                    interfaces_of(ctx, status).join(", ")
                ))
            })
        }
    }
}

const fn refused(reason: String) -> ApiError {
    ApiError::Refused { reason }
}

/// A drill is not forced.
fn for_good(error: ApiError) -> ApiError {
    match error {
        ApiError::NeedsForce { reason } => ApiError::Refused { reason },
        other @ (ApiError::NotRunning { .. }
        | ApiError::Late { .. }
        | ApiError::NotYet { .. }
        | ApiError::Refused { .. }
        | ApiError::Denied { .. }
        | ApiError::OutcomeUnknown { .. }) => other,
    }
}
