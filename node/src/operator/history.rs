//! `show ha history`.

use proto::ops::{DrillReport, HaHistoryReply, Takeover};
use raft_state::{RoleChange, TakeoverPhases};

use super::Desk;

impl Desk {
    pub(super) fn answer_history(&self) -> HaHistoryReply {
        let state = self.cluster.control.state();
        let changes = state.role_changes().iter().rev();
        HaHistoryReply {
            changes: changes.map(|change| self.role_change(change)).collect(),
            drills: state
                .drills()
                .iter()
                .rev()
                .map(|report| self.drill_report(report))
                .collect(),
            ..HaHistoryReply::default()
        }
    }

    fn drill_report(&self, report: &raft_state::DrillReport) -> DrillReport {
        DrillReport {
            at_unix_ms: report.at_unix_ms,
            name: self.site.name(report.tried),
            group: report.group.to_string(),
            kind: report.kind.clone(),
            by: report.by.clone(),
            outcome: report.outcome.as_str().to_owned(),
            finding: report.finding.clone(),
            taken_after_us: report.taken_after_us,
            loss_percent: report.loss_percent.map(u32::from),
        }
    }

    fn role_change(&self, change: &RoleChange) -> proto::ops::RoleChange {
        let takeover = change.takeover;
        proto::ops::RoleChange {
            name: self.site.name(change.node),
            group: change.group.to_string(),
            change: if takeover.is_some() { "took" } else { "left" }.to_owned(),
            epoch: change.epoch.to_string(),
            cause: change.cause.clone(),
            at_unix_ms: change.at_unix_ms,
            takeover: takeover.map(phases),
        }
    }
}

/// As `show ha` prints them: since the former active node was last heard, or since its loss was noticed.
fn phases(phases: TakeoverPhases) -> Takeover {
    let decided = phases.last_heard_us.unwrap_or(phases.detected_us);
    Takeover {
        detected_us: decided.saturating_sub(phases.detected_us),
        decided_us: decided,
        programmed_us: decided + phases.programmed_us,
        announced_us: phases.announced_us.map(|us| decided + us),
        first_packet_us: phases.first_packet_us.map(|us| decided + us),
        sessions: phases.sessions,
    }
}
