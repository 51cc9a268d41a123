//! Resolves a commit request against the history into its full text, its changes and its conflicts.

use std::sync::Arc;
use std::time::Duration;

use config::Candidate;
use config::edit::{Change, Edit, conflicts, diff};
use config::secrets::{HIDDEN, hide, restore};
use ops::{ApiError, Commit};
use proto::ops::{CommitConfigReply, ConfigChange, ConfigCommit, ConfigConflict};
use raft_state::{Checksum, ControlState};
use types::Revision;

use super::history::{
    check_comment, check_may_confirm, config_change_row, history_record, is_unconfirmed,
    parse_record,
};
use crate::configuration::cache::ConfigCache;
use crate::process::format::refused;

/// Maximum number of changes or conflicts in a reply, and of edits in a request.
pub(super) const MAX_LISTED_CHANGES: usize = 1_000;
/// The allowed range of a `commit confirmed` timeout.
const CONFIRM_TIMEOUT_RANGE: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_hours(24);

/// A commit request resolved to its base revision and complete configuration text.
pub(crate) struct Proposal {
    /// The original request, with its text moved out.
    pub(crate) commit: Commit,
    pub(crate) base: Revision,
    /// The complete configuration, with hidden secrets restored.
    pub(crate) text: String,
    /// The committed control state at the time of the request.
    pub(crate) known: Arc<ControlState>,
    cache: ConfigCache,
}

impl Proposal {
    pub(crate) fn resolve(
        mut commit: Commit,
        author: &str,
        committed: Arc<ControlState>,
        cache: ConfigCache,
    ) -> Result<Self, ApiError> {
        let known = &*committed;
        check_comment(&commit.comment)?;
        check_confirm_timeout(&commit, known)?;
        check_may_confirm(known, author, commit.resources.is_some())?;
        check_base(&commit, known)?;
        let base = commit.base.unwrap_or_else(|| known.revision());
        let typed = std::mem::take(&mut commit.text);
        let sources = [
            !typed.is_empty(),
            !commit.edits.is_empty(),
            commit.rollback.is_some(),
        ];
        if sources.into_iter().filter(|is_taken| *is_taken).count() > 1 {
            return Err(refused(
                "a commit takes a text, edits or a rollback, but only one of them",
            ));
        }
        let text = if let Some(back) = commit.rollback {
            let earlier = base.0.checked_sub(back.into()).filter(|it| *it > 0);
            let too_far = || {
                refused(&format!(
                    "no configuration exists {back} commits before revision {}",
                    base.0
                ))
            };
            let record = history_record(known, Revision(earlier.ok_or_else(too_far)?))?;
            if commit.comment.is_empty() {
                commit.comment = format!("rollback to revision {}", record.revision.0);
            }
            record.text.clone()
        } else if !commit.edits.is_empty() {
            apply_edits(cached_tree(known, base, &cache)?, &commit.edits)?
        } else {
            // If the base has left the history, use the running configuration: the commit should fail as stale, not for
            // missing secrets.
            let from = known.history().get(base).or(known.config());
            restore(&typed, from.map_or("", |record| &record.text))
        };
        Ok(Self {
            commit,
            base,
            text: config::storable(text, known.cluster_version()),
            known: committed,
            cache,
        })
    }

    /// Whether this node already has a commit later than the base. A dry run also counts as stale if its base is
    /// unknown.
    pub(crate) fn is_stale(&self) -> bool {
        let known = self.known.revision();
        self.base < known || self.commit.dry_run && self.base != known
    }

    /// Returns the changes relative to the base. Fails if the author lacks permission for one of them.
    pub(crate) fn preview(&self) -> Result<CommitConfigReply, ApiError> {
        let known = &self.known;
        let changes =
            cached_tree(known, self.base, &self.cache).map(|base| diff(&base, &self.tree()));
        let changes = match &self.commit.resources {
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
        Ok(self.reply("valid", known, &changes))
    }

    /// The reply to a stale commit: the changes committed since its base, and their conflicts with it.
    pub(crate) fn stale_reply(&self, known: &ControlState) -> CommitConfigReply {
        let trees =
            [self.base, known.revision()].map(|revision| cached_tree(known, revision, &self.cache));
        let (changes, conflicts) = match trees {
            [Ok(base), Ok(running)] => (
                diff(&base, &running),
                conflicts(&base, &self.tree(), &running),
            ),
            [Err(_), _] | [_, Err(_)] => Default::default(),
        };
        let conflicts = conflicts.into_iter().take(MAX_LISTED_CHANGES);
        let conflicts = conflicts.map(|it| ConfigConflict {
            path: it.path,
            base: it.base,
            yours: it.ours,
            running: it.theirs,
        });
        CommitConfigReply {
            since: commits_since(known, self.base),
            conflicts: conflicts.collect(),
            ..self.reply("stale", known, &changes)
        }
    }

    fn reply(&self, outcome: &str, known: &ControlState, changes: &[Change]) -> CommitConfigReply {
        CommitConfigReply {
            outcome: outcome.to_owned(),
            base: self.base.0,
            revision: known.revision().0,
            changes: listed_changes(changes),
            change_count: changes.len().try_into().unwrap_or(u64::MAX),
            ..CommitConfigReply::default()
        }
    }

    /// The parsed configuration, or an empty one if the text is invalid.
    fn tree(&self) -> Candidate {
        self.cache
            .check(&self.text)
            .map(|it| it.tree.clone())
            .unwrap_or_default()
    }
}

pub(super) fn listed_changes(changes: &[Change]) -> Vec<ConfigChange> {
    let listed = changes.iter().take(MAX_LISTED_CHANGES);
    listed.map(config_change_row).collect()
}

fn cached_tree(
    known: &ControlState,
    revision: Revision,
    cache: &ConfigCache,
) -> Result<Candidate, ApiError> {
    let record = history_record(known, revision)?;
    cache
        .get(&record.text)
        .map_or_else(|| parse_record(record), |it| Ok(it.tree.clone()))
}

/// Refuses a commit that needs the text of a base which this node has not received.
fn check_base(commit: &Commit, known: &ControlState) -> Result<(), ApiError> {
    let needs_base =
        commit.text.contains(HIDDEN) || !commit.edits.is_empty() || commit.confirm_within.is_some();
    let unknown = commit.base.filter(|base| *base > known.revision());
    match unknown.filter(|_| needs_base) {
        Some(base) => Err(refused(&format!(
            "this node does not know revision {}: try again, or commit on the other node",
            base.0
        ))),
        None => Ok(()),
    }
}

fn check_confirm_timeout(commit: &Commit, known: &ControlState) -> Result<(), ApiError> {
    let Some(timeout) = commit.confirm_within else {
        return Ok(());
    };
    if !CONFIRM_TIMEOUT_RANGE.contains(&timeout) {
        return Err(refused(
            "the confirmation timeout must be between one second and one day",
        ));
    }
    if is_unconfirmed(known) {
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
    state
        .history()
        .iter()
        .filter(|record| record.revision > base)
        .map(|record| ConfigCommit {
            revision: record.revision.0,
            author: record.author.clone(),
            at_unix_ms: record.at_unix_ms,
            text_checksum: Checksum::of_bytes(0, hide(&record.text).as_bytes()).to_string(),
        })
        .collect()
}
