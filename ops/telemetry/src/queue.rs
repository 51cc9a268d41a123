//! The export queue, limited to 8 MiB. When it is full, the oldest item of the lowest priority is dropped and
//! counted.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

const MAX_QUEUE_BYTES: usize = 8 << 20;
/// Maximum number of queued spans, and separately of queued log records.
pub(crate) const MAX_QUEUED_ITEMS: u64 = 16_384;
/// Size after which no more items are added to a request. Collectors reject requests of 4 MiB.
pub(crate) const EXPORT_BATCH_TARGET_BYTES: usize = 256 << 10;

/// An OTLP signal type.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Signal {
    /// Trace spans.
    Traces,
    /// Log records.
    Logs,
    /// Metric data points.
    Metrics,
}

impl Signal {
    /// All signal types.
    pub const ALL: [Self; 3] = [Self::Traces, Self::Logs, Self::Metrics];

    /// The signal's name, as used in OTLP URLs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Traces => "traces",
            Self::Logs => "logs",
            Self::Metrics => "metrics",
        }
    }
}

/// The priority of a queued telemetry item. A full export queue drops the items of the lowest priority first.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum ExportPriority {
    /// Session records, whose rate depends on traffic.
    Bulk,
    /// Recurring data, such as metrics and the spans of API calls.
    Recurring,
    /// One-off data, such as events.
    OneOff,
    /// Data about failures, dropped last: it is needed for diagnosis, and the failure often makes the collector
    /// unreachable.
    Failure,
}

impl ExportPriority {
    pub(crate) const COUNT: usize = Self::Failure as usize + 1;
}

/// Export counters of one signal.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ExportCounters {
    /// Items accepted by the collector.
    pub exported_items: u64,
    /// Items dropped from the queue without being sent.
    pub dropped_items: u64,
    /// Items that the collector rejected permanently.
    pub rejected_items: u64,
    /// Failed requests that were retried.
    pub failed_requests: u64,
    /// The current size of the queued data, in bytes.
    pub queue_bytes: usize,
    /// The current number of queued items.
    pub queued_items: u64,
    /// Items in requests that have not been answered yet.
    pub in_flight_items: u64,
}

impl ExportCounters {
    const fn add_queued(&mut self, piece: &QueuedRequest) {
        self.queue_bytes += piece.bytes.len();
        self.queued_items += piece.item_count;
    }

    const fn remove_queued(&mut self, piece: &QueuedRequest) {
        self.queue_bytes -= piece.bytes.len();
        self.queued_items -= piece.item_count;
    }
}

#[derive(Debug)]
pub(crate) struct QueuedRequest {
    pub(crate) signal: Signal,
    pub(crate) priority: ExportPriority,
    pub(crate) item_count: u64,
    pub(crate) bytes: Vec<u8>,
}

#[derive(Debug, Default)]
pub(crate) struct ExportQueue {
    /// One FIFO per priority and signal, ordered so that the first to be dropped comes first.
    fifos: BTreeMap<(ExportPriority, Reverse<Signal>), VecDeque<QueuedRequest>>,
    /// The number of session records ([`ExportPriority::Bulk`]) that were dropped or rejected.
    pub(crate) lost_session_records: u64,
    counts: [ExportCounters; 3],
}

impl ExportQueue {
    pub(crate) fn counts_mut(&mut self, signal: Signal) -> &mut ExportCounters {
        let [traces, logs, metrics] = &mut self.counts;
        match signal {
            Signal::Traces => traces,
            Signal::Logs => logs,
            Signal::Metrics => metrics,
        }
    }

    pub(crate) fn push(&mut self, mut piece: QueuedRequest) {
        piece.bytes.shrink_to_fit();
        self.counts_mut(piece.signal).add_queued(&piece);
        self.fifo_for(&piece).push_back(piece);
        self.enforce_limits();
    }

    fn fifo_for(&mut self, piece: &QueuedRequest) -> &mut VecDeque<QueuedRequest> {
        let key = (piece.priority, Reverse(piece.signal));
        self.fifos.entry(key).or_default()
    }

    /// Removes the items for the next request of `signal`: the oldest of the highest priority.
    pub(crate) fn take_batch(&mut self, signal: Signal) -> Vec<QueuedRequest> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        let mut lanes = self.fifos.iter_mut();
        if let Some((_, lane)) = lanes.rfind(|((_, of), lane)| of.0 == signal && !lane.is_empty()) {
            while bytes < EXPORT_BATCH_TARGET_BYTES
                && let Some(piece) = lane.pop_front()
            {
                bytes += piece.bytes.len();
                taken.push(piece);
            }
        }
        for piece in &taken {
            self.counts_mut(signal).remove_queued(piece);
            self.counts_mut(signal).in_flight_items += piece.item_count;
        }
        taken
    }

    pub(crate) fn clear(&mut self, signal: Signal) {
        while self.drop_oldest_lowest_priority(|it| it == signal) {}
    }

    pub(crate) fn requeue_for_retry(&mut self, pieces: Vec<QueuedRequest>) {
        for piece in pieces.into_iter().rev() {
            self.counts_mut(piece.signal).in_flight_items -= piece.item_count;
            self.counts_mut(piece.signal).add_queued(&piece);
            self.fifo_for(&piece).push_front(piece);
        }
        self.enforce_limits();
    }

    fn enforce_limits(&mut self) {
        for signal in [Signal::Traces, Signal::Logs] {
            while self.counts_mut(signal).queued_items > MAX_QUEUED_ITEMS
                && self.drop_oldest_lowest_priority(|it| it == signal)
            {}
        }
        let bytes = |queue: &Self| queue.counts.iter().map(|it| it.queue_bytes).sum::<usize>();
        while bytes(self) > MAX_QUEUE_BYTES && self.drop_oldest_lowest_priority(|_| true) {}
    }

    /// Drops the oldest item of the lowest priority among the selected signals. Returns whether there was one.
    fn drop_oldest_lowest_priority(&mut self, is_selected: impl Fn(Signal) -> bool) -> bool {
        let lanes = self.fifos.iter_mut();
        let mut lanes = lanes.filter(|((_, signal), _)| is_selected(signal.0));
        let Some(piece) = lanes.find_map(|(_, lane)| lane.pop_front()) else {
            return false;
        };
        let counts = self.counts_mut(piece.signal);
        counts.remove_queued(&piece);
        counts.dropped_items += piece.item_count;
        if piece.priority == ExportPriority::Bulk {
            self.lost_session_records += piece.item_count;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queued_request(
        signal: Signal,
        priority: ExportPriority,
        mark: u8,
        bytes: usize,
    ) -> QueuedRequest {
        QueuedRequest {
            signal,
            priority,
            item_count: 10,
            bytes: vec![mark; bytes],
        }
    }

    #[test]
    fn span_count_is_limited_independently_of_size() {
        let mut queue = ExportQueue::default();
        for _ in 0..2_000 {
            queue.push(queued_request(
                Signal::Traces,
                ExportPriority::Recurring,
                0,
                1,
            ));
        }
        queue.take_batch(Signal::Traces);
        let ExportCounters {
            dropped_items,
            in_flight_items,
            queued_items,
            ..
        } = *queue.counts_mut(Signal::Traces);
        assert_eq!(
            (dropped_items, in_flight_items, queued_items),
            (3_620, 16_380, 0)
        );
    }

    #[test]
    fn session_records_neither_displace_nor_delay_events() {
        let mut queue = ExportQueue::default();
        for round in 0..10_000 {
            queue.push(queued_request(Signal::Logs, ExportPriority::Bulk, 0, 8_000));
            if round % 100 == 0 {
                queue.push(queued_request(Signal::Logs, ExportPriority::OneOff, 1, 100));
            }
        }
        let first = queue.take_batch(Signal::Logs);
        assert!(first.len() == 100 && first.iter().all(|it| it.bytes[0] == 1));
        let counts = *queue.counts_mut(Signal::Logs);
        assert!(counts.queue_bytes <= MAX_QUEUE_BYTES);
        assert_eq!(
            (
                queue.lost_session_records,
                counts.queued_items + counts.dropped_items
            ),
            (counts.dropped_items, 100_000)
        );
    }

    #[test]
    fn o19_full_queue_drops_the_oldest_metrics_and_keeps_failover_spans() {
        let mut queue = ExportQueue::default();
        queue.push(queued_request(
            Signal::Traces,
            ExportPriority::Failure,
            0,
            1_000,
        ));
        for mark in 1..=100 {
            queue.push(queued_request(
                Signal::Metrics,
                ExportPriority::Recurring,
                mark,
                1 << 20,
            ));
            let tried = queue.take_batch(Signal::Metrics);
            queue.requeue_for_retry(tried);
        }
        assert_eq!(
            *queue.counts_mut(Signal::Metrics),
            ExportCounters {
                dropped_items: 930,
                queue_bytes: 7 << 20,
                queued_items: 70,
                ..ExportCounters::default()
            }
        );
        assert_eq!(queue.take_batch(Signal::Traces).len(), 1);
        let marks = std::iter::from_fn(|| {
            queue
                .take_batch(Signal::Metrics)
                .first()
                .map(|it| it.bytes[0])
        });
        assert_eq!(marks.collect::<Vec<_>>(), [94, 95, 96, 97, 98, 99, 100]);
    }
}
