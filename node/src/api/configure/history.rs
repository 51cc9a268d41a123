//! Lists and compares configuration revisions, and confirms a commit that would otherwise roll back.

use std::sync::Arc;

use config::edit::{Change, diff};
use config::{Candidate, Valid};
use ops::ApiError;
use proto::ops::{
    CompareConfigReply, ConfigChange, ConfigHistoryReply, ConfigVersion, ConfirmConfigReply,
};
use raft_state::{ConfigRecord, ControlCommand, ControlOutcome, ControlState, Remark, Trial};
use types::Revision;
use types::access::Caller;

use crate::api::Api;
use crate::api::error::api_error;
use crate::configuration::cache::ConfigCache;
use crate::process::format::refused;
use crate::status::NodeView;
use crate::status::quorum::quorum_error;

pub(crate) fn answer_config_history(ctx: &NodeView) -> ConfigHistoryReply {
    let agreed = ctx.cluster.control.state();
    let reverted = ctx.running.borrow().reverted;
    let row = |record: &ConfigRecord| {
        let remark = agreed.remarks().about(record);
        let trial = remark.and_then(|it| it.trial).map(|trial| match trial {
            Trial::Open { .. } if reverted == Some(record.revision) => ("lapsed", None),
            Trial::Open { until_unix_ms } if record.revision == agreed.revision() => {
                ("open", Some(until_unix_ms))
            }
            Trial::Open { .. } | Trial::Confirmed => ("confirmed", None),
            Trial::Lapsed => ("lapsed", None),
        });
        ConfigVersion {
            revision: record.revision.0,
            author: record.author.clone(),
            at_unix_ms: record.at_unix_ms,
            comment: remark.map(|it| it.comment.clone()).unwrap_or_default(),
            trial: trial.map(|(word, _)| word.to_owned()),
            confirm_by_unix_ms: trial.and_then(|(_, until)| until),
        }
    };
    ConfigHistoryReply {
        commits: agreed.history().iter().rev().map(row).collect(),
        ..ConfigHistoryReply::default()
    }
}

pub(crate) fn answer_compare(
    ctx: &NodeView,
    old: Option<Revision>,
    new: Option<Revision>,
) -> Result<CompareConfigReply, ApiError> {
    let agreed = ctx.cluster.control.state();
    let new = new.unwrap_or_else(|| agreed.revision());
    let old = old.unwrap_or(Revision(new.0.saturating_sub(1)));
    // Before the first one there was nothing.
    let before = if old == Revision::default() {
        Candidate::default()
    } else {
        tree(kept(&agreed, old)?)?
    };
    Ok(CompareConfigReply {
        old: old.0,
        new: new.0,
        changes: diff(&before, &tree(kept(&agreed, new)?)?)
            .iter()
            .map(told)
            .collect(),
        ..CompareConfigReply::default()
    })
}

pub(crate) async fn confirm_config(ctx: &Api, by: Caller) -> Result<ConfirmConfigReply, ApiError> {
    if let Some(reason) = quorum_error(&ctx.view) {
        return Err(ApiError::Refused { reason });
    }
    let known = ctx.view.cluster.control.state();
    check_trial(&known, &by.name, by.resources.is_some())?;
    let revision = known.revision();
    let ending = ctx.view.cluster.control.propose(ControlCommand::EndTrial {
        revision,
        confirmed: true,
    });
    let outcome = ending.await.map_err(|error| api_error(&error))?;
    if outcome == ControlOutcome::Trial(Some(Trial::Confirmed)) {
        return Ok(ConfirmConfigReply {
            revision: revision.0,
            ..ConfirmConfigReply::default()
        });
    }
    let is_late = outcome == ControlOutcome::Trial(Some(Trial::Lapsed));
    let why = if is_late {
        "was not confirmed in time, and is rolled back"
    } else {
        "is not awaiting confirmation"
    };
    Err(refused(&format!(
        "configuration {revision} {why}: see 'tandem show config history'"
    )))
}

/// The record of `revision`, or which ones there are.
pub(crate) fn kept(agreed: &ControlState, revision: Revision) -> Result<&ConfigRecord, ApiError> {
    agreed.history().get(revision).ok_or_else(|| {
        let oldest = agreed.history().iter().next().map_or(0, |it| it.revision.0);
        refused(&format!(
            "revision {} is not in the history; available revisions: {oldest} to {}",
            revision.0,
            agreed.revision().0
        ))
    })
}

/// `None` if `revision` has left the history, or is not valid for this build.
pub(super) fn kept_valid(
    agreed: &ControlState,
    revision: Revision,
    cache: &ConfigCache,
) -> Option<Arc<Valid>> {
    let text = &agreed.history().get(revision)?.text;
    // An old revision must not displace the running one from the cache.
    let cached = cache.get(text).map(|it| Arc::clone(&it.valid));
    cached.or_else(|| config::check(text).ok().map(Arc::new))
}

pub(crate) fn tree(record: &ConfigRecord) -> Result<Candidate, ApiError> {
    let unreadable = |_| {
        refused(&format!(
            "configuration {} uses settings that this build does not support",
            record.revision
        ))
    };
    config::parse(&record.text).map_err(unreadable)
}

pub(crate) fn told(change: &Change) -> ConfigChange {
    ConfigChange {
        line: change.edit.to_string(),
        disturbs: change.disturbs.to_string(),
    }
}

/// Who `is_confined` to a part of the configuration does not end the trial of somebody else's, which may be about any part.
pub(crate) fn check_trial(
    known: &ControlState,
    by: &str,
    is_confined: bool,
) -> Result<(), ApiError> {
    let is_on_trial = matches!(known.trial(), Some(Trial::Open { .. } | Trial::Lapsed));
    let name = |author: &str| author.split(' ').next().map(str::to_owned);
    match known
        .config()
        .filter(|record| is_confined && is_on_trial && name(&record.author) != name(by))
    {
        Some(record) => Err(ApiError::Denied {
            reason: format!(
                "the commit of {} awaits confirmation, and this request would confirm it: wait until it is confirmed \
                 or rolled back",
                record.author
            ),
        }),
        None => Ok(()),
    }
}

/// Other operators' terminals will show it.
pub(crate) fn check_comment(comment: &str) -> Result<(), ApiError> {
    if comment.len() > Remark::MAX_COMMENT || comment.contains(ops::is_unseen) {
        return Err(refused(&format!(
            "a comment is one plain line of {} bytes at most",
            Remark::MAX_COMMENT
        )));
    }
    Ok(())
}
