//! Edits, merges and validates a candidate configuration that the client stores.
//!
//! Revisions are read with their secrets hidden, so no reply depends on a stored secret.

use std::collections::HashSet;
use std::sync::Arc;

use config::edit::{MergeSide, diff, merge};
use config::secrets::{mask_secrets, replace_masks_with_dummy_secrets};
use config::{Candidate, Problem, Problems};
use context::format::refused;
use ops::ApiError;
use proto::ops::{ConfigProblem, PreviewConfigReply, PreviewConfigRequest};
use raft_state::{ConfigRecord, ControlState};
use review::child::ReviewRequest;
use review::lease_conflicts;
use types::Revision;

use super::history::{history_record, parse_config_record};
use super::proposal::{apply_edits, config_change_rows, conflict_rows, credential_change_rows};
use super::queue::{QUERIES, QUICK_QUERIES};
use crate::status::NodeView;

/// A preview before its review.
struct CheckedCandidate {
    reply: PreviewConfigReply,
    problems: Problems,
    /// The candidate with dummy secrets, if it is valid.
    valid_text: Option<String>,
}

pub(crate) async fn preview_config(
    ctx: &NodeView,
    request: PreviewConfigRequest,
) -> Result<PreviewConfigReply, ApiError> {
    let queue = if request.skip_checks {
        &QUICK_QUERIES
    } else {
        &QUERIES
    };
    let turn = queue.take_turn().await;
    let state = ctx.cluster.control.state();
    let (view, known) = (ctx.clone(), Arc::clone(&state));
    let checked = turn.run(move || check_candidate(&view, &known, request));
    let CheckedCandidate {
        mut reply,
        mut problems,
        valid_text,
    } = checked.await?;
    if let Some(new) = &valid_text {
        let base = state.history().get(Revision(reply.base));
        let old = base.filter(|_| reply.change_count > 0).map(|it| &*it.text);
        let router = &ctx.identity.router;
        let found = turn.review(ReviewRequest { old, new, router }).await?;
        reply.access.splice(..0, found.access_changes);
        problems = problems.with_problems(found.problems);
    }
    reply.problems = problems.listed().iter().map(config_problem_row).collect();
    Ok(reply)
}

fn check_candidate(
    ctx: &NodeView,
    state: &ControlState,
    request: PreviewConfigRequest,
) -> Result<CheckedCandidate, ApiError> {
    let revision = state.revision();
    let base = request.base.map_or(revision, Revision);
    let record = history_record(state, base)?;
    let mut original = parse_masked(record)?;
    let mut reply = PreviewConfigReply {
        base: base.0,
        revision: revision.0,
        text: request.text.unwrap_or_else(|| mask_secrets(&record.text)),
        ..PreviewConfigReply::default()
    };
    if !request.edits.is_empty() {
        reply.text = apply_edits(parse_candidate(&reply.text)?, &request.edits)?;
    }
    if let Some((from, to)) = request.undo_from.zip(request.undo_to) {
        undo(&mut reply, &from, &to)?;
    }
    if request.rebase && base != revision {
        let newest_record = history_record(state, revision)?;
        let (ours, newest) = (parse_candidate(&reply.text)?, parse_masked(newest_record)?);
        let winner = if request.prefer_running {
            MergeSide::Theirs
        } else {
            MergeSide::Ours
        };
        let mut merged = merge(&original, &ours, &newest, winner);
        let stored = diff(
            &parse_config_record(record)?,
            &parse_config_record(newest_record)?,
        );
        let stored: HashSet<_> = stored.iter().map(|it| it.edit.to_string()).collect();
        merged.add_secret_conflicts(&original, &ours, winner, |line| stored.contains(line));
        reply.conflicts = conflict_rows(merged.conflicts);
        (reply.base, reply.text, original) =
            (revision.0, config::render(&merged.candidate), newest);
    }
    let mut credentials = Vec::new();
    if let Ok(candidate) = config::parse(&reply.text) {
        credentials = credential_change_rows(&original, &candidate);
        reply.is_redundant = candidate.is_identical_to(&original);
        let changes = diff(&original, &candidate);
        reply.change_count = changes.len().try_into().unwrap_or(u64::MAX);
        reply.changes = config_change_rows(&changes);
        reply.json = Some(config::json::config_to_json(&candidate).to_string());
    }
    if request.skip_checks {
        return Ok(CheckedCandidate {
            reply,
            problems: Vec::new().into(),
            valid_text: None,
        });
    }
    Ok(validate_candidate(ctx, reply, credentials))
}

/// Takes the change from `to` to `from` out of the text of `reply`.
fn undo(reply: &mut PreviewConfigReply, from: &str, to: &str) -> Result<(), ApiError> {
    let merged = merge(
        &parse_candidate(from)?,
        &parse_candidate(&reply.text)?,
        &parse_candidate(to)?,
        MergeSide::Ours,
    );
    (reply.text, reply.conflicts) = (
        config::render(&merged.candidate),
        conflict_rows(merged.conflicts),
    );
    Ok(())
}

fn validate_candidate(
    ctx: &NodeView,
    mut reply: PreviewConfigReply,
    credentials: Vec<String>,
) -> CheckedCandidate {
    let text = replace_masks_with_dummy_secrets(&reply.text);
    let (valid, mut problems) = config::parse_and_validate_with_counts(&text);
    if let Some(valid) = &valid {
        let leases = &ctx.running_config.get().leases;
        problems = problems.with_problems(lease_conflicts(valid, &ctx.identity.router, leases));
        reply.access = credentials;
    }
    CheckedCandidate {
        reply,
        problems,
        valid_text: valid.map(|_| text),
    }
}

/// The configuration of `record` as clients see it: without its secrets, including those in comments.
fn parse_masked(record: &ConfigRecord) -> Result<Candidate, ApiError> {
    parse_config_record(&ConfigRecord {
        text: mask_secrets(&record.text),
        author: String::new(),
        ..*record
    })
}

pub(crate) fn parse_candidate(text: &str) -> Result<Candidate, ApiError> {
    config::parse(text)
        .map_err(|_| refused("the candidate's text has syntax errors: correct them first"))
}

fn config_problem_row(problem: &Problem) -> ConfigProblem {
    let is_error = problem.is_error();
    ConfigProblem {
        severity: if is_error { "error" } else { "warning" }.to_owned(),
        line: problem.at.map(|at| at.line),
        column: problem.at.map(|at| at.column),
        path: problem.path.clone(),
        value: problem.value.clone(),
        reason: problem.reason.clone(),
        next_step: problem.suggested_fix.clone(),
    }
}
