//! Detects a leader whose log conflicts with locally committed entries.
//!
//! This happens only after an undetected restore from backup, when a member has lost entries that
//! it acknowledged. Conflicting messages are rejected. A single one counts only as a bad message;
//! if the leader repeats it, nothing from that leader can commit here.

use core::time::Duration;

use types::Instant;

/// A leader that repeats it for so long means it.
const MEANS_IT: Duration = Duration::from_secs(2);
/// Leaders try again sooner than that.
const PAUSE: Duration = Duration::from_secs(5);

/// The last leader whose log conflicted, with its vote and the start time.
#[derive(Debug)]
pub(crate) struct LogConflict<V> {
    said: Option<Conflict<V>>,
}

#[derive(Debug)]
struct Conflict<V> {
    vote: V,
    first: Instant,
    last: Instant,
}

impl<V> Default for LogConflict<V> {
    fn default() -> Self {
        Self { said: None }
    }
}

impl<V: PartialEq> LogConflict<V> {
    /// The leader by `vote` has just contradicted. Returns whether that is news.
    pub(crate) fn note(&mut self, vote: V, now: Instant) -> bool {
        let known = self.said.take();
        let known = known.filter(|said| said.vote == vote);
        let is_news = known.is_none();
        let goes_on = known.filter(|said| now.saturating_since(said.last) < PAUSE);
        self.said = Some(Conflict {
            vote,
            first: goes_on.map_or(now, |said| said.first),
            last: now,
        });
        is_news
    }

    /// Whether the leader by `vote` means it.
    pub(crate) fn lasts(&self, vote: &V, now: Instant) -> bool {
        self.said.as_ref().is_some_and(|said| {
            said.vote == *vote
                && said.last.saturating_since(said.first) >= MEANS_IT
                && now.saturating_since(said.last) < PAUSE
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::START + Duration::from_millis(millis)
    }

    #[test]
    fn a_leader_that_repeats_it_means_it_until_it_stops() {
        let mut contradiction = LogConflict::default();
        assert!(!contradiction.lasts(&1, at(0)));
        for millis in (0..=2_000).step_by(200) {
            assert!(!contradiction.lasts(&1, at(millis)));
            assert_eq!(contradiction.note(1, at(millis)), millis == 0);
        }
        assert!(contradiction.lasts(&1, at(2_000)));
        assert!(!contradiction.lasts(&2, at(2_000)), "another one leads");
        assert!(contradiction.lasts(&1, at(6_999)));
        assert!(!contradiction.lasts(&1, at(7_000)));
    }

    #[test]
    fn single_bad_messages_mean_nothing() {
        let mut contradiction = LogConflict::default();
        assert!(contradiction.note(1, at(0)));
        assert!(!contradiction.note(1, at(5_000)), "it was said");
        assert!(!contradiction.lasts(&1, at(5_000)));
        assert!(contradiction.note(2, at(6_000)));
        assert!(contradiction.note(1, at(8_000)));
        assert!(!contradiction.lasts(&1, at(8_000)));
    }
}
