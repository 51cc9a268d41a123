//! The bridge to OpenTelemetry: what this node has done, as metrics, spans and log records (ADR 37).
//!
//! Each node tells its own part and no more. All is read from what the node keeps anyway, so nothing here is on anybody's way.

mod failover;
mod failover_counts;
mod failover_trace;
mod logs;
mod measures;
mod moved_sessions;
mod spans;

use std::sync::Arc;
use std::time::Duration;

use recovery::Cursor;
use runtime::Subsystem;
use telemetry::{ExportPriority, MetricValue, Resource, Span};
use types::Instant;

use crate::api::Desk;
use crate::plan;
use crate::status::stats::exact;
pub(crate) use moved_sessions::Moves;

/// Between two looks at what has happened.
const GLANCE: Duration = Duration::from_secs(1);
/// For what waits when the node stops.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// Exports whenever the configuration names a collector.
pub(crate) fn start(desk: &Desk, subsystem: &mut Subsystem) {
    let (desk, mut shutdown) = (desk.clone(), subsystem.shutdown());
    subsystem.spawn("export", async move {
        let mut teller = Teller {
            desk: &desk,
            logs: logs::Told::default(),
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
            .and_then(plan::management::collector);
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
                ExportPriority::Rare,
            );
        }
        if running.changed().await.is_err() {
            return;
        }
    }
}

/// How far the journal is read, and the picture in which that was looked up.
#[derive(Default)]
struct Reader(Cursor, Arc<alarms::JournalView>);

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
        let news = crate::monitoring::news(&picture, &mut self.0).into_iter();
        news.map(|(event, _)| event)
            .filter(|event| event.node == desk.site.node && event.life >= started)
            .for_each(take);
    }
}

struct Teller<'a> {
    desk: &'a Desk,
    logs: logs::Told,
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
        self.logs.tell(desk, is_last);
        desk.trace_setups();
    }
}

fn seconds(us: i64) -> f64 {
    exact(us.unsigned_abs()) / if us < 0 { -1e6 } else { 1e6 }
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

    pub(crate) fn figures(&self) -> Vec<MetricValue> {
        self.readings()
            .into_iter()
            .map(|(metric, it)| MetricValue {
                metric,
                labels: it.series.labels,
                value: it.value,
            })
            .collect()
    }

    fn unix_nanos(&self) -> u64 {
        self.clock.unix_millis().saturating_mul(1_000_000)
    }
}
