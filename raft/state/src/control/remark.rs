//! Commit metadata: the comment and the `commit confirmed` deadline.
//!
//! ```text
//! Open ── an operator confirms or commits again ──► permanent
//!   └──── deadline passes ──► Lapsed ──► a node commits the previous configuration
//! ```
//!
//! A remark is committed before its configuration and refers to it by revision, author and time. So
//! a crash in between never leaves a commit without its deadline, and the remark of a rejected
//! commit has no effect.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use types::Revision;

use super::history::History;
use super::state::ConfigRecord;

/// About one commit.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Remark {
    /// The revision that it will have.
    pub revision: Revision,
    /// Its author.
    pub author: String,
    /// Its time, in milliseconds of Unix time.
    pub at_unix_ms: u64,
    /// Why it is made; may be empty.
    pub comment: String,
    /// `None` for one that stays without anybody's word.
    pub trial: Option<Trial>,
}

/// Where a commit stands that has to be confirmed.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Trial {
    /// It may be confirmed.
    Open {
        /// Until when, in milliseconds of Unix time.
        until_unix_ms: u64,
    },
    /// It was.
    Confirmed,
    /// It was not in time, and is taken back.
    Lapsed,
}

impl Remark {
    /// Most bytes of a comment.
    pub const MAX_COMMENT: usize = 400;

    fn is_about(&self, record: &ConfigRecord) -> bool {
        (self.revision, self.at_unix_ms) == (record.revision, record.at_unix_ms)
            && self.author == record.author
    }
}

/// Those of the commits in the history, and of some that may come.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Remarks(VecDeque<Remark>);

impl Remarks {
    /// Most that are kept: as many again as there are commits.
    const MAX: usize = 2 * History::MAX_RECORDS;

    /// What was said about `record`.
    pub fn about(&self, record: &ConfigRecord) -> Option<&Remark> {
        self.0.iter().find(|remark| remark.is_about(record))
    }

    /// Keeps `remark`, unless there is one about its commit: a proposal without an answer is made again.
    pub(super) fn keep(&mut self, remark: &Remark, history: &History) {
        let is_alike = |kept: &Remark| {
            (kept.revision, kept.at_unix_ms, &kept.author)
                == (remark.revision, remark.at_unix_ms, &remark.author)
        };
        if self.0.iter().any(is_alike)
            || remark.comment.len().max(remark.author.len()) > Remark::MAX_COMMENT
        {
            return;
        }
        let is_idle = |kept: &Remark| !history.iter().any(|record| kept.is_about(record));
        if let Some(idle) = self
            .0
            .iter()
            .position(is_idle)
            .filter(|_| self.0.len() >= Self::MAX)
        {
            self.0.remove(idle);
        }
        self.0.push_back(remark.clone());
    }

    /// Ends the trial of `record` so, unless it has ended; gives how it stands then.
    pub(super) fn decide(&mut self, record: &ConfigRecord, end: Trial) -> Option<Trial> {
        let remark = self.0.iter_mut().find(|remark| remark.is_about(record))?;
        if let Some(Trial::Open { .. }) = remark.trial {
            remark.trial = Some(end);
        }
        remark.trial
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ControlCommand, ControlOutcome, ControlState};

    const OPEN: Trial = Trial::Open { until_unix_ms: 99 };

    fn remark(state: &mut ControlState, author: &str, at_unix_ms: u64) {
        state.apply(&ControlCommand::Remark(Remark {
            revision: Revision(1),
            author: author.to_owned(),
            at_unix_ms,
            comment: String::new(),
            trial: Some(OPEN),
        }));
    }

    fn commit(state: &mut ControlState, author: &str) {
        state.apply(&ControlCommand::SetConfig {
            base: state.revision(),
            text: "config".to_owned(),
            author: author.to_owned(),
            at_unix_ms: 7,
        });
    }

    fn on_trial() -> ControlState {
        let mut state = ControlState::default();
        remark(&mut state, "ann", 7);
        commit(&mut state, "ann");
        state
    }

    fn decide(state: &mut ControlState, confirmed: bool) -> ControlOutcome {
        let revision = Revision(1);
        state.apply(&ControlCommand::EndTrial {
            revision,
            confirmed,
        })
    }

    #[test]
    fn the_remark_of_a_commit_that_lost_puts_no_other_on_trial() {
        let mut state = ControlState::default();
        remark(&mut state, "ann", 7);
        commit(&mut state, "bob");
        assert_eq!(state.trial(), None);
    }

    #[test]
    fn of_a_confirmation_and_the_end_of_the_time_the_first_one_counts() {
        for (first, end) in [(true, Trial::Confirmed), (false, Trial::Lapsed)] {
            let mut state = on_trial();
            assert_eq!(state.trial(), Some(OPEN));
            assert_eq!(decide(&mut state, first), ControlOutcome::Trial(Some(end)));
            assert_eq!(decide(&mut state, !first), ControlOutcome::Trial(Some(end)));
            remark(&mut state, "ann", 7);
            assert_eq!(state.trial(), Some(end), "a late repetition opens nothing");
        }
    }

    #[test]
    fn a_later_commit_ends_the_trial() {
        let mut state = on_trial();
        commit(&mut state, "bob");
        assert_eq!(
            (state.trial(), decide(&mut state, false)),
            (None, ControlOutcome::Trial(None))
        );
    }

    #[test]
    fn remarks_about_nothing_push_out_only_their_like() {
        let mut state = on_trial();
        for at in 0..1_000 {
            remark(&mut state, "bob", at);
        }
        assert_eq!(
            (state.trial(), state.remarks().0.len()),
            (Some(OPEN), Remarks::MAX)
        );
    }
}
