//! How many routes the stack has told, and how soon packets followed.

use std::time::Duration;

use routing::Event;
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
