//! Reports of failover drills.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use types::{Epoch, Name, NodeId};

/// How a drill has ended.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum DrillOutcome {
    /// The other node took the role, served, and gave it back.
    Passed,
    /// It did not do one of these.
    Failed,
    /// Something else came between: it proves nothing.
    Inconclusive,
}

impl DrillOutcome {
    /// The word that operators read.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::Inconclusive => "inconclusive",
        }
    }
}

/// One drill, as the node saw it that lent its role.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct DrillReport {
    /// The redundancy group.
    pub group: Name,
    /// The node that was tried.
    pub tried: NodeId,
    /// The group's highest epoch before the drill, and after it.
    pub epochs: (Epoch, Epoch),
    /// When it began, in milliseconds of Unix time.
    pub at_unix_ms: u64,
    /// Who ordered it.
    pub by: String,
    /// What was rehearsed, in the words of the order.
    pub kind: String,
    /// How it has ended.
    pub outcome: DrillOutcome,
    /// Why it has not passed; else empty.
    pub finding: String,
    /// Until the other node had the role, in microseconds; `None` if it never had.
    pub taken_after_us: Option<u64>,
    /// How many of a hundred packets were missing there, at worst; `None` where too few passed to tell.
    pub loss_percent: Option<u8>,
}

impl DrillReport {
    /// Whether a role under `epoch` was had for this drill.
    pub fn covers(&self, group: &Name, epoch: Epoch) -> bool {
        let (before, after) = self.epochs;
        self.group == *group && before < epoch && epoch <= after
    }
}

/// The last reports, in the order in which they were agreed on.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct DrillReports(VecDeque<DrillReport>);

impl DrillReports {
    /// Most that are kept.
    pub const MAX_RECORDS: usize = 32;
    /// Most bytes of each text; the rest is cut off.
    pub const MAX_TEXT: usize = 400;

    /// Oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &DrillReport> + Clone {
        self.0.iter()
    }

    /// Adds one, unless it is there: a proposal without an answer is made again.
    pub(super) fn record(&mut self, report: &DrillReport) {
        let short = |text: &str| {
            let end = text.floor_char_boundary(Self::MAX_TEXT);
            text.get(..end).unwrap_or_default().to_owned()
        };
        let report = DrillReport {
            group: short(report.group.as_str()).as_str().into(),
            by: short(&report.by),
            kind: short(&report.kind),
            finding: short(&report.finding),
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

    fn report(at_unix_ms: u64) -> DrillReport {
        DrillReport {
            group: "pair".into(),
            tried: NodeId(2),
            epochs: (Epoch(0x101), Epoch(0x301)),
            at_unix_ms,
            by: "root".to_owned(),
            kind: "node".to_owned(),
            outcome: DrillOutcome::Failed,
            finding: "ü".repeat(300),
            taken_after_us: None,
            loss_percent: None,
        }
    }

    #[test]
    fn the_last_reports_are_kept_each_once_and_no_longer_than_they_may_be() {
        let mut reports = DrillReports::default();
        for at in (0..40).flat_map(|at| [at, at]) {
            reports.record(&report(at));
        }
        let kept: Vec<_> = reports.iter().map(|report| report.at_unix_ms).collect();
        assert_eq!(kept, (8..40).collect::<Vec<_>>());
        assert!(reports.iter().all(|it| it.finding == "ü".repeat(200)));
    }
}
