//! Reports of failover drills.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use types::{Epoch, Name, NodeId};

/// The result of a failover drill: a test in which the standby briefly takes the active role.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum DrillOutcome {
    /// The standby took the active role, forwarded traffic and returned the role.
    Passed,
    /// The standby failed to take the active role, to forward traffic or to return the role.
    Failed,
    /// Another event interfered with the drill, so it proves nothing.
    Inconclusive,
}

impl DrillOutcome {
    /// The outcome as shown to operators.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::Inconclusive => "inconclusive",
        }
    }
}

/// The report of one failover drill (test failover), by the node that was active before it.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct DrillReport {
    /// The redundancy group.
    pub group: Name,
    /// The standby node under test.
    pub tested_node: NodeId,
    /// The redundancy group's highest epoch before the drill, and after it.
    pub epochs: (Epoch, Epoch),
    /// The start time, in Unix milliseconds.
    pub at_unix_ms: u64,
    /// The user who requested the drill.
    pub requested_by: String,
    /// The kind of simulated failure, as named in the request.
    pub failure_kind: String,
    /// The result of the test failover.
    pub outcome: DrillOutcome,
    /// The reason why the drill did not pass. Empty if it passed.
    pub failure_reason: String,
    /// Microseconds until the standby was active, or `None` if it never was.
    pub takeover_us: Option<u64>,
    /// The worst packet loss on the tested node, in percent. `None` if there was too little traffic to measure it.
    pub loss_percent: Option<u8>,
}

impl DrillReport {
    /// Whether `epoch` of `group` started during this drill.
    pub fn epoch_began_during_drill(&self, group: &Name, epoch: Epoch) -> bool {
        let (before, after) = self.epochs;
        self.group == *group && before < epoch && epoch <= after
    }
}

/// The most recent reports of failover drills (test failovers), in commit order.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct DrillReports(VecDeque<DrillReport>);

impl DrillReports {
    /// Maximum number of stored reports.
    pub const MAX_RECORDS: usize = 32;
    /// Maximum length of each text field in bytes; longer ones are truncated.
    pub const MAX_TEXT_BYTES: usize = 400;

    /// The reports, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &DrillReport> + Clone {
        self.0.iter()
    }

    /// Adds `report`, unless it is already stored, as after a retried proposal.
    pub(super) fn record(&mut self, report: &DrillReport) {
        let short = |text: &str| super::truncated(text, Self::MAX_TEXT_BYTES);
        let report = DrillReport {
            group: short(report.group.as_str()).as_str().into(),
            requested_by: short(&report.requested_by),
            failure_kind: short(&report.failure_kind),
            failure_reason: short(&report.failure_reason),
            ..*report
        };
        if !self.0.contains(&report) {
            self.0.push_back(report);
        }
        if self.0.len() > Self::MAX_RECORDS {
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drill_report(at_unix_ms: u64) -> DrillReport {
        DrillReport {
            group: "pair".into(),
            tested_node: NodeId(2),
            epochs: (Epoch(0x101), Epoch(0x301)),
            at_unix_ms,
            requested_by: "root".to_owned(),
            failure_kind: "node".to_owned(),
            outcome: DrillOutcome::Failed,
            failure_reason: "ü".repeat(300),
            takeover_us: None,
            loss_percent: None,
        }
    }

    #[test]
    fn drill_reports_are_bounded_deduplicated_and_truncated() {
        let mut reports = DrillReports::default();
        for at in (0..40).flat_map(|at| [at, at]) {
            reports.record(&drill_report(at));
        }
        let kept: Vec<_> = reports.iter().map(|report| report.at_unix_ms).collect();
        assert_eq!(kept, (8..40).collect::<Vec<_>>());
        assert!(
            reports
                .iter()
                .all(|it| it.failure_reason == "ü".repeat(200))
        );
    }
}
