//! `show ha explain`.

use std::time::Duration;

use ::ha::NotReadyReason;
use ::ha::explain::{
    Component, DetectionTimers, FailurePrediction, FailurePredictionInputs, predict_failures,
};
use ::vrrp::GroupStatus;
use ops::ApiError;
use proto::ops::{HaConsequence, HaExplainReply, ShowHaExplainRequest};
use types::Name;

use super::ha::failed_checks;
use super::redundancy::group_interfaces;
use super::{NodeView, Query};
use crate::probe::ProbeDestination;

impl Query for ShowHaExplainRequest {
    async fn answer(self, ctx: &NodeView) -> Result<HaExplainReply, ApiError> {
        let pair = ctx.health.get().pair.clone();
        let peer = pair.as_ref().and_then(|it| it.peer.as_ref());
        let answers_on = if peer.is_some_and(|peer| !peer.has_heartbeats) {
            find_device_reaching_peer(ctx).await
        } else {
            None
        };
        let failed = ctx.health.get().verdict_report.failed.clone();
        Ok(HaExplainReply {
            checks: failed_checks(ctx, failed),
            consequences: failure_consequence_rows(ctx, answers_on.as_ref())?,
            ..HaExplainReply::default()
        })
    }
}

/// The consequences of each possible failure, for metrics. Unlike `show ha explain`, it does not probe an unreachable
/// peer. Empty if there is no failover target.
pub(crate) fn predicted_failure_effects(ctx: &NodeView) -> Vec<HaConsequence> {
    failure_consequence_rows(ctx, None).unwrap_or_default()
}

fn failure_consequence_rows(
    ctx: &NodeView,
    interface_where_peer_still_replies: Option<&Name>,
) -> Result<Vec<HaConsequence>, ApiError> {
    let missing = "shared interface, and therefore no failover target";
    let first = ctx.roles.first();
    first.ok_or(ApiError::NotYetAvailable { missing })?;
    let verdict = ctx.health.cloned();
    let missing = "verdict";
    let pair = verdict.pair.ok_or(ApiError::NotYetAvailable { missing })?;
    let reasons = &verdict.assessment.reasons;
    let is_isolated = reasons.contains(&NotReadyReason::SessionsNotArriving);
    let (mut all, mut between) = (Vec::new(), Vec::new());
    for role in ctx.roles.iter() {
        let status = role.vrrp_handle.status();
        let names = group_interfaces(ctx, &status);
        let interfaces: Vec<Name> = names.iter().map(|name| name.as_str().into()).collect();
        let group = pair.groups.iter().find(|group| group.name == role.name);
        let of_group = group.map(|group| pair.for_group(group));
        let consequences = predict_failures(&FailurePredictionInputs {
            interface_where_peer_still_replies,
            pair_facts: of_group.as_ref().unwrap_or(&pair),
            session_count: (!is_isolated).then_some(verdict.installed_session_table.sessions),
            interfaces: &interfaces,
            timers: failover_timers(&status),
        });
        let is_between = |it: &FailurePrediction| {
            matches!(it.component, Component::HaLink(_) | Component::Witness(_))
        };
        let (shared, own): (Vec<_>, Vec<_>) = consequences.into_iter().partition(is_between);
        let row = |it| consequence_row(it, ctx.roles.group_name_if_several(role));
        all.extend(own.into_iter().map(row));
        // The consequences of losing an HA link or the witness are the same for every group.
        if between.is_empty() {
            between = shared;
        }
    }
    all.extend(between.into_iter().map(|it| consequence_row(it, None)));
    Ok(all)
}

/// Probes the peer's own addresses on the shared interfaces, and returns the first device on which it replies.
async fn find_device_reaching_peer(ctx: &NodeView) -> Option<Name> {
    let valid = ctx.running_config.get().valid.clone();
    let (router, node) = ctx.identity.find_router_and_node(&valid).ok()?;
    let peer = router.node(ctx.identity.peer()?.name.as_str())?;
    let clock = ctx.clock;
    let ask = |(device, neighbour): (Name, ProbeDestination)| {
        tokio::task::spawn_blocking(move || {
            neighbour.probe_and_await_reply(clock).then_some(device)
        })
    };
    let destinations = ProbeDestination::peer_addresses_by_device(node, peer);
    let asked: Vec<_> = destinations.into_iter().map(ask).collect();
    for probe in asked {
        if let Ok(Some(device)) = probe.await {
            return Some(device);
        }
    }
    None
}

/// The timers that determine the failover gap. The skew time uses the standby's priority, whichever node that is.
fn failover_timers(status: &GroupStatus) -> DetectionTimers {
    let is_active = matches!(status.state, ::vrrp::GroupState::Active { .. });
    let standby = status.peer.filter(|_| is_active);
    let priority = standby.map_or(status.priority, |peer| peer.priority);
    DetectionTimers {
        heartbeat_interval: status.heartbeat_interval,
        advert_interval: status.advert_interval,
        probe_or_bfd_detection_time: status.failure_detection_time(),
        // An active node without heartbeats from the peer cannot know whether its advertisements arrive, so assume the
        // hold.
        takeover_delay_if_only_probes_arrive: if status.conflict_probes_block_takeover
            || is_active && status.peer.is_none()
        {
            ::vrrp::TAKEOVER_BLOCK_AFTER_CONFLICT_PROBE
        } else {
            Duration::ZERO
        },
        skew_time: status.advert_interval * (256 - u32::from(priority)) / 256,
    }
}

fn consequence_row(consequence: FailurePrediction, group: Option<String>) -> HaConsequence {
    let (kind, name) = match consequence.component {
        Component::Active(name) => ("active-node", name),
        Component::Standby(name) => ("standby-node", name),
        Component::Interface(name) => ("interface", name.to_string()),
        Component::HaLink(name) => ("ha-link", name.to_string()),
        Component::Witness(name) => ("witness", name),
    };
    HaConsequence {
        kind: kind.to_owned(),
        name,
        group,
        effect: consequence.effect,
        gap_ms: consequence.outage_time.map(context::format::millis),
        sessions_lost: consequence.sessions_lost,
    }
}
