//! Detects a leader whose log conflicts with locally committed entries.
//!
//! This happens only after an undetected restore from backup, when a member has lost entries that
//! it acknowledged. Conflicting messages are rejected. A single one counts only as a bad message;
//! if the leader repeats it, nothing from that leader can commit here.

use core::time::Duration;

use types::Instant;

/// A conflict that a leader repeats for this long counts as persistent.
const PERSISTENT_AFTER: Duration = Duration::from_secs(2);
/// A conflict expires if it is not repeated for this long. Leaders retry more often.
const CONFLICT_EXPIRY: Duration = Duration::from_secs(5);

/// The last leader whose log conflicted, with its vote and the start time.
#[derive(Debug)]
pub(crate) struct LogConflict<V> {
    latest: Option<Conflict<V>>,
}

#[derive(Debug)]
struct Conflict<V> {
    vote: V,
    first: Instant,
    last: Instant,
}

impl<V> Default for LogConflict<V> {
    fn default() -> Self {
        Self { latest: None }
    }
}

impl<V: PartialEq> LogConflict<V> {
    /// Records a conflict with the leader identified by `vote`. Returns `true` unless the previous conflict was with
    /// the same leader.
    pub(crate) fn record(&mut self, vote: V, now: Instant) -> bool {
        let known = self.latest.take();
        let known = known.filter(|conflict| conflict.vote == vote);
        let is_new_leader = known.is_none();
        let ongoing =
            known.filter(|conflict| now.saturating_since(conflict.last) < CONFLICT_EXPIRY);
        self.latest = Some(Conflict {
            vote,
            first: ongoing.map_or(now, |conflict| conflict.first),
            last: now,
        });
        is_new_leader
    }

    /// Whether the conflict with the leader identified by `vote` is persistent and has not expired.
    pub(crate) fn is_persistent(&self, vote: &V, now: Instant) -> bool {
        self.latest.as_ref().is_some_and(|conflict| {
            conflict.vote == *vote
                && conflict.last.saturating_since(conflict.first) >= PERSISTENT_AFTER
                && now.saturating_since(conflict.last) < CONFLICT_EXPIRY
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
    fn repeated_log_conflict_is_persistent_until_it_expires() {
        let mut conflict = LogConflict::default();
        assert!(!conflict.is_persistent(&1, at(0)));
        for millis in (0..=2_000).step_by(200) {
            assert!(!conflict.is_persistent(&1, at(millis)));
            assert_eq!(conflict.record(1, at(millis)), millis == 0);
        }
        assert!(conflict.is_persistent(&1, at(2_000)));
        assert!(!conflict.is_persistent(&2, at(2_000)), "a different leader");
        assert!(conflict.is_persistent(&1, at(6_999)));
        assert!(!conflict.is_persistent(&1, at(7_000)));
    }

    #[test]
    fn isolated_log_conflicts_are_not_persistent() {
        let mut conflict = LogConflict::default();
        assert!(conflict.record(1, at(0)));
        assert!(!conflict.record(1, at(5_000)), "already reported");
        assert!(!conflict.is_persistent(&1, at(5_000)));
        assert!(conflict.record(2, at(6_000)));
        assert!(conflict.record(1, at(8_000)));
        assert!(!conflict.is_persistent(&1, at(8_000)));
    }
}
