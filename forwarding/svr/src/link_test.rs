//! Measures path quality with periodic round-trip probes.

use core::time::Duration;
use std::collections::VecDeque;

use types::Instant;
use wire::svr::Probe;

/// Between two probes of a test.
const SPACING: Duration = Duration::from_millis(10);
/// A probe that takes longer is lost.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
/// Loss is that of so many tests.
const REMEMBERED: usize = 10;

/// The path quality that link tests measured.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Quality {
    /// Half the mean round trip of the last test that had an answer.
    pub latency: Duration,
    /// The mean difference between two round trips of it that followed each other.
    pub jitter: Duration,
    /// Probes without an answer in the last ten tests, in hundredths of a percent.
    pub loss: u16,
}

impl Quality {
    /// The mean opinion score that a G.711 call would get, from 1 to 4.41: the E-model (ITU-T G.107) as Cole and Rosenbluth have
    /// reduced it, with a jitter buffer of twice the jitter.
    pub fn mos(self) -> f64 {
        let delay_ms = (self.latency + self.jitter * 2).as_secs_f64() * 1e3;
        let by_delay = 0.024 * delay_ms + 0.11 * (delay_ms - 177.3).max(0.0);
        let by_loss = 30.0 * (15.0 * f64::from(self.loss) / 1e4).ln_1p();
        let r = (93.2 - by_delay - by_loss).max(0.0);
        (1.0 + 0.035 * r + 7e-6 * r * (r - 60.0) * (100.0 - r)).max(1.0)
    }
}

/// The tests of one path.
#[derive(Clone, Debug)]
pub(crate) struct LinkTest {
    interval: Duration,
    length: u8,
    begun: Instant,
    /// The sequence number of its first probe.
    first: u32,
    /// One for each probe of it that has been sent.
    round_trips: Vec<Option<Duration>>,
    /// How many each of the last tests has lost.
    lost: VecDeque<u32>,
    quality: Option<Quality>,
}

impl LinkTest {
    pub(crate) const fn new(interval: Duration, length: u8, first: u32, now: Instant) -> Self {
        Self {
            interval,
            length,
            begun: now,
            first,
            round_trips: Vec::new(),
            lost: VecDeque::new(),
            quality: None,
        }
    }

    pub(crate) const fn quality(&self) -> Option<Quality> {
        self.quality
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let sent = u32::try_from(self.round_trips.len()).ok()?;
        let waits = if self.is_sent() {
            PROBE_TIMEOUT
        } else {
            Duration::ZERO
        };
        (self.length > 0).then(|| self.begun + SPACING * sent + waits)
    }

    /// The probe that is due.
    pub(crate) fn tick(&mut self, now: Instant) -> Option<Probe> {
        self.next_deadline().filter(|due| *due <= now)?;
        if self.is_sent() {
            self.conclude(now);
            return None;
        }
        let place = u32::try_from(self.round_trips.len()).ok()?;
        // Whoever was late has not lost anything.
        self.begun += now.saturating_since(self.begun + SPACING * place);
        self.round_trips.push(None);
        Some(Probe {
            sequence: self.first.wrapping_add(place),
            sent_us: now.as_nanos() / 1_000,
        })
    }

    /// Gives its round trip, if it was waited for.
    pub(crate) fn answered(&mut self, probe: Probe, now: Instant) -> Option<Duration> {
        let place = probe.sequence.wrapping_sub(self.first) as usize;
        let took = (now.as_nanos() / 1_000).checked_sub(probe.sent_us);
        let round_trip = self.round_trips.get_mut(place).filter(|it| it.is_none())?;
        let took = *round_trip.insert(Duration::from_micros(took?));
        if self.is_sent() && self.round_trips.iter().all(Option::is_some) {
            self.conclude(now);
        }
        Some(took)
    }

    fn is_sent(&self) -> bool {
        self.length > 0 && self.round_trips.len() == usize::from(self.length)
    }

    fn conclude(&mut self, now: Instant) {
        let answers: Vec<_> = self.round_trips.drain(..).flatten().collect();
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let answered = count(answers.len());
        self.lost.truncate(REMEMBERED - 1);
        self.lost.push_front(u32::from(self.length) - answered);
        let sent = u32::from(self.length) * count(self.lost.len());
        let loss = self.lost.iter().sum::<u32>() * 10_000 / sent;
        let mut quality = self.quality.unwrap_or_default();
        quality.loss = u16::try_from(loss).unwrap_or(u16::MAX);
        if answered > 0 {
            let steps = answers.iter().zip(answers.iter().skip(1));
            let steps = steps.map(|(one, next)| one.abs_diff(*next));
            quality.jitter = steps.sum::<Duration>() / (answered - 1).max(1);
            quality.latency = answers.iter().sum::<Duration>() / (2 * answered);
        }
        self.quality = Some(quality);
        self.first = self.first.wrapping_add(self.length.into());
        self.begun = now.max(self.begun + self.interval);
    }
}
