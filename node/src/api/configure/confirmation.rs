//! Confirms a commit that would otherwise roll back, and keeps other requests from doing so.

use context::format::refused;
use ops::ApiError;
use proto::ops::ConfirmConfigReply;
use raft_state::ConfirmationState::{Confirmed, Expired, Pending};
use raft_state::{ConfigRecord, ControlCommand, ControlOutcome, ControlState};
use types::Revision;
use types::access::Caller;

use super::applied::await_revision;
use crate::api::Api;
use crate::api::error::proposal_error_to_api_error;
use crate::status::quorum::quorum_error;

/// Confirms the revision `named`, or without one the newest if the caller can mean no other.
pub(crate) async fn confirm_config(
    ctx: &Api,
    named: Option<Revision>,
    by: Caller,
) -> Result<ConfirmConfigReply, ApiError> {
    if let Some(reason) = quorum_error(&ctx.view) {
        return Err(ApiError::Refused { reason });
    }
    let known = await_revision(&ctx.view, named.unwrap_or_default()).await;
    check_may_end_confirmation(&known, &by.name, by.resources.is_some())?;
    let revision = revision_to_confirm(&known, named, &by.name)?;
    let command = ControlCommand::EndConfirmedCommit {
        revision,
        confirmed: true,
    };
    let outcome = ctx.view.cluster.control.propose(command).await;
    let outcome = outcome.map_err(|error| proposal_error_to_api_error(&error))?;
    if outcome == ControlOutcome::Confirmation(Some(Confirmed)) {
        return Ok(ConfirmConfigReply {
            revision: revision.0,
            ..ConfirmConfigReply::default()
        });
    }
    let record = known.history().get(revision);
    let earlier = record.and_then(|it| known.annotations().for_commit(it)?.confirmation);
    let why = if outcome == ControlOutcome::Confirmation(Some(Expired)) || earlier == Some(Expired)
    {
        "was not confirmed in time, and is rolled back"
    } else {
        "is not awaiting confirmation"
    };
    let is_open = matches!(known.confirmation_state(), Some(Pending { .. }));
    let other = known
        .config()
        .filter(|it| is_open && it.revision != revision);
    let waiting = other.map_or_else(String::new, |it| {
        format!("; revision {} by {} is waiting", it.revision.0, it.author)
    });
    Err(refused(&format!(
        "configuration {revision} {why}, and nothing was confirmed{waiting}: see 'tandem show config history'"
    )))
}

/// A request without a revision may confirm the caller's own commit, or the only timed commit in the history.
fn revision_to_confirm(
    known: &ControlState,
    named: Option<Revision>,
    by: &str,
) -> Result<Revision, ApiError> {
    let annotations = known
        .history()
        .iter()
        .filter_map(|it| known.annotations().for_commit(it));
    let is_ambiguous = annotations.filter(|it| it.confirmation.is_some()).count() > 1;
    match (named, unconfirmed_commit(known)) {
        (Some(revision), _) => Ok(revision),
        (None, Some(record)) if is_ambiguous && !is_same_user(&record.author, by) => {
            let (revision, author) = (record.revision.0, &record.author);
            Err(refused(&format!(
                "revision {revision} is the commit of {author}, and nothing was confirmed: check it with 'tandem \
                 configure compare', then name it: 'tandem configure confirm {revision}'"
            )))
        }
        (None, Some(_) | None) => Ok(known.revision()),
    }
}

/// The newest commit, if it still awaits confirmation or its rollback.
pub(super) fn unconfirmed_commit(known: &ControlState) -> Option<&ConfigRecord> {
    let is_open = matches!(known.confirmation_state(), Some(Pending { .. } | Expired));
    known.config().filter(|_| is_open)
}

/// The refusal of a commit that would end the confirmation period of `record`.
pub(super) fn unconfirmed_commit_error(record: &ConfigRecord) -> ApiError {
    let (revision, author) = (record.revision.0, &record.author);
    refused(&format!(
        "the running configuration, revision {revision} by {author}, is itself unconfirmed, and nothing was changed. \
         First keep it with 'confirm {revision}' or undo it with 'rollback 1', in the shell or under History on the web page"
    ))
}

/// Fails if a user who may change only part of the configuration (`is_confined`) would confirm or undo another user's
/// pending commit, which may affect any part.
pub(super) fn check_may_end_confirmation(
    known: &ControlState,
    by: &str,
    is_confined: bool,
) -> Result<(), ApiError> {
    match unconfirmed_commit(known).filter(|it| is_confined && !is_same_user(&it.author, by)) {
        Some(record) => Err(ApiError::Denied {
            reason: format!(
                "the commit of {} awaits confirmation: wait until it is confirmed or rolled back",
                record.author
            ),
        }),
        None => Ok(()),
    }
}

/// Compares two authors, such as `ann (login)` and `uid 0 at node a`, without their credential and node.
pub(super) fn is_same_user(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|author| {
        let author = author.split_once(" at node ").map_or(author, |it| it.0);
        author.split_once(" (").map_or(author, |it| it.0)
    });
    one == other
}

#[cfg(test)]
mod tests {
    use raft_state::CommitAnnotation;

    use super::*;

    fn commit_with_timer(state: &mut ControlState, author: &str) {
        state.apply(&ControlCommand::AnnotateCommit(CommitAnnotation {
            revision: Revision(state.revision().0 + 1),
            author: author.to_owned(),
            at_unix_ms: 1,
            comment: String::new(),
            confirmation: Some(Pending { until_unix_ms: 9 }),
        }));
        state.apply(&ControlCommand::SetConfig {
            base: state.revision(),
            text: String::new(),
            author: author.to_owned(),
            at_unix_ms: 1,
        });
    }

    #[test]
    fn confirm_without_a_revision_is_refused_if_it_could_mean_an_earlier_commit() {
        let mut state = ControlState::default();
        commit_with_timer(&mut state, "uid 1000");
        assert_eq!(
            revision_to_confirm(&state, None, "uid 0").ok(),
            Some(Revision(1))
        );
        commit_with_timer(&mut state, "uid 0 at node b");
        assert_eq!(
            revision_to_confirm(&state, None, "uid 0").ok(),
            Some(Revision(2))
        );
        assert!(revision_to_confirm(&state, None, "uid 1000").is_err());
        assert!(revision_to_confirm(&state, Some(Revision(2)), "uid 1000").is_ok());
    }
}
