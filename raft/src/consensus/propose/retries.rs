//! Interprets the outcome of a command that was proposed more than once.

use std::collections::BTreeSet;

use crate::group::Group;

/// The generations (successive Raft logs of a group) in which an attempt to propose a command got no reply. A leader
/// may have received those attempts.
#[derive(Default)]
pub(super) struct GenerationsWithUnansweredAttempt(pub(super) BTreeSet<u64>);

/// What the outcome of the last attempt proves about earlier attempts of the same proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RetryOutcomeFinality {
    /// The outcome of the last attempt holds for all attempts of the proposal.
    Final,
    /// The last attempt's outcome holds for this generation's log only. Another node may still hold an earlier attempt
    /// as an uncommitted entry.
    FinalInThisLog,
    /// An earlier attempt may have been committed.
    Inconclusive,
}

impl GenerationsWithUnansweredAttempt {
    pub(super) fn has_any(&self) -> bool {
        !self.0.is_empty()
    }

    /// Determines what `outcome`, returned by a leader in `generation`, proves about all attempts of `command`.
    ///
    /// Each generation has its own Raft log. Within the same log, an earlier attempt was either applied before this
    /// one, comes after it and has no effect, or was never appended. An attempt sent to another generation may have
    /// been committed there.
    pub(super) fn retry_outcome_finality<G: Group>(
        &self,
        generation: u64,
        command: &G::Command,
        outcome: &G::Outcome,
    ) -> RetryOutcomeFinality {
        if !self.has_any() || G::is_valid_after_earlier_attempt(outcome) {
            return RetryOutcomeFinality::Final;
        }
        let is_same_generation = self.0.iter().all(|other| *other == generation);
        if is_same_generation && G::is_conclusive_in_same_log(command, outcome) {
            RetryOutcomeFinality::FinalInThisLog
        } else {
            RetryOutcomeFinality::Inconclusive
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_state::{ControlCommand, ControlOutcome};
    use types::Revision;

    use super::*;
    use crate::group::ControlGroup;

    /// The certainty of a "stale" rejection of a commit based on revision 5, with unanswered attempts in the
    /// generations `attempted_in`. The rejecting leader has generation 7, and revisions `oldest` to `current`.
    fn finality_of_config_stale_reply(
        attempted_in: &[u64],
        current: u64,
        oldest: u64,
    ) -> RetryOutcomeFinality {
        let command = ControlCommand::SetConfig {
            base: Revision(5),
            text: String::new(),
            author: String::new(),
            at_unix_ms: 0,
        };
        let outcome = ControlOutcome::ConfigStale {
            current: Revision(current),
            oldest: Revision(oldest),
        };
        GenerationsWithUnansweredAttempt(attempted_in.iter().copied().collect())
            .retry_outcome_finality::<ControlGroup>(7, &command, &outcome)
    }

    #[test]
    fn retried_commit_rejected_as_stale_has_surely_failed_only_if_all_tries_used_one_raft_log() {
        assert_eq!(
            finality_of_config_stale_reply(&[], 6, 1),
            RetryOutcomeFinality::Final,
            "there was only one attempt"
        );
        assert_eq!(
            finality_of_config_stale_reply(&[7], 6, 1),
            RetryOutcomeFinality::FinalInThisLog
        );
        assert_eq!(
            finality_of_config_stale_reply(&[7, 7], 60, 6),
            RetryOutcomeFinality::FinalInThisLog
        );
        assert_eq!(
            finality_of_config_stale_reply(&[6], 6, 1),
            RetryOutcomeFinality::Inconclusive
        );
        assert_eq!(
            finality_of_config_stale_reply(&[6, 7], 6, 1),
            RetryOutcomeFinality::Inconclusive
        );
    }

    #[test]
    fn retried_commit_rejected_as_stale_may_have_applied_if_history_lacks_its_revision() {
        assert_eq!(
            finality_of_config_stale_reply(&[7], 60, 7),
            RetryOutcomeFinality::Inconclusive,
            "revision 6 was forgotten"
        );
        for current in [0, 4, 5] {
            assert_eq!(
                finality_of_config_stale_reply(&[7], current, 0),
                RetryOutcomeFinality::Inconclusive,
                "{current}"
            );
        }
    }
}
