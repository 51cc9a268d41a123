//! Exports journal events as log records.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use alarms::{AlarmDefinition, StateChange, Topic};
use features::peering::PEER_PATH_EVENT_PREFIX;
use telemetry::{AttributeValue, EventRecord, ExportPriority};
use types::Instant;
use types::alarm::Severity;

use super::{JournalReader, TelemetryContext, unix_nanos};
use crate::records::{LOGIN_AUDIT_PREFIX, RECOVER_SESSION_AUDIT_PREFIX};
use crate::status::alarms::answer_alarms;

pub(super) const PROCESS_EXITED_EVENT: &str = "tandem.process.exited";

#[derive(Default)]
pub(super) struct EventLogExporter {
    journal: JournalReader,
    /// The IDs of this node's shelved alarms, which a configured rule hides. Shelving has no journal entry, so it is
    /// detected by comparison.
    shelved_alarms: BTreeSet<String>,
}

impl EventLogExporter {
    pub(super) fn export(&mut self, ctx: &TelemetryContext, is_last: bool) {
        self.journal.for_each_new(ctx, |event| {
            let is_wanted = matches!(event.topic, Topic::Alarm | Topic::Ha);
            let priority = if is_wanted {
                ExportPriority::Failure
            } else {
                ExportPriority::OneOff
            };
            let record = event_log_record(ctx, event);
            ctx.view.exporter.export_log_record(record, priority);
        });
        let before = std::mem::take(&mut self.shelved_alarms);
        let reply = answer_alarms(&ctx.view, true, None).unwrap_or_default();
        let shelved = reply.alarms.into_iter();
        for alarm in shelved.filter(|it| it.seen_by.contains(&ctx.view.identity.node)) {
            if !before.contains(&alarm.id) {
                let body = format!("{} is shelved by {}", alarm.message, alarm.shelved());
                let kind = ("tandem.alarm.kind", alarm.kind.as_str().into());
                export_record_now(ctx, "tandem.alarm.shelved", body, Some(kind));
            }
            self.shelved_alarms.insert(alarm.id);
        }
        if is_last {
            let body = format!("node {} stops", ctx.view.identity.node);
            export_record_now(ctx, PROCESS_EXITED_EVENT, body, None);
        }
    }
}

fn export_record_now(
    ctx: &TelemetryContext,
    name: &'static str,
    body: String,
    more: Option<(&'static str, AttributeValue)>,
) {
    let record = EventRecord {
        name,
        unix_ns: unix_nanos(&ctx.view),
        severity: Severity::Info,
        body,
        attributes: process_attributes(ctx).into_iter().chain(more).collect(),
        trace: None,
    };
    let exporter = &ctx.view.exporter;
    exporter.export_log_record(record, ExportPriority::Failure);
}

/// The process attributes of a log record. They are not in the resource, where each restart would start new metric
/// series.
fn process_attributes(ctx: &TelemetryContext) -> Vec<(&'static str, AttributeValue)> {
    let started = UNIX_EPOCH + Duration::from_nanos(ctx.view.clock.unix_nanos(Instant::START));
    let started = humantime::format_rfc3339_seconds(started).to_string();
    vec![
        ("process.pid", u64::from(std::process::id()).into()),
        ("process.executable.name", env!("CARGO_BIN_NAME").into()),
        ("process.creation.time", started.as_str().into()),
    ]
}

fn event_log_record(ctx: &TelemetryContext, event: &alarms::Event) -> EventRecord {
    let is_of = |beginning| event.message.starts_with(beginning);
    let (name, severity) = match (event.topic, event.alarm.as_ref().map(|(change, _)| *change)) {
        (Topic::Alarm, Some("add")) => ("tandem.alarm.raised", event.severity),
        (Topic::Alarm, Some("clear")) => ("tandem.alarm.cleared", Severity::Info),
        (Topic::Alarm, _) => ("tandem.alarm.acknowledged", Severity::Info),
        (Topic::Audit, _) if is_of(LOGIN_AUDIT_PREFIX) => ("tandem.user.login", event.severity),
        (Topic::Audit, _) if is_of(RECOVER_SESSION_AUDIT_PREFIX) => {
            ("tandem.ws.recovery", event.severity)
        }
        (Topic::Routing, _) if is_of(PEER_PATH_EVENT_PREFIX) => {
            ("tandem.peer_path.state", event.severity)
        }
        (Topic::Audit, _) => ("tandem.audit", event.severity),
        (Topic::Config, _) => ("tandem.config.committed", event.severity),
        (Topic::Ha, _) => ("tandem.ha.state", event.severity),
        (Topic::Routing, _) => ("tandem.routing.state", event.severity),
        (Topic::System, _) => ("tandem.system.state", event.severity),
    };
    let name = match event.state_change.as_deref() {
        Some(StateChange::Role { .. }) => "tandem.vrrp.transition",
        Some(StateChange::Conflict { .. }) => "tandem.ha.split_brain",
        Some(StateChange::Link { .. }) => "tandem.interface.state",
        Some(StateChange::Leader { .. }) => "tandem.raft.leader.changed",
        Some(StateChange::Verdict { .. } | StateChange::Peer { .. }) | None => name,
    };
    let mut attributes = process_attributes(ctx);
    attributes.push(("tandem.event.sequence", event.sequence.into()));
    attributes.extend(event.operator.as_deref().map(|by| ("user.name", by.into())));
    if let Some((_, key)) = &event.alarm {
        let category = AlarmDefinition::for_kind(&key.kind).category.as_str();
        attributes.extend([
            ("tandem.alarm.kind", key.kind.as_str().into()),
            ("tandem.alarm.severity", event.severity.as_str().into()),
            ("tandem.alarm.category", category.into()),
        ]);
    }
    EventRecord {
        name,
        unix_ns: event.unix_ms.saturating_mul(1_000_000),
        severity,
        body: event.message.clone(),
        attributes,
        trace: None,
    }
}
