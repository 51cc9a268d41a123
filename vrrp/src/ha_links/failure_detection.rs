//! Detects failed HA links by comparing them.
//!
//! Every heartbeat is sent on all links. Silence on all of them may be a slow peer and needs a timeout.
//! Silence on one, while three newer heartbeats arrive on another, is a link failure. Latency is ignored: a
//! long or congested link is not down.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use types::Instant;

use crate::link::Progress;

/// Between two heartbeats at most, where there are links to compare.
pub(super) const PACE: Duration = Duration::from_millis(10);
/// How far the best link may go on while another one stands: two heartbeats, and not three.
const STALL_TIMEOUT: Duration = Duration::from_millis(25);
/// A link that is back within this time was full. The patience with it is doubled, so that what fills it gets through.
const HICCUP: Duration = Duration::from_millis(300);
/// How often that is done at most.
const DOUBLINGS: u8 = 4;
/// After this time without one, hiccups are forgotten.
const FORGIVEN: Duration = Duration::from_secs(10);

/// The current state of one link.
#[derive(Clone, Copy, Debug)]
pub(super) struct LinkSample {
    /// The peer's end of it.
    pub(super) end: IpAddr,
    pub(super) progress: Progress,
}

/// Compares the heartbeat progress of the links.
#[derive(Debug, Default)]
pub(super) struct FailureDetector {
    lanes: Vec<LinkProgress>,
    dead: BTreeSet<IpAddr>,
}

impl FailureDetector {
    /// The peer's addresses to which nothing passes while something does to another one, if they are others than before.
    pub(super) fn look(
        &mut self,
        links: &(impl ExactSizeIterator<Item = LinkSample> + Clone),
        now: Instant,
    ) -> Option<BTreeSet<IpAddr>> {
        self.lanes.resize_with(links.len(), LinkProgress::default);
        let best = Progress {
            heard: links.clone().filter_map(|link| link.progress.heard).max(),
            echoed: links.clone().filter_map(|link| link.progress.echoed).max(),
        };
        for (lane, link) in self.lanes.iter_mut().zip(links.clone()) {
            lane.look(link.progress, best, now);
        }
        let all = self.lanes.iter().zip(links.clone());
        let living = all.filter_map(|(lane, link)| (!lane.is_dead).then_some(link.end));
        let is_dead =
            |end: &IpAddr| living.clone().count() > 0 && living.clone().all(|other| other != *end);
        let dead: BTreeSet<_> = links.clone().map(|link| link.end).filter(is_dead).collect();
        (dead != self.dead).then(|| {
            self.dead.clone_from(&dead);
            dead
        })
    }
}

/// The progress of one link in both directions.
#[derive(Debug, Default)]
struct LinkProgress {
    inward: Direction,
    outward: Direction,
    is_dead: bool,
    died_at: Instant,
    /// When it needed more than the usual patience last.
    stood_at: Instant,
    hiccups: u8,
}

impl LinkProgress {
    fn look(&mut self, own: Progress, best: Progress, now: Instant) {
        let inward = self.inward.stands_for(own.heard, best.heard);
        let outward = self.outward.stands_for(own.echoed, best.echoed);
        let stands_for = inward.max(outward);
        if stands_for >= STALL_TIMEOUT {
            self.stood_at = now;
        } else if now - self.stood_at >= FORGIVEN {
            self.hiccups = 0;
        }
        let is_dead = stands_for >= STALL_TIMEOUT * (1 << self.hiccups);
        match (std::mem::replace(&mut self.is_dead, is_dead), is_dead) {
            (false, true) => self.died_at = now,
            (true, false) if now - self.died_at < HICCUP => {
                self.hiccups = DOUBLINGS.min(self.hiccups + 1);
            }
            (true, _) | (false, false) => {}
        }
    }
}

/// The heartbeats of one node on one link, on that node's clock.
#[derive(Debug, Default)]
struct Direction {
    own: Option<Duration>,
    best: Option<Duration>,
    /// Where the best link was when this one moved last.
    moved_at: Option<Duration>,
    /// How often the best one has moved since.
    passed: u8,
}

impl Direction {
    /// How far the best link has gone on without this one. Once is no sign: either thread may stand still between one link
    /// and the next.
    fn stands_for(&mut self, own: Option<Duration>, best: Option<Duration>) -> Duration {
        let has_moved = own.is_some() && own != self.own;
        // Nothing came on any link, or the sender has begun anew.
        let begins = self.best.is_none() || best < self.best;
        if has_moved || begins {
            (self.moved_at, self.passed) = (best, 0);
        } else if best != self.best {
            self.passed = self.passed.saturating_add(1);
        }
        (self.own, self.best) = (own, best);
        let span = best.zip(self.moved_at).filter(|_| self.passed > 1);
        span.map_or(Duration::ZERO, |(best, moved_at)| {
            best.saturating_sub(moved_at)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_dead_at_the_third_heartbeat_that_only_another_one_brings() {
        let silent = |ms| both(if (100..600).contains(&ms) { 100 } else { ms });
        assert_eq!(news(silent), [(130, true), (600, false)]);
        assert_eq!(news(|_| Progress::default()), [(30, true)]);
    }

    #[test]
    fn a_link_that_carries_one_way_is_dead() {
        let deaf = |ms: u64| Progress {
            echoed: both(ms.min(100)).echoed,
            ..both(ms)
        };
        assert_eq!(news(deaf), [(130, true)]);
    }

    #[test]
    fn a_link_whose_queue_grows_is_not_dead() {
        assert_eq!(news(|ms| both(ms / 20 * 10)), []);
    }

    #[test]
    fn a_link_that_brings_heartbeats_in_heaps_is_soon_believed() {
        let expected = [(30, true), (100, false), (150, true), (200, false)];
        assert_eq!(news(|ms| both(ms / 100 * 100)), expected);
    }

    #[test]
    fn a_thread_that_stood_still_between_two_links_blames_neither() {
        let mut race = FailureDetector::default();
        for (first, second) in [(0, 0), (0, 500), (0, 500), (510, 510)] {
            let links = [to(1, both(first)), to(2, both(second))];
            assert_eq!(race.look(&links.into_iter(), Instant::START), None);
        }
    }

    #[test]
    fn an_address_is_dead_only_if_no_link_leads_there_and_one_leads_elsewhere() {
        let (mut twins, mut silent) = (FailureDetector::default(), FailureDetector::default());
        for ms in (0..100).step_by(10) {
            let links = [to(1, both(0)), to(1, both(ms))];
            assert_eq!(twins.look(&links.into_iter(), Instant::START), None);
            let links = [1, 2].map(|last| to(last, Progress::default()));
            assert_eq!(silent.look(&links.into_iter(), Instant::START), None);
        }
    }

    /// When a link with this progress dies or lives again, in a minute beside a sound one.
    fn news(progress: impl Fn(u64) -> Progress) -> Vec<(u64, bool)> {
        let mut race = FailureDetector::default();
        let look = |ms| {
            let [odd, sound] = [to(1, progress(ms)), to(2, both(ms))];
            let dead = race.look(
                &[odd, sound].into_iter(),
                Instant::START + Duration::from_millis(ms),
            )?;
            Some((ms, dead == BTreeSet::from([odd.end])))
        };
        (0..60_000).step_by(10).filter_map(look).collect()
    }

    /// Everything up to `ms` was carried, both ways.
    fn both(ms: u64) -> Progress {
        let at = Some(Duration::from_millis(ms));
        Progress {
            heard: at,
            echoed: at,
        }
    }

    fn to(last: u8, progress: Progress) -> LinkSample {
        LinkSample {
            end: IpAddr::from([198, 18, 0, last]),
            progress,
        }
    }
}
