//! Interprets the outcome of a command that was proposed more than once.

use std::collections::BTreeSet;

use crate::group::Group;

/// The generations in which a leader may have received the command without replying.
#[derive(Default)]
pub(super) struct UnansweredAttempts(pub(super) BTreeSet<u64>);

/// What the outcome of the last attempt proves about earlier attempts of the same proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Conclusion {
    /// The outcome holds for all attempts.
    Final,
    /// The outcome holds for this generation's log. Another node may still hold an earlier attempt as an uncommitted
    /// entry.
    FinalInThisLog,
    /// An earlier attempt may have been committed.
    Inconclusive,
}

impl UnansweredAttempts {
    pub(super) fn exists(&self) -> bool {
        !self.0.is_empty()
    }

    /// Determines what `outcome`, returned by a leader in `generation`, proves about all attempts of `command`.
    ///
    /// A generation has one log. In it, an earlier attempt was applied before this one, follows it without effect, or
    /// is absent. Another generation may have committed that attempt.
    pub(super) fn conclude<G: Group>(
        &self,
        generation: u64,
        command: &G::Command,
        outcome: &G::Outcome,
    ) -> Conclusion {
        if !self.exists() || G::is_conclusive(outcome) {
            return Conclusion::Final;
        }
        let is_same_generation = self.0.iter().all(|other| *other == generation);
        if is_same_generation && G::is_conclusive_in_same_log(command, outcome) {
            Conclusion::FinalInThisLog
        } else {
            Conclusion::Inconclusive
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_state::{ControlCommand, ControlOutcome};
    use types::Revision;

    use super::*;
    use crate::group::ControlGroup;

    /// The conclusion for a commit based on revision 5, with unanswered attempts in the generations `attempted_in`. The
    /// leader of generation 7 rejects it as stale, with revisions `oldest` to `current` in its history.
    fn conclusion_for(attempted_in: &[u64], current: u64, oldest: u64) -> Conclusion {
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
            .conclude::<ControlGroup>(7, &command, &outcome)
    }

    #[test]
    fn stale_outcome_is_conclusive_only_if_all_attempts_were_in_one_generation() {
        assert_eq!(
            conclusion_for(&[], 6, 1),
            Conclusion::Final,
            "there was only one attempt"
        );
        assert_eq!(conclusion_for(&[7], 6, 1), Conclusion::FinalInThisLog);
        assert_eq!(conclusion_for(&[7, 7], 60, 6), Conclusion::FinalInThisLog);
        assert_eq!(conclusion_for(&[6], 6, 1), Conclusion::Inconclusive);
        assert_eq!(conclusion_for(&[6, 7], 6, 1), Conclusion::Inconclusive);
    }

    #[test]
    fn stale_outcome_is_inconclusive_if_the_history_lacks_the_next_revision() {
        assert_eq!(
            conclusion_for(&[7], 60, 7),
            Conclusion::Inconclusive,
            "revision 6 was forgotten"
        );
        for current in [0, 4, 5] {
            assert_eq!(
                conclusion_for(&[7], current, 0),
                Conclusion::Inconclusive,
                "{current}"
            );
        }
    }
}
