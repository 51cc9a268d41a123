//! `tandem request ha drill`: checks the preconditions and builds the report. [`crate::redundancy::drill`]
//! runs the drill.

use std::time::Duration;

use ::ha::verdict::Check;
use ::vrrp::{GroupStatus, MAX_SIMULATED_FAILURE_ADVERT_INTERVALS};
use context::format::{micros, millis};
use context::roles::switchover::GroupRole;
use ops::{ApiError, CallContext, DrillKind, FailoverDrillParams, Handler};
use proto::ops::{DrillReply, DrillRequest};
use tokio::sync::oneshot;

use super::switchover::{
    check_no_immediate_failback, group_names, lock_role_change, plan_switchover, selected_groups,
};
use crate::api::Api;
use crate::redundancy::drill::{self, DrillScenario};
use crate::status::NodeView;
use crate::status::ha::await_current_health;
use crate::status::redundancy::group_interfaces;

/// A node-failure drill is refused if the peer would need longer than this to detect the failure.
const MAX_FAILURE_DETECTION_TIME: Duration = Duration::from_secs(8);

/// Runs a failover drill, which moves the active role to the peer and back. The drill continues if the future is
/// dropped.
impl Handler<DrillRequest> for Api {
    async fn handle(
        &self,
        request: DrillRequest,
        call: &CallContext,
    ) -> Result<DrillReply, ApiError> {
        let request = FailoverDrillParams::try_from(request).map_err(ApiError::invalid)?;
        let role = select_drill_group(&self.view, request.group.as_deref())?;
        if role.is_temporarily_active() {
            return Err(ApiError::refused(
                "a drill started on the other node is in progress",
            ));
        }
        let guard = lock_role_change(self)?;
        let switchover =
            plan_switchover(&self.view, role, false).map_err(map_needs_force_to_refused)?;
        let status = role.vrrp_handle.status();
        check_no_immediate_failback(&status).map_err(map_needs_force_to_refused)?;
        let scenario = drill_scenario(&self.view, &request.kind, &status)?;
        let sessions_before = self.view.data_plane.status().counters().sessions;
        let request = drill::DrillRequest {
            role: switchover.role,
            target_node: switchover.target_node,
            scenario,
            loss_limit_percent: request.loss_limit_percent,
            requested_by: call.caller.to_string(),
            _role_change_guard: guard,
        };
        let (reply, ended) = oneshot::channel();
        let stopped = || ApiError::NotRunning { subsystem: "drill" };
        let offered = self.drill_requests.try_send((request, reply));
        offered.map_err(|_| stopped())?;
        let metrics = ended.await.map_err(|_| stopped())?;
        let metrics = metrics.map_err(|error| ApiError::refused(&error))?;
        await_current_health(&self.view).await;
        // This drill may have resolved a warning about earlier drills, so omit that check.
        let mut checks = switchover.failed_checks;
        checks.retain(|it| it.name != Check::Drill.as_str());
        Ok(DrillReply {
            to: self.view.identity.name(switchover.target_node),
            taken_after_us: micros(metrics.takeover_time.unwrap_or_default()),
            returned_after_us: micros(metrics.failback_time),
            away_ms: millis(metrics.peer_active_for),
            sessions_before,
            sessions_after: self.view.data_plane.status().counters().sessions,
            checks,
            played_dead: scenario == DrillScenario::NodeFailure,
            lost_link: match scenario {
                DrillScenario::LinkFailure(interface) => Some(self.view.interface_name(interface)),
                DrillScenario::Switchover | DrillScenario::NodeFailure => None,
            },
            loss_percent: metrics.peak_packet_loss.map(|loss| loss.percent.into()),
            ..DrillReply::default()
        })
    }
}

/// Selects the one redundancy group for a drill. Fails if several are active and none is named.
fn select_drill_group<'a>(
    ctx: &'a NodeView,
    group: Option<&str>,
) -> Result<&'a GroupRole, ApiError> {
    match selected_groups(ctx, group)?.as_slice() {
        [role] => Ok(role),
        several => Err(ApiError::refused(format!(
            "this node is active for {}: name one of them with --group",
            group_names(several.iter().copied())
        ))),
    }
}

/// Chooses the failure that a drill of this `kind` simulates. Fails if the redundancy group's settings or interfaces do
/// not allow it.
fn drill_scenario(
    ctx: &NodeView,
    kind: &DrillKind,
    status: &GroupStatus,
) -> Result<DrillScenario, ApiError> {
    match kind {
        DrillKind::Switchover => Ok(DrillScenario::Switchover),
        DrillKind::NodeFailure
            if status.advert_interval * MAX_SIMULATED_FAILURE_ADVERT_INTERVALS
                > MAX_FAILURE_DETECTION_TIME =>
        {
            Err(ApiError::refused(format!(
                "with an advertisement every {:?} failure detection takes too long: lower advertisement-interval to \
                 {:?}, or less, or try '--kind switchover'",
                status.advert_interval,
                MAX_FAILURE_DETECTION_TIME / MAX_SIMULATED_FAILURE_ADVERT_INTERVALS
            )))
        }
        DrillKind::NodeFailure => Ok(DrillScenario::NodeFailure),
        DrillKind::LinkFailure(named) => {
            let mut interfaces = status.interfaces();
            let named = named.as_ref();
            let found =
                interfaces.find(|it| named.is_none_or(|name| *name == ctx.interface_name(*it)));
            found.map(DrillScenario::LinkFailure).ok_or_else(|| {
                ApiError::refused(format!(
                    "redundancy-group {} has no such interface; it has {}",
                    status.group,
                    group_interfaces(ctx, status).join(", ")
                ))
            })
        }
    }
}

/// Converts `NeedsForce` to `Refused`, because a drill cannot be forced.
fn map_needs_force_to_refused(error: ApiError) -> ApiError {
    match error {
        ApiError::NeedsForce { reason } => ApiError::Refused { reason },
        other @ (ApiError::Invalid { .. }
        | ApiError::NotRunning { .. }
        | ApiError::TimedOut { .. }
        | ApiError::NotYetAvailable { .. }
        | ApiError::Refused { .. }
        | ApiError::Denied { .. }
        | ApiError::OutcomeUnknown { .. }) => other,
    }
}
