//! Resolves a commit request against the history into its full text, its changes and its conflicts.

use std::sync::Arc;
use std::time::Duration;

use config::Candidate;
use config::edit::{Change, Conflict, Edit, conflicts, diff};
use config::secrets::{SECRET_MASK, mask_secrets, unmask_secrets};
use ops::{ApiError, CommitParams};
use proto::ops::{CommitConfigReply, ConfigChange, ConfigCommit, ConfigConflict};
use raft_state::{Checksum, ControlState};
use types::Revision;

use super::history::{
    check_comment, check_may_confirm, config_change_row, has_unconfirmed_commit, history_record,
    parse_config_record,
};
use crate::configuration::cache::ConfigCache;
use crate::process::format::refused;

/// Maximum number of changes or conflicts in a reply, and of edits in a request.
const MAX_LISTED_CHANGES: usize = 1_000;
const CONFIRM_TIMEOUT_RANGE: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_hours(24);

/// A commit request resolved to its base revision and complete configuration text.
pub(crate) struct CommitProposal {
    /// The original commit request, whose configuration text has been moved to `text`.
    pub(crate) commit: CommitParams,
    pub(crate) base_revision: Revision,
    /// The complete configuration, with hidden secrets restored.
    pub(crate) config_text: String,
    /// The committed control state at the time of the request.
    pub(crate) committed_state: Arc<ControlState>,
    cache: ConfigCache,
}

impl CommitProposal {
    pub(crate) fn from_request(
        mut commit: CommitParams,
        author: &str,
        committed: Arc<ControlState>,
        cache: ConfigCache,
    ) -> Result<Self, ApiError> {
        let known = &*committed;
        check_comment(&commit.comment)?;
        check_confirm_timeout(&commit, known)?;
        check_may_confirm(known, author, commit.writable_config_paths.is_some())?;
        check_base_revision_received(&commit, known)?;
        let base_revision = commit.base_revision.unwrap_or_else(|| known.revision());
        let typed = std::mem::take(&mut commit.config_text);
        let sources = [
            !typed.is_empty(),
            !commit.edit_commands.is_empty(),
            commit.commits_to_roll_back.is_some(),
        ];
        if sources.into_iter().filter(|is_taken| *is_taken).count() > 1 {
            return Err(refused(
                "a commit takes a text, edits or a rollback, but only one of them",
            ));
        }
        let text = if let Some(back) = commit.commits_to_roll_back {
            let earlier = base_revision.0.checked_sub(back.into());
            let earlier = earlier.filter(|it| *it > 0);
            let too_far = || {
                refused(&format!(
                    "no configuration exists {back} commits before revision {}",
                    base_revision.0
                ))
            };
            let record = history_record(known, Revision(earlier.ok_or_else(too_far)?))?;
            if commit.comment.is_empty() {
                commit.comment = format!("rollback to revision {}", record.revision.0);
            }
            record.text.clone()
        } else if !commit.edit_commands.is_empty() {
            let base = parsed_revision(known, base_revision, &cache)?;
            apply_edits(base, &commit.edit_commands)?
        } else {
            // If the base has left the history, use the running configuration: the commit should fail as stale, not for
            // missing secrets.
            let from = known.history().get(base_revision).or(known.config());
            unmask_secrets(&typed, from.map_or("", |record| &record.text))
        };
        Ok(Self {
            commit,
            base_revision,
            config_text: config::text_for_cluster_version(text, known.cluster_version()),
            committed_state: committed,
            cache,
        })
    }

    /// Whether this node has a revision newer than the commit's base revision. A dry run is also stale if this node
    /// lacks its base.
    pub(crate) fn has_outdated_base_revision(&self) -> bool {
        let known = self.committed_state.revision();
        self.base_revision < known || self.commit.dry_run && self.base_revision != known
    }

    /// Builds a reply that lists the commit's changes against its base revision. Fails if the author lacks permission
    /// for one of them.
    pub(crate) fn preview(&self) -> Result<CommitConfigReply, ApiError> {
        let known = &self.committed_state;
        let changes = parsed_revision(known, self.base_revision, &self.cache)
            .map(|base| diff(&base, &self.parsed_config()));
        let changes = match &self.commit.writable_config_paths {
            None => changes.unwrap_or_default(),
            Some(resources) => {
                let changes = changes?;
                let is_allowed =
                    |change: &&Change| resources.iter().any(|it| change.edit.is_within(it));
                if let Some(change) = changes.iter().find(|change| !is_allowed(change)) {
                    let reason = format!(
                        "'{}' is outside of what you may change: {}",
                        change.edit,
                        resources.join(", ")
                    );
                    return Err(ApiError::Denied { reason });
                }
                changes
            }
        };
        Ok(self.build_reply("valid", known, &changes))
    }

    /// Builds the reply to a commit with an outdated base revision: the changes committed since then, and the conflicts
    /// with them.
    pub(crate) fn outdated_base_reply(&self, known: &ControlState) -> CommitConfigReply {
        let trees = [self.base_revision, known.revision()]
            .map(|revision| parsed_revision(known, revision, &self.cache));
        let (changes, conflicts) = match trees {
            [Ok(base), Ok(running)] => (
                diff(&base, &running),
                conflicts(&base, &self.parsed_config(), &running),
            ),
            [Err(_), _] | [_, Err(_)] => Default::default(),
        };
        CommitConfigReply {
            since: commits_since(known, self.base_revision),
            conflicts: conflict_rows(conflicts),
            ..self.build_reply("stale", known, &changes)
        }
    }

    fn build_reply(
        &self,
        outcome: &str,
        known: &ControlState,
        changes: &[Change],
    ) -> CommitConfigReply {
        CommitConfigReply {
            outcome: outcome.to_owned(),
            base: self.base_revision.0,
            revision: known.revision().0,
            changes: config_change_rows(changes),
            change_count: changes.len().try_into().unwrap_or(u64::MAX),
            ..CommitConfigReply::default()
        }
    }

    /// The parsed configuration, or an empty one if the text is invalid.
    fn parsed_config(&self) -> Candidate {
        let validated = self.cache.validate(&self.config_text);
        validated
            .map(|it| it.parsed_tree.clone())
            .unwrap_or_default()
    }
}

pub(super) fn config_change_rows(changes: &[Change]) -> Vec<ConfigChange> {
    let listed = changes.iter().take(MAX_LISTED_CHANGES);
    listed.map(config_change_row).collect()
}

pub(super) fn conflict_rows(conflicts: Vec<Conflict>) -> Vec<ConfigConflict> {
    let listed = conflicts.into_iter().take(MAX_LISTED_CHANGES);
    let rows = listed.map(|it| ConfigConflict {
        path: it.path,
        base: it.base,
        yours: it.ours,
        running: it.theirs,
    });
    rows.collect()
}

fn parsed_revision(
    known: &ControlState,
    revision: Revision,
    cache: &ConfigCache,
) -> Result<Candidate, ApiError> {
    let record = history_record(known, revision)?;
    let cached = cache.get(&record.text);
    cached.map_or_else(
        || parse_config_record(record),
        |it| Ok(it.parsed_tree.clone()),
    )
}

fn check_base_revision_received(
    commit: &CommitParams,
    known: &ControlState,
) -> Result<(), ApiError> {
    let needs_base = commit.config_text.contains(SECRET_MASK)
        || !commit.edit_commands.is_empty()
        || commit.confirm_within.is_some();
    let unknown = commit.base_revision.filter(|base| *base > known.revision());
    match unknown.filter(|_| needs_base) {
        Some(base) => Err(refused(&format!(
            "this node does not know revision {}: try again, or commit on the other node",
            base.0
        ))),
        None => Ok(()),
    }
}

fn check_confirm_timeout(commit: &CommitParams, known: &ControlState) -> Result<(), ApiError> {
    let Some(timeout) = commit.confirm_within else {
        return Ok(());
    };
    if !CONFIRM_TIMEOUT_RANGE.contains(&timeout) {
        return Err(refused(
            "the confirmation timeout must be between one second and one day",
        ));
    }
    if has_unconfirmed_commit(known) {
        return Err(refused(
            "the running configuration is itself unconfirmed: confirm it or roll it back first",
        ));
    }
    Ok(())
}

/// Applies the edit `lines` to `tree` and renders the result. Errors cite a line by number, because it may contain a
/// secret.
pub(crate) fn apply_edits(mut tree: Candidate, lines: &[String]) -> Result<String, ApiError> {
    if lines.len() > MAX_LISTED_CHANGES {
        return Err(refused(&format!(
            "more than {MAX_LISTED_CHANGES} edits are too many: send the whole text"
        )));
    }
    for (number, line) in (1..).zip(lines) {
        let wrong = |why: String| refused(&format!("edit {number}: {why}"));
        let edit = Edit::read(line).map_err(|error| wrong(error.to_string()))?;
        tree.apply(&edit)
            .map_err(|error| wrong(error.to_string()))?;
    }
    Ok(config::render(&tree))
}

/// The commits after `base` that are still in the history. Their checksums exclude secrets, which could otherwise be
/// guessed.
fn commits_since(state: &ControlState, base: Revision) -> Vec<ConfigCommit> {
    let later = state.history().iter().filter(|it| it.revision > base);
    let rows = later.map(|record| ConfigCommit {
        revision: record.revision.0,
        author: record.author.clone(),
        at_unix_ms: record.at_unix_ms,
        text_checksum: Checksum::of_bytes(0, mask_secrets(&record.text).as_bytes()).to_string(),
    });
    rows.collect()
}
