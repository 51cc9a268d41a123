//! Lists and compares configuration revisions.

use config::Candidate;
use config::edit::{Change, diff};
use context::format::refused;
use ops::ApiError;
use proto::ops::{CompareConfigReply, ConfigChange, ConfigHistoryReply, ConfigVersion};
use raft_state::ConfirmationState::{Confirmed, Expired, Pending};
use raft_state::{CommitAnnotation, ConfigRecord, ControlState};
use types::Revision;

use crate::status::NodeView;

pub(crate) fn config_history_reply(ctx: &NodeView) -> ConfigHistoryReply {
    let committed = ctx.cluster.control.state();
    let reverted = ctx.running_config.get().locally_rolled_back_revision;
    let row = |record: &ConfigRecord| {
        let annotation = committed.annotations().for_commit(record);
        let is_reverted = reverted == Some(record.revision);
        let is_newest = record.revision == committed.revision();
        let confirmation = annotation.and_then(|it| it.confirmation);
        let trial = confirmation.map(|state| match state {
            Pending { .. } if is_reverted => ("lapsed", None),
            Pending { until_unix_ms } if is_newest => ("open", Some(until_unix_ms)),
            Pending { .. } => ("superseded", None),
            Confirmed => ("confirmed", None),
            Expired => ("lapsed", None),
        });
        ConfigVersion {
            revision: record.revision.0,
            author: record.author.clone(),
            at_unix_ms: record.at_unix_ms,
            comment: annotation.map_or_default(|it| it.comment.clone()),
            trial: trial.map(|(word, _)| word.to_owned()),
            confirm_by_unix_ms: trial.and_then(|(_, until)| until),
        }
    };
    ConfigHistoryReply {
        commits: committed.history().iter().rev().map(row).collect(),
        ..ConfigHistoryReply::default()
    }
}

pub(crate) fn compare_revisions(
    ctx: &NodeView,
    old: Option<Revision>,
    new: Option<Revision>,
) -> Result<CompareConfigReply, ApiError> {
    let committed = ctx.cluster.control.state();
    let new = new.unwrap_or_else(|| committed.revision());
    let old = old.unwrap_or(Revision(new.0.saturating_sub(1)));
    // Revision 0 is the empty configuration.
    let before = if old == Revision::default() {
        Candidate::default()
    } else {
        parse_config_record(history_record(&committed, old)?)?
    };
    let after = parse_config_record(history_record(&committed, new)?)?;
    let changes = diff(&before, &after);
    Ok(CompareConfigReply {
        old: old.0,
        new: new.0,
        changes: changes.iter().map(config_change_row).collect(),
        ..CompareConfigReply::default()
    })
}

pub(crate) fn history_record(
    committed: &ControlState,
    revision: Revision,
) -> Result<&ConfigRecord, ApiError> {
    committed.history().get(revision).ok_or_else(|| {
        let oldest = committed.history().iter().next();
        let oldest = oldest.map_or(0, |it| it.revision.0);
        refused(&format!(
            "revision {} is not in the history; available revisions: {oldest} to {}",
            revision.0,
            committed.revision().0
        ))
    })
}

pub(crate) fn parse_config_record(record: &ConfigRecord) -> Result<Candidate, ApiError> {
    let unreadable = |_| {
        refused(&format!(
            "configuration {} uses settings that this build does not support",
            record.revision
        ))
    };
    config::parse(&record.text).map_err(unreadable)
}

pub(crate) fn config_change_row(change: &Change) -> ConfigChange {
    ConfigChange {
        line: change.edit.to_string(),
        disturbs: change.impact.to_string(),
    }
}

/// Refuses a commit comment that is too long or has non-printing characters, because it is shown on other operators'
/// terminals.
pub(crate) fn check_comment(comment: &str) -> Result<(), ApiError> {
    let most = CommitAnnotation::MAX_COMMENT_BYTES;
    if comment.len() > most || comment.contains(ops::is_nonprinting) {
        let reason = format!("a comment is one plain line of {most} bytes at most");
        return Err(ApiError::Refused { reason });
    }
    Ok(())
}
