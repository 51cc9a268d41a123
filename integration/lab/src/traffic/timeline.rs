//! Lock-free record of probe send and reply times, with loss and gap queries.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;

/// Send and reply times by sequence number, in Unix nanoseconds; zero means "not yet". One thread sends, one
/// receives, and any thread may read.
#[derive(Debug)]
pub struct Timeline {
    sent_at: Box<[AtomicU64]>,
    answered_at: Box<[AtomicU64]>,
    sent: AtomicU64,
    duplicates: AtomicU64,
    corrupt: AtomicU64,
    /// One more than the highest sequence number that received a reply.
    newest: AtomicU64,
    reordered: AtomicU64,
}

/// Probe statistics for a time window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct ProbeReport {
    /// Probes sent.
    pub sent: u64,
    /// Those that were never answered.
    pub lost: u64,
    /// The longest time without an answer.
    pub longest_gap_ms: f64,
}

impl Timeline {
    /// Creates a timeline with capacity for `probes` probes.
    pub(super) fn new(probes: usize) -> Self {
        let moments = || (0..probes).map(|_| AtomicU64::new(0)).collect();
        Self {
            sent_at: moments(),
            answered_at: moments(),
            sent: AtomicU64::new(0),
            duplicates: AtomicU64::new(0),
            corrupt: AtomicU64::new(0),
            newest: AtomicU64::new(0),
            reordered: AtomicU64::new(0),
        }
    }

    /// Records the next probe as sent at `at`. Returns its sequence number, or `None` if the timeline is full.
    pub(super) fn record_sent(&self, at: u64) -> Option<u64> {
        let sequence = self.sent.load(Ordering::Relaxed);
        let moment = self.sent_at.get(usize::try_from(sequence).ok()?)?;
        moment.store(at, Ordering::Relaxed);
        self.sent.store(sequence + 1, Ordering::Release);
        Some(sequence)
    }

    /// Records the reply to probe `sequence`. A reply to a probe that was never sent counts as corrupt.
    pub(super) fn record_reply(&self, sequence: u64, at: u64) {
        let moment = usize::try_from(sequence)
            .ok()
            .and_then(|index| self.answered_at.get(index));
        match moment {
            Some(moment) if sequence < self.sent.load(Ordering::Acquire) => {
                if moment
                    .compare_exchange(0, at, Ordering::Relaxed, Ordering::Relaxed)
                    .is_err()
                {
                    self.duplicates.fetch_add(1, Ordering::Relaxed);
                }
                if self.newest.fetch_max(sequence + 1, Ordering::Relaxed) > sequence + 1 {
                    self.reordered.fetch_add(1, Ordering::Relaxed);
                }
            }
            Some(_) | None => self.record_corrupt(),
        }
    }

    /// Records a malformed reply.
    pub(super) fn record_corrupt(&self) {
        self.corrupt.fetch_add(1, Ordering::Relaxed);
    }

    /// The number of duplicate replies.
    pub fn duplicates(&self) -> u64 {
        self.duplicates.load(Ordering::Relaxed)
    }

    /// The number of replies that arrived after the reply to a later probe.
    pub fn reordered(&self) -> u64 {
        self.reordered.load(Ordering::Relaxed)
    }

    /// The number of malformed replies.
    pub fn corrupt(&self) -> u64 {
        self.corrupt.load(Ordering::Relaxed)
    }

    /// Statistics from the first probe to the last.
    pub fn overall(&self) -> ProbeReport {
        let first = self
            .sent_at
            .first()
            .map_or(0, |moment| moment.load(Ordering::Relaxed));
        let last = self
            .probes()
            .map(|(sent, answered)| sent.max(answered))
            .max()
            .unwrap_or(0);
        self.window(first, last)
    }

    /// Statistics of the probes sent between `from` and `to`. Both ends count as replies, so that an ongoing outage
    /// shows as a gap.
    pub fn window(&self, from: u64, to: u64) -> ProbeReport {
        let (mut sent, mut lost) = (0, 0);
        let mut moments = vec![from, to];
        for (sent_at, answered_at) in self.probes() {
            if (from..=to).contains(&sent_at) {
                sent += 1;
                lost += u64::from(answered_at == 0);
            }
            if (from..=to).contains(&answered_at) {
                moments.push(answered_at);
            }
        }
        moments.sort_unstable();
        let gaps = moments
            .iter()
            .zip(moments.iter().skip(1))
            .map(|(one, next)| next - one);
        ProbeReport {
            sent,
            lost,
            longest_gap_ms: milliseconds(gaps.max().unwrap_or(0)),
        }
    }

    /// The round-trip times of the probes sent between `from` and `to`, in milliseconds, sorted ascending.
    pub fn round_trips(&self, from: u64, to: u64) -> Vec<f64> {
        let probes = self.probes().filter(|(sent, _)| (from..=to).contains(sent));
        let mut times: Vec<_> = probes
            .filter_map(|(sent, answered)| answered.checked_sub(sent))
            .collect();
        times.sort_unstable();
        times.into_iter().map(milliseconds).collect()
    }

    /// The time of the first reply at or after `from`.
    pub fn first_answer_after(&self, from: u64) -> Option<u64> {
        self.probes()
            .map(|(_, answered)| answered)
            .filter(|answered| *answered >= from)
            .min()
    }

    fn probes(&self) -> impl Iterator<Item = (u64, u64)> {
        let sent = usize::try_from(self.sent.load(Ordering::Acquire)).unwrap_or(usize::MAX);
        let get = |moment: &AtomicU64| moment.load(Ordering::Relaxed);
        let pairs = self.sent_at.iter().zip(&self.answered_at);
        pairs
            .take(sent)
            .map(move |(sent, answered)| (get(sent), get(answered)))
    }
}

/// Converts nanoseconds to fractional milliseconds, with microsecond resolution.
pub fn milliseconds(nanos: u64) -> f64 {
    f64::from(u32::try_from(nanos / 1_000).unwrap_or(u32::MAX)) / 1_000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    /// Ten probes, one each millisecond from 100 ms on; numbers 4, 5 and 6 stay without an answer.
    fn outage() -> Timeline {
        let timeline = Timeline::new(10);
        for sequence in 0..10 {
            let at = (100 + sequence) * MS;
            assert_eq!(timeline.record_sent(at), Some(sequence));
            if !(4..=6).contains(&sequence) {
                timeline.record_reply(sequence, at + MS / 2);
            }
        }
        timeline
    }

    #[test]
    fn an_outage_shows_as_losses_and_as_one_gap() {
        let report = outage().overall();
        assert_eq!((report.sent, report.lost), (10, 3));
        assert!((report.longest_gap_ms - 4.0).abs() < 0.001, "{report:?}");
    }

    #[test]
    fn window_counts_only_probes_within_its_range() {
        let report = outage().window(107 * MS, 110 * MS);
        assert_eq!((report.sent, report.lost), (3, 0));
        assert!((report.longest_gap_ms - 1.0).abs() < 0.001, "{report:?}");
    }

    #[test]
    fn ongoing_gap_is_measured_to_the_end_of_the_window() {
        let report = outage().window(100 * MS, 106 * MS);
        assert!((report.longest_gap_ms - 2.5).abs() < 0.001, "{report:?}");
    }

    #[test]
    fn duplicate_and_unsolicited_replies_are_counted_separately() {
        let timeline = outage();
        timeline.record_reply(1, 200 * MS);
        timeline.record_reply(77, 200 * MS);
        assert_eq!((timeline.duplicates(), timeline.corrupt()), (1, 1));
    }

    #[test]
    fn out_of_order_reply_is_counted_as_reordered() {
        let timeline = Timeline::new(3);
        for at in 1..=3 {
            timeline.record_sent(at);
        }
        timeline.record_reply(0, 10);
        timeline.record_reply(2, 11);
        assert_eq!(timeline.reordered(), 0);
        timeline.record_reply(1, 12);
        assert_eq!(timeline.reordered(), 1);
    }

    #[test]
    fn full_timeline_records_no_more_probes() {
        assert_eq!(outage().record_sent(200 * MS), None);
    }
}
