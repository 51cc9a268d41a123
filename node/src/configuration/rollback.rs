//! Builds the text that a rollback commits: an earlier revision without the credentials that were revoked since.

use raft_state::{ConfigRecord, ConfirmationState, ControlState};
use types::Revision;

pub(crate) struct RollbackText {
    pub(crate) text: String,
    /// One sentence for each credential that stays as it is.
    pub(crate) kept: Vec<String>,
}

/// The rollback from the revision `from` to `target`. It is the same on both nodes. Parsing is too slow for an async task.
pub(crate) fn rollback_text(
    state: &ControlState,
    from: Revision,
    target: &ConfigRecord,
) -> RollbackText {
    let record = state.history().get(from);
    let confirmation = record.and_then(|it| state.annotations().for_commit(it)?.confirmation);
    let is_unconfirmed = confirmation.is_some_and(|it| it != ConfirmationState::Confirmed);
    let later = state.history().iter().rev();
    let later = later.filter(|it| it.revision > target.revision && it.revision <= from);
    let later = later.filter_map(|it| config::parse(&it.text).ok());
    // Only the unconfirmed commit itself is on trial; the keys that earlier commits replaced stay replaced.
    let restores_links = is_unconfirmed && from.0.checked_sub(1) == Some(target.revision.0);
    let rollback =
        config::parse(&target.text).map(|it| config::edit::roll_back(&it, later, restores_links));
    match rollback.ok().filter(|it| !it.kept.is_empty()) {
        Some(rollback) => RollbackText {
            text: config::render(&rollback.candidate),
            kept: rollback.kept,
        },
        None => RollbackText {
            text: target.text.clone(),
            kept: Vec::new(),
        },
    }
}
