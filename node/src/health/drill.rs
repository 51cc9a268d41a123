//! Finds failed drills, and standby nodes that have not been active within the drill interval.

use config::valid::RedundancyGroup;
use ha::verdict::OverdueFailoverDrill;
use raft_state::{ControlState, DrillOutcome, DrillReport, RoleChange};
use types::{Name, NodeId};

const MILLIS_PER_DAY: u64 = 86_400_000;

/// Returns a finding if node `standby` has not been active (for `group`, if there are several) within the configured
/// drill interval. `None` also if no role change is recorded. `now_ms` is Unix time.
pub(super) fn standby_overdue_for_drill(
    state: &ControlState,
    group: Option<&str>,
    (standby, name): (NodeId, &str),
    configured: &RedundancyGroup,
    now_ms: u64,
) -> Option<OverdueFailoverDrill> {
    let interval = configured.failover_drill_interval_days?;
    let changes = state.role_changes();
    let taken = changes.iter().filter(|change| change.takeover.is_some());
    let taken = taken.filter(|change| group.is_none_or(|group| change.group.as_str() == group));
    let proves_nothing = |change: &RoleChange| {
        let mut drills = state.drills().iter();
        drills.any(|it| {
            it.outcome != DrillOutcome::Passed
                && it.epoch_began_during_drill(&change.group, change.epoch)
        })
    };
    let last = taken
        .filter(|change| !proves_nothing(change))
        .filter(|change| change.node == standby)
        .map(|change| change.at_unix_ms)
        .max();
    let oldest = changes.iter().map(|change| change.at_unix_ms).min();
    let days_inactive = now_ms.saturating_sub(last.or(oldest)?) / MILLIS_PER_DAY;
    (days_inactive >= u64::from(interval)).then(|| OverdueFailoverDrill {
        name: name.to_owned(),
        days_inactive,
        was_never_active: last.is_none(),
    })
}

/// The last failed drill of `node` for `group`, unless a later one passed. A failure with measured packet loss is
/// cleared only by a drill that also measured loss.
pub(super) fn last_failed_drill<'a>(
    state: &'a ControlState,
    group: &Name,
    node: NodeId,
) -> Option<&'a DrillReport> {
    let drills = state.drills().iter();
    let drills = drills.filter(|it| (&it.group, it.tested_node) == (group, node));
    drills.fold(None, |failed: Option<&DrillReport>, next| {
        match next.outcome {
            DrillOutcome::Failed => Some(next),
            DrillOutcome::Inconclusive => failed,
            DrillOutcome::Passed => {
                failed.filter(|failed| failed.loss_percent.is_some() && next.loss_percent.is_none())
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use raft_state::{ControlCommand, TakeoverPhases};
    use types::Epoch;

    use super::*;

    const NODE_A: NodeId = NodeId(1);
    const NODE_B: NodeId = NodeId(2);

    fn group_with_monthly_drills() -> RedundancyGroup {
        let site = include_str!("../../../proto/config/examples/site.conf");
        let line = "config authority router pair redundancy-group pair drill-interval 30\n";
        config::check(&[site, line].concat()).unwrap().routers()[0].redundancy_groups[0].clone()
    }

    /// A control state with the given takeovers, as (node, day) pairs.
    fn state_with_takeovers(takeovers: &[(NodeId, u64)]) -> ControlState {
        let mut state = ControlState::default();
        let mut epoch = Epoch::NONE;
        for (node, day) in takeovers {
            epoch = epoch.next_claimable_by(*node);
            state.apply(&ControlCommand::RecordRoleChange(RoleChange {
                group: "pair".into(),
                epoch,
                node: *node,
                at_unix_ms: day * MILLIS_PER_DAY,
                cause: "drill".to_owned(),
                takeover: Some(TakeoverPhases::default()),
            }));
        }
        state
    }

    #[test]
    fn standby_not_active_within_the_drill_interval_is_reported() {
        let days = |takeovers: &[(NodeId, u64)], now: u64| {
            let state = state_with_takeovers(takeovers);
            let found = standby_overdue_for_drill(
                &state,
                None,
                (NODE_B, "b"),
                &group_with_monthly_drills(),
                now * MILLIS_PER_DAY,
            );
            found.map(|untried| (untried.days_inactive, untried.was_never_active))
        };
        assert_eq!(days(&[], 1_000), None);
        assert_eq!(days(&[(NODE_A, 100)], 129), None);
        assert_eq!(days(&[(NODE_A, 100)], 130), Some((30, true)));
        let drilled = [(NODE_A, 100), (NODE_B, 130), (NODE_A, 130)];
        assert_eq!(days(&drilled, 159), None);
        assert_eq!(days(&drilled, 171), Some((41, false)));
        assert_eq!(days(&drilled, 90), None, "a clock was set back");
    }

    #[test]
    fn failed_drill_does_not_count_and_is_reported_until_one_passes() {
        let mut state = state_with_takeovers(&[(NODE_A, 100), (NODE_B, 130), (NODE_A, 130)]);
        let mut drill = |outcome, epochs, loss_percent| {
            state.apply(&ControlCommand::RecordDrill(DrillReport {
                group: "pair".into(),
                tested_node: NODE_B,
                epochs,
                at_unix_ms: 130 * MILLIS_PER_DAY,
                requested_by: String::new(),
                failure_kind: String::new(),
                outcome,
                failure_reason: String::new(),
                takeover_us: None,
                loss_percent,
            }));
            let untried = standby_overdue_for_drill(
                &state,
                None,
                (NODE_B, "b"),
                &group_with_monthly_drills(),
                131 * MILLIS_PER_DAY,
            );
            (
                untried.is_some(),
                last_failed_drill(&state, &"pair".into(), NODE_B).is_some(),
            )
        };
        let (first, later) = ((Epoch(0x101), Epoch(0x301)), (Epoch(0x301), Epoch(0x301)));
        assert_eq!(drill(DrillOutcome::Failed, first, Some(90)), (true, true));
        assert!(drill(DrillOutcome::Inconclusive, later, Some(0)).1);
        assert!(
            drill(DrillOutcome::Passed, later, None).1,
            "without traffic"
        );
        assert!(!drill(DrillOutcome::Passed, later, Some(0)).1);
    }
}
