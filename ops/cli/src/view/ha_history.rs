//! Renders `show ha history`: role changes and drills, newest first.

use proto::ops::{DrillReport, HaHistoryReply, LostSessions, RoleChange, Takeover};

use crate::render::{Table, UNKNOWN, format_timestamp, micros, or_unknown};
use crate::view::{View, ViewOptions};

impl View for HaHistoryReply {
    fn body(&self, look: ViewOptions) -> String {
        if self.changes.is_empty() {
            return "No role changes are recorded.\n".to_owned();
        }
        let titles = [
            "Time",
            "Node",
            "Change",
            "Epoch",
            "Cause",
            "Detected",
            "Decided",
            "Programmed",
            "Announced",
            "First packet",
            "Sessions",
            "Lost",
        ];
        let mut text = "Role changes (takeover times since the peer was last heard)\n".to_owned();
        text.push_str(&Table::with_rows(titles, self.changes.iter().map(row)).render(look.rows));
        let takeovers = self.changes.iter().filter_map(|it| it.takeover.as_ref());
        let mut routing = takeovers.flat_map(|it| it.routing.iter().rev()).peekable();
        if routing.peek().is_some() {
            text.push_str("\nRouting protocols after these takeovers\n");
            text.push_str(&super::routing::sweeps(routing, look));
        }
        if !self.drills.is_empty() {
            let titles = [
                "Time",
                "Target",
                "Kind",
                "By",
                "Takeover time",
                "Loss",
                "Outcome",
            ];
            text.push_str("\nDrills\n");
            text.push_str(
                &Table::with_rows(titles, self.drills.iter().map(drill)).render(look.rows),
            );
        }
        text
    }
}

fn drill(report: &DrillReport) -> [String; 7] {
    [
        format_timestamp(report.at_unix_ms),
        format!("{} for {}", report.name, report.group),
        report.kind.clone(),
        report.by.clone(),
        or_unknown(report.taken_after_us.map(micros)),
        or_unknown(report.loss_percent.map(|loss| format!("{loss} %"))),
        match report.finding.as_str() {
            "" => report.outcome.clone(),
            finding => format!("{}: {finding}", report.outcome),
        },
    ]
}

fn row(change: &RoleChange) -> [String; 12] {
    let takeover = change.takeover.as_ref();
    let phase = |of: fn(&Takeover) -> Option<u64>| or_unknown(takeover.and_then(of).map(micros));
    [
        format_timestamp(change.at_unix_ms),
        change.name.clone(),
        format!("{} {}", change.change, change.group),
        change.epoch.clone(),
        change.cause.clone(),
        phase(|takeover| Some(takeover.detected_us)),
        phase(|takeover| Some(takeover.decided_us)),
        phase(|takeover| Some(takeover.programmed_us)),
        phase(|takeover| takeover.announced_us),
        phase(|takeover| takeover.first_packet_us),
        takeover.map_or_else(
            || UNKNOWN.to_owned(),
            |takeover| takeover.sessions.to_string(),
        ),
        or_unknown(takeover.and_then(|takeover| takeover.lost).map(lost)),
    ]
}

fn lost(lost: LostSessions) -> String {
    let reasons = [
        (lost.not_replicated, "not replicated"),
        (lost.no_room, "by table overflow"),
        (lost.port_collision, "by port collision"),
    ];
    let found = reasons.iter().filter(|(sessions, _)| *sessions > 0);
    let found: Vec<_> = found
        .map(|(sessions, why)| format!("{sessions} {why}"))
        .collect();
    if found.is_empty() {
        "0".to_owned()
    } else {
        found.join(", ")
    }
}
