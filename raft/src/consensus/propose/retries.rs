//! Interprets the outcome of a command that was proposed more than once.

use std::collections::BTreeSet;

use crate::group::Group;

/// The generations in which a leader may have received the command without replying.
#[derive(Default)]
pub(super) struct UnansweredAttempts(pub(super) BTreeSet<u64>);

/// What the last attempt's outcome implies for all attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Conclusion {
    /// What became of them.
    All,
    /// What the log of this generation says of them; another node may still have them in its own, which the group has
    /// gone on without.
    WhatThisLogHas,
    /// An earlier one may have been agreed on.
    Nothing,
}

impl UnansweredAttempts {
    pub(super) fn exists(&self) -> bool {
        !self.0.is_empty()
    }

    /// What is known of `command` when a leader in `generation` answers with `outcome`.
    ///
    /// A generation has one log, whoever leads: in it the first try was applied before this one, comes too late to change
    /// anything, or is nowhere. Another generation may have gone on with it.
    pub(super) fn about<G: Group>(
        &self,
        generation: u64,
        command: &G::Command,
        outcome: &G::Outcome,
    ) -> Conclusion {
        if !self.exists() || G::is_conclusive(outcome) {
            return Conclusion::All;
        }
        let here = self.0.iter().all(|heard| *heard == generation);
        if here && G::is_conclusive_there(command, outcome) {
            Conclusion::WhatThisLogHas
        } else {
            Conclusion::Nothing
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_state::{ControlCommand, ControlOutcome};
    use types::Revision;

    use super::*;
    use crate::group::ControlGroup;

    /// What is known of a commit on revision 5 that was `heard` in some generations when a leader of generation 7 says
    /// that revision `current` runs and that its history goes back to `oldest`.
    fn about(heard: &[u64], current: u64, oldest: u64) -> Conclusion {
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
        UnansweredAttempts(heard.iter().copied().collect())
            .about::<ControlGroup>(7, &command, &outcome)
    }

    #[test]
    fn one_log_knows_what_became_of_all_tries_and_two_do_not() {
        assert_eq!(about(&[], 6, 1), Conclusion::All, "there was one try");
        assert_eq!(about(&[7], 6, 1), Conclusion::WhatThisLogHas);
        assert_eq!(about(&[7, 7], 60, 6), Conclusion::WhatThisLogHas);
        assert_eq!(about(&[6], 6, 1), Conclusion::Nothing);
        assert_eq!(about(&[6, 7], 6, 1), Conclusion::Nothing);
    }

    #[test]
    fn what_the_history_has_forgotten_or_does_not_have_yet_stays_in_doubt() {
        assert_eq!(
            about(&[7], 60, 7),
            Conclusion::Nothing,
            "revision 6 was forgotten"
        );
        for current in [0, 4, 5] {
            assert_eq!(about(&[7], current, 0), Conclusion::Nothing, "{current}");
        }
    }
}
