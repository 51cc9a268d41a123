//! Detects failed HA links by comparing them.
//!
//! Every heartbeat is sent on all links. Silence on all of them may be a slow peer and needs a timeout.
//! Silence on one, while three newer heartbeats arrive on another, is a link failure. Latency is ignored: a
//! long or congested link is not down.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use types::Instant;

use crate::link::HeartbeatProgress;

/// The maximum time between two heartbeats when there are several links to compare.
pub(super) const MAX_MULTILINK_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(10);
/// How far an HA link's newest heartbeat may lag behind that of the best link before the link counts as failed. This
/// tolerates two missed heartbeats, but not three.
const MAX_LAG_BEHIND_BEST_LINK: Duration = Duration::from_millis(25);
/// An HA link that recovers within this time counts as congested, not failed. Its stall timeout is doubled, so that the
/// traffic that congests it can get through.
const MAX_STALL_COUNTED_AS_CONGESTION: Duration = Duration::from_millis(300);
const MAX_TIMEOUT_DOUBLINGS: u8 = 4;
/// A link's stall timeout returns to its initial value after this long without a stall.
const TIMEOUT_BACKOFF_RESET_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
pub(super) struct LinkProgressSample {
    pub(super) peer_address: IpAddr,
    pub(super) progress: HeartbeatProgress,
}

/// Detects failed HA links by comparing the heartbeats that each has delivered.
#[derive(Debug, Default)]
pub(super) struct FailureDetector {
    links: Vec<LinkProgress>,
    failed_addresses: BTreeSet<IpAddr>,
}

impl FailureDetector {
    /// Compares the links, and returns the peer's addresses that no link reaches while another address is reachable;
    /// `None` if that set is unchanged.
    pub(super) fn update(
        &mut self,
        links: &(impl ExactSizeIterator<Item = LinkProgressSample> + Clone),
        now: Instant,
    ) -> Option<BTreeSet<IpAddr>> {
        self.links.resize_with(links.len(), LinkProgress::default);
        let progress = || links.clone().map(|link| link.progress);
        let best = HeartbeatProgress {
            newest_received_timestamp: progress()
                .filter_map(|it| it.newest_received_timestamp)
                .max(),
            newest_echoed_timestamp: progress().filter_map(|it| it.newest_echoed_timestamp).max(),
        };
        for (state, link) in self.links.iter_mut().zip(links.clone()) {
            state.update(link.progress, best, now);
        }
        if self.failed_addresses.is_empty() && !self.links.iter().any(|it| it.is_dead) {
            return None;
        }
        let all = self.links.iter().zip(links.clone());
        let living = all.filter_map(|(state, link)| (!state.is_dead).then_some(link.peer_address));
        let is_dead =
            |end: &IpAddr| living.clone().count() > 0 && living.clone().all(|other| other != *end);
        let addresses = links.clone().map(|link| link.peer_address);
        let dead: BTreeSet<_> = addresses.filter(is_dead).collect();
        (dead != self.failed_addresses).then(|| {
            self.failed_addresses.clone_from(&dead);
            dead
        })
    }
}

/// The heartbeat progress and failure state of one HA link, in both directions.
#[derive(Debug, Default)]
struct LinkProgress {
    inbound: OneWayHeartbeatProgress,
    outbound: OneWayHeartbeatProgress,
    is_dead: bool,
    died_at: Instant,
    /// When the link last stalled for longer than the initial stall timeout.
    last_stalled_at: Instant,
    timeout_doublings: u8,
}

impl LinkProgress {
    fn update(&mut self, own: HeartbeatProgress, best: HeartbeatProgress, now: Instant) {
        let inward = self.inbound.stall_time(
            own.newest_received_timestamp,
            best.newest_received_timestamp,
        );
        let outward = self
            .outbound
            .stall_time(own.newest_echoed_timestamp, best.newest_echoed_timestamp);
        let stall = inward.max(outward);
        if stall >= MAX_LAG_BEHIND_BEST_LINK {
            self.last_stalled_at = now;
        } else if now - self.last_stalled_at >= TIMEOUT_BACKOFF_RESET_TIME {
            self.timeout_doublings = 0;
        }
        let is_dead = stall >= MAX_LAG_BEHIND_BEST_LINK * (1 << self.timeout_doublings);
        match (std::mem::replace(&mut self.is_dead, is_dead), is_dead) {
            (false, true) => self.died_at = now,
            (true, false) if now - self.died_at < MAX_STALL_COUNTED_AS_CONGESTION => {
                self.timeout_doublings = MAX_TIMEOUT_DOUBLINGS.min(self.timeout_doublings + 1);
            }
            (true, _) | (false, false) => {}
        }
    }
}

/// The progress of one direction of a link, as heartbeat timestamps on the sender's clock.
#[derive(Debug, Default)]
struct OneWayHeartbeatProgress {
    own: Option<Duration>,
    best: Option<Duration>,
    /// The newest heartbeat timestamp on any link at the time when this link last delivered one.
    best_at_last_advance: Option<Duration>,
    /// How often another link has delivered a newer heartbeat since this link last delivered one.
    times_overtaken: u8,
}

impl OneWayHeartbeatProgress {
    /// Records the newest heartbeat timestamps of this link (`own`) and of all links (`best`), and returns for how long
    /// this link has lagged. A single missed heartbeat is ignored, because either node's thread may stall between two
    /// links.
    fn stall_time(&mut self, own: Option<Duration>, best: Option<Duration>) -> Duration {
        let has_moved = own.is_some() && own != self.own;
        // Nothing had arrived on any link, or the sender has restarted.
        let begins = self.best.is_none() || best < self.best;
        if has_moved || begins {
            (self.best_at_last_advance, self.times_overtaken) = (best, 0);
        } else if best != self.best {
            self.times_overtaken = self.times_overtaken.saturating_add(1);
        }
        (self.own, self.best) = (own, best);
        let span = best
            .zip(self.best_at_last_advance)
            .filter(|_| self.times_overtaken > 1);
        span.map_or(Duration::ZERO, |(best, moved_at)| {
            best.saturating_sub(moved_at)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_fails_after_missing_three_heartbeats_that_another_link_delivers() {
        let silent = |ms| progress_at(if (100..600).contains(&ms) { 100 } else { ms });
        assert_eq!(state_changes(silent), [(130, true), (600, false)]);
        assert_eq!(
            state_changes(|_| HeartbeatProgress::default()),
            [(30, true)]
        );
    }

    #[test]
    fn unidirectional_link_counts_as_failed() {
        let one_way = |ms: u64| HeartbeatProgress {
            newest_echoed_timestamp: progress_at(ms.min(100)).newest_echoed_timestamp,
            ..progress_at(ms)
        };
        assert_eq!(state_changes(one_way), [(130, true)]);
    }

    #[test]
    fn link_with_growing_latency_does_not_count_as_failed() {
        assert_eq!(state_changes(|ms| progress_at(ms / 20 * 10)), []);
    }

    #[test]
    fn link_that_delivers_in_bursts_stops_flapping_as_its_timeout_grows() {
        let expected = [(30, true), (100, false), (150, true), (200, false)];
        assert_eq!(state_changes(|ms| progress_at(ms / 100 * 100)), expected);
    }

    #[test]
    fn thread_stall_between_two_links_fails_neither_link() {
        let mut detector = FailureDetector::default();
        for (first, second) in [(0, 0), (0, 500), (0, 500), (510, 510)] {
            let links = [
                link_sample(1, progress_at(first)),
                link_sample(2, progress_at(second)),
            ];
            assert_eq!(detector.update(&links.into_iter(), Instant::START), None);
        }
    }

    #[test]
    fn peer_address_fails_only_if_all_its_links_fail_and_another_address_works() {
        let (mut same_address, mut silent) =
            (FailureDetector::default(), FailureDetector::default());
        for ms in (0..100).step_by(10) {
            let links = [
                link_sample(1, progress_at(0)),
                link_sample(1, progress_at(ms)),
            ];
            assert_eq!(
                same_address.update(&links.into_iter(), Instant::START),
                None
            );
            let links = [1, 2].map(|last| link_sample(last, HeartbeatProgress::default()));
            assert_eq!(silent.update(&links.into_iter(), Instant::START), None);
        }
    }

    /// Simulates a link with the given `progress` for a minute beside a healthy link. Returns the time in milliseconds
    /// of each state change, and whether the link failed.
    fn state_changes(progress: impl Fn(u64) -> HeartbeatProgress) -> Vec<(u64, bool)> {
        let mut detector = FailureDetector::default();
        let look = |ms| {
            let [odd, sound] = [
                link_sample(1, progress(ms)),
                link_sample(2, progress_at(ms)),
            ];
            let dead = detector.update(
                &[odd, sound].into_iter(),
                Instant::START + Duration::from_millis(ms),
            )?;
            Some((ms, dead == BTreeSet::from([odd.peer_address])))
        };
        (0..60_000).step_by(10).filter_map(look).collect()
    }

    /// The progress of a link that has delivered all heartbeats up to `ms` in both directions.
    fn progress_at(ms: u64) -> HeartbeatProgress {
        let at = Some(Duration::from_millis(ms));
        HeartbeatProgress {
            newest_received_timestamp: at,
            newest_echoed_timestamp: at,
        }
    }

    fn link_sample(last_octet: u8, progress: HeartbeatProgress) -> LinkProgressSample {
        LinkProgressSample {
            peer_address: IpAddr::from([198, 18, 0, last_octet]),
            progress,
        }
    }
}
