//! Detects a leader that is acknowledged but commits nothing, on the leader and on its followers.
//!
//! Heartbeats carry no entries, so members that reject conflicting entries still acknowledge them.
//! The symptom is pending entries with a commit index that does not advance.

use core::time::Duration;

use types::Instant;

/// The time after which uncommitted log entries count as a commit stall. Normal disk syncs and elections take less.
const COMMIT_STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Measures how long entries have been pending without a commit.
#[derive(Debug, Default)]
pub(crate) struct CommitStallDetector {
    applied: Option<u64>,
    pending_since: Option<Instant>,
}

impl CommitStallDetector {
    /// Whether entries have been pending for `COMMIT_STALL_TIMEOUT` without progress. Call periodically with the last log
    /// index and the applied index.
    pub(crate) fn is_stalled(
        &mut self,
        last: Option<u64>,
        applied: Option<u64>,
        now: Instant,
    ) -> bool {
        let has_pending = last > applied;
        let has_advanced = applied != self.applied;
        self.applied = applied;
        if !has_pending || has_advanced {
            self.pending_since = has_pending.then_some(now);
            return false;
        }
        let since = *self.pending_since.get_or_insert(now);
        now.saturating_since(since) >= COMMIT_STALL_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stall_is_reported_when_pending_entries_do_not_commit_for_five_seconds() {
        let mut stall = CommitStallDetector::default();
        let mut lasts = |last, applied, second| {
            let now = Instant::START + Duration::from_secs(second);
            stall.is_stalled(Some(last), Some(applied), now)
        };
        assert!(
            !lasts(7, 7, 0) && !lasts(7, 7, 60),
            "no entries are pending"
        );
        assert!(!lasts(8, 7, 60) && !lasts(9, 7, 64));
        assert!(lasts(9, 7, 65));
        assert!(!lasts(9, 8, 66), "the applied index advanced");
        assert!(!lasts(9, 8, 70) && lasts(9, 8, 71));
        assert!(
            !lasts(9, 9, 72) && !lasts(10, 9, 90),
            "a new entry restarts the timer"
        );
    }
}
