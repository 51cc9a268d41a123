//! The export queue, limited to 8 MiB. When it is full, the oldest item of the lowest priority is dropped and
//! counted.

use std::collections::VecDeque;

const BYTES: usize = 8 << 20;
/// Spans, and log records.
pub(crate) const ITEMS: u64 = 16_384;
/// A request takes no more once it has this much; collectors refuse 4 MiB.
const REQUEST: usize = 256 << 10;

/// An OTLP signal type.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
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
    /// There will be more of it: metrics, calls.
    Common,
    /// It has happened once: events.
    Rare,
    /// It is what somebody will look for, and the collector is often behind the path that has failed.
    Failure,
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
    pub(crate) worth: ExportPriority,
    pub(crate) items: u64,
    pub(crate) bytes: Vec<u8>,
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The oldest first.
    pieces: VecDeque<QueuedRequest>,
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
        self.pieces.push_back(piece);
        self.shed(BYTES);
    }

    /// The next request, of the signal that has the oldest piece of the highest worth.
    pub(crate) fn take(&mut self) -> Vec<QueuedRequest> {
        let Some(signal) = self
            .pieces
            .iter()
            .rev()
            .max_by_key(|it| it.worth)
            .map(|it| it.signal)
        else {
            return Vec::new();
        };
        let (mut taken, mut bytes) = (Vec::new(), 0);
        for piece in std::mem::take(&mut self.pieces) {
            if piece.signal == signal && bytes < REQUEST {
                bytes += piece.bytes.len();
                self.counts(signal).leave(&piece);
                self.counts(signal).in_flight += piece.items;
                taken.push(piece);
            } else {
                self.pieces.push_back(piece);
            }
        }
        taken
    }

    /// What was taken is to be tried again.
    pub(crate) fn put_back(&mut self, pieces: Vec<QueuedRequest>) {
        for piece in pieces.into_iter().rev() {
            self.counts(piece.signal).in_flight -= piece.items;
            self.counts(piece.signal).enter(&piece);
            self.pieces.push_front(piece);
        }
        self.shed(BYTES);
    }

    /// Drops until no more than `most` bytes are left, and no more than [`ITEMS`].
    pub(crate) fn shed(&mut self, most: usize) {
        for signal in [Signal::Traces, Signal::Logs] {
            while self.counts(signal).queued > ITEMS && self.drop_one(|it| it == signal) {}
        }
        let bytes = |queue: &Self| queue.counts.iter().map(|it| it.queue_bytes).sum::<usize>();
        while bytes(self) > most && self.drop_one(|_| true) {}
    }

    /// The oldest of the least worth among the signals that are meant; whether there was one.
    fn drop_one(&mut self, is_meant: impl Fn(Signal) -> bool) -> bool {
        let meant = self
            .pieces
            .iter()
            .enumerate()
            .filter(|(_, it)| is_meant(it.signal));
        let oldest = meant.min_by_key(|(_, it)| it.worth).map(|(place, _)| place);
        let Some(piece) = oldest.and_then(|place| self.pieces.remove(place)) else {
            return false;
        };
        let counts = self.counts(piece.signal);
        counts.leave(&piece);
        counts.dropped += piece.items;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(signal: Signal, worth: ExportPriority, mark: u8, bytes: usize) -> QueuedRequest {
        QueuedRequest {
            signal,
            worth,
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
        queue.take();
        let Counts {
            dropped,
            in_flight,
            queued,
            ..
        } = *queue.counts(Signal::Traces);
        assert_eq!((dropped, in_flight, queued), (3_620, 16_380, 0));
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
            let tried = queue.take();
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
        let marks = std::iter::from_fn(|| queue.take().first().map(|it| it.bytes[0]));
        assert_eq!(marks.collect::<Vec<_>>(), [0, 94, 95, 96, 97, 98, 99, 100]);
    }
}
