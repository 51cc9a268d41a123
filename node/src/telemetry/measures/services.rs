//! Metrics of the API, alarms, events, commits and the metric store.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alarms::{CATALOG, Definition, Event, JournalView};
use recovery::{Attempt, Census};
use telemetry::{Measure, kinds};
use types::alarm::Severity;

use super::ERROR;
use crate::status::NodeView;
use crate::telemetry::{Reader, Telemetry};

const SEVERITY: &str = "tandem.alarm.severity";
const DIRECTION: &str = "network.io.direction";
/// What the journal calls an alarm's changes, and what it is then.
const CHANGES: [(&str, &str); 3] = [
    ("add", "raised"),
    ("acknowledge", "acknowledged"),
    ("clear", "cleared"),
];

pub(super) fn of_services(ctx: &NodeView) -> Vec<Measure> {
    let (kept, short) = (*ctx.records.kept.borrow(), [("tier", "short")]);
    let picture = Arc::clone(&ctx.records.board.borrow().picture);
    let mut all = vec![
        kinds::SAMPLE.of(&short, kept.times),
        kinds::SAMPLES_LATE.of(&short, kept.late),
        kinds::REQUESTS.of(&[("url.scheme", "https")], ctx.web.calls()),
        kinds::EVENTS_LOST.of(&[(ERROR, "queue_full")], ctx.records.lost()),
    ];
    all.extend(of_sockets(&ctx.web.census()));
    all.extend(of_journal(&picture));
    all
}

/// An order to commit has been answered so.
pub(crate) fn count_commit(ctx: &Telemetry, outcome: &str, took: Duration) {
    ctx.tally.add(&kinds::COMMITS, &[("outcome", outcome)], 1.0);
    ctx.tally
        .time(&kinds::COMMIT, &[("outcome", outcome)], took);
}

fn of_sockets(now: &Census) -> Vec<Measure> {
    let states = [
        ("attached", now.attached),
        ("detached", now.detached),
        ("claimed", now.claims),
    ];
    let sent = [(DIRECTION, "transmit")];
    let channels = || {
        now.counts
            .channels()
            .map(|(channel, it)| (channel.as_str(), it))
    };
    let events: u64 = channels().map(|(_, it)| it.messages).sum();
    [
        kinds::WS_SESSIONS.by(&[], "state", states),
        kinds::WS_MESSAGES.by(
            &sent,
            "channel",
            channels().map(|(name, it)| (name, it.messages)),
        ),
        kinds::WS_MESSAGES.both_ways(&[], [now.counts.requests, now.counts.messages - events]),
        kinds::WS_CONFLATED.by(
            &[],
            "channel",
            channels().map(|(name, it)| (name, it.conflated)),
        ),
        // These are not looked at, and so not timed.
        vec![kinds::RECOVERIES.of(&[("outcome", "rate_limited")], now.counts.limited)],
    ]
    .concat()
}

/// Each kind of alarm has its series before it is raised.
fn of_journal(picture: &JournalView) -> Vec<Measure> {
    let class = |it: &Definition| (it.severity.as_str(), it.category.as_str());
    let mut alarms: BTreeMap<_, u64> = CATALOG.iter().map(|it| (class(it), 0)).collect();
    for key in picture.alarms.keys() {
        *alarms.entry(class(Definition::of(&key.kind))).or_default() += 1;
    }
    let mut events = BTreeMap::<_, u64>::new();
    for event in &picture.events {
        *events.entry(event.topic.as_str()).or_default() += 1;
    }
    let mut all = kinds::EVENTS.by(&[], "channel", events);
    all.extend(alarms.into_iter().map(|((severity, category), count)| {
        kinds::ALARMS.of(
            &[(SEVERITY, severity), ("tandem.alarm.category", category)],
            count,
        )
    }));
    all
}

/// Gives commits and recoveries their series before the first one.
pub(in crate::telemetry) fn expect_rare(ctx: &Telemetry) {
    ctx.tally.expect(&kinds::REPLAYED, &[]);
    for kind in [&kinds::COMMITS, &kinds::COMMIT] {
        ctx.tally.expect(kind, &[("outcome", "committed")]);
    }
    for kind in [&kinds::RECOVERIES, &kinds::RECOVERY] {
        for outcome in ["ok", "ok_peer", "token_unknown", "gap"] {
            ctx.tally.expect(kind, &[("outcome", outcome)]);
        }
    }
}

/// The catalogue's word where it has one.
pub(in crate::telemetry) fn recovery_outcome(attempt: &Attempt) -> String {
    match attempt.outcome {
        Ok(_) if attempt.has_moved => "ok_peer".to_owned(),
        Ok(_) => "ok".to_owned(),
        Err("API_KEY_VERIFICATION_FAILED") => "key".to_owned(),
        Err(code) => code.trim_start_matches("RECOVERY_").to_ascii_lowercase(),
    }
}

/// Counts what this node puts on record of alarms.
pub(in crate::telemetry) struct AlarmCounter(Reader);

impl AlarmCounter {
    pub(in crate::telemetry) fn new(ctx: &Telemetry) -> Self {
        for (severity, _) in Severity::WORDS {
            for (_, to) in CHANGES {
                ctx.tally.expect(
                    &kinds::ALARM_TRANSITIONS,
                    &[(SEVERITY, severity), ("to", to)],
                );
            }
        }
        Self(Reader::default())
    }

    pub(in crate::telemetry) fn look(&mut self, ctx: &Telemetry) {
        self.0.each(ctx, |event: &Event| {
            if let Some((change, key)) = &event.alarm
                && let Some((_, to)) = CHANGES.iter().find(|(known, _)| known == change)
            {
                let severity = Definition::of(&key.kind).severity.as_str();
                ctx.tally.add(
                    &kinds::ALARM_TRANSITIONS,
                    &[(SEVERITY, severity), ("to", to)],
                    1.0,
                );
            }
        });
    }
}
