//! `show ha history`.

use std::collections::BTreeMap;

use context::format::count_to_f64;
use context::roles::switchover::GroupRole;
use context::stats::labeled_stats;
use ha::FailoverHistory;
use ops::ApiError;
use proto::ops::{DrillReport, HaHistoryReply, LostSessions, ShowHaHistoryRequest, Stat, Takeover};
use raft_state::{ControlState, RoleChange, TakeoverPhases};
use runtime::watch;
use types::stat::FailoverMetric;

use super::{NodeView, Query};

impl Query for ShowHaHistoryRequest {
    async fn answer(self, ctx: &NodeView) -> Result<HaHistoryReply, ApiError> {
        let state = ctx.cluster.control.state();
        let changes = sort_by_time(state.role_changes().iter()).into_iter().rev();
        let drills = state.drills().iter().rev();
        Ok(HaHistoryReply {
            changes: changes.map(|it| role_change_row(ctx, it, &state)).collect(),
            drills: drills.map(|it| drill_row(ctx, it)).collect(),
            ..HaHistoryReply::default()
        })
    }
}

/// Per redundancy group: the number of takeovers since this node started, and the measurements of the last one.
pub(crate) fn failover_stats(ctx: &NodeView) -> Vec<Stat> {
    let state = ctx.cluster.control.state();
    let of = |(role, timelines): (&GroupRole, &watch::Receiver<FailoverHistory>)| {
        let changes = state.role_changes().iter().rev();
        let mut ours = changes.filter(|it| it.node == ctx.identity.id && it.group == role.name);
        let last = ours.find_map(|it| Some(takeover_report(it, it.takeover?, &state)));
        let missing = last.as_ref().and_then(|it| it.lost);
        let missing = missing.map(|it| it.not_replicated + it.no_room + it.port_collision);
        let values = [
            (
                FailoverMetric::Count,
                Some(timelines.get().takeover_count()),
            ),
            (
                FailoverMetric::DetectTime,
                last.as_ref().map(|it| it.detected_us),
            ),
            (
                FailoverMetric::Duration,
                last.as_ref().map(|it| it.programmed_us),
            ),
            (FailoverMetric::SessionsAdopted, last.map(|it| it.sessions)),
            (FailoverMetric::SessionsLost, missing),
        ];
        let values = values.map(|(name, value)| (name, value.map(count_to_f64)));
        labeled_stats(&[role.name.as_str()], values)
    };
    ctx.roles.iter().zip(&ctx.timelines).flat_map(of).collect()
}

fn drill_row(ctx: &NodeView, report: &raft_state::DrillReport) -> DrillReport {
    DrillReport {
        at_unix_ms: report.at_unix_ms,
        name: ctx.identity.name(report.tested_node),
        group: report.group.to_string(),
        kind: report.failure_kind.clone(),
        by: report.requested_by.clone(),
        outcome: report.outcome.as_str().to_owned(),
        finding: report.failure_reason.clone(),
        taken_after_us: report.takeover_us,
        loss_percent: report.loss_percent.map(u32::from),
    }
}

fn role_change_row(
    ctx: &NodeView,
    change: &RoleChange,
    state: &ControlState,
) -> proto::ops::RoleChange {
    let takeover = change.takeover;
    proto::ops::RoleChange {
        name: ctx.identity.name(change.node),
        group: change.group.to_string(),
        change: if takeover.is_some() { "took" } else { "left" }.to_owned(),
        epoch: change.epoch.to_string(),
        cause: change.cause.clone(),
        at_unix_ms: change.at_unix_ms,
        takeover: takeover.map(|taken| takeover_report(change, taken, state)),
    }
}

/// Sorts role changes, given in epoch order, by wall-clock time. Even with a wrong clock, no change is placed before
/// its group's preceding takeover.
fn sort_by_time<'a>(by_epoch: impl Iterator<Item = &'a RoleChange>) -> Vec<&'a RoleChange> {
    let mut last_taken = BTreeMap::new();
    let timed = by_epoch.map(|change| {
        let taken_at = last_taken.entry(&change.group).or_default();
        let at = change.at_unix_ms.max(*taken_at);
        if change.takeover.is_some() {
            *taken_at = at;
        }
        (at, change)
    });
    let mut timed: Vec<_> = timed.collect();
    timed.sort_by_key(|(at, _)| *at);
    timed.into_iter().map(|(_, change)| change).collect()
}

/// Builds the report of one takeover from the records of the new and the previous active node.
fn takeover_report(taken: &RoleChange, own: TakeoverPhases, state: &ControlState) -> Takeover {
    let (group, epoch) = (&taken.group, taken.epoch);
    let impact = state.failover_impacts().for_takeover(group, epoch);
    let clock_ahead_us = impact.and_then(|record| record.clock_ahead_us);
    let mut earlier = state.role_changes().iter().rev();
    let before = earlier.find(|other| other.group == taken.group && other.epoch < taken.epoch);
    let left = before.filter(|before| before.takeover.is_none() && before.node != taken.node);
    let left_unix_ms = left.map(|left| left.at_unix_ms);
    let after = |(left, ahead): (u64, i64)| {
        let apart_ms = i128::from(left) - i128::from(taken.at_unix_ms);
        i64::try_from(apart_ms * 1_000 - i128::from(ahead)).ok()
    };
    let convergences = state.convergences().for_takeover(group, epoch);
    let sweeps = convergences
        .map(|it| features::routing::post_takeover_route_sweep_row(it, taken.at_unix_ms));
    Takeover {
        lost: impact.map(|record| LostSessions {
            not_replicated: record.lost_sessions.not_replicated,
            no_room: record.lost_sessions.table_full,
            port_collision: record.lost_sessions.port_collision,
        }),
        routing: sweeps.collect(),
        clock_ahead_us,
        left_unix_ms,
        left_after_us: left_unix_ms.zip(clock_ahead_us).and_then(after),
        ..takeover_with_phase_offsets(own)
    }
}

/// Converts the phase times of a takeover into offsets from the previous active node's last message, or else from the
/// detection of its loss, as `show ha` prints them.
fn takeover_with_phase_offsets(phases: TakeoverPhases) -> Takeover {
    let since_last_seen = phases.since_last_seen_us;
    let decided = since_last_seen.unwrap_or(phases.since_detection_us);
    Takeover {
        detected_us: decided.saturating_sub(phases.since_detection_us),
        decided_us: decided,
        programmed_us: decided + phases.programmed_us,
        announced_us: phases.announced_us.map(|us| decided + us),
        first_packet_us: phases.first_packet_us.map(|us| decided + us),
        sessions: phases.installed_sessions,
        ..Takeover::default()
    }
}

#[cfg(test)]
mod tests {
    use raft_state::{ControlCommand, FailoverImpact};
    use types::{Epoch, NodeId};

    use super::*;

    #[test]
    fn role_changes_sort_by_time_but_never_before_their_preceding_takeover() {
        let by_epoch = [
            ("one", 1, 100, true),
            // Recorded late: this node had not yet noticed that the peer was active too.
            ("one", 1, 300, false),
            ("two", 1, 400, true),
            ("one", 2, 200, true),
            ("one", 3, 5, true),
        ];
        let by_epoch = by_epoch.map(|(group, count, at_unix_ms, is_taken)| RoleChange {
            group: group.into(),
            epoch: Epoch::new(count, NodeId(1)),
            node: NodeId(1),
            at_unix_ms,
            cause: String::new(),
            takeover: is_taken.then(TakeoverPhases::default),
        });
        let times = sort_by_time(by_epoch.iter())
            .into_iter()
            .map(|it| it.at_unix_ms);
        assert_eq!(times.collect::<Vec<_>>(), [100, 200, 5, 300, 400]);
    }

    #[test]
    fn peer_departure_time_is_corrected_for_clock_offset() {
        let change = |node, epoch, at_unix_ms, takeover| RoleChange {
            group: "pair".into(),
            epoch: Epoch(epoch),
            node: NodeId(node),
            at_unix_ms,
            cause: String::new(),
            takeover,
        };
        let phases = TakeoverPhases::default();
        let taken = change(2, 0x202, 50_000, Some(phases));
        let mut state = ControlState::default();
        state.apply(&ControlCommand::RecordRoleChange(change(
            1,
            0x101,
            9,
            Some(phases),
        )));
        state.apply(&ControlCommand::RecordFailoverImpact(FailoverImpact {
            group: "pair".into(),
            epoch: taken.epoch,
            clock_ahead_us: Some(3_000_000),
            lost_sessions: raft_state::LostSessions::default(),
        }));
        assert_eq!(
            takeover_report(&taken, phases, &state).left_after_us,
            None,
            "the peer died without recording a departure"
        );
        state.apply(&ControlCommand::RecordRoleChange(change(
            1, 0x101, 52_998, None,
        )));
        assert_eq!(
            takeover_report(&taken, phases, &state).left_after_us,
            Some(-2_000)
        );
    }
}
