//! Counts route updates and measures their FIB programming latency.

use std::time::Duration;

use fib::{Fib, Origin};
use routing::{Event, StaleRouteSweep, SweepCause};
use types::{DurationHistogram, Instant};
use wire::fpm::Message;

/// The minimum and maximum delay between two FIB versions published to the data plane.
const FIB_PUBLISH_DELAY_RANGE: (Duration, Duration) =
    (Duration::from_millis(10), Duration::from_millis(150));
/// Publishing delay added per pending route update. It is several times the processing time of a route, so only a
/// sustained burst postpones publishing.
const FIB_PUBLISH_DELAY_PER_ROUTE: Duration = Duration::from_micros(20);

/// Route update counters and latencies since the node started.
#[derive(Clone, Copy, Debug, Default)]
pub struct RouteUpdateStats {
    pub added: u64,
    pub(crate) withdrawn: u64,
    /// The time from the oldest update in the last FIB version until that version was published.
    pub(crate) last_fib_publish_latency: Option<Duration>,
    /// The distribution of the time from a route update to the publication of its FIB version.
    pub fib_publish_latencies: DurationHistogram,
    /// The durations for which stale routes were held, each from the start of the hold until the sweep that removes the
    /// remaining stale routes.
    pub stale_route_hold_durations: DurationHistogram,
    /// The durations of graceful restarts: the holds during which stale routes were in use.
    pub graceful_restart_durations: DurationHistogram,
    /// For each routing protocol, whether stale routes have been in use during its current hold.
    restarting: [bool; Origin::ALL.len()],
    /// When the oldest unpublished update arrived.
    oldest_pending_at: Option<Instant>,
    /// The number of updates not yet published to the data plane.
    pending_updates: u32,
}

impl RouteUpdateStats {
    pub(super) fn record_event(&mut self, event: &Event, now: Instant) {
        let Event::FpmMessages(messages, _) = event else {
            return;
        };
        self.oldest_pending_at.get_or_insert(now);
        for message in messages {
            self.pending_updates = self.pending_updates.saturating_add(1);
            match message {
                Message::Route { .. } => self.added += 1,
                Message::Withdrawal(_) => self.withdrawn += 1,
                Message::NextHopUpdate(..) => {}
            }
        }
    }

    /// Marks the protocols with routes in `stale` as being in a graceful restart. They stay so until their sweep, even
    /// if all routes are refreshed earlier.
    pub(super) fn mark_graceful_restarts(&mut self, stale: &Fib) {
        for (is_restarting, origin) in self.restarting.iter_mut().zip(Origin::ALL) {
            *is_restarting |= stale.count_by_origin(origin) > 0;
        }
    }

    pub(super) fn record_stale_route_sweep(&mut self, sweep: &StaleRouteSweep) {
        let restarting = self.restarting.get_mut(sweep.origin as usize);
        let was_restarting = restarting.is_some_and(std::mem::take);
        if sweep.cause != SweepCause::NotConfigured {
            self.stale_route_hold_durations.add(sweep.retention_time);
            if was_restarting {
                self.graceful_restart_durations.add(sweep.retention_time);
            }
        }
    }

    /// Whether the protocol `origin` is in a graceful restart: stale routes have been in use during its current hold.
    pub fn is_in_graceful_restart(&self, origin: Origin) -> bool {
        self.restarting.get(origin as usize) == Some(&true)
    }

    /// How long to wait before publishing the next FIB version; it grows with the number of pending updates.
    ///
    /// After each version, the trie nodes that change must be copied, and these copies are most of the work in a burst
    /// of updates.
    pub(super) fn fib_publish_delay(&self) -> Duration {
        (FIB_PUBLISH_DELAY_PER_ROUTE * self.pending_updates)
            .clamp(FIB_PUBLISH_DELAY_RANGE.0, FIB_PUBLISH_DELAY_RANGE.1)
    }

    /// Finishes a poll that started at `began`, and records the latency if it published a FIB version at `programmed`.
    /// Without updates from FRR, latency counts from the start of the poll.
    pub(super) fn record_fib_publish_latency(
        &mut self,
        began: Instant,
        programmed: Option<Instant>,
    ) {
        self.pending_updates = 0;
        let since = self.oldest_pending_at.take().unwrap_or(began);
        if let Some(at) = programmed {
            self.last_fib_publish_latency = Some(at - since);
            self.fib_publish_latencies.add(at - since);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fib_publish_delay_grows_with_the_number_of_pending_updates() {
        let gone = Message::Withdrawal("192.0.2.0/24".parse().unwrap());
        let mut updates = RouteUpdateStats::default();
        for (routes, ms) in [(20_000, 150), (2_000, 40), (5, 10)] {
            updates.record_event(
                &Event::FpmMessages(vec![gone.clone(); routes], 0),
                Instant::START,
            );
            assert_eq!(updates.fib_publish_delay(), Duration::from_millis(ms));
            updates.record_fib_publish_latency(Instant::START, None);
        }
    }

    #[test]
    fn routing_start_without_stale_routes_is_not_counted_as_a_graceful_restart() {
        let sweep = StaleRouteSweep {
            origin: Origin::Bgp,
            cause: SweepCause::Converged,
            retention_time: Duration::from_secs(3),
            routes_removed: 0,
            routes_kept: 1,
        };
        let mut updates = RouteUpdateStats::default();
        updates.mark_graceful_restarts(&Fib::default());
        updates.record_stale_route_sweep(&sweep);
        updates.restarting[Origin::Bgp as usize] = true;
        updates.mark_graceful_restarts(&Fib::default());
        updates.record_stale_route_sweep(&sweep);
        assert_eq!(
            [
                updates.stale_route_hold_durations.count(),
                updates.graceful_restart_durations.count()
            ],
            [2, 1]
        );
        assert!(!updates.is_in_graceful_restart(Origin::Bgp));
    }

    #[test]
    fn fib_latency_starts_at_the_oldest_update_and_ignores_updates_without_effect() {
        let at = |ms| Instant::START + Duration::from_millis(ms);
        let reported = Event::FpmMessages(
            vec![Message::Withdrawal("192.0.2.0/24".parse().unwrap())],
            0,
        );
        let mut updates = RouteUpdateStats::default();
        updates.record_event(&reported, at(1));
        updates.record_fib_publish_latency(at(10), None);
        updates.record_event(&reported, at(12));
        updates.record_event(&reported, at(15));
        updates.record_fib_publish_latency(at(20), Some(at(21)));
        updates.record_fib_publish_latency(at(30), None);
        assert_eq!(
            (updates.withdrawn, updates.last_fib_publish_latency),
            (3, Some(Duration::from_millis(9)))
        );
    }
}
