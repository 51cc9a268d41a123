//! Edits, merges and validates a candidate configuration that the client stores.
//!
//! Revisions are read with their secrets hidden, so no reply depends on a stored secret.

use config::edit::{MergeSide, diff, merge};
use config::secrets::{mask_secrets, replace_masks_with_dummy_secrets};
use config::{Candidate, Problem};
use ops::ApiError;
use proto::ops::{ConfigProblem, PreviewConfigReply, PreviewConfigRequest};
use types::Revision;

use super::history::{history_record, parse_config_record, validated_revision};
use super::proposal::{apply_edits, config_change_rows, conflict_rows};
use crate::process::format::refused;
use crate::review::{lease_conflicts, review_config};
use crate::status::NodeView;

pub(crate) fn preview_config(
    ctx: &NodeView,
    request: PreviewConfigRequest,
) -> Result<PreviewConfigReply, ApiError> {
    let state = &*ctx.cluster.control.state();
    let revision = state.revision();
    let base = request.base.map_or(revision, Revision);
    let record = history_record(state, base)?;
    let mut original = parse_config_record(record)?.with_secrets_masked();
    let mut reply = PreviewConfigReply {
        base: base.0,
        revision: revision.0,
        text: request.text.unwrap_or_else(|| mask_secrets(&record.text)),
        ..PreviewConfigReply::default()
    };
    if !request.edits.is_empty() {
        reply.text = apply_edits(parse_candidate(&reply.text)?, &request.edits)?;
    }
    if request.rebase && base != revision {
        let newest = parse_config_record(history_record(state, revision)?)?.with_secrets_masked();
        let ours = parse_candidate(&reply.text)?;
        let merged = merge(&original, &ours, &newest, MergeSide::Ours);
        reply.conflicts = conflict_rows(merged.conflicts);
        (reply.base, reply.text, original) =
            (revision.0, config::render(&merged.candidate), newest);
    }
    if let Ok(candidate) = config::parse(&reply.text) {
        let changes = diff(&original, &candidate);
        reply.change_count = changes.len().try_into().unwrap_or(u64::MAX);
        reply.changes = config_change_rows(&changes);
        reply.json = Some(config::json::config_to_json(&candidate).to_string());
    }
    let (valid, mut problems) =
        config::parse_and_validate_with_counts(&replace_masks_with_dummy_secrets(&reply.text));
    if let Some(valid) = valid {
        let is_changed = reply.change_count > 0;
        let old =
            is_changed.then(|| validated_revision(state, Revision(reply.base), &ctx.config_cache));
        let found = review_config(old.flatten().as_deref(), &valid, Some(&ctx.identity.router));
        (reply.access, problems) = (found.access_changes, problems.with_problems(found.problems));
        let leases = &ctx.running_config.get().leases;
        problems = problems.with_problems(lease_conflicts(&valid, &ctx.identity.router, leases));
    }
    reply.problems = problems.listed().iter().map(config_problem_row).collect();
    Ok(reply)
}

fn parse_candidate(text: &str) -> Result<Candidate, ApiError> {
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
