//! Metrics of the API, alarms, events, commits and the metric store.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alarms::{AlarmDefinition, CATALOG, Event, JournalView};
use recovery::{HubStats, RecoveryAttempt};
use telemetry::{Measurement, kinds};
use types::alarm::Severity;

use super::{DIRECTION_KEY, ERROR_TYPE_KEY};
use crate::status::NodeView;
use crate::telemetry::{JournalReader, TelemetryContext};

const SEVERITY_KEY: &str = "tandem.alarm.severity";
/// Maps the journal's name of an alarm change to the label of the resulting state.
const ALARM_STATE_LABELS: [(&str, &str); 3] = [
    ("add", "raised"),
    ("acknowledge", "acknowledged"),
    ("clear", "cleared"),
];

pub(super) fn monitoring_and_web_measures(ctx: &NodeView) -> Vec<Measurement> {
    let (kept, short) = (*ctx.monitoring.store_stats.get(), [("tier", "short")]);
    let journal = Arc::clone(&ctx.monitoring.snapshot.get().view);
    let (calls, dropped) = (
        ctx.web.calls_in_progress(),
        ctx.monitoring.dropped_journal_entries(),
    );
    let mut all = vec![
        kinds::STATS_SAMPLE_DURATION.measurement(&short, kept.write_durations),
        kinds::SAMPLES_LATE.measurement(&short, kept.late_sample_count),
        kinds::HTTP_ACTIVE_REQUESTS.measurement(&[("url.scheme", "https")], calls),
        kinds::EVENTS_LOST.measurement(&[(ERROR_TYPE_KEY, "queue_full")], dropped),
    ];
    all.extend(websocket_measures(&ctx.web.websocket_stats()));
    all.extend(event_and_alarm_measures(&journal));
    all
}

pub(crate) fn record_config_commit_metrics(ctx: &TelemetryContext, outcome: &str, took: Duration) {
    let (metrics, labels) = (&ctx.accumulator, [("outcome", outcome)]);
    metrics.add(&kinds::COMMITS, &labels, 1.0);
    metrics.record_duration(&kinds::COMMIT_DURATION, &labels, took);
}

fn websocket_measures(now: &HubStats) -> Vec<Measurement> {
    let states = [
        ("attached", now.attached_sessions),
        ("detached", now.detached_sessions),
        ("claimed", now.pending_recoveries),
    ];
    let (sent, counters) = ([(DIRECTION_KEY, "transmit")], &now.counters);
    let channels = || {
        counters
            .per_channel_counts()
            .map(|(name, it)| (name.as_str(), it))
    };
    let events: u64 = channels().map(|(_, it)| it.sequenced_messages).sum();
    let messages = channels().map(|(name, it)| (name, it.sequenced_messages));
    let conflated = channels().map(|(name, it)| (name, it.superseded_updates));
    [
        kinds::WS_SESSIONS.by_attribute(&[], "state", states),
        kinds::WS_MESSAGES.by_attribute(&sent, "channel", messages),
        kinds::WS_MESSAGES.rx_tx_measurements(
            &[],
            [counters.requests, counters.sequenced_messages - events],
        ),
        kinds::WS_CONFLATED.by_attribute(&[], "channel", conflated),
        // Rate-limited attempts are rejected unprocessed, so they have no duration.
        vec![kinds::WS_RECOVERIES.measurement(
            &[("outcome", "rate_limited")],
            counters.rate_limited_recoveries,
        )],
    ]
    .concat()
}

/// Event counts by topic, and active alarms by severity and category. Every alarm class has a series, even at zero.
fn event_and_alarm_measures(journal: &JournalView) -> Vec<Measurement> {
    let class = |it: &AlarmDefinition| (it.severity.as_str(), it.category.as_str());
    let mut alarms: BTreeMap<_, u64> = CATALOG.iter().map(|it| (class(it), 0)).collect();
    for key in journal.alarms.keys() {
        let definition = AlarmDefinition::for_kind(&key.kind);
        *alarms.entry(class(definition)).or_default() += 1;
    }
    let mut events = BTreeMap::<_, u64>::new();
    for event in &journal.events {
        *events.entry(event.topic.as_str()).or_default() += 1;
    }
    let mut all = kinds::EVENTS.by_attribute(&[], "channel", events);
    all.extend(alarms.into_iter().map(|((severity, category), count)| {
        let labels = [
            (SEVERITY_KEY, severity),
            ("tandem.alarm.category", category),
        ];
        kinds::ALARMS.measurement(&labels, count)
    }));
    all
}

/// Registers the metric series of commits and WebSocket recoveries at zero, so that they exist before the first such
/// event.
pub(in crate::telemetry) fn register_zero_series(ctx: &TelemetryContext) {
    ctx.accumulator.register(&kinds::WS_REPLAYED_MESSAGES, &[]);
    for kind in [&kinds::COMMITS, &kinds::COMMIT_DURATION] {
        ctx.accumulator.register(kind, &[("outcome", "committed")]);
    }
    for kind in [&kinds::WS_RECOVERIES, &kinds::WS_RECOVERY_DURATION] {
        for outcome in ["ok", "ok_peer", "token_unknown", "gap"] {
            ctx.accumulator.register(kind, &[("outcome", outcome)]);
        }
    }
}

/// The `outcome` label of a WebSocket recovery, using the metric catalogue's name where it defines one.
pub(in crate::telemetry) fn recovery_outcome(attempt: &RecoveryAttempt) -> String {
    match attempt.replayed_count_or_error {
        Ok(_) if attempt.moved_from_peer => "ok_peer".to_owned(),
        Ok(_) => "ok".to_owned(),
        Err("API_KEY_VERIFICATION_FAILED") => "key".to_owned(),
        Err(code) => code.trim_start_matches("RECOVERY_").to_ascii_lowercase(),
    }
}

/// Counts the alarm transitions that this node records in the journal.
pub(in crate::telemetry) struct AlarmCounter(JournalReader);

impl AlarmCounter {
    pub(in crate::telemetry) fn new(ctx: &TelemetryContext) -> Self {
        for (severity, _) in Severity::KEYWORDS {
            for (_, to) in ALARM_STATE_LABELS {
                let labels: [(_, &str); 2] = [(SEVERITY_KEY, severity), ("to", to)];
                ctx.accumulator.register(&kinds::ALARM_TRANSITIONS, &labels);
            }
        }
        Self(JournalReader::default())
    }

    pub(in crate::telemetry) fn update(&mut self, ctx: &TelemetryContext) {
        self.0.for_each_new(ctx, |event: &Event| {
            if let Some((change, key)) = &event.alarm
                && let Some((_, to)) = ALARM_STATE_LABELS.iter().find(|(known, _)| known == change)
            {
                let severity = AlarmDefinition::for_kind(&key.kind).severity.as_str();
                let labels = [(SEVERITY_KEY, severity), ("to", *to)];
                ctx.accumulator.add(&kinds::ALARM_TRANSITIONS, &labels, 1.0);
            }
        });
    }
}
