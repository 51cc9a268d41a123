//! Resolves a commit request against the history into its full text, its changes and its conflicts.

use std::sync::Arc;
use std::time::Duration;

use config::Candidate;
use config::edit::{Change, Conflict, Edit, MergeSide, credential_changes, diff, merge, roll_back};
use config::secrets::{SECRET_MASK, mask_secrets, unmask_secrets};
use context::format::{millis, refused};
use ops::{ApiError, CommitParams};
use proto::ops::{CommitConfigReply, ConfigChange, ConfigCommit, ConfigConflict};
use raft_state::{Checksum, ConfirmationState, ControlState};
use types::{ClusterVersion, Revision};

use super::confirmation::{
    check_may_end_confirmation, is_same_user, unconfirmed_commit, unconfirmed_commit_error,
};
use super::history::{check_comment, config_change_row, history_record, parse_config_record};
use crate::configuration::cache::ConfigCache;
use crate::configuration::rollback::rollback_text;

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
    /// The revoked credentials that a rollback does not restore.
    kept_credentials: Vec<String>,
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
        check_confirm_timeout(&commit)?;
        check_base_revision_received(&commit, known)?;
        let base_revision = commit.base_revision.unwrap_or_else(|| known.revision());
        if base_revision == known.revision() {
            check_no_timer_runs(&commit, author, known)?;
        }
        let mut kept_credentials = Vec::new();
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
            let rollback = rollback_text(known, base_revision, record);
            kept_credentials = rollback.kept;
            rollback.text
        } else if !commit.edit_commands.is_empty() {
            let base = parsed_revision(known, base_revision, &cache)?;
            apply_edits(base, &commit.edit_commands)?
        } else {
            // If the base has left the history, use the running configuration: the commit should fail as stale, not for
            // missing secrets.
            let from = known.history().get(base_revision).or(known.config());
            unmask(&typed, from.map_or("", |record| &record.text))
        };
        Ok(Self {
            commit,
            base_revision,
            config_text: config::shrink_to_fit(text),
            committed_state: committed,
            kept_credentials,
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
        let (known, next) = (&self.committed_state, self.parsed_config());
        let base = match parsed_revision(known, self.base_revision, &self.cache) {
            Ok(base) => base,
            Err(error) if self.commit.writable_config_paths.is_some() => return Err(error),
            Err(_) => return Ok(self.build_reply("valid", known, &[])),
        };
        let changes = diff(&base, &next);
        if let Some(resources) = &self.commit.writable_config_paths {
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
        }
        let mut kept = self.kept_credentials.clone();
        kept.extend(self.revocations_despite_timer(&base, &next)?);
        // A rollback of an unconfirmed commit must end its timer, even if it keeps all of its changes.
        let ends_timer =
            self.commit.commits_to_roll_back.is_some() && unconfirmed_commit(known).is_some();
        Ok(CommitConfigReply {
            access: credential_change_rows(&base, &next),
            kept,
            is_redundant: !ends_timer && next.is_identical_to(&base),
            ..self.build_reply("valid", known, &changes)
        })
    }

    /// What the automatic rollback of this commit would keep, if it has a timer.
    fn revocations_despite_timer(
        &self,
        base: &Candidate,
        next: &Candidate,
    ) -> Result<Vec<String>, ApiError> {
        if self.commit.confirm_within.is_none() {
            return Ok(Vec::new());
        }
        let kept = roll_back(base, core::iter::once(next.clone()), true).kept;
        // Either node may commit the rollback, and a build of version 17 restores the whole previous text.
        if !kept.is_empty() && self.committed_state.cluster_version() < ClusterVersion::V18 {
            return Err(refused(
                "this commit revokes a credential, which its automatic rollback could revive until the upgrade is \
                 finalized; nothing was changed. Commit the revocation without a timer",
            ));
        }
        Ok(kept)
    }

    /// The reply to a repeated request whose first attempt has made the revision after its base.
    ///
    /// Another request of the same user with the same text, comment and timer would match too, and has the same effect.
    pub(crate) fn reply_of_first_attempt(
        &self,
        known: &ControlState,
        author: &str,
    ) -> Option<CommitConfigReply> {
        let commit = Some(&self.commit).filter(|it| it.is_repeat && !it.dry_run)?;
        let record = known
            .history()
            .get(Revision(self.base_revision.0.checked_add(1)?))?;
        let annotation = known.annotations().for_commit(record);
        let (comment, confirmation) =
            annotation.map_or(("", None), |it| (it.comment.as_str(), it.confirmation));
        let deadline = commit
            .confirm_within
            .map(|it| record.at_unix_ms.saturating_add(millis(it)));
        let has_same_timer = match confirmation {
            Some(ConfirmationState::Pending { until_unix_ms }) => deadline == Some(until_unix_ms),
            ended => ended.is_some() == deadline.is_some(),
        };
        let is_own = has_same_timer
            && comment == commit.comment
            && is_same_user(&record.author, author)
            && record.text == self.config_text;
        let is_newest = record.revision == known.revision();
        let is_open = is_newest && matches!(confirmation, Some(ConfirmationState::Pending { .. }));
        let sequel = if confirmation == Some(ConfirmationState::Expired) {
            Some("It was not confirmed in time, and is rolled back.".to_owned())
        } else {
            (!is_newest)
                .then(|| format!("Revision {} has been committed since.", known.revision().0))
        };
        Some(CommitConfigReply {
            outcome: "committed".to_owned(),
            revision: record.revision.0,
            confirm_by_unix_ms: deadline.filter(|_| is_open),
            impact: sequel.into_iter().collect(),
            is_redundant: false,
            ..is_own.then(|| self.preview().ok())??
        })
    }

    /// Builds the reply to a commit with an outdated base revision: the changes committed since then, and the conflicts
    /// with them.
    pub(crate) fn outdated_base_reply(&self, known: &ControlState) -> CommitConfigReply {
        let trees = [self.base_revision, known.revision()]
            .map(|revision| parsed_revision(known, revision, &self.cache));
        let (changes, conflicts, is_redundant) = match trees {
            [Ok(base), Ok(running)] => {
                let merged = merge(&base, &self.parsed_config(), &running, MergeSide::Ours);
                let is_redundant = merged.candidate.is_identical_to(&running);
                (diff(&base, &running), merged.conflicts, is_redundant)
            }
            [Err(_), _] | [_, Err(_)] => Default::default(),
        };
        CommitConfigReply {
            since: commits_since(known, self.base_revision),
            conflicts: conflict_rows(conflicts),
            is_redundant,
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
        validated.map_or_default(|it| it.parsed_tree.clone())
    }
}

pub(super) fn config_change_rows(changes: &[Change]) -> Vec<ConfigChange> {
    let listed = changes.iter().take(MAX_LISTED_CHANGES);
    listed.map(config_change_row).collect()
}

pub(super) fn credential_change_rows(old: &Candidate, new: &Candidate) -> Vec<String> {
    let mut rows = credential_changes(old, new);
    if rows.len() > MAX_LISTED_CHANGES {
        rows.truncate(MAX_LISTED_CHANGES);
        rows.push("Further changes of credentials are not listed.".to_owned());
    }
    rows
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

pub(crate) fn parsed_revision(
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

/// Restores in `typed` the secrets and the comments that the displayed form of `stored` hides.
fn unmask(typed: &str, stored: &str) -> String {
    let text = unmask_secrets(typed, stored);
    if typed.contains(SECRET_MASK)
        && stored.contains('#')
        && let (Ok(mut tree), Ok(stored)) = (config::parse(&text), config::parse(stored))
        && tree.restore_masked_comments(&stored)
    {
        return config::render(&tree);
    }
    text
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

fn check_confirm_timeout(commit: &CommitParams) -> Result<(), ApiError> {
    if commit
        .confirm_within
        .is_some_and(|it| !CONFIRM_TIMEOUT_RANGE.contains(&it))
    {
        return Err(refused(
            "the confirmation timeout must be between one second and one day",
        ));
    }
    Ok(())
}

/// Refuses a commit on an unconfirmed revision, which it would make permanent. Only a plain rollback may follow one.
fn check_no_timer_runs(
    commit: &CommitParams,
    author: &str,
    known: &ControlState,
) -> Result<(), ApiError> {
    check_may_end_confirmation(known, author, commit.writable_config_paths.is_some())?;
    let undoes_it =
        commit.commits_to_roll_back.is_some_and(|it| it > 0) && commit.confirm_within.is_none();
    match unconfirmed_commit(known) {
        Some(record) if !undoes_it && !commit.dry_run => Err(unconfirmed_commit_error(record)),
        Some(_) | None => Ok(()),
    }
}

/// Applies the edit `lines` to `tree` and renders the result. Errors cite a line by number, because it may contain a
/// secret.
pub(crate) fn apply_edits(mut tree: Candidate, lines: &[String]) -> Result<String, ApiError> {
    if lines.len() > MAX_LISTED_CHANGES {
        return Err(refused(&format!(
            "more than {MAX_LISTED_CHANGES} edits are too many: send the whole text"
        )));
    }
    let wrong = |index: usize, why: String| refused(&format!("edit {}: {why}", index + 1));
    let read = |(index, line): (usize, &String)| {
        Edit::read(line).map_err(|error| wrong(index, error.to_string()))
    };
    let edits: Vec<_> = lines
        .iter()
        .enumerate()
        .map(read)
        .collect::<Result<_, _>>()?;
    tree.apply_all(&edits)
        .map_err(|(index, error)| wrong(index, error.to_string()))?;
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
