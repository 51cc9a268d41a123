//! Exports session records as IPFIX, syslog and OTLP logs.
//!
//! One thread takes the records from the session processors' queues. Its sockets never block, and each collector has its own
//! bounded queue, so a dead collector delays neither packets nor the other collectors.

mod collector;
mod connection;
mod text;

use std::time::Duration;

use forwarding::stats::flow_records::{FlowRecord, RecordSelection};
use proto::ops::RecordCollector;
use runtime::{Shutdown, Subsystem};

use crate::plan;
use crate::status::NodeView;
use collector::Collector;
use text::Origin;

const EXPORT_INTERVAL: Duration = Duration::from_millis(10);
/// Between two looks at the configuration while it has no collector.
const IDLE_INTERVAL: Duration = Duration::from_millis(100);
/// OTLP is slow to encode. The rest of a larger batch is lost to it, so that the other formats keep up.
const MAX_OTLP_BATCH: usize = 8_192;

pub(crate) fn start(view: &NodeView, subsystem: &mut Subsystem) -> std::io::Result<()> {
    let mut export = Export {
        view: view.clone(),
        origin: Origin {
            host: format!("{}.{}", view.site.node, view.site.router),
            domain: view.site.id.0.into(),
            interfaces: std::collections::BTreeMap::new(),
        },
        collectors: Vec::new(),
        has_otlp: false,
        otlp_total: 0,
        otlp_skipped: 0,
    };
    export.configure();
    subsystem.spawn_thread("SessionRecords", move |shutdown| export.run(&shutdown))
}

struct Export {
    view: NodeView,
    origin: Origin,
    collectors: Vec<Collector>,
    has_otlp: bool,
    otlp_total: u64,
    /// Records that were not passed to the OTLP exporter.
    otlp_skipped: u64,
}

impl Export {
    fn run(mut self, shutdown: &Shutdown) {
        let (data_plane, mut spare) = (self.view.data_plane.clone(), Vec::new());
        loop {
            let is_last = shutdown.is_requested();
            if self.view.running.has_changed().unwrap_or(false) {
                self.configure();
            }
            data_plane
                .flows()
                .drain_records(&mut spare, |records| self.enqueue(records));
            for collector in &mut self.collectors {
                collector.send(&self.origin, self.view.clock);
            }
            let status = self
                .collectors
                .iter()
                .map(Collector::status)
                .chain(self.otlp_status());
            self.view.record_collectors.send(status.collect());
            if is_last {
                return;
            }
            std::thread::sleep(if self.is_enabled() {
                EXPORT_INTERVAL
            } else {
                IDLE_INTERVAL
            });
        }
    }

    const fn is_enabled(&self) -> bool {
        self.has_otlp || !self.collectors.is_empty()
    }

    /// An unchanged collector keeps its connection, queue and counters.
    fn configure(&mut self) {
        let valid = self.view.running.get_and_update().valid.clone();
        let settings = &valid.authority().session_records;
        self.collectors
            .retain(|it| settings.collectors.contains(&it.settings));
        for wanted in &settings.collectors {
            if self.collectors.iter().all(|it| it.settings != *wanted) {
                self.collectors.push(Collector::new(wanted.clone()));
            }
        }
        self.has_otlp = settings.otlp;
        // Removed interfaces keep their names, for the end records of their sessions.
        if let Ok((_, node)) = plan::locate(&valid, &self.view.site.router, &self.view.site.node) {
            let interfaces = node
                .device_interfaces
                .iter()
                .flat_map(|it| &it.network_interfaces);
            self.origin
                .interfaces
                .extend(interfaces.map(|it| (it.giid, it.name.clone())));
        }
        let ends = self.is_enabled();
        self.view
            .data_plane
            .flows()
            .select_records(RecordSelection {
                starts: ends && settings.starts,
                ends,
                denials: ends && settings.denials,
            });
    }

    fn enqueue(&mut self, records: &[FlowRecord]) {
        for collector in &mut self.collectors {
            collector.enqueue(records, &self.origin, self.view.clock);
        }
        if self.has_otlp {
            let room = if self.view.exporter.exports(telemetry::Signal::Logs) {
                MAX_OTLP_BATCH
            } else {
                0
            };
            self.otlp_total += records.len() as u64;
            self.otlp_skipped += records.len().saturating_sub(room) as u64;
            let logs = records
                .iter()
                .take(room)
                .map(|it| text::otlp(it, &self.origin));
            self.view.exporter.session_records(logs.collect());
        }
    }

    fn otlp_status(&self) -> Option<RecordCollector> {
        let exporter = self.has_otlp.then_some(&self.view.exporter)?;
        let lost = self.otlp_skipped + exporter.lost_session_records();
        let (kept, logs) = (
            self.otlp_total.saturating_sub(lost),
            exporter.counts(telemetry::Signal::Logs),
        );
        let queued = kept.min(logs.queued + logs.in_flight);
        Some(RecordCollector {
            name: "opentelemetry".to_owned(),
            format: "otlp".to_owned(),
            target: "system opentelemetry".to_owned(),
            sent: kept - queued,
            queued,
            lost,
            error: if exporter.exports(telemetry::Signal::Logs) {
                exporter.error()
            } else {
                Some("no endpoint is configured".to_owned())
            },
        })
    }
}
