//! Renders `show ha history`: role changes and drills, newest first.

use proto::ops::{DrillReport, HaHistoryReply, LostSessions, RoleChange};

use crate::args::Rows;
use crate::render::{Columns, format_timestamp, micros};
use crate::view::{View, ViewOptions};

impl View for HaHistoryReply {
    fn body(&self, options: ViewOptions) -> String {
        if self.changes.is_empty() {
            return "No role changes are recorded.\n".to_owned();
        }

        let mut text = "Role changes (takeover times since the peer was last heard)\n".to_owned();
        text.push_str(&changes(&self.changes, options.rows));
        let takeovers = self.changes.iter().filter_map(|it| it.takeover.as_ref());
        let mut routing = takeovers.flat_map(|it| it.routing.iter().rev()).peekable();
        if routing.peek().is_some() {
            text.push_str("\nRouting protocols after these takeovers\n");
            text.push_str(&super::routing::sweeps(routing, options));
        }
        if !self.drills.is_empty() {
            text.extend(["\nDrills\n", &drills(&self.drills, options.rows)]);
        }
        text
    }
}

fn drills(reports: &[DrillReport], rows: Rows) -> String {
    Columns::of(reports)
        .column("Time", |it| format_timestamp(it.at_unix_ms))
        .column("Target", |it| format!("{} for {}", it.name, it.group))
        .column("Kind", |it| &it.kind)
        .column("By", |it| &it.by)
        .optional("Takeover time", |it| it.taken_after_us.map(micros))
        .optional("Loss", |it| it.loss_percent.map(|loss| format!("{loss} %")))
        .column("Outcome", |it| match it.finding.as_str() {
            "" => it.outcome.clone(),
            finding => format!("{}: {finding}", it.outcome),
        })
        .render(rows)
}

fn changes(changes: &[RoleChange], rows: Rows) -> String {
    Columns::of(changes)
        .column("Time", |it| format_timestamp(it.at_unix_ms))
        .column("Node", |it| &it.name)
        .column("Change", |it| format!("{} {}", it.change, it.group))
        .column("Epoch", |it| &it.epoch)
        .column("Cause", |it| &it.cause)
        .optional("Detected", |it| {
            Some(micros(it.takeover.as_ref()?.detected_us))
        })
        .optional("Decided", |it| {
            Some(micros(it.takeover.as_ref()?.decided_us))
        })
        .optional("Programmed", |it| {
            Some(micros(it.takeover.as_ref()?.programmed_us))
        })
        .optional("Announced", |it| {
            it.takeover.as_ref()?.announced_us.map(micros)
        })
        .optional("First packet", |it| {
            it.takeover.as_ref()?.first_packet_us.map(micros)
        })
        .optional("Sessions", |it| Some(it.takeover.as_ref()?.sessions))
        .optional("Lost", |it| it.takeover.as_ref()?.lost.map(lost))
        .render(rows)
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
