//! Interprets the outcome of a command that was proposed more than once.

use std::collections::BTreeSet;

use crate::group::Group;

/// The group generations in which an attempt to propose a command got no reply, so that a leader may have received it.
#[derive(Default)]
pub(super) struct UnansweredAttempts(pub(super) BTreeSet<u64>);

/// What the outcome of the last attempt proves about earlier attempts of the same proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutcomeCertainty {
    /// The outcome of the last attempt holds for all attempts of the proposal.
    Final,
    /// The last attempt's outcome holds for this generation's log only. Another node may still hold an earlier attempt
    /// as an uncommitted entry.
    FinalInThisLog,
    /// An earlier attempt may have been committed.
    Inconclusive,
}

impl UnansweredAttempts {
    pub(super) fn has_any(&self) -> bool {
        !self.0.is_empty()
    }

    /// Determines what `outcome`, returned by a leader in `generation`, proves about all attempts of `command`.
    ///
    /// A generation has one log. In it, an earlier attempt was applied before this one, follows it without effect, or
    /// is absent. Another generation may have committed that attempt.
    pub(super) fn outcome_certainty<G: Group>(
        &self,
        generation: u64,
        command: &G::Command,
        outcome: &G::Outcome,
    ) -> OutcomeCertainty {
        if !self.has_any() || G::is_conclusive(outcome) {
            return OutcomeCertainty::Final;
        }
        let is_same_generation = self.0.iter().all(|other| *other == generation);
        if is_same_generation && G::is_conclusive_in_same_log(command, outcome) {
            OutcomeCertainty::FinalInThisLog
        } else {
            OutcomeCertainty::Inconclusive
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
    fn certainty_of_stale_base_rejection(
        attempted_in: &[u64],
        current: u64,
        oldest: u64,
    ) -> OutcomeCertainty {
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
        UnansweredAttempts(attempted_in.iter().copied().collect())
            .outcome_certainty::<ControlGroup>(7, &command, &outcome)
    }

    #[test]
    fn stale_base_rejection_is_final_only_if_all_retries_went_to_one_raft_log() {
        assert_eq!(
            certainty_of_stale_base_rejection(&[], 6, 1),
            OutcomeCertainty::Final,
            "there was only one attempt"
        );
        assert_eq!(
            certainty_of_stale_base_rejection(&[7], 6, 1),
            OutcomeCertainty::FinalInThisLog
        );
        assert_eq!(
            certainty_of_stale_base_rejection(&[7, 7], 60, 6),
            OutcomeCertainty::FinalInThisLog
        );
        assert_eq!(
            certainty_of_stale_base_rejection(&[6], 6, 1),
            OutcomeCertainty::Inconclusive
        );
        assert_eq!(
            certainty_of_stale_base_rejection(&[6, 7], 6, 1),
            OutcomeCertainty::Inconclusive
        );
    }

    #[test]
    fn stale_base_rejection_is_uncertain_if_the_history_lacks_the_next_revision() {
        assert_eq!(
            certainty_of_stale_base_rejection(&[7], 60, 7),
            OutcomeCertainty::Inconclusive,
            "revision 6 was forgotten"
        );
        for current in [0, 4, 5] {
            assert_eq!(
                certainty_of_stale_base_rejection(&[7], current, 0),
                OutcomeCertainty::Inconclusive,
                "{current}"
            );
        }
    }
}
