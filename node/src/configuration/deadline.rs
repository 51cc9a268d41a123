//! Times the confirmation of a commit on the monotonic clock.
//!
//! A running node counts the whole timeout from when it learns of the commit. Only a starting node uses the date.

use std::time::Duration;

use raft_state::{ConfigRecord, ConfirmationState, ControlState};
use types::{Instant, Revision};

/// How far this node's clock may be behind that of the commit. Beyond that the age of the commit is unknown, and the
/// deadline counts as passed.
const MAX_SKEW_MS: u64 = 60_000;

/// The deadline of the newest commit, which its revision and date identify.
pub(super) struct Deadline(Option<((Revision, u64), Instant)>);

impl Deadline {
    /// Resumes the timeout of a commit that is already in `state`.
    pub(super) fn resume(state: &ControlState, unix_ms: u64, now: Instant) -> Self {
        Self(open(state).map(|(commit @ (_, at_ms), timeout)| {
            let is_plausible = at_ms <= unix_ms.saturating_add(MAX_SKEW_MS);
            let age = Duration::from_millis(unix_ms.saturating_sub(at_ms));
            let left = timeout.checked_sub(age).filter(|_| is_plausible);
            (commit, left.map_or(Instant::START, |left| now + left))
        }))
    }

    /// When the newest commit stops applying; `None` if it is permanent.
    pub(super) fn follow(&mut self, state: &ControlState, now: Instant) -> Option<Instant> {
        if state.confirmation_state() == Some(ConfirmationState::Expired) {
            return Some(Instant::START);
        }
        let (commit, timeout) = open(state)?;
        self.0.take_if(|(known, _)| *known != commit);
        Some(self.0.get_or_insert((commit, now + timeout)).1)
    }
}

/// The commit that awaits confirmation, and its timeout.
fn open(state: &ControlState) -> Option<((Revision, u64), Duration)> {
    let (record, ConfirmationState::Pending { until_unix_ms }) =
        state.config().zip(state.confirmation_state())?
    else {
        return None;
    };
    let timeout = Duration::from_millis(until_unix_ms.saturating_sub(record.at_unix_ms));
    Some(((record.revision, record.at_unix_ms), timeout))
}

/// The configuration that a rollback of the newest commit returns to.
pub(super) fn previous(state: &ControlState) -> Option<&ConfigRecord> {
    let revision = Revision(state.revision().0.checked_sub(1)?);
    state.history().get(revision)
}
