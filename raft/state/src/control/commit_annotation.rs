//! Commit annotations: the comment and the `commit confirmed` deadline.
//!
//! ```text
//! Pending ── an operator confirms or commits again ──► permanent
//!   └──── deadline passes ──► Expired ──► a node commits the previous configuration
//! ```
//!
//! An annotation is committed before its configuration and refers to it by revision, author and time. So a crash in
//! between never leaves a commit without its deadline, and the annotation of a rejected commit has no effect.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use types::Revision;

use super::history::ConfigHistory;
use super::state::ConfigRecord;

/// The comment and confirmation state of one configuration commit.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct CommitAnnotation {
    /// The revision that the annotated commit creates.
    pub revision: Revision,
    /// The commit's author.
    pub author: String,
    /// The commit time, in Unix milliseconds.
    pub at_unix_ms: u64,
    /// The author's comment on the commit; may be empty.
    pub comment: String,
    /// The state of a `commit confirmed`, or `None` for a commit that needs no confirmation.
    pub confirmation: Option<ConfirmationState>,
}

/// The state of a commit that is rolled back unless confirmed (`commit confirmed`).
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum ConfirmationState {
    /// The commit awaits confirmation.
    Pending {
        /// The confirmation deadline, in Unix milliseconds.
        until_unix_ms: u64,
    },
    /// An operator confirmed the commit in time.
    Confirmed,
    /// The deadline passed without confirmation, so the commit is rolled back.
    Expired,
}

impl CommitAnnotation {
    /// Maximum length of a commit comment, in bytes.
    pub const MAX_COMMENT_BYTES: usize = 400;

    fn belongs_to(&self, record: &ConfigRecord) -> bool {
        (self.revision, self.at_unix_ms) == (record.revision, record.at_unix_ms)
            && self.author == record.author
    }
}

/// The annotations of the commits in the history, and of commits that may still follow.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct CommitAnnotations(VecDeque<CommitAnnotation>);

impl CommitAnnotations {
    /// Maximum number of annotations: twice the number of commits in the history.
    const MAX_RECORDS: usize = 2 * ConfigHistory::MAX_RECORDS;

    /// The annotation of the commit `record`, if it has one.
    pub fn for_commit(&self, record: &ConfigRecord) -> Option<&CommitAnnotation> {
        self.0.iter().find(|it| it.belongs_to(record))
    }

    /// Stores `annotation`, unless it is too long or its commit already has one, as after a retried proposal.
    pub(super) fn insert(&mut self, annotation: &CommitAnnotation, history: &ConfigHistory) {
        let is_alike = |kept: &CommitAnnotation| {
            (kept.revision, kept.at_unix_ms) == (annotation.revision, annotation.at_unix_ms)
                && kept.author == annotation.author
        };
        if self.0.iter().any(is_alike)
            || annotation.comment.len().max(annotation.author.len())
                > CommitAnnotation::MAX_COMMENT_BYTES
        {
            return;
        }
        let is_orphaned =
            |kept: &CommitAnnotation| !history.iter().any(|record| kept.belongs_to(record));
        if self.0.len() >= Self::MAX_RECORDS
            && let Some(index) = self.0.iter().position(is_orphaned)
        {
            self.0.remove(index);
        }
        self.0.push_back(annotation.clone());
    }

    /// Sets the confirmation state of `record` to `end` if it is still pending. Returns the resulting state.
    pub(super) fn resolve_confirmation(
        &mut self,
        record: &ConfigRecord,
        end: ConfirmationState,
    ) -> Option<ConfirmationState> {
        let annotation = self.0.iter_mut().find(|it| it.belongs_to(record))?;
        if let Some(ConfirmationState::Pending { .. }) = annotation.confirmation {
            annotation.confirmation = Some(end);
        }
        annotation.confirmation
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ControlCommand, ControlOutcome, ControlState};

    const PENDING: ConfirmationState = ConfirmationState::Pending { until_unix_ms: 99 };

    fn annotate_first_revision(state: &mut ControlState, author: &str, at_unix_ms: u64) {
        state.apply(&ControlCommand::AnnotateCommit(CommitAnnotation {
            revision: Revision(1),
            author: author.to_owned(),
            at_unix_ms,
            comment: String::new(),
            confirmation: Some(PENDING),
        }));
    }

    fn commit_config(state: &mut ControlState, author: &str) {
        state.apply(&ControlCommand::SetConfig {
            base: state.revision(),
            text: "config".to_owned(),
            author: author.to_owned(),
            at_unix_ms: 7,
        });
    }

    fn state_awaiting_confirmation() -> ControlState {
        let mut state = ControlState::default();
        annotate_first_revision(&mut state, "ann", 7);
        commit_config(&mut state, "ann");
        state
    }

    fn end_confirmation(state: &mut ControlState, confirmed: bool) -> ControlOutcome {
        let revision = Revision(1);
        state.apply(&ControlCommand::EndConfirmedCommit {
            revision,
            confirmed,
        })
    }

    #[test]
    fn annotation_of_a_refused_commit_does_not_apply_to_another_commit() {
        let mut state = ControlState::default();
        annotate_first_revision(&mut state, "ann", 7);
        commit_config(&mut state, "bob");
        assert_eq!(state.confirmation_state(), None);
    }

    #[test]
    fn confirmed_commit_keeps_whichever_comes_first_of_confirmation_and_timeout() {
        for (first, end) in [
            (true, ConfirmationState::Confirmed),
            (false, ConfirmationState::Expired),
        ] {
            let mut state = state_awaiting_confirmation();
            assert_eq!(state.confirmation_state(), Some(PENDING));
            assert_eq!(
                end_confirmation(&mut state, first),
                ControlOutcome::Confirmation(Some(end))
            );
            assert_eq!(
                end_confirmation(&mut state, !first),
                ControlOutcome::Confirmation(Some(end))
            );
            annotate_first_revision(&mut state, "ann", 7);
            assert_eq!(
                state.confirmation_state(),
                Some(end),
                "a repeated annotation does not reset the state"
            );
        }
    }

    #[test]
    fn later_commit_ends_the_confirmation_period() {
        let mut state = state_awaiting_confirmation();
        commit_config(&mut state, "bob");
        assert_eq!(
            (
                state.confirmation_state(),
                end_confirmation(&mut state, false)
            ),
            (None, ControlOutcome::Confirmation(None))
        );
    }

    #[test]
    fn only_annotations_without_a_commit_are_evicted() {
        let mut state = state_awaiting_confirmation();
        for at in 0..1_000 {
            annotate_first_revision(&mut state, "bob", at);
        }
        assert_eq!(
            (state.confirmation_state(), state.annotations().0.len()),
            (Some(PENDING), CommitAnnotations::MAX_RECORDS)
        );
    }
}
