//! Resolves a commit request against the history into its full text, its changes and its conflicts.

use std::sync::Arc;
use std::time::Duration;

use config::Candidate;
use config::edit::{Change, Edit, conflicts, diff};
use config::secrets::{HIDDEN, hide, restore};
use ops::{ApiError, Commit};
use proto::ops::{CommitConfigReply, ConfigCommit, ConfigConflict};
use raft_state::{Checksum, ControlState, Trial};
use types::Revision;

use super::history::{check_comment, check_trial, kept, told, tree};
use crate::configuration::cache::ConfigCache;
use crate::process::format::refused;

/// Most changes and conflicts in a reply.
pub(super) const LISTED: usize = 1_000;
/// For how long a configuration may be on trial.
const TRIALS: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(1)..=Duration::from_hours(24);

/// A commit with nothing left open.
pub(crate) struct Proposal {
    /// What was asked for, without its text.
    pub(crate) commit: Commit,
    pub(crate) base: Revision,
    /// With its secrets.
    pub(crate) text: String,
    /// What was agreed on when it came.
    pub(crate) known: Arc<ControlState>,
    cache: ConfigCache,
}

impl Proposal {
    pub(crate) fn of(
        mut commit: Commit,
        author: &str,
        agreed: Arc<ControlState>,
        cache: ConfigCache,
    ) -> Result<Self, ApiError> {
        let known = &*agreed;
        check_comment(&commit.comment)?;
        check_time_on_trial(&commit, known)?;
        check_trial(known, author, commit.resources.is_some())?;
        check_base(&commit, known)?;
        let (base, typed) = (
            commit.base.unwrap_or_else(|| known.revision()),
            std::mem::take(&mut commit.text),
        );
        let ways = [
            !typed.is_empty(),
            !commit.edits.is_empty(),
            commit.rollback.is_some(),
        ];
        if ways.into_iter().filter(|is_taken| *is_taken).count() > 1 {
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
            let record = kept(known, Revision(earlier.ok_or_else(too_far)?))?;
            if commit.comment.is_empty() {
                commit.comment = format!("rollback to revision {}", record.revision.0);
            }
            record.text.clone()
        } else if !commit.edits.is_empty() {
            edited(cached_tree(known, base, &cache)?, &commit.edits)?
        } else {
            // One whose base is forgotten will hear that it is stale, and not that it lacks secrets.
            let from = known.history().get(base).or(known.config());
            restore(&typed, from.map_or("", |record| &record.text))
        };
        Ok(Self {
            commit,
            base,
            text: config::storable(text, known.cluster_version()),
            known: agreed,
            cache,
        })
    }

    /// Whether it is known here already that somebody has come between.
    pub(crate) fn is_stale(&self) -> bool {
        let known = self.known.revision();
        self.base < known || self.commit.dry_run && self.base != known
    }

    /// What it changes of its base, if its author may change that.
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

    /// What others have done since its base, and where that crosses it.
    pub(crate) fn stale(&self, known: &ControlState) -> CommitConfigReply {
        let trees =
            [self.base, known.revision()].map(|revision| cached_tree(known, revision, &self.cache));
        let (changes, conflicts) = match trees {
            [Ok(base), Ok(running)] => (
                diff(&base, &running),
                conflicts(&base, &self.tree(), &running),
            ),
            [Err(_), _] | [_, Err(_)] => Default::default(),
        };
        let conflicts = conflicts.into_iter().take(LISTED);
        let conflicts = conflicts.map(|it| ConfigConflict {
            path: it.path,
            base: it.base,
            yours: it.ours,
            running: it.theirs,
        });
        CommitConfigReply {
            since: since(known, self.base),
            conflicts: conflicts.collect(),
            ..self.reply("stale", known, &changes)
        }
    }

    fn reply(&self, outcome: &str, known: &ControlState, changes: &[Change]) -> CommitConfigReply {
        CommitConfigReply {
            outcome: outcome.to_owned(),
            base: self.base.0,
            revision: known.revision().0,
            changes: changes.iter().take(LISTED).map(told).collect(),
            change_count: changes.len().try_into().unwrap_or(u64::MAX),
            ..CommitConfigReply::default()
        }
    }

    /// Empty for an invalid text.
    fn tree(&self) -> Candidate {
        self.cache
            .check(&self.text)
            .map(|it| it.tree.clone())
            .unwrap_or_default()
    }
}

fn cached_tree(
    known: &ControlState,
    revision: Revision,
    cache: &ConfigCache,
) -> Result<Candidate, ApiError> {
    let record = kept(known, revision)?;
    cache
        .get(&record.text)
        .map_or_else(|| tree(record), |it| Ok(it.tree.clone()))
}

/// Refuses a commit that needs the text of a base which this node has not received.
fn check_base(commit: &Commit, known: &ControlState) -> Result<(), ApiError> {
    let needs_base =
        commit.text.contains(HIDDEN) || !commit.edits.is_empty() || commit.confirm_within.is_some();
    match commit
        .base
        .filter(|base| needs_base && *base > known.revision())
    {
        Some(base) => Err(refused(&format!(
            "this node does not know revision {}: try again, or commit on the other node",
            base.0
        ))),
        None => Ok(()),
    }
}

fn check_time_on_trial(commit: &Commit, known: &ControlState) -> Result<(), ApiError> {
    if commit
        .confirm_within
        .is_some_and(|time| !TRIALS.contains(&time))
    {
        return Err(refused(
            "the confirmation timeout must be between one second and one day",
        ));
    }
    if commit.confirm_within.is_some()
        && matches!(known.trial(), Some(Trial::Open { .. } | Trial::Lapsed))
    {
        return Err(refused(
            "the running configuration is itself unconfirmed: confirm it or roll it back first",
        ));
    }
    Ok(())
}

/// The text that `lines` make of `tree`. A line is named by its number: it may hold a secret.
pub(crate) fn edited(mut tree: Candidate, lines: &[String]) -> Result<String, ApiError> {
    if lines.len() > LISTED {
        return Err(refused(&format!(
            "more than {LISTED} edits are too many: send the whole text"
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

/// The commits after `base` that are still kept. A checksum of a secret would give it away.
fn since(state: &ControlState, base: Revision) -> Vec<ConfigCommit> {
    let later = state
        .history()
        .iter()
        .filter(|record| record.revision > base);
    later
        .map(|record| ConfigCommit {
            revision: record.revision.0,
            author: record.author.clone(),
            at_unix_ms: record.at_unix_ms,
            text_checksum: Checksum::of_bytes(0, hide(&record.text).as_bytes()).to_string(),
        })
        .collect()
}
