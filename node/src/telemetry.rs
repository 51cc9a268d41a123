//! Exports metrics, spans and log records through OpenTelemetry.
//!
//! Each node exports only its own data. It reads state that the node keeps anyway, so export delays no other
//! task.

pub(crate) mod collect;
mod failover;
mod failover_counts;
mod failover_trace;
pub(crate) mod log_queue;
mod logs;
mod moved_sessions;
mod settings;
pub(crate) mod spans;
pub(crate) mod subscriber;

use std::sync::Arc;
use std::time::Duration;

use collect::all_measures;
use context::format::count_to_f64;
use futures::future::BoxFuture;
use moved_sessions::WebSocketMigrationTimes;
use recovery::Cursor;
use runtime::actor::{Actor, Event};
use runtime::{Subsystem, watch};
use spans::{trace_config_apply, trace_session_setups};
use telemetry::{MetricValue, Resource};
use types::{Instant, Revision};

use crate::records::events_after;
use crate::status::NodeView;
use crate::status::readings::all_metric_readings;

const EXPORT_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time allowed for exporting queued data when the node stops.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Accumulates the counters and host metrics that exist only for export. Clones share their state.
#[derive(Clone)]
pub(crate) struct TelemetryContext {
    view: NodeView,
    accumulator: telemetry::MetricAccumulator,
    moved_sessions: WebSocketMigrationTimes,
    host_metrics: watch::Sender<Vec<telemetry::Measurement>>,
}

impl TelemetryContext {
    pub(crate) fn new(view: NodeView) -> Self {
        Self {
            view,
            accumulator: telemetry::MetricAccumulator::default(),
            moved_sessions: WebSocketMigrationTimes::default(),
            host_metrics: watch::Sender::default(),
        }
    }
}

pub(crate) fn start_exporter(ctx: &TelemetryContext, subsystem: &mut Subsystem) {
    let (exporter, clock) = (ctx.view.exporter.clone(), ctx.view.clock);
    collect::register_zero_series(ctx);
    let export = ExportActor {
        ctx: ctx.clone(),
        send_loop: Box::pin(async move { exporter.run(clock).await }),
        revision: None,
        clock_steps_us: 0,
        logs: logs::EventLogExporter::default(),
        alarms: collect::AlarmCounter::new(ctx),
        failovers: failover::FailoverSpanExporter::default(),
        failover_counter: failover_counts::FailoverCounter::new(ctx),
        host_sampler: collect::HostSampler::default(),
        has_prometheus: false,
        last_export_interval: 0,
        poll_at: None,
    };
    subsystem.spawn_actor("telemetry", clock, export);
}

/// A read position in the event journal, with the journal snapshot that was last read.
#[derive(Default)]
struct JournalReader(Cursor, Arc<alarms::JournalView>);

impl JournalReader {
    /// Calls `take` for each unread event that this node has recorded since the process started.
    fn for_each_new(&mut self, ctx: &TelemetryContext, take: impl FnMut(&alarms::Event)) {
        let view = Arc::clone(&ctx.view.monitoring.snapshot.get().view);
        if Arc::ptr_eq(&std::mem::replace(&mut self.1, Arc::clone(&view)), &view) {
            return;
        }
        let started = ctx.view.clock.unix_nanos_at_start();
        let news = events_after(&view, &mut self.0).into_iter();
        news.map(|(event, _)| event)
            .filter(|event| {
                event.node == ctx.view.identity.node && event.process_start_unix_ns == started
            })
            .for_each(take);
    }
}

enum ExportMessage {
    ConfigChanged,
    HostMetrics(Vec<telemetry::Measurement>),
}

struct ExportActor {
    ctx: TelemetryContext,
    /// The future that sends the exporter's queued data to the OTLP collectors.
    send_loop: BoxFuture<'static, ()>,
    revision: Option<Revision>,
    /// The clock steps that the exported start time of the process includes.
    clock_steps_us: i64,
    logs: logs::EventLogExporter,
    alarms: collect::AlarmCounter,
    failovers: failover::FailoverSpanExporter,
    failover_counter: failover_counts::FailoverCounter,
    host_sampler: collect::HostSampler,
    has_prometheus: bool,
    /// The Unix time of the last metric export, divided by the export interval.
    last_export_interval: u64,
    /// When to next check for new data to export; `None` if neither an OTLP collector nor Prometheus is configured.
    poll_at: Option<Instant>,
}

impl Actor for ExportActor {
    type Message = ExportMessage;

    async fn receive(&mut self) -> Option<ExportMessage> {
        // Cancel safe: `send_loop` keeps its progress, and the other branches only wait.
        tokio::select! {
            () = &mut self.send_loop => None,
            changed = self.ctx.view.running_config.changed() => changed.ok().map(|()| ExportMessage::ConfigChanged),
            Some(measures) = self.host_sampler.next_sample() => Some(ExportMessage::HostMetrics(measures)),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.poll_at
    }

    async fn handle(&mut self, event: Event<ExportMessage>, _: Instant) {
        match event {
            Event::Started | Event::Message(ExportMessage::ConfigChanged) => self.configure(),
            Event::Message(ExportMessage::HostMetrics(measures)) => {
                self.ctx.host_metrics.send(measures);
            }
            Event::Deadline => {
                self.poll_at = None;
                if self.clock_steps_us != self.ctx.view.clock.steps_since_start_us() {
                    self.configure();
                }
                self.export_new_spans_and_logs(false);
                self.export_metrics();
            }
        }
        let view = &self.ctx.view;
        if self.has_prometheus || view.exporter.has_collector_for(telemetry::Signal::Metrics) {
            self.host_sampler.start_if_due(view);
        }
        if self.has_prometheus || view.exporter.is_enabled() {
            self.poll_at
                .get_or_insert(view.clock.next_tick(EXPORT_POLL_INTERVAL));
        }
    }

    async fn stop(mut self) {
        // A cancelled export returns its data to the queue.
        self.send_loop = Box::pin(std::future::pending());
        self.export_new_spans_and_logs(true);
        let view = self.ctx.view;
        let _or_lost = tokio::time::timeout(FLUSH_TIMEOUT, view.exporter.flush(view.clock)).await;
    }
}

impl ExportActor {
    /// Applies the running configuration to the exporter, and emits a span if its revision has changed.
    fn configure(&mut self) {
        let view = &self.ctx.view;
        self.clock_steps_us = view.clock.steps_since_start_us();
        let record = Arc::clone(&view.running_config.get().commit_record);
        view.exporter.configure(
            settings::otlp_collectors_by_signal(view),
            otel_resource(view),
        );
        self.has_prometheus = view.api_settings().is_some_and(|it| it.prometheus_enabled);
        let last = self.revision.replace(record.revision);
        if last.is_some_and(|last| last != record.revision) {
            trace_config_apply(view, &record);
        }
    }

    fn export_metrics(&mut self) {
        let view = &self.ctx.view;
        let step = settings::metrics_interval(view)
            .map(|it| view.clock.unix_millis() / 1_000 / it.as_secs().max(1));
        if step.is_some_and(|step| std::mem::replace(&mut self.last_export_interval, step) != step)
        {
            let (values, measures) = (metric_values(view), all_measures(&self.ctx));
            view.exporter
                .export_metrics(&values, &measures, unix_nanos(view));
        }
    }

    /// Exports the failovers, log records and spans that are new since the last call. `is_last` is set at shutdown.
    fn export_new_spans_and_logs(&mut self, is_last: bool) {
        let ctx = &self.ctx;
        // Update these counters even without an OTLP collector, because Prometheus reads them too.
        self.failover_counter.update(ctx);
        self.alarms.update(ctx);
        if !ctx.view.exporter.is_enabled() {
            return;
        }
        self.failovers.export(ctx, is_last);
        self.logs.export(ctx, is_last);
        trace_session_setups(ctx);
    }
}

fn micros_to_seconds(us: i64) -> f64 {
    count_to_f64(us.unsigned_abs()) / if us < 0 { -1e6 } else { 1e6 }
}

/// The trimmed content of a one-line file; empty if it cannot be read.
fn read_trimmed(path: &str) -> String {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    text.trim().to_owned()
}

fn cpu_architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

pub(crate) fn otel_resource(ctx: &NodeView) -> Resource {
    let (cluster, router, node) = (ctx.cluster.id(), &ctx.identity.router, &ctx.identity.node);
    let host = read_trimmed("/etc/machine-id");
    // Include the node's names, because cloned machines share a machine ID.
    let instance = telemetry::instance_id(&format!("{host}/{cluster}/{router}/{node}"));
    let valid = ctx.valid_config();
    let attributes = [
        ("service.namespace", valid.authority().name.as_str()),
        ("service.name", "tandem"),
        ("service.instance.id", &instance),
        ("service.version", env!("CARGO_PKG_VERSION")),
        ("service.criticality", "critical"),
        ("host.id", &host),
        ("host.name", node),
        ("host.arch", cpu_architecture()),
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
    let readings = all_metric_readings(ctx).into_iter();
    let values = readings.map(|(metric, it)| MetricValue {
        metric,
        labels: it.series.labels,
        value: it.value,
    });
    values.collect()
}

fn unix_nanos(ctx: &NodeView) -> u64 {
    ctx.clock.unix_millis().saturating_mul(1_000_000)
}
