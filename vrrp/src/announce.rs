//! Schedules gratuitous ARP and unsolicited NA: two bursts, then refreshes with backoff.
//!
//! One lost broadcast leaves a switch or a host on the old port, so each address is announced at 0, 100 and
//! 500 ms, the same again after 5 s, and from then on after times that double up to a limit. A token bucket
//! keeps an interface with many addresses from overloading a switch's CPU.

use std::collections::VecDeque;
use std::time::Duration;

use types::Instant;

/// The rounds of announcements after the start, in order.
pub const ROUNDS: [Duration; 6] = [
    Duration::ZERO,
    Duration::from_millis(100),
    Duration::from_millis(500),
    Duration::from_secs(5),
    Duration::from_millis(5_100),
    Duration::from_millis(5_500),
];
/// Between the last round and the first refresh.
pub const REFRESH: Duration = Duration::from_secs(10);
/// A conflict asks for announcements with every advert; a new burst begins at most this often.
pub const RESTART_GAP: Duration = Duration::from_secs(1);
/// Frames that may go out at once, and each second.
pub const RATE: u32 = 100;
/// What each further VLAN of a trunk adds to [`RATE`]: three rounds of two addresses.
const RATE_PER_VLAN: u32 = 6;

/// What a schedule has done.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Announcements {
    /// Bursts with which a schedule has begun.
    pub first_bursts: u64,
    /// Those that were asked for while one was under way: somebody else had claimed the addresses.
    pub repeated_bursts: u64,
    /// Frames that were sent as refreshes, long after a burst.
    pub refreshes: u64,
    /// Frames of rounds that came due while the one before still waited for the token bucket.
    pub over_rate: u64,
    /// First frames of bursts that were asked for while another one waited for [`RESTART_GAP`].
    pub too_soon: u64,
}

/// The schedule of one member.
#[derive(Clone, Debug)]
pub struct Announcer {
    addresses: usize,
    /// The longest time between two refreshes.
    most: Duration,
    run: Option<Run>,
    tokens: Tokens,
    pub(crate) counts: Announcements,
}

/// A schedule that is under way.
#[derive(Clone, Debug)]
struct Run {
    started_at: Instant,
    /// When the next round is due.
    next_at: Instant,
    /// The next of [`ROUNDS`]; beyond them, refreshes.
    round: u32,
    /// Addresses of due rounds that the bucket has not let through yet.
    queue: VecDeque<usize>,
    /// A burst was asked for before [`RESTART_GAP`] had passed.
    again: bool,
}

impl Announcer {
    /// A schedule for this many addresses, not started, which are never left for longer than `most`.
    pub fn new(addresses: usize, most: Duration) -> Self {
        Self {
            addresses,
            most,
            run: None,
            tokens: Tokens::full(RATE),
            counts: Announcements::default(),
        }
    }

    /// Raises the rate limit for a device with this many VLANs, so that none of them waits at a takeover.
    #[must_use]
    pub fn for_vlans(self, vlans: usize) -> Self {
        let further = u16::try_from(vlans.saturating_sub(1)).unwrap_or(u16::MAX);
        Self {
            tokens: Tokens::full(RATE + RATE_PER_VLAN * u32::from(further)),
            ..self
        }
    }

    /// Begins with the first round now; soon after another start it begins a little later.
    pub fn start(&mut self, now: Instant) {
        match &mut self.run {
            Some(run) if now - run.started_at < RESTART_GAP => {
                if std::mem::replace(&mut run.again, true) {
                    self.counts.too_soon += self.addresses as u64;
                }
            }
            Some(run) => {
                *run = Run::at(now);
                self.counts.repeated_bursts += 1;
            }
            None => {
                self.run = Some(Run::at(now));
                self.counts.first_bursts += 1;
            }
        }
    }

    /// Whether the bursts are over.
    pub fn is_refreshing(&self) -> bool {
        self.run
            .as_ref()
            .is_some_and(|run| run.round as usize > ROUNDS.len())
    }

    /// Not Active any more: not one frame more.
    pub fn stop(&mut self) {
        self.run = None;
    }

    /// When [`Announcer::due`] has something again; `None` when nothing is under way.
    pub fn next_deadline(&self) -> Option<Instant> {
        let run = self.run.as_ref()?;
        if run.queue.is_empty() {
            Some(run.next_round_at())
        } else {
            Some(self.tokens.next_at())
        }
    }

    /// The next address to announce now, by its place in the member's list.
    pub fn due(&mut self, now: Instant) -> Option<usize> {
        let run = self.run.as_mut()?;
        if run.again && now - run.started_at >= RESTART_GAP {
            *run = Run::at(now);
            self.counts.repeated_bursts += 1;
        }
        // A round that comes due while the one before still waits adds nothing to it.
        if run.next_round_at() <= now {
            run.go_on(now, self.most);
            if run.queue.is_empty() {
                run.queue.extend(0..self.addresses);
            } else {
                self.counts.over_rate += self.addresses as u64;
            }
        }
        if run.queue.is_empty() || !self.tokens.take(now) {
            return None;
        }
        run.queue.pop_front()
    }
}

impl Run {
    const fn at(now: Instant) -> Self {
        Self {
            started_at: now,
            next_at: now,
            round: 0,
            queue: VecDeque::new(),
            again: false,
        }
    }

    fn next_round_at(&self) -> Instant {
        if self.again {
            self.next_at.min(self.started_at + RESTART_GAP)
        } else {
            self.next_at
        }
    }

    /// A round is served: when is the next one?
    fn go_on(&mut self, now: Instant, most: Duration) {
        self.round = self.round.saturating_add(1);
        let round = self.round as usize;
        self.next_at = if let Some(after) = ROUNDS.get(round) {
            self.started_at + *after
        } else {
            let doublings = u32::try_from(round - ROUNDS.len()).unwrap_or(u32::MAX);
            let factor = 1_u32.checked_shl(doublings).unwrap_or(u32::MAX);
            now + REFRESH.saturating_mul(factor).min(most)
        };
    }
}

/// A token bucket of `rate` frames, refilled evenly.
#[derive(Clone, Copy, Debug)]
struct Tokens {
    rate: u32,
    left: u32,
    /// Up to when refills have been counted.
    counted_at: Instant,
}

impl Tokens {
    fn gap(&self) -> Duration {
        Duration::from_secs(1) / self.rate
    }

    const fn full(rate: u32) -> Self {
        Self {
            rate,
            left: rate,
            counted_at: Instant::START,
        }
    }

    fn next_at(&self) -> Instant {
        if self.left > 0 {
            self.counted_at
        } else {
            self.counted_at + self.gap()
        }
    }

    fn take(&mut self, now: Instant) -> bool {
        let refill = (now - self.counted_at).as_nanos() / self.gap().as_nanos();
        let refill = u32::try_from(refill).unwrap_or(u32::MAX);
        self.counted_at += self.gap().saturating_mul(refill);
        self.left = self.left.saturating_add(refill).min(self.rate);
        match self.left.checked_sub(1) {
            Some(left) => {
                self.left = left;
                true
            }
            None => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOST: Duration = Duration::from_mins(5);

    fn at(millis: u64) -> Instant {
        Instant::START + Duration::from_millis(millis)
    }

    /// Serves every deadline until `end`; what went out, in milliseconds and places.
    fn run(announcer: &mut Announcer, from: u64, end: u64) -> Vec<(u64, usize)> {
        let mut sent = Vec::new();
        let mut now = at(from);
        while now <= at(end) {
            while let Some(place) = announcer.due(now) {
                sent.push((now.as_nanos() / 1_000_000, place));
            }
            let Some(next) = announcer.next_deadline() else {
                break;
            };
            assert!(next > now, "a served deadline moves");
            now = next;
        }
        sent
    }

    #[test]
    fn each_address_is_announced_three_times_again_after_five_seconds_and_then_ever_more_rarely() {
        let mut announcer = Announcer::new(2, Duration::from_secs(30));
        assert_eq!(announcer.next_deadline(), None);
        announcer.start(at(0));
        let sent = run(&mut announcer, 0, 100_000);
        let expected: Vec<_> = [
            0, 100, 500, 5_000, 5_100, 5_500, 15_500, 35_500, 65_500, 95_500,
        ]
        .into_iter()
        .flat_map(|millis| [(millis, 0), (millis, 1)])
        .collect();
        assert_eq!(sent, expected);
        assert!(announcer.is_refreshing());
    }

    #[test]
    fn a_stopped_schedule_sends_nothing() {
        let mut announcer = Announcer::new(1, MOST);
        announcer.start(at(0));
        assert_eq!(announcer.due(at(0)), Some(0));
        announcer.stop();
        assert_eq!(announcer.due(at(100)), None);
        assert_eq!(announcer.next_deadline(), None);
    }

    #[test]
    fn a_conflict_that_asks_with_every_advert_gets_one_burst_a_second() {
        let mut announcer = Announcer::new(1, MOST);
        let mut sent = Vec::new();
        for millis in (0..2_000).step_by(10) {
            announcer.start(at(millis));
            while announcer.due(at(millis)).is_some() {
                sent.push(millis);
            }
        }
        assert_eq!(sent, [0, 100, 500, 1_000, 1_100, 1_500]);
        let Announcements {
            first_bursts,
            repeated_bursts,
            too_soon,
            ..
        } = announcer.counts;
        assert_eq!((first_bursts, repeated_bursts, too_soon), (1, 1, 196));
    }

    #[test]
    fn many_addresses_are_spread_to_a_hundred_frames_a_second() {
        let mut announcer = Announcer::new(250, MOST);
        announcer.start(at(10_000));
        let sent = run(&mut announcer, 10_000, 14_000);
        let at_once = sent.iter().filter(|(millis, _)| *millis == 10_000).count();
        assert_eq!(at_once, 100);
        assert_eq!(announcer.counts.over_rate, 2 * 250);
        for second in 10..13 {
            let within =
                |millis: u64| (second * 1_000 + 1..=second * 1_000 + 1_000).contains(&millis);
            let frames = sent.iter().filter(|(millis, _)| within(*millis)).count();
            assert!(frames <= 101, "{frames} frames in second {second}");
        }
        // Every address has its turn before any has its second one.
        let first: Vec<_> = sent.iter().take(250).map(|(_, place)| *place).collect();
        assert_eq!(first, (0..250).collect::<Vec<_>>());
    }

    #[test]
    fn all_vlans_of_a_trunk_are_announced_in_each_round() {
        let mut announcer = Announcer::new(400, MOST).for_vlans(200);
        announcer.start(Instant::START);
        for after in ROUNDS {
            assert_eq!(
                std::iter::from_fn(|| announcer.due(Instant::START + after)).count(),
                400
            );
        }
    }
}
