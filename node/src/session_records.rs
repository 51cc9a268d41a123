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
use runtime::Subsystem;
use runtime::actor::{Actor, Event};
use types::Instant;

use crate::process::site::network_interfaces;
use crate::status::NodeView;
use collector::Collector;
use text::Origin;

/// Records are batched for this long while they keep arriving.
const EXPORT_INTERVAL: Duration = Duration::from_millis(10);
/// How often idle connections are checked for errors.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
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
        spare: Vec::new(),
        is_batching: false,
        deadline: None,
    };
    export.configure();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    let run = (subsystem.actors()).run("session records", view.clock, export, subsystem.shutdown());
    subsystem.spawn_thread("SessionRecords", move |_| runtime.block_on(run))
}

struct Export {
    view: NodeView,
    origin: Origin,
    collectors: Vec<Collector>,
    has_otlp: bool,
    otlp_total: u64,
    /// Records that were not passed to the OTLP exporter.
    otlp_skipped: u64,
    /// The empty queue that a session processor gets in exchange for its own.
    spare: Vec<FlowRecord>,
    /// Whether the last export found records, so that further ones wait for the next.
    is_batching: bool,
    /// `None` without a collector.
    deadline: Option<Instant>,
}

enum Message {
    Configured,
    Records,
}

impl Actor for Export {
    type Message = Message;

    async fn receive(&mut self) -> Option<Message> {
        let is_waiting = self.is_enabled() && !self.is_batching;
        // Cancel safe: both branches only wait.
        tokio::select! {
            changed = self.view.running.changed() => changed.ok().map(|()| Message::Configured),
            () = self.view.data_plane.flows().wait_for_records(), if is_waiting => Some(Message::Records),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    async fn handle(&mut self, event: Event<Message>, _: Instant) {
        if matches!(event, Event::Message(Message::Configured)) {
            self.configure();
        }
        self.export();
        let soon = self.view.clock.now() + EXPORT_INTERVAL;
        let backlogs = self.collectors.iter().filter_map(Collector::resume_at);
        let tick = || self.view.clock.next_tick(IDLE_INTERVAL);
        self.deadline = backlogs
            .map(|at| at.max(soon))
            .chain(self.is_batching.then_some(soon))
            .chain(self.is_enabled().then(tick))
            .min();
    }

    async fn stop(mut self) {
        self.export();
    }
}

impl Export {
    fn export(&mut self) {
        let data_plane = self.view.data_plane.clone();
        let mut spare = std::mem::take(&mut self.spare);
        self.is_batching = false;
        data_plane
            .flows()
            .drain_records(&mut spare, |records| self.enqueue(records));
        self.spare = spare;
        for collector in &mut self.collectors {
            collector.send(&self.origin, self.view.clock);
        }
        let collectors = self.collectors.iter().map(Collector::status);
        let status = collectors.chain(self.otlp_status()).collect();
        self.view.record_collectors.send_if_changed(status);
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
        if let Ok((_, node)) = self.view.site.locate(&valid) {
            let names = network_interfaces(node).map(|it| (it.giid, it.name.clone()));
            self.origin.interfaces.extend(names);
        }
        let ends = self.is_enabled();
        let flows = self.view.data_plane.flows();
        flows.select_records(RecordSelection {
            starts: ends && settings.starts,
            ends,
            denials: ends && settings.denials,
        });
    }

    fn enqueue(&mut self, records: &[FlowRecord]) {
        self.is_batching = true;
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
            let exported = records.iter().take(room);
            let logs = exported.map(|it| text::otlp(it, &self.origin));
            self.view.exporter.session_records(logs.collect());
        }
    }

    fn otlp_status(&self) -> Option<RecordCollector> {
        let exporter = self.has_otlp.then_some(&self.view.exporter)?;
        let lost = self.otlp_skipped + exporter.lost_session_records();
        let kept = self.otlp_total.saturating_sub(lost);
        let logs = exporter.counts(telemetry::Signal::Logs);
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
