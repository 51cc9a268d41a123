//! The OTLP exporter: many producers enqueue telemetry, and each signal has one sender.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use opentelemetry_sdk::trace::SpanData;
use parking_lot::Mutex;
use runtime::{Clock, watch};
use tokio::sync::Notify;
use types::{DurationHistogram, Instant};

use crate::queue::{MAX_QUEUED_ITEMS, Queue, QueuedRequest, TARGET_REQUEST_BYTES};
use crate::response::Outcome;
use crate::{
    Collector, Collectors, Counts, ExportPriority, Measure, MetricValue, Record, Resource, Signal,
    Span, kinds, otlp,
};

/// Maximum time to wait for more data before a request is sent.
const BATCH_DELAY: Duration = Duration::from_millis(500);
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(15);
/// Upper limit on the retry delay that a collector can request.
const MAX_THROTTLE: Duration = Duration::from_mins(5);
/// Minimum interval between two warnings about one signal.
const LOG_INTERVAL: Duration = Duration::from_mins(1);
/// Number of session records per queue item. They share one copy of the resource and are dropped together.
const RECORDS_PER_PIECE: usize = 128;

/// Exports telemetry over OTLP. Discards it until a [collector is set](Exporter::configure). Clones share state.
#[derive(Clone, Debug, Default)]
pub struct Exporter(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    collectors: watch::Sender<Collectors>,
    pushed: Notify,
}

#[derive(Debug, Default)]
struct State {
    resource: Arc<Resource>,
    queue: Queue,
    /// The last error of each signal whose export is being retried.
    retrying: BTreeMap<Signal, String>,
    /// Why the last answered request was rejected.
    rejection: Option<String>,
    logged_at: BTreeMap<Signal, Instant>,
    requests: DurationHistogram,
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
        state.retrying.clear();
        state.logged_at.clear();
        state.rejection = None;
        self.0.collectors.send(collectors);
    }

    /// Whether `signal` has a collector.
    pub fn exports(&self, signal: Signal) -> bool {
        self.0.collectors.get().contains_key(&signal)
    }

    /// Whether any signal has a collector.
    pub fn is_enabled(&self) -> bool {
        !self.0.collectors.get().is_empty()
    }

    /// Queues `spans` for export.
    pub fn spans(&self, spans: Vec<Span>, priority: ExportPriority) {
        self.push(Signal::Traces, priority, |resource| {
            let spans: Vec<_> = spans.into_iter().map(otlp::span).collect();
            (spans.len(), resource.spans(spans))
        });
    }

    pub(crate) fn live_span(&self, span: SpanData, priority: ExportPriority) {
        self.push(Signal::Traces, priority, |resource| {
            (1, resource.spans(vec![span.into()]))
        });
    }

    /// Queues the log `record` for export.
    pub fn record(&self, record: Record, priority: ExportPriority) {
        self.push(Signal::Logs, priority, |resource| {
            (1, resource.records(std::iter::once(record)))
        });
    }

    /// Queues session records, which are sent last and dropped first.
    pub fn session_records(&self, records: Vec<Record>) {
        let mut records = records.into_iter();
        for _ in 0..records.len().div_ceil(RECORDS_PER_PIECE) {
            let piece = records.by_ref().take(RECORDS_PER_PIECE);
            self.push(Signal::Logs, ExportPriority::Bulk, |resource| {
                (piece.len(), resource.records(piece))
            });
        }
    }

    /// How many session records were dropped from the queue or rejected by the collector.
    pub fn lost_session_records(&self) -> u64 {
        self.0.state.lock().queue.lost_bulk
    }

    /// Queues the registry `values` and the `measures` for export, with the timestamp `unix_ns`.
    pub fn metrics(&self, values: &[MetricValue], measures: &[Measure], unix_ns: u64) {
        self.push(Signal::Metrics, ExportPriority::Common, |resource| {
            let (bytes, points) = resource.metrics(values, measures, unix_ns);
            (points, bytes)
        });
    }

    /// The export counters of `signal`.
    pub fn counts(&self, signal: Signal) -> Counts {
        *self.0.state.lock().queue.counts(signal)
    }

    /// The exporter's own metrics, named as in the OpenTelemetry semantic conventions.
    pub fn measures(&self) -> Vec<Measure> {
        let [spans, logs, points] = Signal::ALL.map(|signal| self.counts(signal));
        let mut all = vec![
            kinds::EXPORT.of(&[], self.0.state.lock().requests),
            kinds::SPANS_QUEUED.of(&[], spans.queued),
            kinds::SPANS_CAPACITY.of(&[], MAX_QUEUED_ITEMS),
            kinds::LOGS_QUEUED.of(&[], logs.queued),
            kinds::LOGS_CAPACITY.of(&[], MAX_QUEUED_ITEMS),
        ];
        for (counts, exported, in_flight) in [
            (spans, &kinds::SPANS_EXPORTED, &kinds::SPANS_INFLIGHT),
            (logs, &kinds::LOGS_EXPORTED, &kinds::LOGS_INFLIGHT),
            (points, &kinds::POINTS_EXPORTED, &kinds::POINTS_INFLIGHT),
        ] {
            all.extend([
                exported.of(&[], counts.exported),
                exported.of(&[("error.type", "rejected")], counts.rejected),
                in_flight.of(&[], counts.in_flight),
            ]);
        }
        all
    }

    /// Why the export is failing, if it is.
    pub fn error(&self) -> Option<String> {
        let state = self.0.state.lock();
        let retrying = state.retrying.values().next();
        retrying.or(state.rejection.as_ref()).cloned()
    }

    /// Sends queued data forever. Cancel safe.
    pub async fn run(&self, clock: Clock) {
        let mut collectors = self.0.collectors.subscribe();
        loop {
            let [traces, logs, metrics] =
                Signal::ALL.map(|it| Box::pin(self.run_signal(it, clock)));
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
                while self.counts(signal).queued > 0 && self.send(signal, clock).await.is_ok() {}
            })
        });
        tokio::join!(traces, logs, metrics);
    }

    async fn run_signal(&self, signal: Signal, clock: Clock) {
        loop {
            self.await_queued(signal, 1).await;
            let _full =
                tokio::time::timeout(BATCH_DELAY, self.await_queued(signal, TARGET_REQUEST_BYTES))
                    .await;
            // A request holds data of one priority.
            for _ in 0..ExportPriority::COUNT {
                self.send_with_retries(signal, clock).await;
            }
        }
    }

    async fn send_with_retries(&self, signal: Signal, clock: Clock) {
        let mut backoff = MIN_BACKOFF;
        while let Err(throttle) = self.send(signal, clock).await {
            let jittered = backoff.mul_f64(rand::random_range(0.5..1.0));
            tokio::time::sleep(throttle.unwrap_or_default().min(MAX_THROTTLE) + jittered).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
        }
    }

    async fn await_queued(&self, signal: Signal, bytes: usize) {
        loop {
            let pushed = self.0.pushed.notified();
            if self.counts(signal).queue_bytes >= bytes {
                return;
            }
            pushed.await;
        }
    }

    /// Sends one request. If it must be retried, fails with the delay that the collector requested, if any.
    async fn send(&self, signal: Signal, clock: Clock) -> Result<(), Option<Duration>> {
        let pieces = self.0.state.lock().queue.take(signal);
        let mut request = InFlight {
            exporter: self,
            signal,
            pieces,
        };
        let collector = self.0.collectors.get().get(&signal).cloned();
        let Some(collector) = collector.filter(|_| !request.pieces.is_empty()) else {
            self.0.state.lock().retrying.remove(&signal);
            return Ok(());
        };
        let parts: Vec<_> = request.pieces.iter().map(|it| &*it.bytes).collect();
        let body = parts.concat();
        let started = clock.now();
        let sent_at = UNIX_EPOCH + Duration::from_millis(clock.unix_millis());
        let outcome = collector.send(body, sent_at).await;
        let message = self.log(signal, &collector, &outcome, clock.now());
        let items: u64 = request.pieces.iter().map(|it| it.items).sum();
        let mut state = self.0.state.lock();
        state.requests.add(clock.now() - started);
        let (rejected, rejection) = match outcome {
            Outcome::Accepted(rejected, _) => (rejected.min(items), None),
            Outcome::Rejected(_) => (items, Some(message)),
            Outcome::Retry(_, throttle) => {
                state.queue.counts(signal).failures += 1;
                state.retrying.insert(signal, message);
                return Err(throttle);
            }
        };
        state.rejection = rejection;
        state.retrying.remove(&signal);
        let is_bulk = |it: &QueuedRequest| it.priority == ExportPriority::Bulk;
        if request.pieces.iter().all(is_bulk) {
            state.queue.lost_bulk += rejected;
        }
        request.pieces.clear();
        let counts = state.queue.counts(signal);
        counts.in_flight -= items;
        counts.exported += items - rejected;
        counts.rejected += rejected;
        Ok(())
    }

    /// Logs the message of `outcome` at a limited rate, and returns it.
    fn log(
        &self,
        signal: Signal,
        collector: &Collector,
        outcome: &Outcome,
        now: Instant,
    ) -> String {
        let (summary, message) = match outcome {
            Outcome::Accepted(0, message) => ("the OTLP collector sent a warning", message),
            Outcome::Accepted(_, message) | Outcome::Rejected(message) => {
                ("the OTLP collector rejected data", message)
            }
            Outcome::Retry(message, _) => ("OTLP export failed; retrying", message),
        };
        let reason = collector.sanitize(message);
        let last = self.0.state.lock().logged_at.get(&signal).copied();
        if !reason.is_empty() && last.is_none_or(|at| now - at >= LOG_INTERVAL) {
            self.0.state.lock().logged_at.insert(signal, now);
            tracing::warn!(signal = signal.as_str(), %reason, "{summary}");
        }
        reason
    }

    fn push(
        &self,
        signal: Signal,
        priority: ExportPriority,
        encode: impl FnOnce(&Resource) -> (usize, Vec<u8>),
    ) {
        if !self.exports(signal) {
            return;
        }
        let resource = Arc::clone(&self.0.state.lock().resource);
        let (items, bytes) = encode(&resource);
        self.0.state.lock().queue.push(QueuedRequest {
            signal,
            priority,
            items: items as u64,
            bytes,
        });
        self.0.pushed.notify_waiters();
    }
}

/// A request in flight. Its pieces return to the queue unless it is answered.
struct InFlight<'a> {
    exporter: &'a Exporter,
    signal: Signal,
    pieces: Vec<QueuedRequest>,
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let mut state = self.exporter.0.state.lock();
        state.queue.put_back(std::mem::take(&mut self.pieces));
        if !self.exporter.exports(self.signal) {
            state.queue.clear(self.signal);
        }
    }
}
