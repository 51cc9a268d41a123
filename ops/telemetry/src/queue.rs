//! The export queue, limited to 8 MiB. When it is full, the oldest item of the lowest priority is dropped and
//! counted.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

const BYTES: usize = 8 << 20;
/// Spans, and log records.
pub(crate) const ITEMS: u64 = 16_384;
/// A request takes no more once it has this much; collectors refuse 4 MiB.
pub(crate) const REQUEST: usize = 256 << 10;

/// An OTLP signal type.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Signal {
    /// Spans.
    Traces,
    /// Log records.
    Logs,
    /// Data points.
    Metrics,
}

impl Signal {
    /// All there are.
    pub const ALL: [Self; 3] = [Self::Traces, Self::Logs, Self::Metrics];

    /// As in OTLP's URLs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Traces => "traces",
            Self::Logs => "logs",
            Self::Metrics => "metrics",
        }
    }
}

/// Determines which items a full queue drops first.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum ExportPriority {
    /// Session records, whose rate depends on traffic.
    Bulk,
    /// There will be more of it: metrics, calls.
    Common,
    /// It has happened once: events.
    Rare,
    /// It is what somebody will look for, and the collector is often behind the path that has failed.
    Failure,
}

impl ExportPriority {
    pub(crate) const COUNT: usize = Self::Failure as usize + 1;
}

/// Export counters of one signal.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Counts {
    /// The collector has taken them.
    pub exported: u64,
    /// There was no room for them.
    pub dropped: u64,
    /// The collector will not have them.
    pub rejected: u64,
    /// Requests that are tried again.
    pub failures: u64,
    /// What waits now.
    pub queue_bytes: usize,
    /// How many items that is.
    pub queued: u64,
    /// Those in a request that is not answered yet.
    pub in_flight: u64,
}

impl Counts {
    const fn enter(&mut self, piece: &QueuedRequest) {
        self.queue_bytes += piece.bytes.len();
        self.queued += piece.items;
    }

    const fn leave(&mut self, piece: &QueuedRequest) {
        self.queue_bytes -= piece.bytes.len();
        self.queued -= piece.items;
    }
}

/// One encoded OTLP request.
#[derive(Debug)]
pub(crate) struct QueuedRequest {
    pub(crate) signal: Signal,
    pub(crate) priority: ExportPriority,
    pub(crate) items: u64,
    pub(crate) bytes: Vec<u8>,
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// Each lane has its oldest request first. Lanes are ordered as they are dropped.
    lanes: BTreeMap<(ExportPriority, Reverse<Signal>), VecDeque<QueuedRequest>>,
    /// Items of [`ExportPriority::Bulk`] that were dropped or rejected.
    pub(crate) lost_bulk: u64,
    counts: [Counts; 3],
}

impl Queue {
    pub(crate) fn counts(&mut self, signal: Signal) -> &mut Counts {
        let [traces, logs, metrics] = &mut self.counts;
        match signal {
            Signal::Traces => traces,
            Signal::Logs => logs,
            Signal::Metrics => metrics,
        }
    }

    pub(crate) fn push(&mut self, mut piece: QueuedRequest) {
        piece.bytes.shrink_to_fit();
        self.counts(piece.signal).enter(&piece);
        self.lane(&piece).push_back(piece);
        self.shed();
    }

    fn lane(&mut self, piece: &QueuedRequest) -> &mut VecDeque<QueuedRequest> {
        self.lanes
            .entry((piece.priority, Reverse(piece.signal)))
            .or_default()
    }

    /// The next request of `signal`: its oldest pieces of the highest priority.
    pub(crate) fn take(&mut self, signal: Signal) -> Vec<QueuedRequest> {
        let (mut taken, mut bytes) = (Vec::new(), 0);
        if let Some((_, lane)) = self
            .lanes
            .iter_mut()
            .rfind(|((_, of), lane)| of.0 == signal && !lane.is_empty())
        {
            while bytes < REQUEST
                && let Some(piece) = lane.pop_front()
            {
                bytes += piece.bytes.len();
                taken.push(piece);
            }
        }
        for piece in &taken {
            self.counts(signal).leave(piece);
            self.counts(signal).in_flight += piece.items;
        }
        taken
    }

    /// Drops everything of `signal`.
    pub(crate) fn clear(&mut self, signal: Signal) {
        while self.drop_one(|it| it == signal) {}
    }

    /// What was taken is to be tried again.
    pub(crate) fn put_back(&mut self, pieces: Vec<QueuedRequest>) {
        for piece in pieces.into_iter().rev() {
            self.counts(piece.signal).in_flight -= piece.items;
            self.counts(piece.signal).enter(&piece);
            self.lane(&piece).push_front(piece);
        }
        self.shed();
    }

    /// Drops until no more than [`BYTES`] are left, and no more than [`ITEMS`].
    fn shed(&mut self) {
        for signal in [Signal::Traces, Signal::Logs] {
            while self.counts(signal).queued > ITEMS && self.drop_one(|it| it == signal) {}
        }
        let bytes = |queue: &Self| queue.counts.iter().map(|it| it.queue_bytes).sum::<usize>();
        while bytes(self) > BYTES && self.drop_one(|_| true) {}
    }

    /// The oldest of the least priority among the signals that are meant; whether there was one.
    fn drop_one(&mut self, is_meant: impl Fn(Signal) -> bool) -> bool {
        let mut lanes = self
            .lanes
            .iter_mut()
            .filter(|((_, signal), _)| is_meant(signal.0));
        let Some(piece) = lanes.find_map(|(_, lane)| lane.pop_front()) else {
            return false;
        };
        let counts = self.counts(piece.signal);
        counts.leave(&piece);
        counts.dropped += piece.items;
        if piece.priority == ExportPriority::Bulk {
            self.lost_bulk += piece.items;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(signal: Signal, priority: ExportPriority, mark: u8, bytes: usize) -> QueuedRequest {
        QueuedRequest {
            signal,
            priority,
            items: 10,
            bytes: vec![mark; bytes],
        }
    }

    #[test]
    fn small_spans_have_a_limit_of_their_own() {
        let mut queue = Queue::default();
        for _ in 0..2_000 {
            queue.push(piece(Signal::Traces, ExportPriority::Common, 0, 1));
        }
        queue.take(Signal::Traces);
        let Counts {
            dropped,
            in_flight,
            queued,
            ..
        } = *queue.counts(Signal::Traces);
        assert_eq!((dropped, in_flight, queued), (3_620, 16_380, 0));
    }

    #[test]
    fn session_records_neither_displace_nor_delay_events() {
        let mut queue = Queue::default();
        for round in 0..10_000 {
            queue.push(piece(Signal::Logs, ExportPriority::Bulk, 0, 8_000));
            if round % 100 == 0 {
                queue.push(piece(Signal::Logs, ExportPriority::Rare, 1, 100));
            }
        }
        let first = queue.take(Signal::Logs);
        assert!(first.len() == 100 && first.iter().all(|it| it.bytes[0] == 1));
        let counts = *queue.counts(Signal::Logs);
        assert!(counts.queue_bytes <= BYTES);
        assert_eq!(
            (queue.lost_bulk, counts.queued + counts.dropped),
            (counts.dropped, 100_000)
        );
    }

    #[test]
    fn o19_a_flood_costs_the_oldest_metrics_and_never_the_failover() {
        let mut queue = Queue::default();
        queue.push(piece(Signal::Traces, ExportPriority::Failure, 0, 1_000));
        for mark in 1..=100 {
            queue.push(piece(
                Signal::Metrics,
                ExportPriority::Common,
                mark,
                1 << 20,
            ));
            let tried = queue.take(Signal::Metrics);
            queue.put_back(tried);
        }
        assert_eq!(
            *queue.counts(Signal::Metrics),
            Counts {
                dropped: 930,
                queue_bytes: 7 << 20,
                queued: 70,
                ..Counts::default()
            }
        );
        assert_eq!(queue.take(Signal::Traces).len(), 1);
        let marks =
            std::iter::from_fn(|| queue.take(Signal::Metrics).first().map(|it| it.bytes[0]));
        assert_eq!(marks.collect::<Vec<_>>(), [94, 95, 96, 97, 98, 99, 100]);
    }
}
