//! Measures path quality with periodic round-trip probes.

use core::time::Duration;
use std::collections::VecDeque;

use types::Instant;
use wire::svr::PathQualityProbe;

const PROBE_INTERVAL: Duration = Duration::from_millis(10);
/// A probe without a reply after this long counts as lost.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const LINK_TESTS_IN_LOSS_AVERAGE: usize = 10;

/// The latency, jitter and loss of an SVR path, as measured by periodic probes.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct MeasuredQuality {
    /// The one-way latency: half the mean round-trip time in the last link test that received a reply.
    pub latency: Duration,
    /// The mean difference between consecutive round-trip times of the last test that received a reply.
    pub jitter: Duration,
    /// The share of probes without a reply in the last ten tests, in hundredths of a percent.
    pub loss_basis_points: u16,
}

impl MeasuredQuality {
    /// The mean opinion score that a G.711 call would get, from 1 to 4.41: the E-model (ITU-T G.107) as Cole and Rosenbluth have
    /// reduced it, with a jitter buffer of twice the jitter.
    pub fn mean_opinion_score(self) -> f64 {
        let delay_ms = (self.latency + self.jitter * 2).as_secs_f64() * 1e3;
        let by_delay = 0.024 * delay_ms + 0.11 * (delay_ms - 177.3).max(0.0);
        let by_loss = 30.0 * (15.0 * f64::from(self.loss_basis_points) / 1e4).ln_1p();
        let r = (93.2 - by_delay - by_loss).max(0.0);
        (1.0 + 0.035 * r + 7e-6 * r * (r - 60.0) * (100.0 - r)).max(1.0)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct LinkTest {
    interval: Duration,
    probes_per_test: u8,
    started_at: Instant,
    /// The sequence number of the current test's first probe.
    first_number: u32,
    /// The round-trip time of each probe sent in the current test; `None` until its reply arrives.
    round_trips: Vec<Option<Duration>>,
    /// The number of probes lost in each recent test, newest first.
    lost_per_test: VecDeque<u32>,
    quality: Option<MeasuredQuality>,
}

impl LinkTest {
    pub(crate) const fn new(
        interval: Duration,
        probes_per_test: u8,
        first_number: u32,
        now: Instant,
    ) -> Self {
        Self {
            interval,
            probes_per_test,
            started_at: now,
            first_number,
            round_trips: Vec::new(),
            lost_per_test: VecDeque::new(),
            quality: None,
        }
    }

    pub(crate) const fn quality(&self) -> Option<MeasuredQuality> {
        self.quality
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let sent = u32::try_from(self.round_trips.len()).ok()?;
        let waits = if self.all_probes_sent() {
            PROBE_TIMEOUT
        } else {
            Duration::ZERO
        };
        (self.probes_per_test > 0).then(|| self.started_at + PROBE_INTERVAL * sent + waits)
    }

    /// Returns the next probe if one is due, and finishes a test that has timed out.
    pub(crate) fn tick(&mut self, now: Instant) -> Option<PathQualityProbe> {
        self.next_deadline().filter(|due| *due <= now)?;
        if self.all_probes_sent() {
            self.finish_test(now);
            return None;
        }
        let index = u32::try_from(self.round_trips.len()).ok()?;
        // Shift the schedule after a late tick, so that the delay does not count as loss.
        self.started_at += now.saturating_since(self.started_at + PROBE_INTERVAL * index);
        self.round_trips.push(None);
        Some(PathQualityProbe {
            sequence: self.first_number.wrapping_add(index),
            sent_us: now.as_nanos() / 1_000,
        })
    }

    /// Records the reply to `probe`. Returns the round-trip time, or `None` if the probe is not outstanding.
    pub(crate) fn on_reply(&mut self, probe: PathQualityProbe, now: Instant) -> Option<Duration> {
        let index = probe.sequence.wrapping_sub(self.first_number) as usize;
        let took = (now.as_nanos() / 1_000).checked_sub(probe.sent_us);
        let round_trip = self.round_trips.get_mut(index).filter(|it| it.is_none())?;
        let took = *round_trip.insert(Duration::from_micros(took?));
        if self.all_probes_sent() && self.round_trips.iter().all(Option::is_some) {
            self.finish_test(now);
        }
        Some(took)
    }

    fn all_probes_sent(&self) -> bool {
        self.probes_per_test > 0 && self.round_trips.len() == usize::from(self.probes_per_test)
    }

    fn finish_test(&mut self, now: Instant) {
        let answers: Vec<_> = self.round_trips.drain(..).flatten().collect();
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let (probes, answered) = (u32::from(self.probes_per_test), count(answers.len()));
        self.lost_per_test.truncate(LINK_TESTS_IN_LOSS_AVERAGE - 1);
        self.lost_per_test.push_front(probes - answered);
        let sent = probes * count(self.lost_per_test.len());
        let loss = self.lost_per_test.iter().sum::<u32>() * 10_000 / sent;
        let mut quality = self.quality.unwrap_or_default();
        quality.loss_basis_points = u16::try_from(loss).unwrap_or(u16::MAX);
        if answered > 0 {
            let steps = answers.iter().zip(answers.iter().skip(1));
            let steps = steps.map(|(one, next)| one.abs_diff(*next));
            quality.jitter = steps.sum::<Duration>() / (answered - 1).max(1);
            quality.latency = answers.iter().sum::<Duration>() / (2 * answered);
        }
        self.quality = Some(quality);
        self.first_number = self.first_number.wrapping_add(probes);
        self.started_at = now.max(self.started_at + self.interval);
    }
}
