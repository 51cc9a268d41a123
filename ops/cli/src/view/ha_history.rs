//! Renders `show ha history`: role changes and drills, newest first.

use proto::ops::{DrillReport, HaHistoryReply, LostSessions, RoleChange, Takeover};

use crate::args::RowLimit;
use crate::render::{TableBuilder, format_micros, format_timestamp};
use crate::view::{View, ViewOptions};

impl View for HaHistoryReply {
    fn render_body(&self, options: ViewOptions) -> String {
        if self.changes.is_empty() {
            return "No role changes are recorded.\n".to_owned();
        }

        let mut text = "Role changes (takeover times since the peer was last heard)\n".to_owned();
        text.push_str(&role_changes_table(&self.changes, options.rows));
        let takeovers = self.changes.iter().filter_map(|it| it.takeover.as_ref());
        let mut routing = takeovers.flat_map(|it| it.routing.iter().rev()).peekable();
        if routing.peek().is_some() {
            text.push_str("\nRouting protocols after these takeovers\n");
            text.push_str(&super::routing::stale_route_sweeps_table(routing, options));
        }
        if !self.drills.is_empty() {
            text.extend(["\nDrills\n", &drills_table(&self.drills, options.rows)]);
        }
        text
    }
}

fn drills_table(reports: &[DrillReport], rows: RowLimit) -> String {
    TableBuilder::new(reports)
        .column("Time", |it| format_timestamp(it.at_unix_ms))
        .column("Target", |it| format!("{} for {}", it.name, it.group))
        .column("Kind", |it| &it.kind)
        .column("By", |it| &it.by)
        .optional_column("Takeover time", |it| it.taken_after_us.map(format_micros))
        .optional_column("Loss", |it| it.loss_percent.map(|loss| format!("{loss} %")))
        .column("Outcome", |it| match it.finding.as_str() {
            "" => it.outcome.clone(),
            finding => format!("{}: {finding}", it.outcome),
        })
        .render(rows)
}

fn role_changes_table(changes: &[RoleChange], rows: RowLimit) -> String {
    let time = |change: &RoleChange, step: fn(&Takeover) -> Option<u64>| {
        step(change.takeover.as_ref()?).map(format_micros)
    };
    TableBuilder::new(changes)
        .column("Time", |it| format_timestamp(it.at_unix_ms))
        .column("Node", |it| &it.name)
        .column("Change", |it| format!("{} {}", it.change, it.group))
        .column("Epoch", |it| &it.epoch)
        .column("Cause", |it| &it.cause)
        .optional_column("Detected", |it| time(it, |it| Some(it.detected_us)))
        .optional_column("Decided", |it| time(it, |it| Some(it.decided_us)))
        .optional_column("Programmed", |it| time(it, |it| Some(it.programmed_us)))
        .optional_column("Announced", |it| time(it, |it| it.announced_us))
        .optional_column("First packet", |it| time(it, |it| it.first_packet_us))
        .optional_column("Sessions", |it| Some(it.takeover.as_ref()?.sessions))
        .optional_column("Lost", |it| {
            it.takeover.as_ref()?.lost.map(lost_sessions_text)
        })
        .render(rows)
}

fn lost_sessions_text(lost: LostSessions) -> String {
    let reasons = [
        (lost.not_replicated, "not replicated"),
        (lost.no_room, "by table overflow"),
        (lost.port_collision, "by port collision"),
    ];
    let found = reasons.iter().filter(|(sessions, _)| *sessions > 0);
    let found: Vec<_> = found.map(|(count, why)| format!("{count} {why}")).collect();
    if found.is_empty() {
        "0".to_owned()
    } else {
        found.join(", ")
    }
}
