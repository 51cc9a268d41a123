//! Detects a leader whose log conflicts with locally committed entries.
//!
//! This happens only after an undetected restore from backup, when a member has lost entries that
//! it acknowledged. Conflicting messages are rejected. A single one counts only as a bad message;
//! if the leader repeats it, nothing from that leader can commit here.

use core::time::Duration;

use types::Instant;

/// The time for which a leader must keep sending conflicting entries before the log conflict counts as persistent.
const CONFLICT_PERSISTENT_AFTER: Duration = Duration::from_secs(2);
/// The time after which a log conflict is forgotten unless it recurs. Leaders retry more often.
const FORGET_CONFLICT_AFTER: Duration = Duration::from_secs(5);

/// Tracks the latest leader whose log conflicted with locally committed entries, and since when.
#[derive(Debug)]
pub(crate) struct LogConflictTracker<V> {
    latest: Option<ConflictWithLeader<V>>,
}

#[derive(Debug)]
struct ConflictWithLeader<V> {
    vote: V,
    first_seen_at: Instant,
    last_seen_at: Instant,
}

impl<V> Default for LogConflictTracker<V> {
    fn default() -> Self {
        Self { latest: None }
    }
}

impl<V: PartialOrd> LogConflictTracker<V> {
    /// Records a conflict with the leader identified by `vote`. Returns `true` unless the previous conflict was with
    /// the same leader.
    pub(crate) fn record(&mut self, vote: V, now: Instant) -> bool {
        let known = self.latest.take().filter(|conflict| conflict.vote == vote);
        let is_new_leader = known.is_none();
        let ongoing =
            known.filter(|it| now.saturating_since(it.last_seen_at) < FORGET_CONFLICT_AFTER);
        self.latest = Some(ConflictWithLeader {
            vote,
            first_seen_at: ongoing.map_or(now, |conflict| conflict.first_seen_at),
            last_seen_at: now,
        });
        is_new_leader
    }

    /// Whether the conflict is persistent, has not expired, and is with a leader that `local_vote` does not supersede.
    ///
    /// A rejected message does not update the local vote, so the leader's vote may be higher.
    pub(crate) fn is_persistent(&self, local_vote: &V, now: Instant) -> bool {
        self.latest.as_ref().is_some_and(|conflict| {
            let (first, last) = (conflict.first_seen_at, conflict.last_seen_at);
            conflict.vote >= *local_vote
                && last.saturating_since(first) >= CONFLICT_PERSISTENT_AFTER
                && now.saturating_since(last) < FORGET_CONFLICT_AFTER
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn instant_at_ms(millis: u64) -> Instant {
        Instant::START + Duration::from_millis(millis)
    }

    #[test]
    fn repeated_log_conflict_is_persistent_until_it_expires() {
        let mut conflict = LogConflictTracker::default();
        assert!(!conflict.is_persistent(&1, instant_at_ms(0)));
        for millis in (0..=2_000).step_by(200) {
            assert!(!conflict.is_persistent(&1, instant_at_ms(millis)));
            assert_eq!(conflict.record(1, instant_at_ms(millis)), millis == 0);
        }
        assert!(conflict.is_persistent(&1, instant_at_ms(2_000)));
        assert!(
            !conflict.is_persistent(&2, instant_at_ms(2_000)),
            "a later leader"
        );
        assert!(
            conflict.is_persistent(&0, instant_at_ms(2_000)),
            "no message of this leader was accepted"
        );
        assert!(conflict.is_persistent(&1, instant_at_ms(6_999)));
        assert!(!conflict.is_persistent(&1, instant_at_ms(7_000)));
    }

    #[test]
    fn isolated_log_conflicts_are_not_persistent() {
        let mut conflict = LogConflictTracker::default();
        assert!(conflict.record(1, instant_at_ms(0)));
        assert!(
            !conflict.record(1, instant_at_ms(5_000)),
            "already reported"
        );
        assert!(!conflict.is_persistent(&1, instant_at_ms(5_000)));
        assert!(conflict.record(2, instant_at_ms(6_000)));
        assert!(conflict.record(1, instant_at_ms(8_000)));
        assert!(!conflict.is_persistent(&1, instant_at_ms(8_000)));
    }
}
