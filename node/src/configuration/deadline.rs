//! Times the confirmation of a commit on the monotonic clock.
//!
//! A running node counts the whole timeout from when it learns of the commit. Only a starting node uses the date.

use std::time::Duration;

use raft_state::{ConfirmationState, ControlState};
use types::{Instant, Revision};

/// The maximum time by which a commit's timestamp may be ahead of this node's clock. Beyond that, its confirmation
/// deadline counts as passed.
const MAX_CLOCK_SKEW_MS: u64 = 60_000;

/// The confirmation deadline of the newest commit, with the revision and timestamp that identify that commit.
pub(super) struct ConfirmationDeadline(Option<((Revision, u64), Instant)>);

impl ConfirmationDeadline {
    /// Computes, at startup, the remaining confirmation time of a pending commit in `state` from its timestamp.
    pub(super) fn resume(state: &ControlState, unix_ms: u64, now: Instant) -> Self {
        let deadline =
            unconfirmed_commit_and_timeout(state).map(|(commit @ (_, at_ms), timeout)| {
                let is_plausible = at_ms <= unix_ms.saturating_add(MAX_CLOCK_SKEW_MS);
                let age = Duration::from_millis(unix_ms.saturating_sub(at_ms));
                let left = timeout.checked_sub(age).filter(|_| is_plausible);
                (commit, left.map_or(Instant::START, |left| now + left))
            });
        Self(deadline)
    }

    /// Updates the deadline from `state`. Returns when the newest commit is rolled back, or `None` if it needs no
    /// confirmation.
    pub(super) fn update(&mut self, state: &ControlState, now: Instant) -> Option<Instant> {
        if state.confirmation_state() == Some(ConfirmationState::Expired) {
            return Some(Instant::START);
        }
        let (commit, timeout) = unconfirmed_commit_and_timeout(state)?;
        self.0.take_if(|(known, _)| *known != commit);
        Some(self.0.get_or_insert((commit, now + timeout)).1)
    }
}

/// The revision and timestamp of the commit that awaits confirmation, if any, and its timeout.
fn unconfirmed_commit_and_timeout(state: &ControlState) -> Option<((Revision, u64), Duration)> {
    let (record, ConfirmationState::Pending { until_unix_ms }) =
        state.config().zip(state.confirmation_state())?
    else {
        return None;
    };
    let timeout = Duration::from_millis(until_unix_ms.saturating_sub(record.at_unix_ms));
    Some(((record.revision, record.at_unix_ms), timeout))
}
