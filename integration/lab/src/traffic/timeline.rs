//! Lock-free record of probe send and reply times, with loss and gap queries.

use std::sync::atomic::{AtomicU64, Ordering};

use serde::Serialize;

/// Send and reply times by sequence number, in Unix nanoseconds; zero means "not yet". One thread sends, one
/// receives, and any thread may read.
#[derive(Debug)]
pub struct ProbeTimeline {
    sent_at: Box<[AtomicU64]>,
    replied_at: Box<[AtomicU64]>,
    sent_count: AtomicU64,
    duplicate_reply_count: AtomicU64,
    corrupt_reply_count: AtomicU64,
    /// One more than the highest sequence number that received a reply.
    highest_reply_plus_one: AtomicU64,
    reordered_reply_count: AtomicU64,
}

/// Probe statistics for a time window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct ProbeReport {
    /// Probes sent.
    pub sent: u64,
    /// Probes that received no reply.
    pub lost: u64,
    /// The longest time without a reply to any probe.
    pub longest_gap_ms: f64,
}

impl ProbeTimeline {
    /// Creates a timeline with capacity for `probes` probes.
    pub(super) fn new(probes: usize) -> Self {
        let moments = || (0..probes).map(|_| AtomicU64::new(0)).collect();
        Self {
            sent_at: moments(),
            replied_at: moments(),
            sent_count: AtomicU64::new(0),
            duplicate_reply_count: AtomicU64::new(0),
            corrupt_reply_count: AtomicU64::new(0),
            highest_reply_plus_one: AtomicU64::new(0),
            reordered_reply_count: AtomicU64::new(0),
        }
    }

    /// Records the next probe as sent at `at`. Returns its sequence number, or `None` if the timeline is full.
    pub(super) fn record_sent(&self, at: u64) -> Option<u64> {
        let sequence = self.sent_count.load(Ordering::Relaxed);
        let moment = self.sent_at.get(usize::try_from(sequence).ok()?)?;
        moment.store(at, Ordering::Relaxed);
        self.sent_count.store(sequence + 1, Ordering::Release);
        Some(sequence)
    }

    /// Records the reply to probe `sequence`. A reply to a probe that was never sent counts as corrupt.
    pub(super) fn record_reply(&self, sequence: u64, at: u64) {
        let moment = usize::try_from(sequence)
            .ok()
            .and_then(|index| self.replied_at.get(index));
        match moment {
            Some(moment) if sequence < self.sent_count.load(Ordering::Acquire) => {
                if moment
                    .compare_exchange(0, at, Ordering::Relaxed, Ordering::Relaxed)
                    .is_err()
                {
                    self.duplicate_reply_count.fetch_add(1, Ordering::Relaxed);
                }
                if self
                    .highest_reply_plus_one
                    .fetch_max(sequence + 1, Ordering::Relaxed)
                    > sequence + 1
                {
                    self.reordered_reply_count.fetch_add(1, Ordering::Relaxed);
                }
            }
            Some(_) | None => self.record_corrupt_reply(),
        }
    }

    /// Records a malformed reply.
    pub(super) fn record_corrupt_reply(&self) {
        self.corrupt_reply_count.fetch_add(1, Ordering::Relaxed);
    }

    /// The number of duplicate replies.
    pub fn duplicate_reply_count(&self) -> u64 {
        self.duplicate_reply_count.load(Ordering::Relaxed)
    }

    /// The number of replies that arrived after the reply to a later probe.
    pub fn reordered_reply_count(&self) -> u64 {
        self.reordered_reply_count.load(Ordering::Relaxed)
    }

    /// The number of malformed replies.
    pub fn corrupt_reply_count(&self) -> u64 {
        self.corrupt_reply_count.load(Ordering::Relaxed)
    }

    /// Statistics from the first probe to the last.
    pub fn overall_report(&self) -> ProbeReport {
        let first = self
            .sent_at
            .first()
            .map_or(0, |moment| moment.load(Ordering::Relaxed));
        let last = self
            .send_and_reply_times()
            .map(|(sent, answered)| sent.max(answered))
            .max()
            .unwrap_or(0);
        self.report_between(first, last)
    }

    /// Statistics of the probes sent between the Unix nanosecond times `from` and `to`. The longest gap is computed as
    /// if replies had also arrived at `from` and at `to`, so that it includes an ongoing outage.
    pub fn report_between(&self, from: u64, to: u64) -> ProbeReport {
        let (mut sent, mut lost) = (0, 0);
        let mut moments = vec![from, to];
        for (sent_at, answered_at) in self.send_and_reply_times() {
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
            longest_gap_ms: nanos_to_millis(gaps.max().unwrap_or(0)),
        }
    }

    /// The round-trip times of the probes sent between `from` and `to`, in milliseconds, sorted ascending.
    pub fn round_trips_ms(&self, from: u64, to: u64) -> Vec<f64> {
        let probes = self
            .send_and_reply_times()
            .filter(|(sent, _)| (from..=to).contains(sent));
        let mut times: Vec<_> = probes
            .filter_map(|(sent, answered)| answered.checked_sub(sent))
            .collect();
        times.sort_unstable();
        times.into_iter().map(nanos_to_millis).collect()
    }

    /// The time of the first reply at or after `from`.
    pub fn first_reply_time_after(&self, from: u64) -> Option<u64> {
        self.send_and_reply_times()
            .map(|(_, answered)| answered)
            .filter(|answered| *answered >= from)
            .min()
    }

    fn send_and_reply_times(&self) -> impl Iterator<Item = (u64, u64)> {
        let sent = usize::try_from(self.sent_count.load(Ordering::Acquire)).unwrap_or(usize::MAX);
        let get = |moment: &AtomicU64| moment.load(Ordering::Relaxed);
        let pairs = self.sent_at.iter().zip(&self.replied_at);
        pairs
            .take(sent)
            .map(move |(sent, answered)| (get(sent), get(answered)))
    }
}

/// Converts nanoseconds to fractional milliseconds, with microsecond resolution.
pub fn nanos_to_millis(nanos: u64) -> f64 {
    f64::from(u32::try_from(nanos / 1_000).unwrap_or(u32::MAX)) / 1_000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    const NANOS_PER_MS: u64 = 1_000_000;

    /// A timeline of ten probes, one per millisecond from 100 ms on, in which numbers 4, 5 and 6 have no reply.
    fn timeline_with_outage() -> ProbeTimeline {
        let timeline = ProbeTimeline::new(10);
        for sequence in 0..10 {
            let at = (100 + sequence) * NANOS_PER_MS;
            assert_eq!(timeline.record_sent(at), Some(sequence));
            if !(4..=6).contains(&sequence) {
                timeline.record_reply(sequence, at + NANOS_PER_MS / 2);
            }
        }
        timeline
    }

    #[test]
    fn an_outage_shows_as_losses_and_as_one_gap() {
        let report = timeline_with_outage().overall_report();
        assert_eq!((report.sent, report.lost), (10, 3));
        assert!((report.longest_gap_ms - 4.0).abs() < 0.001, "{report:?}");
    }

    #[test]
    fn window_counts_only_probes_within_its_range() {
        let report = timeline_with_outage().report_between(107 * NANOS_PER_MS, 110 * NANOS_PER_MS);
        assert_eq!((report.sent, report.lost), (3, 0));
        assert!((report.longest_gap_ms - 1.0).abs() < 0.001, "{report:?}");
    }

    #[test]
    fn ongoing_gap_is_measured_to_the_end_of_the_window() {
        let report = timeline_with_outage().report_between(100 * NANOS_PER_MS, 106 * NANOS_PER_MS);
        assert!((report.longest_gap_ms - 2.5).abs() < 0.001, "{report:?}");
    }

    #[test]
    fn duplicate_and_unsolicited_replies_are_counted_separately() {
        let timeline = timeline_with_outage();
        timeline.record_reply(1, 200 * NANOS_PER_MS);
        timeline.record_reply(77, 200 * NANOS_PER_MS);
        assert_eq!(
            (
                timeline.duplicate_reply_count(),
                timeline.corrupt_reply_count()
            ),
            (1, 1)
        );
    }

    #[test]
    fn out_of_order_reply_is_counted_as_reordered() {
        let timeline = ProbeTimeline::new(3);
        for at in 1..=3 {
            timeline.record_sent(at);
        }
        timeline.record_reply(0, 10);
        timeline.record_reply(2, 11);
        assert_eq!(timeline.reordered_reply_count(), 0);
        timeline.record_reply(1, 12);
        assert_eq!(timeline.reordered_reply_count(), 1);
    }

    #[test]
    fn full_timeline_records_no_more_probes() {
        assert_eq!(timeline_with_outage().record_sent(200 * NANOS_PER_MS), None);
    }
}
