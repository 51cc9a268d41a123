//! The OTLP exporter: many producers enqueue telemetry and one task sends it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use types::{Durations, Instant};

use crate::kinds;
use crate::queue::{ITEMS, Queue, QueuedRequest};
use crate::transport::Outcome;
use crate::{
    Collector, Counts, ExportPriority, Measure, MetricValue, Record, Resource, Signal, Span,
};

/// For more to come that can go in the same request.
const BATCH_DELAY: Duration = Duration::from_millis(500);
/// After a failure, at first and at last.
const BACK_OFF: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(15));

/// Exports telemetry. Discards it until a [collector is set](Exporter::aim). Clones share state.
#[derive(Clone, Debug, Default)]
pub struct Exporter(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    news: Notify,
}

#[derive(Debug, Default)]
struct State {
    aim: Option<Arc<(Collector, Resource)>>,
    queue: Queue,
    trouble: Option<String>,
    requests: Durations,
}

impl Exporter {
    /// From now on all goes to this collector, in this name. Without one, what waits is dropped.
    pub fn aim(&self, aim: Option<(Collector, Resource)>) {
        let mut state = self.0.state.lock();
        if aim.is_none() {
            state.queue.shed(0);
            state.trouble = None;
        }
        state.aim = aim.map(Arc::new);
    }

    /// Queues `spans`.
    pub fn spans(&self, spans: Vec<Span>, worth: ExportPriority) {
        self.push(Signal::Traces, worth, |resource| {
            (spans.len(), resource.spans(spans))
        });
    }

    /// Queues `record`.
    pub fn record(&self, record: Record, worth: ExportPriority) {
        self.push(Signal::Logs, worth, |resource| (1, resource.record(record)));
    }

    /// Queues `figures` and `measures`, as of that nanosecond of Unix time.
    pub fn figures(&self, figures: &[MetricValue], measures: &[Measure], unix_ns: u64) {
        self.push(Signal::Metrics, ExportPriority::Common, |resource| {
            let (bytes, points) = resource.figures(figures, measures, unix_ns);
            (points, bytes)
        });
    }

    /// What has become of a signal.
    pub fn counts(&self, signal: Signal) -> Counts {
        *self.0.state.lock().queue.counts(signal)
    }

    /// The same as OpenTelemetry's conventions have it.
    pub fn measures(&self) -> Vec<Measure> {
        let [spans, logs, points] = Signal::ALL.map(|signal| self.counts(signal));
        let mut all = vec![
            kinds::EXPORT.of(&[], self.0.state.lock().requests),
            kinds::SPANS_QUEUED.of(&[], spans.queued),
            kinds::SPANS_CAPACITY.of(&[], ITEMS),
            kinds::LOGS_QUEUED.of(&[], logs.queued),
            kinds::LOGS_CAPACITY.of(&[], ITEMS),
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

    /// What was wrong with the last request, if anything.
    pub fn trouble(&self) -> Option<String> {
        self.0.state.lock().trouble.clone()
    }

    /// Sends for ever, and times its requests by `now`. Cancel safe.
    pub async fn run(&self, now: impl Fn() -> Instant) {
        let mut rest = BACK_OFF.0;
        loop {
            self.0.news.notified().await;
            tokio::time::sleep(BATCH_DELAY).await;
            while let Err(wanted) = self.flush(&now).await {
                tokio::time::sleep(wanted.unwrap_or(rest).clamp(BACK_OFF.0, 4 * BACK_OFF.1)).await;
                rest = (rest * 2).min(BACK_OFF.1);
            }
            rest = BACK_OFF.0;
        }
    }

    /// Sends until nothing waits, or a request fails: then with when the collector wants the next. Cancel safe.
    pub async fn flush(&self, now: impl Fn() -> Instant) -> Result<(), Option<Duration>> {
        loop {
            let (aim, pieces) = {
                let mut state = self.0.state.lock();
                (state.aim.clone(), state.queue.take())
            };
            let mut taken = InFlight(self, pieces);
            let (Some(aim), Some(signal)) = (aim, taken.1.first().map(|it| it.signal)) else {
                return Ok(());
            };
            let begun = now();
            let outcome = aim
                .0
                .send(
                    signal,
                    taken
                        .1
                        .iter()
                        .map(|it| it.bytes.as_slice())
                        .collect::<Vec<_>>()
                        .concat(),
                )
                .await;
            let items: u64 = taken.1.iter().map(|it| it.items).sum();
            let mut state = self.0.state.lock();
            state.requests.add(now() - begun);
            let (rejected, trouble) = match outcome {
                Outcome::Taken(rejected) => (rejected.min(items), None),
                Outcome::Refused(why) => (items, Some(why)),
                Outcome::Failed(why, wanted) => {
                    state.queue.counts(signal).failures += 1;
                    state.trouble = Some(why).filter(|_| state.aim.is_some());
                    return Err(wanted);
                }
            };
            taken.1.clear();
            state.trouble = trouble.filter(|_| state.aim.is_some());
            let counts = state.queue.counts(signal);
            counts.in_flight -= items;
            (counts.exported, counts.rejected) = (
                counts.exported + items - rejected,
                counts.rejected + rejected,
            );
        }
    }

    fn push(
        &self,
        signal: Signal,
        worth: ExportPriority,
        encode: impl FnOnce(&Resource) -> (usize, Vec<u8>),
    ) {
        let Some(aim) = self.0.state.lock().aim.clone() else {
            return;
        };
        let (items, bytes) = encode(&aim.1);
        self.0.state.lock().queue.push(QueuedRequest {
            signal,
            worth,
            items: items as u64,
            bytes,
        });
        self.0.news.notify_one();
    }
}

/// Requests in flight. They return to the queue unless delivered.
struct InFlight<'a>(&'a Exporter, Vec<QueuedRequest>);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let mut state = self.0.0.state.lock();
        state.queue.put_back(std::mem::take(&mut self.1));
        if state.aim.is_none() {
            state.queue.shed(0);
        }
    }
}
