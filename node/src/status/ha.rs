//! `show ha`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ::ha::verdict::{Check, CheckFailure};
use ::ha::{Failover, NodeRole};
use ::vrrp::{GroupStatus, LinkStatus};
use context::format::{micros, millis};
use context::roles::switchover::GroupRole;
use ops::ApiError;
use proto::ops::{
    FailedCheck, HaGroup, HaLink, HaPeer, HaReply, HaStorage, Leaders, ShowHaRequest,
};
use raft::GroupStatus as RaftStatus;
use types::{Epoch, PeerState};

use super::quorum::quorum_loss_advice;
use super::redundancy::group_interfaces;
use super::{NodeView, Query, links};
use crate::health::HealthSnapshot;

/// How long `show ha` waits for the health snapshot to reflect a role change.
const HEALTH_REFRESH_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits until the health snapshot reflects the current VRRP roles. Just after a switchover, it could show both nodes
/// as active.
pub(crate) async fn await_current_health(ctx: &NodeView) {
    let is_current = |verdict: &HealthSnapshot| {
        let groups = verdict.pair.iter().flat_map(|pair| &pair.groups);
        let mut groups = groups.zip(ctx.roles.groups_if_several());
        (verdict.assessment.role == NodeRole::Active) == ctx.roles.is_active()
            && groups.all(|(seen, role)| seen.local_epoch.is_some() == role.is_active())
    };
    let mut verdict = ctx.health.clone();
    let _in_time = tokio::time::timeout(HEALTH_REFRESH_TIMEOUT, verdict.wait_for(is_current)).await;
}

impl Query for ShowHaRequest {
    async fn answer(self, ctx: &NodeView) -> Result<HaReply, ApiError> {
        await_current_health(ctx).await;
        Ok(answer_ha(ctx))
    }
}

pub(crate) fn answer_ha(ctx: &NodeView) -> HaReply {
    let verdict = ctx.health.cloned();
    let redundancy = ctx.roles.first_group_status();
    let recorded = ctx.cluster.control.state().highest_epoch();
    let statuses = ctx.roles.statuses();
    let epochs = statuses.iter().map(|status| status.epoch);
    let epoch = epochs.fold(recorded, Epoch::max);
    let reasons = verdict.assessment.reasons.iter();
    let config_revision = ctx.running_config.get().revision.0;
    let has_peer = ctx.identity.peer().is_some();
    let ha_links = redundancy.iter().flat_map(|status| &status.links);
    let groups = ctx.roles.groups_if_several();
    HaReply {
        role: verdict.assessment.role.to_string(),
        epoch: epoch.to_string(),
        ready: verdict.assessment.ready,
        reasons: reasons.map(ToString::to_string).collect(),
        peer: peer_status(ctx, &statuses, &verdict),
        leaders: Some(Leaders {
            control: leader_name(ctx, &ctx.cluster.control.status()),
            state: leader_name(ctx, &ctx.cluster.state.status()),
        }),
        config_revision,
        sessions: verdict.installed_session_table.sessions,
        sessions_checksum: format!("{:016x}", verdict.installed_session_table.checksum),
        sessions_agreed: Some(verdict.committed_session_table.sessions),
        sessions_agreed_checksum: Some(format!(
            "{:016x}",
            verdict.committed_session_table.checksum
        )),
        session_lag_ms: millis(verdict.replication_lag),
        links: ha_links.map(|it| ha_link_row(it, has_peer)).collect(),
        failovers: failover_rows(ctx),
        groups: groups.iter().map(|role| ha_group_row(ctx, role)).collect(),
        verdict: verdict.verdict_report.verdict.to_string(),
        checks: failed_checks(ctx, verdict.verdict_report.failed),
        storage: storage_status(ctx),
        unchecked_interfaces: unchecked_interfaces(ctx, &statuses),
        ..HaReply::default()
    }
}

/// The shared interfaces of a pair that have no link checks.
fn unchecked_interfaces(ctx: &NodeView, statuses: &[Arc<GroupStatus>]) -> Vec<String> {
    let mut unchecked = BTreeSet::new();
    for status in statuses.iter().filter(|_| ctx.identity.peer().is_some()) {
        let checked = &status.link_checks.connectivity_by_interface;
        let shared = status.members.iter().flat_map(|it| &it.device_interfaces);
        unchecked.extend(shared.copied().filter(|it| !checked.contains_key(it)));
    }
    let name = |giid| ctx.interface_name(giid);
    unchecked.into_iter().map(name).collect()
}

/// Converts the failed checks into reply rows. A failed quorum check gets the same advice as in `show cluster`.
pub(crate) fn failed_checks(ctx: &NodeView, failed: Vec<CheckFailure>) -> Vec<FailedCheck> {
    let quorum_advice = quorum_loss_advice(ctx);
    let with_advice = |failed: CheckFailure| match (failed.check, &quorum_advice) {
        (Check::Quorum, Some(quorum_advice)) => CheckFailure {
            next_step: quorum_advice.clone(),
            ..failed
        },
        (_, Some(_) | None) => failed,
    };
    let kinds: Vec<_> = failed
        .iter()
        .map(|it| it.alarm.as_deref().unwrap_or(it.check.as_str()))
        .collect();
    let causes = alarms::root_cause_indices(&kinds);
    let row = |(failed, cause): (CheckFailure, Option<usize>)| FailedCheck {
        caused_by: cause.and_then(|it| it.try_into().ok()),
        ..failed_check_row(with_advice(failed))
    };
    failed.into_iter().zip(causes).map(row).collect()
}

fn storage_status(ctx: &NodeView) -> Option<HaStorage> {
    let health = ctx.cluster.control.storage_health();
    let room = health.disk_space?;
    let waiting = health.blocked_write.map(|it| ctx.clock.now() - it.since);
    Some(HaStorage {
        free_bytes: room.free_bytes,
        total_bytes: room.total_bytes,
        needed_bytes: room.min_free_bytes,
        waiting_ms: waiting.map(millis),
    })
}

fn leader_name(ctx: &NodeView, status: &RaftStatus) -> Option<String> {
    status.leader.map(|leader| ctx.identity.name(leader))
}

fn peer_status(
    ctx: &NodeView,
    statuses: &[Arc<GroupStatus>],
    verdict: &HealthSnapshot,
) -> Option<HaPeer> {
    let peer = ctx.identity.peer()?;
    let mut received = statuses.iter().filter_map(|status| status.peer);
    let epoch = received.clone().map(|peer| peer.epoch).max();
    let active = received.clone().find(|it| it.state == PeerState::Active);
    let received = active.or_else(|| received.next());
    let control = ctx.cluster.control.status();
    let state = ctx.cluster.state.status();
    let links = statuses.iter().flat_map(|status| &status.links);
    let heartbeats = links.filter_map(|link| link.last_heartbeat_at);
    let last_seen_ago = [&control, &state]
        .into_iter()
        .filter_map(|status| status.member(peer.id)?.last_seen_ago)
        .chain(heartbeats.map(|at| ctx.clock.now().saturating_since(at)))
        .min();
    // Heartbeats are more recent than status reports: ignore a report from before the last role change.
    let facts = verdict.pair.as_ref().and_then(|pair| pair.peer.as_ref());
    let report = facts.and_then(|peer| peer.report.as_ref());
    let report = report.filter(|it| received.is_some() && it.active.is_some() == active.is_some());
    let committed = ctx.cluster.control.state();
    let changes = committed.role_changes().iter();
    let takeovers = changes.filter(|it| it.node == peer.id && it.takeover.is_some());
    let last_takeover_unix_ms = takeovers.map(|it| it.at_unix_ms).max();
    Some(HaPeer {
        name: peer.name.to_string(),
        role: report
            .map(|it| it.role.to_string())
            .or_else(|| received.map(|peer| peer.state.to_string())),
        config_revision: report.map(|it| it.revision.0),
        session_lag_ms: report.map(|it| millis(it.lag)),
        ready: report.map(|it| match it.active {
            Some(_) => it.has_all_state && it.interfaces_down.is_empty(),
            None => it.role == NodeRole::StandbyReady,
        }),
        last_takeover_unix_ms,
        epoch: epoch.map(|epoch| epoch.to_string()),
        last_heard_ms: last_seen_ago.map(millis),
    })
}

fn ha_group_row(ctx: &NodeView, role: &GroupRole) -> HaGroup {
    let status = role.vrrp_handle.status();
    let here = role.is_active().then(|| ctx.identity.node.clone());
    let there = status.peer.filter(|peer| peer.state == PeerState::Active);
    let there = there.map(|peer| ctx.identity.name(peer.node));
    HaGroup {
        name: role.name.to_string(),
        active_on: here.into_iter().chain(there).collect(),
        epoch: status.epoch.to_string(),
        interfaces: group_interfaces(ctx, &status),
    }
}

/// The `show ha` rows of this node's takeovers in all redundancy groups, oldest first.
fn failover_rows(ctx: &NodeView) -> Vec<proto::ops::Failover> {
    let mut all = Vec::new();
    for (role, timelines) in ctx.roles.iter().zip(&ctx.timelines) {
        let group = ctx.roles.group_name_if_several(role);
        let to_row = |it: &Failover| (it.decided, failover_row(ctx, it, group.clone()));
        all.extend(timelines.get().failovers().map(to_row));
    }
    all.sort_by_key(|(decided, _)| *decided);
    all.into_iter().map(|(_, takeover)| takeover).collect()
}

fn failover_row(
    ctx: &NodeView,
    takeover: &Failover,
    group: Option<String>,
) -> proto::ops::Failover {
    proto::ops::Failover {
        epoch: takeover.epoch.to_string(),
        cause: takeover.cause.clone(),
        last_heard_unix_ns: takeover.last_heard.map(|at| ctx.unix_nanos_text(at)),
        detected_unix_ns: ctx.unix_nanos_text(takeover.detected),
        decided_unix_ns: ctx.unix_nanos_text(takeover.decided),
        programmed_unix_ns: ctx.unix_nanos_text(takeover.programmed),
        announced_unix_ns: takeover.announced.map(|at| ctx.unix_nanos_text(at)),
        first_packet_unix_ns: takeover.first_packet.map(|at| ctx.unix_nanos_text(at)),
        sessions: takeover.sessions,
        outage_us: takeover.outage().map(micros),
        group,
    }
}

pub(crate) fn failed_check_row(failed: CheckFailure) -> FailedCheck {
    FailedCheck {
        name: failed.check.as_str().to_owned(),
        verdict: failed.verdict.to_string(),
        found: failed.found,
        next_step: failed.next_step,
        caused_by: None,
    }
}

fn ha_link_row(link: &LinkStatus, has_peer: bool) -> HaLink {
    HaLink {
        state: links::link_state_text(link, has_peer).to_owned(),
        name: link.name.to_string(),
        local: link.local.to_string(),
        remote: link.remote.to_string(),
        up: link.up,
        rtt_us: link.rtt.map(micros),
        loss_percent: has_peer.then_some(link.loss_ratio * 100.0),
        sent: link.heartbeats_sent,
        received: link.heartbeats_received,
    }
}
