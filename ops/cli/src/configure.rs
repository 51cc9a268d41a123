//! `tandem configure`: validates a file locally, submits it to the cluster and reports the result.

mod submit;

use std::path::Path;
use std::process::ExitCode;

use config::secrets::{SECRET_MASK, replace_masks_with_dummy_secrets};
use config::{Problem, Problems};
use proto::ops::{
    CommitConfigReply, CommitConfigRequest, CompareConfigReply, CompareConfigRequest,
    ConfirmConfigRequest, PreviewConfigRequest, ShowConfigCommittedRequest,
};
use serde_json::{Value, json};
use types::MAX_CONFIGURATION_BYTES;

use crate::args::{CommitArgs, CommitOptions, ConfigureCommand, RequestOptions};
use crate::client::Client;
use crate::failure::{EXIT_FAILED, EXIT_STALE_BASE_REVISION, Failure};
use crate::regular_file::{is_json, read_configuration};
use crate::render::saturating_millis;
use crate::show::{CliOutput, CommandResult, print_result};
use crate::stopwatch::with_progress;
use crate::validate;
use crate::view::{View, ViewOptions, format_access_changes};

pub(crate) use submit::submit_commit;

/// The limit of the API.
const MAX_EDITS_PER_REQUEST: usize = 1_000;

/// Runs `tandem configure …`, prints the result and returns the exit status.
pub async fn run_configure(command: ConfigureCommand) -> ExitCode {
    print_result(configure(&command).await, command.options().json)
}

/// Executes a `configure` command and returns its output.
pub async fn configure(command: &ConfigureCommand) -> Result<CommandResult, Failure> {
    let options = command.options();
    let client = Client::from_options(options);
    let page = match command {
        ConfigureCommand::Commit(args) => return Box::pin(commit_file(args)).await,
        ConfigureCommand::Rollback { back, how } => {
            let mut request = commit_request_from_options(how);
            request.rollback = Some(*back);
            let reply = send_commit(request, how).await?;
            let stale_hint = "Check `tandem show config history` for the new rollback number";
            let mut done = commit_output(&reply, "the rollback", how, stale_hint)?;
            if !options.json {
                done.output.err += &format_unseen_commit_warnings(&reply, &[]);
            }
            return Ok(done);
        }
        ConfigureCommand::Confirm { revision, .. } => {
            let revision = *revision;
            let reply = client.await?.call(ConfirmConfigRequest { revision }).await;
            let reply = reply.map_err(|it| {
                it.for_mutating_call(&options.socket, "tandem show config history")
            })?;
            CliOutput::from_reply(&reply, options.json)?
        }
        ConfigureCommand::Compare { old, new, .. } => {
            let (old, new) = (*old, *new);
            let request = CompareConfigRequest { old, new };
            let reply = client.await?.call(request).await?;
            let access = Box::pin(access_changes_between_revisions(&reply, options)).await;
            let page = CliOutput::from_reply(&reply, options.json)?;
            append_access_changes(page, access, options.json)?
        }
        ConfigureCommand::Schema(_) => CliOutput::from(format!("{:#}\n", config::json::schema())),
    };
    Ok(page.into())
}

/// The changes in network access between the two revisions of `compared`, from a preview of the newer one.
async fn access_changes_between_revisions(
    compared: &CompareConfigReply,
    options: &RequestOptions,
) -> Result<Vec<String>, Failure> {
    if compared.old == 0 || compared.changes.is_empty() {
        return Ok(Vec::new());
    }
    let client = Client::from_options(options).await?;
    let newest = client.call(ShowConfigCommittedRequest {}).await?;
    let mut request = PreviewConfigRequest {
        base: Some(compared.old),
        ..PreviewConfigRequest::default()
    };
    // In the text, a replaced secret looks unchanged.
    let replaces_secret = compared.changes.len() <= MAX_EDITS_PER_REQUEST
        && compared
            .changes
            .iter()
            .any(|it| it.line.ends_with(SECRET_MASK));
    if newest.revision == compared.new && !replaces_secret {
        request.text = Some(newest.text);
    } else {
        let edit = |line: &str| replace_masks_with_dummy_secrets(line).trim_end().to_owned();
        request.edits = compared.changes.iter().map(|it| edit(&it.line)).collect();
    }
    preview_access_changes(request, options).await
}

/// Queries the node for the access that a candidate configuration would grant and revoke.
pub(crate) async fn preview_access_changes(
    mut request: PreviewConfigRequest,
    options: &RequestOptions,
) -> Result<Vec<String>, Failure> {
    request.text = request.text.map(config::shrink_to_fit);
    let client = Client::from_options(options).await?;
    let reply = client.call(request).await?;
    let error = reply.problems.iter().find(|it| it.severity == "error");
    match error.filter(|_| reply.access.is_empty()) {
        Some(it) => Err(Failure::command(format!("{}: {}", it.path, it.reason))),
        None => Ok(reply.access),
    }
}

/// Adds the changes in network access to the output of `configure compare`. In text they are comments, so that the
/// output can be pasted.
pub(crate) fn append_access_changes(
    mut page: CliOutput,
    access: Result<Vec<String>, Failure>,
    json: bool,
) -> Result<CliOutput, Failure> {
    match access {
        Ok(access) if json => {
            let mut object: serde_json::Map<String, Value> = serde_json::from_str(&page.out)?;
            object.insert("access".to_owned(), access.into());
            page.out = serde_json::to_string(&object)? + "\n";
        }
        Ok(access) => page.out += &format_access_changes(&access, "# "),
        Err(failure) => page.err = format!("The access difference is unknown: {failure}\n"),
    }
    Ok(page)
}

/// Formats the node's commit warnings that are not among the `known` ones from local validation, one per line.
pub(crate) fn format_unseen_commit_warnings(
    reply: &CommitConfigReply,
    known: &[Problem],
) -> String {
    // Compare without source positions: the node's copy of the text has different line numbers.
    let text = |it| Problem { at: None, ..it }.to_string();
    let known: Vec<_> = known.iter().cloned().map(text).collect();
    let warnings = reply.warnings.iter();
    let warnings = warnings.filter(|it| !known.iter().any(|known| it.ends_with(known)));
    warnings.flat_map(|it| [it, "\n"]).collect()
}

const OUTCOME_STALE_BASE_REVISION: &str = "stale";

async fn commit_file(CommitArgs { file, how }: &CommitArgs) -> Result<CommandResult, Failure> {
    let text = read_configuration(file)?;
    let (valid, problems) =
        config::parse_and_validate_with_counts(&replace_masks_with_dummy_secrets(&text));
    if valid.is_none() {
        return validation_failure_output(file, &problems, how.options.json);
    }
    let mut request = commit_request_from_options(how);
    request.text = if is_json(file) {
        Box::pin(with_committed_comments(text, &how.options)).await?
    } else {
        text
    };
    let reply = send_commit(request, how).await?;
    let stale_hint = format!(
        "Merge the later commits (`tandem show config`), then commit with --base {}",
        reply.revision
    );
    let mut done = commit_output(&reply, &file.display().to_string(), how, &stale_hint)?;
    if done.exit == 0 && !how.options.json {
        if how.base.is_none() && !how.dry_run {
            let (base, node) = (reply.base, &reply.node);
            let chosen = format!(
                "No --base was given: using revision {base}, the latest known to node {node}.\n"
            );
            done.output.out += &chosen;
        }
        if problems.warning_count() > 0 {
            done.output.err = validate::text_report(file, true, &problems);
        }
        done.output.err += &format_unseen_commit_warnings(&reply, problems.listed());
    }
    Ok(done)
}

/// Adds the comments of the committed configuration to `text`, which comes from a format that has none.
async fn with_committed_comments(
    text: String,
    options: &RequestOptions,
) -> Result<String, Failure> {
    let client = Client::from_options(options).await?;
    let committed = client.call(ShowConfigCommittedRequest {}).await?;
    let (Ok(mut tree), Ok(committed)) = (config::parse(&text), config::parse(&committed.text))
    else {
        return Ok(text);
    };
    tree.adopt_comments(&committed);
    Ok(config::render(&tree))
}

pub(crate) fn commit_request_from_options(how: &CommitOptions) -> CommitConfigRequest {
    CommitConfigRequest {
        base: how.base,
        comment: how.comment.clone(),
        confirm_within_ms: how.confirmed.map(saturating_millis),
        validate_local: how.validate_local,
        dry_run: how.dry_run,
        ..CommitConfigRequest::default()
    }
}

pub(crate) async fn send_commit(
    mut request: CommitConfigRequest,
    how: &CommitOptions,
) -> Result<CommitConfigReply, Failure> {
    request.text = config::shrink_to_fit(request.text);
    if request.text.len() > MAX_CONFIGURATION_BYTES {
        return Err(Failure::command(format!(
            "the configuration has {} bytes without indentation and comments, and the limit is {MAX_CONFIGURATION_BYTES}; nothing was sent",
            request.text.len()
        )));
    }
    let submitted = Box::pin(submit_commit(request, &how.options));
    with_progress(submitted, "Validating and committing …").await
}

/// Formats the reply to a commit of `what`. If the base revision is stale, the error message ends with `stale_hint`.
pub(crate) fn commit_output(
    reply: &CommitConfigReply,
    what: &str,
    how: &CommitOptions,
    stale_hint: &str,
) -> Result<CommandResult, Failure> {
    if reply.outcome != OUTCOME_STALE_BASE_REVISION {
        return Ok(CliOutput::from_reply(reply, how.options.json)?.into());
    }
    let stale_hint = if reply.is_redundant {
        "That revision has your changes already, from the commits below"
    } else {
        stale_hint
    };
    let what = format!(
        "{what} is not committed, and nothing was changed: its base revision is {}, but the cluster \
         is at {}. {stale_hint}",
        reply.base, reply.revision
    );
    if how.options.json {
        return Ok(json_error(
            &what,
            EXIT_STALE_BASE_REVISION,
            serde_json::to_value(reply)?,
        ));
    }
    let body = reply.render_body(ViewOptions::ALL_ROWS);
    Ok(CliOutput::stderr(format!("tandem: {what}\n{body}")).with_exit(EXIT_STALE_BASE_REVISION))
}

pub(crate) fn validation_failure_output(
    name: &Path,
    problems: &Problems,
    json: bool,
) -> Result<CommandResult, Failure> {
    let file = name.display();
    let what =
        format!("{file} is not valid, and nothing was sent: fix the errors and commit again");
    if json {
        let report = serde_json::to_value(validate::json_report(name, false, problems))?;
        return Ok(json_error(&what, EXIT_FAILED, report));
    }
    let report = validate::text_report(name, false, problems);
    Ok(CliOutput::stderr(format!("{report}\ntandem: {what}\n")).with_exit(EXIT_FAILED))
}

/// Builds the JSON output of a failure: `object`, with an added `error` field that holds the message and the exit
/// status.
fn json_error(what: &str, exit: u8, mut object: Value) -> CommandResult {
    if let Some(fields) = object.as_object_mut() {
        let error = json!({ "what": what, "exit": exit });
        fields.insert("error".to_owned(), error);
    }
    let (out, err) = (format!("{object}\n"), format!("tandem: {what}\n"));
    CliOutput { out, err }.with_exit(exit)
}
