//! Finds the MTU of a path without ICMP, by padded probes that must not be fragmented (RFC 8899).
//!
//! A search sends several sizes in each round, and narrows the range between the longest probe that was answered and
//! the shortest that was not. One lost probe proves nothing, so a search ends only when the next larger size has been
//! lost in several rounds, while a control probe of the answered size passed in each.

use core::time::Duration;

use types::Instant;
use wire::svr::PathQualityProbe;

/// The time between two checks that the path still carries its MTU. A successful check costs one probe.
const CHECK_INTERVAL: Duration = Duration::from_secs(20);
/// One in this many checks also tries larger sizes, if the path carries less than its interface.
const CHECKS_PER_INCREASE_ATTEMPT: u32 = 6;
/// The minimum time between the end of a search and a check that an ICMP error causes.
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const PROBES_PER_ROUND: u16 = 8;
/// A size counts as too big after this many rounds without a reply.
const MAX_LOST_ROUNDS: u8 = 4;
/// How long a round waits for replies until a link test has measured the round-trip time.
const INITIAL_ROUND_TIMEOUT: Duration = Duration::from_millis(500);
const MIN_ROUND_TIMEOUT: Duration = Duration::from_millis(150);
/// The bit of [`PathQualityProbe::sent_us`] that distinguishes an MTU probe from that of a link test.
const MTU_PROBE_FLAG: u64 = 1 << 63;

/// The state of path MTU discovery in the sending direction of one path.
#[derive(Clone, Debug)]
pub(super) struct MtuProber {
    /// The smallest and the largest size to probe.
    limits: (u16, u16),
    mtu: Option<u16>,
    round_timeout: Duration,
    search: Option<Search>,
    next_check_at: Instant,
    last_search_ended_at: Instant,
    checks_until_increase_attempt: u32,
}

#[derive(Clone, Debug)]
struct Search {
    /// The value by which replies name this search.
    id: u64,
    /// The size whose reply ends the search at once.
    sufficient: u16,
    longest_answered: u16,
    /// The largest size that no lost probe speaks against.
    ceiling: u16,
    /// In how many rounds one byte more than `longest_answered` was lost.
    lost_rounds: u8,
    /// The size of this round's control probe, until it is answered.
    unanswered_control: Option<u16>,
    /// The sizes of the current round, ascending.
    sizes: Vec<u16>,
    round_started_at: Instant,
}

impl MtuProber {
    /// Creates a prober whose first search is due at `now`. `known` is an earlier result, which is tried first.
    pub(super) fn new(link_mtu: u16, is_ipv4: bool, known: Option<u16>, now: Instant) -> Self {
        let smallest = if is_ipv4 { 576 } else { 1_280 };
        Self {
            limits: (link_mtu.min(smallest).max(1), link_mtu),
            mtu: known.map(|it| it.min(link_mtu)),
            round_timeout: INITIAL_ROUND_TIMEOUT,
            search: None,
            next_check_at: now,
            last_search_ended_at: Instant::START,
            checks_until_increase_attempt: 0,
        }
    }

    pub(super) const fn mtu(&self) -> Option<u16> {
        self.mtu
    }

    pub(super) fn set_round_trip_time(&mut self, round_trip: Duration) {
        self.round_timeout = (round_trip * 2).max(MIN_ROUND_TIMEOUT);
    }

    /// Brings the next check forward, because a packet may have been too big.
    pub(super) fn check_soon(&mut self) {
        let earliest = self.last_search_ended_at + MIN_CHECK_INTERVAL;
        self.next_check_at = self.next_check_at.min(earliest);
    }

    pub(super) fn next_deadline(&self) -> Instant {
        self.search.as_ref().map_or(self.next_check_at, |it| {
            let is_answered = it.sizes.last() <= Some(&it.longest_answered);
            let wait = (!is_answered).then_some(self.round_timeout);
            it.round_started_at + wait.unwrap_or_default()
        })
    }

    /// Returns the probes that are due, each with the length of its IP packet.
    pub(super) fn tick(&mut self, now: Instant) -> Vec<(PathQualityProbe, u16)> {
        if now < self.next_deadline() {
            return Vec::new();
        }
        let (smallest, _) = self.limits;
        match self
            .search
            .as_mut()
            .map(|it| it.start_next_round(smallest, now))
        {
            None => self.start_search(now),
            Some(false) => self.finish_search(now),
            Some(true) => {}
        }
        let probes = self.search.iter().flat_map(|search| {
            // The control probe is last, so a full queue drops it first.
            let sizes = search.sizes.iter().chain(&search.unanswered_control);
            sizes.map(|size| {
                let (sequence, sent_us) = (u32::from(*size), search.id);
                (PathQualityProbe { sequence, sent_us }, *size)
            })
        });
        probes.collect()
    }

    /// Records the reply to `probe`, if that belongs to the current search.
    pub(super) fn on_reply(&mut self, probe: PathQualityProbe, now: Instant) {
        let (_, largest) = self.limits;
        let search = self.search.as_mut().filter(|it| it.id == probe.sent_us);
        let size = u16::try_from(probe.sequence).ok();
        let Some((search, size)) = search.zip(size.filter(|it| *it <= largest)) else {
            return;
        };
        if size > search.longest_answered {
            (search.longest_answered, search.lost_rounds) = (size, 0);
        }
        search.unanswered_control.take_if(|it| *it <= size);
        if size > search.ceiling {
            // The ceiling resulted from ordinary loss.
            search.ceiling = largest;
        }
        if size >= search.sufficient {
            self.finish_search(now);
        }
    }

    fn start_search(&mut self, now: Instant) {
        let (smallest, largest) = self.limits;
        let current = self.mtu.unwrap_or(largest);
        let remaining = self.checks_until_increase_attempt.checked_sub(1);
        self.checks_until_increase_attempt = remaining.unwrap_or(CHECKS_PER_INCREASE_ATTEMPT - 1);
        let sufficient = remaining.map_or(largest, |_| current);
        let mut sizes = vec![
            current,
            current.saturating_add(1).min(sufficient),
            sufficient,
        ];
        sizes.dedup();
        self.search = Some(Search {
            id: MTU_PROBE_FLAG | (now.as_nanos() / 1_000),
            sufficient,
            longest_answered: smallest - 1,
            ceiling: largest,
            lost_rounds: 0,
            unanswered_control: None,
            sizes,
            round_started_at: now,
        });
    }

    /// Ends the search. One without any reply says nothing about sizes, and leaves the MTU unchanged. One that has lost a
    /// control probe, as under a flood at either end, is repeated instead of lowering the MTU.
    fn finish_search(&mut self, now: Instant) {
        let Some(search) = self.search.take() else {
            return;
        };
        let found = Some(search.longest_answered).filter(|it| *it >= self.limits.0);
        let is_lower = found < self.mtu.or(Some(self.limits.1));
        if is_lower {
            self.checks_until_increase_attempt = 0;
        }
        (self.last_search_ended_at, self.next_check_at) = (now, now + CHECK_INTERVAL);
        if is_lower && found.is_some() && search.unanswered_control.is_some() {
            self.check_soon();
        } else {
            self.mtu = found.or(self.mtu);
        }
    }
}

impl Search {
    /// Evaluates the current round and chooses the sizes of the next. Returns `false` if the search is complete.
    fn start_next_round(&mut self, smallest: u16, now: Instant) -> bool {
        let next_larger = self.longest_answered.saturating_add(1);
        if let Some(lost) = self.sizes.iter().find(|it| **it >= next_larger) {
            self.ceiling = lost - 1;
            self.lost_rounds += u8::from(*lost == next_larger);
        }
        if self.unanswered_control.is_some() || self.lost_rounds >= MAX_LOST_ROUNDS {
            return false;
        }
        // A range of fewer sizes than probes repeats them.
        let range = u32::from(self.ceiling.saturating_sub(self.longest_answered).max(1));
        let count = u32::from(PROBES_PER_ROUND);
        let offsets = (1..=count).filter_map(|it| u16::try_from((range * it).div_ceil(count)).ok());
        let sizes = offsets.map(|it| self.longest_answered.saturating_add(it));
        (self.sizes, self.round_started_at) = (sizes.collect(), now);
        self.unanswered_control = Some(self.longest_answered).filter(|it| *it >= smallest);
        true
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use types::digest::splitmix64;

    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(60);

    /// A prober on a simulated path.
    struct SimulatedPath {
        prober: MtuProber,
        now: Instant,
        probes_sent: u64,
        /// The share of probes or replies that are lost whatever their size.
        loss_percent: u64,
    }

    impl SimulatedPath {
        fn new(loss_percent: u64) -> Self {
            let mut prober = MtuProber::new(1_500, true, None, Instant::START);
            prober.set_round_trip_time(ROUND_TRIP);
            Self {
                prober,
                now: Instant::START,
                probes_sent: 0,
                loss_percent,
            }
        }

        /// Runs for `seconds` while the path carries `mtu` bytes. Returns the result after each round.
        fn run(&mut self, mtu: u16, seconds: u64) -> BTreeSet<Option<u16>> {
            let (end, mut results) = (self.now + Duration::from_secs(seconds), BTreeSet::new());
            while self.prober.next_deadline().max(self.now) <= end {
                self.now = self.prober.next_deadline().max(self.now);
                let probes = self.prober.tick(self.now);
                self.now += ROUND_TRIP;
                for (probe, size) in probes {
                    self.probes_sent += 1;
                    let chance = splitmix64(self.probes_sent ^ (u64::from(mtu) << 32)) % 100;
                    if size <= mtu && chance >= self.loss_percent {
                        self.prober.on_reply(probe, self.now);
                    }
                }
                results.insert(self.prober.mtu());
            }
            self.now = self.now.max(end);
            results
        }
    }

    #[test]
    fn every_mtu_is_found_exactly_within_two_seconds() {
        for mtu in 576..=1_500 {
            let mut path = SimulatedPath::new(0);
            path.run(mtu, 2);
            assert_eq!(path.prober.mtu(), Some(mtu));
        }
    }

    #[test]
    fn ordinary_loss_does_not_change_the_result() {
        for mtu in [1_280, 1_400, 1_492, 1_500] {
            let mut path = SimulatedPath::new(4);
            path.run(mtu, 5);
            assert_eq!(path.run(mtu, 86_400), BTreeSet::from([Some(mtu)]));
        }
    }

    #[test]
    fn heavy_loss_does_not_lower_the_result() {
        for (mtu, loss_percent) in [(1_500, 30), (1_500, 60), (1_500, 95), (1_420, 80)] {
            let mut path = SimulatedPath::new(0);
            path.run(mtu, 5);
            path.loss_percent = loss_percent;
            assert_eq!(path.run(mtu, 86_400), BTreeSet::from([Some(mtu)]));
        }
    }

    #[test]
    fn decrease_is_noticed_on_a_lossy_path() {
        let mut path = SimulatedPath::new(15);
        path.run(1_500, 5);
        path.run(1_420, 45);
        assert_eq!(path.prober.mtu(), Some(1_420));
    }

    #[test]
    fn later_decrease_and_increase_are_noticed() {
        let mut path = SimulatedPath::new(0);
        for (mtu, seconds) in [(1_500, 1), (1_420, 22), (1_492, 125), (1_500, 125)] {
            path.run(mtu, seconds);
            assert_eq!(path.prober.mtu(), Some(mtu));
        }
    }

    #[test]
    fn an_outage_leaves_the_result_unchanged() {
        let mut path = SimulatedPath::new(0);
        path.run(1_492, 2);
        assert_eq!(path.run(0, 60), BTreeSet::from([Some(1_492)]));
    }

    #[test]
    fn path_with_the_interfaces_mtu_costs_three_probes_a_minute() {
        let mut path = SimulatedPath::new(0);
        path.run(1_500, 595);
        assert_eq!(path.probes_sent, 30);
    }

    #[test]
    fn reply_to_an_earlier_search_is_ignored() {
        let mut path = SimulatedPath::new(0);
        let (old, _) = path.prober.tick(path.now)[0];
        path.prober.on_reply(old, path.now);
        path.now += CHECK_INTERVAL;
        path.prober.tick(path.now);
        path.prober.on_reply(old, path.now);
        path.run(1_400, 2);
        assert_eq!(path.prober.mtu(), Some(1_400));
    }
}
