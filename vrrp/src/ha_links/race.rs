//! Which HA links carry nothing, told by comparing them.
//!
//! Every heartbeat goes out on all links at once. Silence on all of them may be a peer that is late, and takes patience;
//! silence on one while newer heartbeats come on another one is that link's fault, and is known after three of them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use crate::link::Progress;

/// Between two heartbeats at most, where there are links to compare.
pub(super) const PACE: Duration = Duration::from_millis(10);
/// How far a link may be behind the best one beyond its own round trip: one heartbeat, and not two.
const SLACK: Duration = Duration::from_millis(15);

/// One link as it is now.
#[derive(Clone, Copy, Debug)]
pub(super) struct Runner {
    /// The peer's end of it.
    pub(super) end: IpAddr,
    /// `None` while it is down.
    pub(super) progress: Option<Progress>,
}

/// Remembers who was behind at the last heartbeat.
#[derive(Debug, Default)]
pub(super) struct Race {
    /// The newest heartbeat that links were compared by.
    lead: Option<Duration>,
    behind: BTreeSet<IpAddr>,
    dead: BTreeSet<IpAddr>,
}

impl Race {
    /// The peer's addresses to which nothing passes while something does to another one, if they are others than before.
    ///
    /// A link has to be behind at two heartbeats in a row: either thread may stand still between one link and the next.
    pub(super) fn look(
        &mut self,
        links: &(impl Iterator<Item = Runner> + Clone),
    ) -> Option<BTreeSet<IpAddr>> {
        let all = links.clone().filter_map(|link| link.progress);
        let heard = all.clone().map(|progress| progress.heard).max();
        if std::mem::replace(&mut self.lead, heard) == heard {
            return None;
        }
        let echoed = all.filter_map(|progress| progress.echoed).max();
        let keeps_up = |progress: Progress| {
            let allowed = |at: Duration| at + progress.rtt + SLACK;
            Some(allowed(progress.heard)) >= heard && progress.echoed.map(allowed) >= echoed
        };
        let ahead = links
            .clone()
            .filter(|link| link.progress.is_some_and(keeps_up));
        let ahead: BTreeSet<_> = ahead.map(|link| link.end).collect();
        let ends = links.clone().map(|link| link.end);
        let behind: BTreeSet<_> = ends
            .filter(|end| !ahead.is_empty() && !ahead.contains(end))
            .collect();
        let dead = &behind & &self.behind;
        self.behind = behind;
        (dead != self.dead).then(|| {
            self.dead.clone_from(&dead);
            dead
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_dead_at_the_third_heartbeat_that_only_another_one_brings() {
        let mut race = Race::default();
        let mut look = |first, second| race.look(&[at(1, first), at(2, second)].into_iter());
        assert_eq!([look(0, 0), look(0, 10), look(0, 20)], [None, None, None]);
        assert_eq!(look(0, 30), Some(ends(&[1])));
        assert_eq!(look(0, 40), None);
        assert_eq!(look(50, 50), Some(ends(&[])));
    }

    #[test]
    fn a_thread_that_stood_still_between_two_links_blames_neither() {
        let mut race = Race::default();
        for (first, second) in [(0, 0), (0, 500), (0, 500), (510, 510)] {
            assert_eq!(race.look(&[at(1, first), at(2, second)].into_iter()), None);
        }
    }

    #[test]
    fn a_link_that_carries_one_way_is_dead_and_a_long_one_is_not() {
        let dead = |change: fn(&mut Progress)| {
            lasting(|ms| {
                let mut odd = at(1, ms);
                change(odd.progress.as_mut().unwrap());
                vec![odd, at(2, ms)]
            })
        };
        assert_eq!(dead(|it| it.echoed = Some(Duration::ZERO)), ends(&[1]));
        assert_eq!(dead(|it| it.echoed = None), ends(&[1]));
        let long = |it: &mut Progress| {
            it.rtt = Duration::from_millis(80);
            it.echoed = it.heard.checked_sub(it.rtt);
            it.heard -= it.rtt / 2;
        };
        assert_eq!(dead(long), ends(&[]));
    }

    #[test]
    fn ways_are_dead_only_beside_others_that_live() {
        let down = |last| Runner {
            progress: None,
            ..at(last, 0)
        };
        assert_eq!(lasting(|ms| vec![down(1), at(2, ms)]), ends(&[1]));
        assert_eq!(
            lasting(|ms| vec![down(2), at(2, ms)]),
            ends(&[]),
            "another link ends there"
        );
        assert_eq!(
            lasting(|_| vec![down(1), down(2)]),
            ends(&[]),
            "its process may be late"
        );
    }

    fn lasting(links: impl Fn(u64) -> Vec<Runner>) -> BTreeSet<IpAddr> {
        let mut race = Race::default();
        let news = [100, 110, 120].map(|ms| race.look(&links(ms).into_iter()));
        news.into_iter().flatten().last().unwrap_or_default()
    }

    /// A link that has carried everything up to `ms`, both ways.
    fn at(last: u8, ms: u64) -> Runner {
        let heard = Duration::from_millis(ms);
        Runner {
            end: IpAddr::from([198, 18, 0, last]),
            progress: Some(Progress {
                heard,
                echoed: Some(heard),
                rtt: Duration::ZERO,
            }),
        }
    }

    fn ends(lasts: &[u8]) -> BTreeSet<IpAddr> {
        lasts.iter().map(|last| at(*last, 0).end).collect()
    }
}
