//! Exports journal events as log records.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use alarms::{Change, Topic};
use telemetry::{Attribute, ExportPriority, Record};
use types::Instant;
use types::alarm::Severity;

use super::{Reader, Telemetry, unix_nanos};
use crate::records::{LOGGING_IN, PEER_PATH, RECOVERING};
use crate::status::alarms::answer_alarms;

pub(super) const EXITED: &str = "tandem.process.exited";

#[derive(Default)]
pub(super) struct ExportState {
    journal: Reader,
    /// The ids of this node's alarms that are: shelving is the configuration's doing, and no entry of the journal.
    shelved: BTreeSet<String>,
}

impl ExportState {
    pub(super) fn tell(&mut self, ctx: &Telemetry, is_last: bool) {
        self.journal.each(ctx, |event| {
            let is_wanted = matches!(event.topic, Topic::Alarm | Topic::Ha);
            let worth = if is_wanted {
                ExportPriority::Failure
            } else {
                ExportPriority::Rare
            };
            ctx.view.exporter.record(record(ctx, event), worth);
        });
        let before = std::mem::take(&mut self.shelved);
        let shelved = answer_alarms(&ctx.view, true, None)
            .unwrap_or_default()
            .alarms;
        for alarm in shelved
            .into_iter()
            .filter(|it| it.seen_by.contains(&ctx.view.site.node))
        {
            if !before.contains(&alarm.id) {
                let body = format!("{} is shelved by {}", alarm.message, alarm.shelved());
                let kind = ("tandem.alarm.kind", alarm.kind.as_str().into());
                tell_now(ctx, "tandem.alarm.shelved", body, Some(kind));
            }
            self.shelved.insert(alarm.id);
        }
        if is_last {
            tell_now(
                ctx,
                EXITED,
                format!("node {} stops", ctx.view.site.node),
                None,
            );
        }
    }
}

fn tell_now(
    ctx: &Telemetry,
    name: &'static str,
    body: String,
    more: Option<(&'static str, Attribute)>,
) {
    let record = Record {
        name,
        unix_ns: unix_nanos(&ctx.view),
        severity: Severity::Info,
        body,
        attributes: process(ctx).into_iter().chain(more).collect(),
        trace: None,
    };
    ctx.view.exporter.record(record, ExportPriority::Failure);
}

/// Not in the resource, where each restart would end all series.
fn process(ctx: &Telemetry) -> Vec<(&'static str, Attribute)> {
    let started = UNIX_EPOCH + Duration::from_nanos(ctx.view.clock.unix_nanos(Instant::START));
    let started = humantime::format_rfc3339_seconds(started).to_string();
    vec![
        ("process.pid", u64::from(std::process::id()).into()),
        ("process.executable.name", env!("CARGO_BIN_NAME").into()),
        ("process.creation.time", started.as_str().into()),
    ]
}

fn record(ctx: &Telemetry, event: &alarms::Event) -> Record {
    let is_of = |beginning| event.message.starts_with(beginning);
    let (name, severity) = match (event.topic, event.alarm.as_ref().map(|(change, _)| *change)) {
        (Topic::Alarm, Some("add")) => ("tandem.alarm.raised", event.severity),
        (Topic::Alarm, Some("clear")) => ("tandem.alarm.cleared", Severity::Info),
        (Topic::Alarm, _) => ("tandem.alarm.acknowledged", Severity::Info),
        (Topic::Audit, _) if is_of(LOGGING_IN) => ("tandem.user.login", event.severity),
        (Topic::Audit, _) if is_of(RECOVERING) => ("tandem.ws.recovery", event.severity),
        (Topic::Routing, _) if is_of(PEER_PATH) => ("tandem.peer_path.state", event.severity),
        (Topic::Audit, _) => ("tandem.audit", event.severity),
        (Topic::Config, _) => ("tandem.config.committed", event.severity),
        (Topic::Ha, _) => ("tandem.ha.state", event.severity),
        (Topic::Routing, _) => ("tandem.routing.state", event.severity),
        (Topic::System, _) => ("tandem.system.state", event.severity),
    };
    let name = match &event.change {
        Some(Change::Role { .. }) => "tandem.vrrp.transition",
        Some(Change::Conflict { .. }) => "tandem.ha.split_brain",
        Some(Change::Link { .. }) => "tandem.interface.state",
        Some(Change::Leader { .. }) => "tandem.raft.leader.changed",
        Some(Change::Verdict { .. } | Change::Peer { .. }) | None => name,
    };
    let mut attributes = process(ctx);
    attributes.push(("tandem.event.sequence", event.sequence.into()));
    attributes.extend(event.by.as_deref().map(|by| ("user.name", by.into())));
    if let Some((_, key)) = &event.alarm {
        attributes.extend([
            ("tandem.alarm.kind", key.kind.as_str().into()),
            ("tandem.alarm.severity", event.severity.as_str().into()),
            (
                "tandem.alarm.category",
                alarms::Definition::of(&key.kind).category.as_str().into(),
            ),
        ]);
    }
    Record {
        name,
        unix_ns: event.unix_ms.saturating_mul(1_000_000),
        severity,
        body: event.message.clone(),
        attributes,
        trace: None,
    }
}
