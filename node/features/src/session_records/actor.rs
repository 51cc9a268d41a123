//! Takes the records from the session processors' queues, and gives them to each collector.

use std::time::Duration;

use context::{NodeContext, Setup};
use forwarding::stats::flow_records::{EnabledFlowRecords, FlowRecord};
use plan::network_interfaces;
use proto::ops::RecordCollector;
use runtime::actor::{Actor, Event};
use runtime::watch;
use telemetry::Exporter;
use types::Instant;

use super::collector::Collector;
use super::text;
use super::text::ExportingNode;
use super::undelivered::{RecordCounts, UndeliveredFile};

/// Session records are batched for this long while they keep arriving.
const EXPORT_INTERVAL: Duration = Duration::from_millis(10);
/// The interval at which idle collector connections are checked for errors.
const IDLE_CONNECTION_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of session records per batch that are exported by OTLP, which is slow to encode. The rest are
/// skipped for OTLP only, so that the other formats keep up.
const MAX_OTLP_BATCH: usize = 8_192;
/// How long a stopping node waits for its collectors. It covers the last export by OTLP.
const FLUSH_TIMEOUT: Duration = Duration::from_millis(1_200);
/// The key of the OTLP export in [`RecordCounts`].
const OTLP_KEY: &str = "otlp";

pub(super) fn start(
    setup: &mut Setup<'_>,
    exporter: Exporter,
    statuses: watch::Sender<Vec<RecordCollector>>,
) -> std::io::Result<()> {
    let node = setup.node;
    let (undelivered_file, lost) = UndeliveredFile::open(&node.bootstrap.data_directory);
    for (collector, records) in &lost {
        tracing::warn!(
            collector,
            records,
            "session records were lost in the restart"
        );
    }
    let otlp_lost = lost.get(OTLP_KEY).copied().unwrap_or(0);
    let mut export = SessionRecordExporter {
        node: node.clone(),
        exporter,
        statuses,
        origin: ExportingNode {
            host: format!("{}.{}", node.identity.node, node.identity.router),
            observation_domain: node.identity.id.0.into(),
            interface_names: std::collections::BTreeMap::new(),
        },
        collectors: Vec::new(),
        has_otlp: false,
        otlp_record_count: otlp_lost,
        otlp_skipped: otlp_lost,
        undelivered_file,
        spare_buffer: Vec::new(),
        is_batching: false,
        deadline: None,
    };
    export.configure(&lost);
    setup.spawn_on_thread("session records", "SessionRecords", export)
}

struct SessionRecordExporter {
    node: NodeContext,
    exporter: Exporter,
    statuses: watch::Sender<Vec<RecordCollector>>,
    origin: ExportingNode,
    collectors: Vec<Collector>,
    has_otlp: bool,
    otlp_record_count: u64,
    /// The number of session records that were not passed to the OTLP exporter, or were lost in the restart.
    otlp_skipped: u64,
    undelivered_file: UndeliveredFile,
    /// An empty buffer that is swapped with a session processor's queue of records.
    spare_buffer: Vec<FlowRecord>,
    /// Whether the last export found records, in which case new ones wait for the next export interval.
    is_batching: bool,
    /// When records are next exported; `None` without a collector.
    deadline: Option<Instant>,
}

enum ExporterMessage {
    ConfigChanged,
    RecordsAvailable,
}

impl Actor for SessionRecordExporter {
    type Message = ExporterMessage;

    async fn receive(&mut self) -> Option<ExporterMessage> {
        let is_waiting = self.is_enabled() && !self.is_batching;
        // Cancel safe: both branches only wait.
        tokio::select! {
            changed = self.node.running_config.changed() => changed.ok().map(|()| ExporterMessage::ConfigChanged),
            () = self.node.data_plane.flows().wait_for_flow_records(), if is_waiting => Some(ExporterMessage::RecordsAvailable),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    async fn handle(&mut self, event: Event<ExporterMessage>, now: Instant) {
        if matches!(event, Event::Message(ExporterMessage::ConfigChanged)) {
            self.configure(&self.undelivered());
        }
        self.export();
        let undelivered = self.undelivered();
        self.undelivered_file.update(undelivered, now).await;
        let soon = self.node.clock.now() + EXPORT_INTERVAL;
        let backlogs = self.collectors.iter().filter_map(Collector::next_send_at);
        let tick = || self.node.clock.next_tick(IDLE_CONNECTION_CHECK_INTERVAL);
        self.deadline = backlogs
            .map(|at| at.max(soon))
            .chain(self.is_batching.then_some(soon))
            .chain(self.is_enabled().then(tick))
            .min();
    }

    async fn stop(mut self) {
        self.collectors.iter_mut().for_each(Collector::stop_pacing);
        let (clock, give_up_at) = (self.node.clock, self.node.clock.now() + FLUSH_TIMEOUT);
        self.export();
        // The first pause lets the session processors finish, and a refused datagram be reported.
        while self.is_enabled() && clock.now() < give_up_at {
            tokio::time::sleep(EXPORT_INTERVAL).await;
            self.export();
            if !self.is_batching && self.undelivered().is_empty() {
                break;
            }
        }
        let undelivered = self.undelivered();
        for (collector, records) in &undelivered {
            tracing::warn!(
                collector,
                records,
                "session records are lost, because the node stops"
            );
        }
        self.undelivered_file.close(undelivered).await;
    }
}

impl SessionRecordExporter {
    fn export(&mut self) {
        let data_plane = self.node.data_plane.clone();
        let mut spare = std::mem::take(&mut self.spare_buffer);
        self.is_batching = false;
        let flows = data_plane.flows();
        flows.drain_flow_records(&mut spare, |records| self.enqueue(records));
        self.spare_buffer = spare;
        let clock = self.node.clock;
        for collector in &mut self.collectors {
            collector.send(&self.origin, clock.now(), clock.unix_millis());
        }
        let collectors = self.collectors.iter().map(Collector::status);
        let status = collectors.chain(self.otlp_status()).collect();
        self.statuses.send_if_changed(status);
    }

    fn undelivered(&self) -> RecordCounts {
        let collectors = self
            .collectors
            .iter()
            .map(|it| (it.key(), it.undelivered()));
        let otlp = self
            .otlp_status()
            .map(|it| (OTLP_KEY.to_owned(), it.queued));
        collectors
            .chain(otlp)
            .filter(|(_, count)| *count > 0)
            .collect()
    }

    const fn is_enabled(&self) -> bool {
        self.has_otlp || !self.collectors.is_empty()
    }

    /// Applies the configured collectors and record selection. An unchanged collector keeps its connection, queue and
    /// counters. A new one starts with the records that its predecessor has `lost`.
    fn configure(&mut self, lost: &RecordCounts) {
        let valid = self.node.running_config.get_and_mark_seen().valid.clone();
        let settings = &valid.authority().session_records;
        self.collectors
            .retain(|it| settings.collectors.contains(&it.settings));
        for wanted in &settings.collectors {
            if self.collectors.iter().all(|it| it.settings != *wanted) {
                let collector = self.collectors.push_mut(Collector::new(wanted.clone()));
                collector.add_lost(lost.get(&collector.key()).copied().unwrap_or(0));
            }
        }
        self.has_otlp = settings.export_as_otlp_logs;
        // Removed interfaces keep their names, for the end records of their sessions.
        if let Ok((_, node)) = self.node.identity.find_router_and_node(&valid) {
            let names = network_interfaces(node).map(|it| (it.giid, it.name.clone()));
            self.origin.interface_names.extend(names);
        }
        let session_ends = self.is_enabled();
        let flows = self.node.data_plane.flows();
        flows.set_flow_export_filter(EnabledFlowRecords {
            session_starts: session_ends && settings.include_session_starts,
            session_ends,
            denied_flows: session_ends && settings.include_denied_flows,
        });
    }

    fn enqueue(&mut self, records: &[FlowRecord]) {
        self.is_batching = true;
        for collector in &mut self.collectors {
            collector.enqueue(records, &self.origin, self.node.clock.unix_millis());
        }
        if self.has_otlp {
            let room = if self.exporter.has_collector_for(telemetry::Signal::Logs) {
                MAX_OTLP_BATCH
            } else {
                0
            };
            self.otlp_record_count += records.len() as u64;
            self.otlp_skipped += records.len().saturating_sub(room) as u64;
            let exported = records.iter().take(room);
            let logs = exported.map(|it| text::otlp_record(it, &self.origin));
            self.exporter.export_session_records(logs);
        }
    }

    fn otlp_status(&self) -> Option<RecordCollector> {
        let exporter = self.has_otlp.then_some(&self.exporter)?;
        let lost = self.otlp_skipped + exporter.lost_session_records();
        let kept = self.otlp_record_count.saturating_sub(lost);
        let logs = exporter.export_counters(telemetry::Signal::Logs);
        let queued = kept.min(logs.queued_items + logs.in_flight_items);
        Some(RecordCollector {
            name: "opentelemetry".to_owned(),
            format: "otlp".to_owned(),
            target: "system opentelemetry".to_owned(),
            sent: kept - queued,
            queued,
            lost,
            error: if exporter.has_collector_for(telemetry::Signal::Logs) {
                exporter.current_export_error()
            } else {
                Some("no endpoint is configured".to_owned())
            },
        })
    }
}
