//! Exports metrics, spans and log records through OpenTelemetry.
//!
//! Each node exports only its own data. It reads state that the node keeps anyway, so export delays no other
//! task.

pub(crate) mod collect;
mod failover;
mod failover_counts;
mod failover_trace;
mod logs;
mod moved_sessions;
mod settings;
pub(crate) mod spans;
pub(crate) mod subscriber;

use std::sync::Arc;
use std::time::Duration;

use recovery::Cursor;
use runtime::{Subsystem, watch};
use telemetry::{MetricValue, Resource};
use types::Instant;

use crate::process::format::count_to_f64;
use crate::records::events_after;
use crate::status::NodeView;
use crate::status::readings::all_readings;
use collect::all_measures;
use moved_sessions::MovedSessions;
use spans::{trace_apply, trace_setups};

/// How often new events, failovers and metric samples are checked for export.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time allowed for exporting queued data when the node stops.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Accumulates the counters and host metrics that exist only for export. Clones share their state.
#[derive(Clone)]
pub(crate) struct Telemetry {
    view: NodeView,
    tally: telemetry::Tally,
    moves: MovedSessions,
    /// The latest host metrics.
    machine: watch::Sender<Vec<telemetry::Measure>>,
}

impl Telemetry {
    pub(crate) fn new(view: NodeView) -> Self {
        Self {
            view,
            tally: telemetry::Tally::default(),
            moves: MovedSessions::default(),
            machine: watch::Sender::default(),
        }
    }
}

/// Exports whenever the configuration or the environment names a collector.
pub(crate) fn start(ctx: &Telemetry, subsystem: &mut Subsystem) {
    let (ctx, mut shutdown) = (ctx.clone(), subsystem.shutdown());
    subsystem.spawn("export", async move {
        let mut task = ExportTask {
            ctx: &ctx,
            logs: logs::ExportState::default(),
            alarms: collect::AlarmCounter::new(&ctx),
            failovers: failover::ExportState::default(),
            counted: failover_counts::Counted::new(&ctx),
        };
        collect::init_rare_series(&ctx);
        // Cancel safe: a cancelled export returns its data to the queue.
        tokio::select! {
            () = ctx.view.exporter.run(ctx.view.clock) => {}
            () = follow_configuration(&ctx) => {}
            () = collect::poll_host_metrics(&ctx) => {}
            () = task.run() => {}
            () = shutdown.requested() => {}
        }
        task.export_pending(true);
        let _or_lost =
            tokio::time::timeout(FLUSH_TIMEOUT, ctx.view.exporter.flush(ctx.view.clock)).await;
        shutdown.requested().await;
    });
}

/// Configures the exporter, and traces each applied revision.
async fn follow_configuration(ctx: &Telemetry) {
    let (mut running, mut last) = (ctx.view.running.clone(), None);
    loop {
        let record = running.get_and_update().record.clone();
        ctx.view
            .exporter
            .configure(settings::collectors(&ctx.view), otel_resource(&ctx.view));
        if last
            .replace(record.revision)
            .is_some_and(|last| last != record.revision)
        {
            trace_apply(&ctx.view, &record);
        }
        if running.changed().await.is_err() {
            return;
        }
    }
}

/// A read position in the journal, with the journal view that was last read.
#[derive(Default)]
struct JournalReader(Cursor, Arc<alarms::JournalView>);

impl JournalReader {
    /// Calls `take` for each unread event that this node has recorded since the process started.
    fn for_each_new(&mut self, ctx: &Telemetry, take: impl FnMut(&alarms::Event)) {
        let view = Arc::clone(&ctx.view.records.snapshot.get().view);
        if Arc::ptr_eq(&std::mem::replace(&mut self.1, Arc::clone(&view)), &view) {
            return;
        }
        let started = ctx.view.clock.unix_nanos(Instant::START);
        let news = events_after(&view, &mut self.0).into_iter();
        news.map(|(event, _)| event)
            .filter(|event| event.node == ctx.view.site.node && event.incarnation >= started)
            .for_each(take);
    }
}

struct ExportTask<'a> {
    ctx: &'a Telemetry,
    logs: logs::ExportState,
    alarms: collect::AlarmCounter,
    failovers: failover::ExportState,
    counted: failover_counts::Counted,
}

impl ExportTask<'_> {
    async fn run(&mut self) {
        let (ctx, mut sampled) = (self.ctx, 0);
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            self.export_pending(false);
            let step = settings::metrics_interval(&ctx.view)
                .map(|it| ctx.view.clock.unix_millis() / 1_000 / it.as_secs().max(1));
            if step.is_some_and(|step| std::mem::replace(&mut sampled, step) != step) {
                ctx.view.exporter.metrics(
                    &metric_values(&ctx.view),
                    &all_measures(ctx),
                    unix_nanos(&ctx.view),
                );
            }
        }
    }

    /// Exports the failovers, log records and spans that are new since the last call. `is_last` is set at shutdown.
    fn export_pending(&mut self, is_last: bool) {
        let ctx = self.ctx;
        // Update these counters even without an OTLP collector, because Prometheus reads them too.
        self.counted.look(ctx);
        self.alarms.update(ctx);
        if !ctx.view.exporter.is_enabled() {
            return;
        }
        self.failovers.export(ctx, is_last);
        self.logs.export(ctx, is_last);
        trace_setups(ctx);
    }
}

fn seconds(us: i64) -> f64 {
    count_to_f64(us.unsigned_abs()) / if us < 0 { -1e6 } else { 1e6 }
}

/// The trimmed content of a one-line file; empty if it cannot be read.
fn read_trimmed(path: &str) -> String {
    std::fs::read_to_string(path)
        .unwrap_or_default()
        .trim()
        .to_owned()
}

/// The CPU architecture, named according to the OpenTelemetry semantic conventions.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// The OpenTelemetry resource attributes that identify this node.
pub(crate) fn otel_resource(ctx: &NodeView) -> Resource {
    let (cluster, router, node) = (ctx.cluster.id(), &ctx.site.router, &ctx.site.node);
    let host = read_trimmed("/etc/machine-id");
    // Include the node's names, because cloned machines share a machine ID.
    let instance = telemetry::instance_id(&format!("{host}/{cluster}/{router}/{node}"));
    let attributes = [
        ("service.namespace", ctx.valid().authority().name.as_str()),
        ("service.name", "tandem"),
        ("service.instance.id", &instance),
        ("service.version", env!("CARGO_PKG_VERSION")),
        ("service.criticality", "critical"),
        ("host.id", &host),
        ("host.name", node),
        ("host.arch", architecture()),
        ("os.type", std::env::consts::OS),
        ("os.version", &read_trimmed("/proc/sys/kernel/osrelease")),
        ("tandem.cluster.id", cluster),
        ("tandem.router.name", router),
        ("tandem.node.name", node),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()));
    Resource {
        attributes: attributes
            .into_iter()
            .chain(settings::resource_attributes(ctx))
            .filter(|(_, it)| !it.is_empty())
            .collect(),
        started_unix_ns: ctx.clock.unix_nanos(Instant::START),
    }
}

pub(crate) fn metric_values(ctx: &NodeView) -> Vec<MetricValue> {
    all_readings(ctx)
        .into_iter()
        .map(|(metric, it)| MetricValue {
            metric,
            labels: it.series.labels,
            value: it.value,
        })
        .collect()
}

fn unix_nanos(ctx: &NodeView) -> u64 {
    ctx.clock.unix_millis().saturating_mul(1_000_000)
}
