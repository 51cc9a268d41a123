//! Schedules gratuitous ARP and unsolicited NA: two bursts, then refreshes with backoff.
//!
//! One lost broadcast leaves a switch or a host on the old port, so each address is announced at 0, 100 and
//! 500 ms, the same again after 5 s, and from then on after times that double up to a limit. A token bucket
//! keeps an interface with many addresses from overloading a switch's CPU.

use std::collections::VecDeque;
use std::time::Duration;

use types::{Instant, Rate, TokenBucket};

/// The times of the announcement rounds, as offsets from the start of the schedule.
pub const ROUND_DELAYS_FROM_START: [Duration; 6] = [
    Duration::ZERO,
    Duration::from_millis(100),
    Duration::from_millis(500),
    Duration::from_secs(5),
    Duration::from_millis(5_100),
    Duration::from_millis(5_500),
];
/// The time between the last scheduled round of gratuitous ARP or unsolicited NA and the first periodic refresh.
pub const FIRST_REFRESH_INTERVAL: Duration = Duration::from_secs(10);
/// The minimum time between the starts of two announcement bursts. In a conflict, every advertisement requests one.
pub const MIN_BURST_INTERVAL: Duration = Duration::from_secs(1);
/// The rate limit for announcements in frames per second, which is also the burst size.
pub const ANNOUNCEMENTS_PER_SECOND: u32 = 100;
/// The frames per second that each additional VLAN of a trunk adds to [`ANNOUNCEMENTS_PER_SECOND`]: three rounds of two
/// addresses.
const EXTRA_FRAMES_PER_SEC_PER_VLAN: u32 = 6;

/// The counters of one member's gratuitous ARP and unsolicited NA schedule.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct AnnouncementCounts {
    /// The number of announcement bursts that started a stopped schedule.
    pub initial_bursts: u64,
    /// The announcement bursts that restarted a running schedule, because another router had claimed the addresses.
    pub repeated_bursts: u64,
    /// The number of announcement frames sent as periodic refreshes, long after a burst.
    pub periodic_refresh_frames: u64,
    /// Frames skipped because the previous round was still waiting for the token bucket.
    pub skipped_by_rate_limit: u64,
    /// The number of frames not sent because a burst was requested while another was already waiting for
    /// [`MIN_BURST_INTERVAL`] to pass. Each such request counts one frame per address.
    pub skipped_by_burst_limit: u64,
}

/// The schedule of one member's gratuitous ARP and unsolicited neighbour advertisements.
#[derive(Clone, Debug)]
pub struct Announcer {
    address_count: usize,
    max_refresh_interval: Duration,
    run: Option<AnnouncementSchedule>,
    rate: Rate,
    tokens: TokenBucket,
    pub(crate) counts: AnnouncementCounts,
}

#[derive(Clone, Debug)]
struct AnnouncementSchedule {
    started_at: Instant,
    next_at: Instant,
    /// The index of the next round in [`ROUND_DELAYS_FROM_START`]; higher values are refreshes.
    round: u32,
    /// The indexes of addresses that are due but still waiting for the token bucket.
    queue: VecDeque<usize>,
    /// Whether another burst was requested before [`MIN_BURST_INTERVAL`] had passed.
    restart_pending: bool,
}

impl Announcer {
    /// Creates a stopped schedule for this many addresses, with at most `max_refresh_interval` between two refreshes.
    pub fn new(address_count: usize, max_refresh_interval: Duration) -> Self {
        Self {
            address_count,
            max_refresh_interval,
            run: None,
            rate: Rate::per_second(ANNOUNCEMENTS_PER_SECOND, ANNOUNCEMENTS_PER_SECOND),
            tokens: TokenBucket::default(),
            counts: AnnouncementCounts::default(),
        }
    }

    /// Raises the rate limit for a device with this many VLANs, so that none of them waits at a takeover.
    #[must_use]
    pub fn with_rate_limit_for_vlans(self, vlans: usize) -> Self {
        let further = u16::try_from(vlans.saturating_sub(1)).unwrap_or(u16::MAX);
        let frames = ANNOUNCEMENTS_PER_SECOND + EXTRA_FRAMES_PER_SEC_PER_VLAN * u32::from(further);
        let rate = Rate::per_second(frames, frames);
        Self { rate, ..self }
    }

    /// Starts a burst now, or defers it if the previous burst started too recently.
    pub fn start(&mut self, now: Instant) {
        match &mut self.run {
            Some(run) if now - run.started_at < MIN_BURST_INTERVAL => {
                if std::mem::replace(&mut run.restart_pending, true) {
                    self.counts.skipped_by_burst_limit += self.address_count as u64;
                }
            }
            Some(run) => {
                *run = AnnouncementSchedule::starting_at(now);
                self.counts.repeated_bursts += 1;
            }
            None => {
                self.run = Some(AnnouncementSchedule::starting_at(now));
                self.counts.initial_bursts += 1;
            }
        }
    }

    /// Whether the initial announcement bursts have ended, so that only periodic refreshes remain.
    pub fn has_finished_initial_bursts(&self) -> bool {
        self.run
            .as_ref()
            .is_some_and(|run| run.round as usize > ROUND_DELAYS_FROM_START.len())
    }

    /// Stops all announcements, when the node is no longer Active.
    pub fn stop(&mut self) {
        self.run = None;
    }

    /// When to call [`Announcer::next_due_address_index`] next; `None` while the schedule is stopped.
    pub fn next_deadline(&self) -> Option<Instant> {
        let run = self.run.as_ref()?;
        if run.queue.is_empty() {
            Some(run.next_round_at())
        } else {
            Some(self.tokens.next_token_at(self.rate))
        }
    }

    /// Returns the next address to announce now, as an index into the member's list.
    pub fn next_due_address_index(&mut self, now: Instant) -> Option<usize> {
        let run = self.run.as_mut()?;
        if run.restart_pending && now - run.started_at >= MIN_BURST_INTERVAL {
            *run = AnnouncementSchedule::starting_at(now);
            self.counts.repeated_bursts += 1;
        }
        // A round that comes due while the previous one is still queued is skipped.
        if run.next_round_at() <= now {
            run.advance(now, self.max_refresh_interval);
            if run.queue.is_empty() {
                run.queue.extend(0..self.address_count);
            } else {
                self.counts.skipped_by_rate_limit += self.address_count as u64;
            }
        }
        if run.queue.is_empty() || !self.tokens.try_take(self.rate, now) {
            return None;
        }
        run.queue.pop_front()
    }
}

impl AnnouncementSchedule {
    const fn starting_at(now: Instant) -> Self {
        Self {
            started_at: now,
            next_at: now,
            round: 0,
            queue: VecDeque::new(),
            restart_pending: false,
        }
    }

    fn next_round_at(&self) -> Instant {
        if self.restart_pending {
            self.next_at.min(self.started_at + MIN_BURST_INTERVAL)
        } else {
            self.next_at
        }
    }

    /// Advances to the next round, and computes when it is due.
    fn advance(&mut self, now: Instant, max_refresh_interval: Duration) {
        self.round = self.round.saturating_add(1);
        let round = self.round as usize;
        self.next_at = if let Some(after) = ROUND_DELAYS_FROM_START.get(round) {
            self.started_at + *after
        } else {
            let doublings =
                u32::try_from(round - ROUND_DELAYS_FROM_START.len()).unwrap_or(u32::MAX);
            let factor = 1_u32.checked_shl(doublings).unwrap_or(u32::MAX);
            now + FIRST_REFRESH_INTERVAL
                .saturating_mul(factor)
                .min(max_refresh_interval)
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_REFRESH_INTERVAL: Duration = Duration::from_mins(5);

    fn at_ms(millis: u64) -> Instant {
        Instant::START + Duration::from_millis(millis)
    }

    /// Runs the schedule from `from` to `end` milliseconds, and returns the time and address index of each
    /// announcement.
    fn run_schedule(announcer: &mut Announcer, from: u64, end: u64) -> Vec<(u64, usize)> {
        let mut sent = Vec::new();
        let mut now = at_ms(from);
        while now <= at_ms(end) {
            while let Some(place) = announcer.next_due_address_index(now) {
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
    fn each_address_is_announced_in_two_bursts_and_then_refreshed_with_backoff() {
        let mut announcer = Announcer::new(2, Duration::from_secs(30));
        assert_eq!(announcer.next_deadline(), None);
        announcer.start(at_ms(0));
        let sent = run_schedule(&mut announcer, 0, 100_000);
        let expected: Vec<_> = [
            0, 100, 500, 5_000, 5_100, 5_500, 15_500, 35_500, 65_500, 95_500,
        ]
        .into_iter()
        .flat_map(|millis| [(millis, 0), (millis, 1)])
        .collect();
        assert_eq!(sent, expected);
        assert!(announcer.has_finished_initial_bursts());
    }

    #[test]
    fn stopped_announcer_sends_nothing() {
        let mut announcer = Announcer::new(1, MAX_REFRESH_INTERVAL);
        announcer.start(at_ms(0));
        assert_eq!(announcer.next_due_address_index(at_ms(0)), Some(0));
        announcer.stop();
        assert_eq!(announcer.next_due_address_index(at_ms(100)), None);
        assert_eq!(announcer.next_deadline(), None);
    }

    #[test]
    fn repeated_start_requests_are_limited_to_one_burst_per_second() {
        let mut announcer = Announcer::new(1, MAX_REFRESH_INTERVAL);
        let mut sent = Vec::new();
        for millis in (0..2_000).step_by(10) {
            announcer.start(at_ms(millis));
            while announcer.next_due_address_index(at_ms(millis)).is_some() {
                sent.push(millis);
            }
        }
        assert_eq!(sent, [0, 100, 500, 1_000, 1_100, 1_500]);
        let AnnouncementCounts {
            initial_bursts,
            repeated_bursts,
            skipped_by_burst_limit,
            ..
        } = announcer.counts;
        assert_eq!(
            (initial_bursts, repeated_bursts, skipped_by_burst_limit),
            (1, 1, 196)
        );
    }

    #[test]
    fn announcements_are_limited_to_100_frames_per_second() {
        let mut announcer = Announcer::new(250, MAX_REFRESH_INTERVAL);
        announcer.start(at_ms(10_000));
        let sent = run_schedule(&mut announcer, 10_000, 14_000);
        let at_once = sent.iter().filter(|(millis, _)| *millis == 10_000).count();
        assert_eq!(at_once, 100);
        assert_eq!(announcer.counts.skipped_by_rate_limit, 2 * 250);
        for second in 10..13 {
            let within =
                |millis: u64| (second * 1_000 + 1..=second * 1_000 + 1_000).contains(&millis);
            let frames = sent.iter().filter(|(millis, _)| within(*millis)).count();
            assert!(frames <= 101, "{frames} frames in second {second}");
        }
        // Every address is announced once before any is repeated.
        let first: Vec<_> = sent.iter().take(250).map(|(_, place)| *place).collect();
        assert_eq!(first, (0..250).collect::<Vec<_>>());
    }

    #[test]
    fn all_vlans_of_a_trunk_are_announced_in_each_round() {
        let mut announcer =
            Announcer::new(400, MAX_REFRESH_INTERVAL).with_rate_limit_for_vlans(200);
        announcer.start(Instant::START);
        for after in ROUND_DELAYS_FROM_START {
            assert_eq!(
                std::iter::from_fn(|| announcer.next_due_address_index(Instant::START + after))
                    .count(),
                400
            );
        }
    }
}
