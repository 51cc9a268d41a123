//! Counts route updates and measures their FIB programming latency.

use std::time::Duration;

use fib::{Fib, Origin};
use routing::{Event, Sweep, SweepCause};
use types::{Durations, Instant};
use wire::fpm::Message;

/// Between two versions for the data plane, at least and at most.
const PAUSES: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(150));
/// For each route in a version. Several times what a route takes, so only news that keep coming put their version off.
const PAUSE_A_ROUTE: Duration = Duration::from_micros(20);

/// Since the node's start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Updates {
    pub(crate) added: u64,
    pub(crate) withdrawn: u64,
    /// From the oldest news in the data plane's last version until it had that.
    pub(crate) latency: Option<Duration>,
    /// The same of each version.
    pub(crate) latencies: Durations,
    /// From the beginning of each hold to its sweep.
    pub(crate) holds: Durations,
    /// Those of them in which packets followed stale routes.
    pub(crate) restarts: Durations,
    /// The protocols whose present hold is one of those.
    restarting: [bool; Origin::ALL.len()],
    /// The oldest news that the data plane lacks.
    heard_at: Option<Instant>,
    /// How many it lacks.
    waiting: u32,
}

impl Updates {
    pub(super) fn hear(&mut self, event: &Event, now: Instant) {
        let Event::Told(messages, _) = event else {
            return;
        };
        self.heard_at.get_or_insert(now);
        for message in messages {
            self.waiting = self.waiting.saturating_add(1);
            match message {
                Message::Route { .. } => self.added += 1,
                Message::Withdrawal(_) => self.withdrawn += 1,
                Message::Object(..) => {}
            }
        }
    }

    /// These routes are stale now. A restart goes on until its sweep, though all have been confirmed before that.
    pub(super) fn hold(&mut self, stale: &Fib) {
        for (is_restarting, origin) in self.restarting.iter_mut().zip(Origin::ALL) {
            *is_restarting |= stale.len_of(origin) > 0;
        }
    }

    pub(super) fn swept(&mut self, sweep: &Sweep) {
        let was_restarting = self
            .restarting
            .get_mut(sweep.origin as usize)
            .is_some_and(std::mem::take);
        if sweep.cause != SweepCause::NotConfigured {
            self.holds.add(sweep.held_for);
            if was_restarting {
                self.restarts.add(sweep.held_for);
            }
        }
    }

    /// Whether packets follow, or have followed, stale routes in the present hold of `origin`.
    pub(crate) fn is_restarting(&self, origin: Origin) -> bool {
        self.restarting.get(origin as usize) == Some(&true)
    }

    /// From the last version to the next. Each costs a copy of the nodes that change after it, which in a storm is most of the work.
    pub(super) fn pause(&self) -> Duration {
        (PAUSE_A_ROUTE * self.waiting).clamp(PAUSES.0, PAUSES.1)
    }

    /// A look that `began` then is over; with the moment at which it gave the data plane a version, if it did. What the stack
    /// has not told, that look has found out itself.
    pub(super) fn looked(&mut self, began: Instant, programmed: Option<Instant>) {
        self.waiting = 0;
        let since = self.heard_at.take().unwrap_or(began);
        if let Some(at) = programmed {
            self.latency = Some(at - since);
            self.latencies.add(at - since);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_routes_are_in_force_at_once_and_a_storm_in_large_steps() {
        let gone = Message::Withdrawal("192.0.2.0/24".parse().unwrap());
        let mut updates = Updates::default();
        for (routes, ms) in [(20_000, 150), (2_000, 40), (5, 10)] {
            updates.hear(&Event::Told(vec![gone.clone(); routes], 0), Instant::START);
            assert_eq!(updates.pause(), Duration::from_millis(ms));
            updates.looked(Instant::START, None);
        }
    }

    #[test]
    fn a_start_without_stale_routes_is_no_graceful_restart() {
        let sweep = Sweep {
            origin: Origin::Bgp,
            cause: SweepCause::Converged,
            held_for: Duration::from_secs(3),
            swept: 0,
            kept: 1,
        };
        let mut updates = Updates::default();
        updates.hold(&Fib::default());
        updates.swept(&sweep);
        updates.restarting[Origin::Bgp as usize] = true;
        updates.hold(&Fib::default());
        updates.swept(&sweep);
        assert_eq!([updates.holds.count(), updates.restarts.count()], [2, 1]);
        assert!(!updates.is_restarting(Origin::Bgp));
    }

    #[test]
    fn latency_is_that_of_the_oldest_news_and_news_without_effect_do_not_count() {
        let at = |ms| Instant::START + Duration::from_millis(ms);
        let told = Event::Told(
            vec![Message::Withdrawal("192.0.2.0/24".parse().unwrap())],
            0,
        );
        let mut updates = Updates::default();
        updates.hear(&told, at(1));
        updates.looked(at(10), None);
        updates.hear(&told, at(12));
        updates.hear(&told, at(15));
        updates.looked(at(20), Some(at(21)));
        updates.looked(at(30), None);
        assert_eq!(
            (updates.withdrawn, updates.latency),
            (3, Some(Duration::from_millis(9)))
        );
    }
}
