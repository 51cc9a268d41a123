//! The bridge to OpenTelemetry: what this node has done, as metrics, spans and log records (ADR 37).
//!
//! Each node tells its own part and no more. All is read from what the node keeps anyway, so nothing here is on anybody's way.

mod failover;
mod failover_counts;
mod measures;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use alarms::{Change, Topic};
use ops::web::Served;
use recovery::{Attempt, Cursor};
use runtime::Subsystem;
use telemetry::kinds::{RECOVERIES, RECOVERY, REPLAYED, REQUEST};
use telemetry::{Attribute, Figure, Record, Resource, Span, TraceId, Worth};
use types::alarm::Severity;
use types::{Instant, Revision};

use crate::operator::{Desk, exact};
use crate::plan;

/// Between two looks at what has happened.
const GLANCE: Duration = Duration::from_secs(1);
/// For what waits when the node stops.
const LAST_WORDS: Duration = Duration::from_secs(1);
/// A call that takes longer is always traced.
const SLOW: Duration = Duration::from_secs(1);

/// Exports whenever the configuration names a collector.
pub(crate) fn start(desk: &Desk, subsystem: &mut Subsystem) {
    let (desk, mut shutdown) = (desk.clone(), subsystem.shutdown());
    subsystem.spawn("export", async move {
        let mut teller = Teller {
            desk: &desk,
            log: Reader::default(),
            alarms: measures::AlarmCounter::new(&desk),
            failovers: failover::Told::default(),
            counted: failover_counts::Counted::new(&desk),
        };
        measures::expect_rare(&desk);
        let now = || desk.clock.now();
        // Cancel safe: what is taken from the queue goes back into it.
        tokio::select! {
            () = desk.telemetry.run(now) => {}
            () = follow_configuration(&desk) => {}
            () = measures::follow_machine(&desk) => {}
            () = teller.run() => {}
            () = shutdown.requested() => {}
        }
        teller.tell(true);
        let _or_lost = tokio::time::timeout(LAST_WORDS, desk.telemetry.flush(now)).await;
        shutdown.requested().await;
    });
}

/// Aims the exporter, and traces each revision that comes into force.
async fn follow_configuration(desk: &Desk) {
    let (mut running, mut last) = (desk.running.clone(), None);
    loop {
        let record = running.borrow_and_update().record.clone();
        let collector = desk
            .valid()
            .router(&desk.site.router)
            .and_then(plan::operators::collector);
        desk.telemetry
            .aim(collector.map(|collector| (collector, desk.resource())));
        if last
            .replace(record.revision)
            .is_some_and(|last| last != record.revision)
        {
            let time = record.at_unix_ms.saturating_mul(1_000_000)..desk.unix_nanos();
            desk.telemetry.spans(
                vec![Span::child(
                    desk.commit_trace(record.revision),
                    &desk.site.node,
                    "config.apply",
                    time,
                )],
                Worth::Rare,
            );
        }
        if running.changed().await.is_err() {
            return;
        }
    }
}

/// How far the journal is read, and the picture in which that was looked up.
#[derive(Default)]
struct Reader(Cursor, Arc<alarms::Picture>);

impl Reader {
    /// Shows `take` what this node has put on record in this life, and is not read yet.
    fn each(&mut self, desk: &Desk, take: impl FnMut(&alarms::Event)) {
        let picture = Arc::clone(&desk.oversight.board.borrow().picture);
        if Arc::ptr_eq(
            &std::mem::replace(&mut self.1, Arc::clone(&picture)),
            &picture,
        ) {
            return;
        }
        let started = desk.clock.unix_nanos(Instant::START);
        let news = crate::oversight::news(&picture, &mut self.0).into_iter();
        news.map(|(event, _)| event)
            .filter(|event| event.node == desk.site.node && event.life >= started)
            .for_each(take);
    }
}

struct Teller<'a> {
    desk: &'a Desk,
    log: Reader,
    alarms: measures::AlarmCounter,
    failovers: failover::Told,
    counted: failover_counts::Counted,
}

impl Teller<'_> {
    async fn run(&mut self) {
        let (desk, mut sampled) = (self.desk, 0);
        loop {
            tokio::time::sleep(GLANCE).await;
            self.tell(false);
            let step = desk
                .collector()
                .map(|it| desk.clock.unix_millis() / 1_000 / it.interval.as_secs().max(1));
            if step.is_some_and(|step| std::mem::replace(&mut sampled, step) != step) {
                desk.telemetry
                    .figures(&desk.figures(), &desk.measures(), desk.unix_nanos());
            }
        }
    }

    /// What has happened here in this life, and is not told yet.
    fn tell(&mut self, is_last: bool) {
        let desk = self.desk;
        // Prometheus is no collector.
        self.counted.look(desk);
        self.alarms.look(desk);
        if desk.collector().is_none() {
            return;
        }
        self.failovers.tell(desk, is_last);
        self.log.each(desk, |event| {
            let is_wanted = matches!(event.topic, Topic::Alarm | Topic::Ha);
            let worth = if is_wanted {
                Worth::Failure
            } else {
                Worth::Rare
            };
            desk.telemetry.record(record(event), worth);
        });
    }
}

/// Of a file of one line; empty without it.
fn line_of(path: &str) -> String {
    std::fs::read_to_string(path)
        .unwrap_or_default()
        .trim()
        .to_owned()
}

/// As OpenTelemetry's conventions call it.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn record(event: &alarms::Event) -> Record {
    let (name, severity) = match (event.topic, event.alarm.as_ref().map(|(change, _)| *change)) {
        (Topic::Alarm, Some("add")) => ("tandem.alarm.raised", event.severity),
        (Topic::Alarm, Some("clear")) => ("tandem.alarm.cleared", Severity::Info),
        (Topic::Alarm, _) => ("tandem.alarm.acknowledged", Severity::Info),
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
    let mut attributes: Vec<(_, Attribute)> = vec![
        ("tandem.event.sequence", event.sequence.into()),
        ("process.pid", u64::from(std::process::id()).into()),
    ];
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

impl Desk {
    fn collector(&self) -> Option<config::valid::Collector> {
        self.valid().router(&self.site.router)?.collector.clone()
    }

    /// Who this node is to a monitoring system (observability.md 2).
    pub(crate) fn resource(&self) -> Resource {
        let (cluster, router, node) = (self.cluster.id(), &self.site.router, &self.site.node);
        let host = line_of("/etc/machine-id");
        // Machines that were cloned have one id.
        let instance = telemetry::instance_id(&format!("{host}/{cluster}/{router}/{node}"));
        let attributes = [
            ("service.namespace", self.valid().authority().name.as_str()),
            ("service.name", "tandem"),
            ("service.instance.id", &instance),
            ("service.version", env!("CARGO_PKG_VERSION")),
            ("service.criticality", "critical"),
            ("host.id", &host),
            ("host.name", node),
            ("host.arch", architecture()),
            ("os.type", std::env::consts::OS),
            ("os.version", &line_of("/proc/sys/kernel/osrelease")),
            ("tandem.cluster.id", cluster),
            ("tandem.router.name", router),
            ("tandem.node.name", node),
        ]
        .map(|(name, value)| (name, value.to_owned()));
        Resource {
            attributes: attributes
                .into_iter()
                .filter(|(_, it)| !it.is_empty())
                .collect(),
            started_unix_ns: self.clock.unix_nanos(Instant::START),
        }
    }

    pub(crate) fn figures(&self) -> Vec<Figure> {
        self.readings()
            .into_iter()
            .map(|(metric, it)| Figure {
                metric,
                labels: it.series.labels,
                value: it.value,
            })
            .collect()
    }

    /// A commit that has made `revision` and has taken so long. Each node adds when it has come into force there.
    pub(crate) fn trace_commit(&self, revision: Revision, by: &str, took: Duration) {
        let span = Span::root(
            self.commit_trace(revision),
            "config.commit",
            self.until_now(took),
        );
        self.telemetry.spans(
            vec![
                span.with("tandem.config.revision", revision.0)
                    .with("user.name", by),
            ],
            Worth::Rare,
        );
    }

    /// Each call with a good key is timed. One in ten is traced, and each that fails, is slow, or is sampled by its caller.
    pub(crate) fn trace_call(&self, call: Served<'_>) {
        let attributes = [
            ("http.request.method", call.method),
            ("http.route", call.route),
            ("http.response.status_code", &call.status.to_string()),
        ];
        self.tally.time(&REQUEST, &attributes, call.took);
        let mut span = self.served_span(&format!("{} {}", call.method, call.route), call.took);
        let is_sampled = call
            .traceparent
            .and_then(|header| span.follow(header))
            .unwrap_or_else(|| span.is_chosen());
        span.is_error = call.status >= 500;
        if is_sampled || call.status >= 400 || call.took > SLOW {
            let span = span
                .with("http.request.method", call.method)
                .with("http.route", call.route)
                .with("url.scheme", "https");
            self.telemetry.spans(
                vec![span.with("http.response.status_code", u64::from(call.status))],
                Worth::Common,
            );
        }
    }

    /// Each is timed. Each that has moved a session here is traced, and one in ten of the others.
    pub(crate) fn trace_recovery(&self, attempt: &Attempt) {
        let outcome = measures::recovery_outcome(attempt);
        self.tally.add(&RECOVERIES, &[("outcome", &outcome)], 1.0);
        self.tally
            .time(&RECOVERY, &[("outcome", &outcome)], attempt.took);
        if let Ok(replayed) = attempt.outcome {
            self.tally.add(&REPLAYED, &[], exact(replayed));
        }
        let mut span = self
            .served_span("ws.recover", attempt.took)
            .with("tandem.ws.moved", attempt.has_moved);
        span.is_error = attempt.outcome.is_err();
        if attempt.has_moved || span.is_chosen() {
            let span = match attempt.outcome {
                Ok(replayed) => span.with("tandem.ws.replayed", replayed),
                Err(code) => span.with("error.type", code),
            };
            self.telemetry.spans(vec![span], Worth::Common);
        }
    }

    fn served_span(&self, name: &str, took: Duration) -> Span {
        let when = self.clock.unix_nanos(self.clock.now()).to_string();
        let mut span = Span::root(
            TraceId::derive(&["call", self.cluster.id(), &self.site.node, &when]),
            name,
            self.until_now(took),
        );
        span.is_server = true;
        span
    }

    fn commit_trace(&self, revision: Revision) -> TraceId {
        TraceId::derive(&["commit", self.cluster.id(), &revision.0.to_string()])
    }

    fn until_now(&self, took: Duration) -> Range<u64> {
        let now = self.unix_nanos();
        now.saturating_sub(took.as_nanos().try_into().unwrap_or(u64::MAX))..now
    }

    fn unix_nanos(&self) -> u64 {
        self.clock.unix_millis().saturating_mul(1_000_000)
    }
}
