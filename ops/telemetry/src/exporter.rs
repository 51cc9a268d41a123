//! The OTLP exporter: many producers enqueue telemetry, and each signal has one sender.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use opentelemetry_sdk::trace::SpanData;
use parking_lot::Mutex;
use runtime::{Clock, watch};
use tokio::sync::Notify;
use types::{DurationHistogram, Instant};

use crate::queue::{EXPORT_BATCH_TARGET_BYTES, ExportQueue, MAX_QUEUED_ITEMS, QueuedRequest};
use crate::response::ExportOutcome;
use crate::{
    Collector, Collectors, EventRecord, ExportCounters, ExportPriority, Measurement, MetricValue,
    Resource, Signal, Span, kinds, otlp,
};

/// Maximum time to wait for more data before a request is sent.
const MAX_BATCHING_DELAY: Duration = Duration::from_millis(500);
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(15);
/// Upper limit on the retry delay that a collector can request.
const MAX_RETRY_AFTER_DELAY: Duration = Duration::from_mins(5);
/// Minimum interval between two logged export warnings for one OTLP signal.
const MIN_EXPORT_WARNING_INTERVAL: Duration = Duration::from_mins(1);
/// Number of session records per queue item. They share one copy of the resource and are dropped together.
const SESSION_RECORDS_PER_QUEUE_ITEM: usize = 128;

/// Exports telemetry over OTLP. Discards it until a [collector is set](Exporter::configure). Clones share state.
#[derive(Clone, Debug, Default)]
pub struct Exporter(Arc<ExporterShared>);

#[derive(Debug, Default)]
struct ExporterShared {
    state: Mutex<ExporterState>,
    collectors: watch::Sender<Collectors>,
    data_queued: Notify,
}

#[derive(Debug, Default)]
struct ExporterState {
    resource: Arc<Resource>,
    queue: ExportQueue,
    /// The last error of each signal whose export is being retried.
    retry_errors: BTreeMap<Signal, String>,
    /// The collector's reason, if it rejected the last export request that it answered.
    last_rejection: Option<String>,
    last_warning_at: BTreeMap<Signal, Instant>,
    request_durations: DurationHistogram,
}

impl Exporter {
    /// Sets the destinations and the resource. Drops the queued data of signals without a collector.
    pub fn configure(&self, collectors: Collectors, resource: Resource) {
        let mut state = self.0.state.lock();
        state.resource = Arc::new(resource);
        if *self.0.collectors.get() == collectors {
            return;
        }
        for signal in Signal::ALL {
            if !collectors.contains_key(&signal) {
                state.queue.clear(signal);
            }
        }
        state.retry_errors.clear();
        state.last_warning_at.clear();
        state.last_rejection = None;
        self.0.collectors.send(collectors);
    }

    /// Whether `signal` has a collector.
    pub fn has_collector_for(&self, signal: Signal) -> bool {
        self.0.collectors.get().contains_key(&signal)
    }

    /// Whether any signal has a collector.
    pub fn is_enabled(&self) -> bool {
        !self.0.collectors.get().is_empty()
    }

    /// Queues `spans` for export.
    pub fn export_spans(&self, spans: Vec<Span>, priority: ExportPriority) {
        self.encode_and_enqueue(Signal::Traces, priority, |resource| {
            let spans: Vec<_> = spans.into_iter().map(otlp::span_to_proto).collect();
            (spans.len(), resource.encode_spans(spans))
        });
    }

    pub(crate) fn export_sdk_span(&self, span: SpanData, priority: ExportPriority) {
        self.encode_and_enqueue(Signal::Traces, priority, |resource| {
            (1, resource.encode_spans(vec![span.into()]))
        });
    }

    /// Queues the log `record` for export.
    pub fn export_log_record(&self, record: EventRecord, priority: ExportPriority) {
        self.encode_and_enqueue(Signal::Logs, priority, |resource| {
            (1, resource.encode_records(std::iter::once(record)))
        });
    }

    /// Queues session records, which are sent last and dropped first. Only a few of them exist in unencoded form at
    /// once, because a takeover produces thousands.
    pub fn export_session_records(&self, mut records: impl ExactSizeIterator<Item = EventRecord>) {
        for _ in 0..records.len().div_ceil(SESSION_RECORDS_PER_QUEUE_ITEM) {
            let piece = records.by_ref().take(SESSION_RECORDS_PER_QUEUE_ITEM);
            self.encode_and_enqueue(Signal::Logs, ExportPriority::Bulk, |resource| {
                (piece.len(), resource.encode_records(piece))
            });
        }
    }

    /// How many session records were dropped from the queue or rejected by the collector.
    pub fn lost_session_records(&self) -> u64 {
        self.0.state.lock().queue.lost_session_records
    }

    /// Queues `values` (the metrics of `show stats`) and the export-only `measures`, with the timestamp `unix_ns`.
    pub fn export_metrics(&self, values: &[MetricValue], measures: &[Measurement], unix_ns: u64) {
        self.encode_and_enqueue(Signal::Metrics, ExportPriority::Recurring, |resource| {
            let (bytes, points) = resource.encode_metrics(values, measures, unix_ns);
            (points, bytes)
        });
    }

    /// The export counters of `signal`.
    pub fn export_counters(&self, signal: Signal) -> ExportCounters {
        *self.0.state.lock().queue.counts_mut(signal)
    }

    /// The exporter's own metrics, named as in the OpenTelemetry semantic conventions.
    pub fn exporter_metrics(&self) -> Vec<Measurement> {
        let [spans, logs, points] = Signal::ALL.map(|signal| self.export_counters(signal));
        let mut all = vec![
            kinds::EXPORT_DURATION.measurement(&[], self.0.state.lock().request_durations),
            kinds::SPANS_QUEUED.measurement(&[], spans.queued_items),
            kinds::SPANS_CAPACITY.measurement(&[], MAX_QUEUED_ITEMS),
            kinds::LOGS_QUEUED.measurement(&[], logs.queued_items),
            kinds::LOGS_CAPACITY.measurement(&[], MAX_QUEUED_ITEMS),
        ];
        for (counts, exported, in_flight) in [
            (spans, &kinds::SPANS_EXPORTED, &kinds::SPANS_INFLIGHT),
            (logs, &kinds::LOGS_EXPORTED, &kinds::LOGS_INFLIGHT),
            (points, &kinds::POINTS_EXPORTED, &kinds::POINTS_INFLIGHT),
        ] {
            all.extend([
                exported.measurement(&[], counts.exported_items),
                exported.measurement(&[("error.type", "rejected")], counts.rejected_items),
                in_flight.measurement(&[], counts.in_flight_items),
            ]);
        }
        all
    }

    /// Why the export is failing, if it is.
    pub fn current_export_error(&self) -> Option<String> {
        let state = self.0.state.lock();
        let retrying = state.retry_errors.values().next();
        retrying.or(state.last_rejection.as_ref()).cloned()
    }

    /// Sends queued data forever. Cancel safe.
    pub async fn run(&self, clock: Clock) {
        let mut collectors = self.0.collectors.subscribe();
        loop {
            let [traces, logs, metrics] =
                Signal::ALL.map(|it| Box::pin(self.run_export_loop(it, clock)));
            // Cancel safe: an unanswered request returns to the queue. New settings end any backoff.
            tokio::select! {
                biased;
                _ = collectors.changed() => {}
                _ = async { tokio::join!(traces, logs, metrics) } => {}
            }
        }
    }

    /// Sends all queued data, without retries. Cancel safe.
    pub async fn flush(&self, clock: Clock) {
        let [traces, logs, metrics] = Signal::ALL.map(|signal| {
            Box::pin(async move {
                while self.export_counters(signal).queued_items > 0
                    && self.send_next_request(signal, clock).await.is_ok()
                {}
            })
        });
        tokio::join!(traces, logs, metrics);
    }

    async fn run_export_loop(&self, signal: Signal, clock: Clock) {
        loop {
            self.wait_for_queued_bytes(signal, 1).await;
            let full = self.wait_for_queued_bytes(signal, EXPORT_BATCH_TARGET_BYTES);
            let _timed_out = tokio::time::timeout(MAX_BATCHING_DELAY, full).await;
            // A request holds data of one priority.
            for _ in 0..ExportPriority::COUNT {
                self.send_with_retries(signal, clock).await;
            }
        }
    }

    async fn send_with_retries(&self, signal: Signal, clock: Clock) {
        let mut backoff = MIN_BACKOFF;
        while let Err(throttle) = self.send_next_request(signal, clock).await {
            let jittered = backoff.mul_f64(rand::random_range(0.5..1.0));
            tokio::time::sleep(throttle.unwrap_or_default().min(MAX_RETRY_AFTER_DELAY) + jittered)
                .await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    async fn wait_for_queued_bytes(&self, signal: Signal, bytes: usize) {
        loop {
            let pushed = self.0.data_queued.notified();
            if self.export_counters(signal).queue_bytes >= bytes {
                return;
            }
            pushed.await;
        }
    }

    /// Sends one request. If it must be retried, fails with the delay that the collector requested, if any.
    async fn send_next_request(
        &self,
        signal: Signal,
        clock: Clock,
    ) -> Result<(), Option<Duration>> {
        let pieces = self.0.state.lock().queue.take_batch(signal);
        let mut request = InFlightExport {
            exporter: self,
            signal,
            items: pieces,
        };
        let collector = self.0.collectors.get().get(&signal).cloned();
        let Some(collector) = collector.filter(|_| !request.items.is_empty()) else {
            self.0.state.lock().retry_errors.remove(&signal);
            return Ok(());
        };
        let parts: Vec<_> = request.items.iter().map(|it| &*it.bytes).collect();
        let body = parts.concat();
        let started = clock.now();
        let sent_at = UNIX_EPOCH + Duration::from_millis(clock.unix_millis());
        let outcome = collector.send(body, sent_at).await;
        let message = self.log_outcome(signal, &collector, &outcome, clock.now());
        let items: u64 = request.items.iter().map(|it| it.item_count).sum();
        let mut state = self.0.state.lock();
        state.request_durations.add(clock.now() - started);
        let (rejected, rejection) = match outcome {
            ExportOutcome::Accepted(rejected, _) => (rejected.min(items), None),
            ExportOutcome::Rejected(_) => (items, Some(message)),
            ExportOutcome::Retry(_, throttle) => {
                state.queue.counts_mut(signal).failed_requests += 1;
                state.retry_errors.insert(signal, message);
                return Err(throttle);
            }
        };
        state.last_rejection = rejection;
        state.retry_errors.remove(&signal);
        let is_bulk = |it: &QueuedRequest| it.priority == ExportPriority::Bulk;
        if request.items.iter().all(is_bulk) {
            state.queue.lost_session_records += rejected;
        }
        request.items.clear();
        let counts = state.queue.counts_mut(signal);
        counts.in_flight_items -= items;
        counts.exported_items += items - rejected;
        counts.rejected_items += rejected;
        Ok(())
    }

    /// Logs the message of `outcome` at a limited rate, and returns it.
    fn log_outcome(
        &self,
        signal: Signal,
        collector: &Collector,
        outcome: &ExportOutcome,
        now: Instant,
    ) -> String {
        let (summary, message) = match outcome {
            ExportOutcome::Accepted(0, message) => ("the OTLP collector sent a warning", message),
            ExportOutcome::Accepted(_, message) | ExportOutcome::Rejected(message) => {
                ("the OTLP collector rejected data", message)
            }
            ExportOutcome::Retry(message, _) => ("OTLP export failed; retrying", message),
        };
        let reason = collector.sanitize_message(message);
        let last = self.0.state.lock().last_warning_at.get(&signal).copied();
        if !reason.is_empty() && last.is_none_or(|at| now - at >= MIN_EXPORT_WARNING_INTERVAL) {
            self.0.state.lock().last_warning_at.insert(signal, now);
            tracing::warn!(signal = signal.as_str(), %reason, "{summary}");
        }
        reason
    }

    fn encode_and_enqueue(
        &self,
        signal: Signal,
        priority: ExportPriority,
        encode: impl FnOnce(&Resource) -> (usize, Vec<u8>),
    ) {
        if !self.has_collector_for(signal) {
            return;
        }
        let resource = Arc::clone(&self.0.state.lock().resource);
        let (items, bytes) = encode(&resource);
        self.0.state.lock().queue.push(QueuedRequest {
            signal,
            priority,
            item_count: items as u64,
            bytes,
        });
        self.0.data_queued.notify_waiters();
    }
}

/// An export request in flight. On drop, its items return to the queue unless the collector has answered.
struct InFlightExport<'a> {
    exporter: &'a Exporter,
    signal: Signal,
    items: Vec<QueuedRequest>,
}

impl Drop for InFlightExport<'_> {
    fn drop(&mut self) {
        let mut state = self.exporter.0.state.lock();
        state
            .queue
            .requeue_for_retry(std::mem::take(&mut self.items));
        if !self.exporter.has_collector_for(self.signal) {
            state.queue.clear(self.signal);
        }
    }
}
