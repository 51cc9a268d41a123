//! `tandem configure`: validates a file locally, submits it to the cluster and reports the result.

use std::path::Path;
use std::process::ExitCode;

use config::Problems;
use proto::ops::{
    CommitConfigReply, CommitConfigRequest, CompareConfigRequest, ConfirmConfigRequest,
};
use serde_json::{Value, json};
use types::{ClusterVersion, MAX_CONFIGURATION_BYTES};

use crate::args::{CommitArgs, CommitOptions, ConfigureCommand};
use crate::client::Client;
use crate::failure::{EXIT_COMMAND, EXIT_STALE, Failure};
use crate::regular_file::configuration_in;
use crate::render::millis;
use crate::show::{Page, print};
use crate::stopwatch::with_progress;
use crate::validate;
use crate::view::{View, ViewOptions};

/// Output and exit status of a `configure` command.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Committed {
    /// The process's exit status.
    pub exit: u8,
    /// What to print.
    pub page: Page,
}

/// Runs `tandem configure …` and says how it went.
pub async fn run_configure(command: ConfigureCommand) -> ExitCode {
    let done = configure(&command).await.and_then(|committed| {
        print(&committed.page)?;
        Ok(ExitCode::from(committed.exit))
    });
    done.unwrap_or_else(|failure| failure.report(command.options().json))
}

/// Does it and returns what to print.
pub async fn configure(command: &ConfigureCommand) -> Result<Committed, Failure> {
    let options = command.options();
    let client = Client::connect(&options.socket, options.node.as_deref());
    let page = match command {
        ConfigureCommand::Commit(args) => return Box::pin(commit_file(args)).await,
        ConfigureCommand::Rollback { back, how } => {
            let reply = send(
                CommitConfigRequest {
                    rollback: Some(*back),
                    ..request(how)
                },
                how,
            )
            .await?;
            return told(
                &reply,
                "the rollback",
                how,
                "Check `tandem show config history` for the new rollback number",
            );
        }
        ConfigureCommand::Confirm(_) => {
            let confirming = client.await?.manage(|mut node| async move {
                node.confirm_config(ConfirmConfigRequest {}).await
            });
            let reply = confirming
                .await
                .map_err(|it| it.of_a_change(&options.socket, "tandem show config history"))?;
            Page::of(&reply, options.json)?
        }
        ConfigureCommand::Compare { old, new, .. } => {
            let request = CompareConfigRequest {
                old: *old,
                new: *new,
            };
            let reply = client
                .await?
                .manage(|mut node| async move { node.compare_config(request).await })
                .await?;
            Page::of(&reply, options.json)?
        }
        ConfigureCommand::Schema(_) => Page::from(format!("{:#}\n", config::json::schema())),
    };
    Ok(Committed { exit: 0, page })
}

/// The word of the API for a commit that came too late.
const STALE: &str = "stale";

async fn commit_file(CommitArgs { file, how }: &CommitArgs) -> Result<Committed, Failure> {
    let text = configuration_in(file)?;
    let (valid, problems) = config::examine(&config::secrets::pretend(&text));
    if valid.is_none() {
        return invalid(file, &problems, how.options.json);
    }
    let reply = send(
        CommitConfigRequest {
            text,
            ..request(how)
        },
        how,
    )
    .await?;
    let way_on = format!(
        "Merge the later commits (`tandem show config`), then commit with --base {}",
        reply.revision
    );
    let mut done = told(&reply, &file.display().to_string(), how, &way_on)?;
    if done.exit == 0 && !how.options.json {
        if how.base.is_none() && !how.dry_run {
            let (base, node) = (reply.base, &reply.node);
            let chosen = format!(
                "No --base was given: using revision {base}, the latest known to node {node}.\n"
            );
            done.page.out += &chosen;
        }
        if problems.warnings() > 0 {
            done.page.err = validate::people(file, true, &problems);
        }
    }
    Ok(done)
}

/// All but what is committed.
pub(crate) fn request(how: &CommitOptions) -> CommitConfigRequest {
    CommitConfigRequest {
        base: how.base,
        comment: how.comment.clone(),
        confirm_within_ms: how.confirmed.map(millis),
        validate_local: how.validate_local,
        dry_run: how.dry_run,
        ..CommitConfigRequest::default()
    }
}

pub(crate) async fn send(
    mut request: CommitConfigRequest,
    how: &CommitOptions,
) -> Result<CommitConfigReply, Failure> {
    request.text = config::storable(request.text, ClusterVersion::NEWEST);
    if request.text.len() > MAX_CONFIGURATION_BYTES {
        return Err(Failure::Cannot(format!(
            "the configuration has {} bytes without indentation and comments, and the limit is {MAX_CONFIGURATION_BYTES}; nothing was sent",
            request.text.len()
        )));
    }
    let socket = &how.options.socket;
    let client = Client::connect(socket, how.options.node.as_deref()).await?;
    let asked = client.change(|mut node| async move { node.commit_config(request).await });
    let reply = with_progress(Box::pin(asked), "Validating and committing …").await;
    reply.map_err(|failure| {
        if how.dry_run {
            failure
        } else {
            failure.of_a_change(socket, "tandem show config")
        }
    })
}

/// What became of `what`; if it is stale, with the `way_on`.
pub(crate) fn told(
    reply: &CommitConfigReply,
    what: &str,
    how: &CommitOptions,
    way_on: &str,
) -> Result<Committed, Failure> {
    if reply.outcome != STALE {
        return Ok(Committed {
            exit: 0,
            page: Page::of(reply, how.options.json)?,
        });
    }
    let what = format!(
        "{what} is not committed, and nothing was changed: its base revision is {}, but the cluster \
         is at {}. {way_on}",
        reply.base, reply.revision
    );
    let page = if how.options.json {
        beside_error(&what, EXIT_STALE, serde_json::to_value(reply)?)
    } else {
        Page {
            out: String::new(),
            err: format!("tandem: {what}\n{}", reply.body(ViewOptions::WHOLE)),
        }
    };
    Ok(Committed {
        exit: EXIT_STALE,
        page,
    })
}

/// What is wrong with a configuration that is called `name`.
pub(crate) fn invalid(name: &Path, problems: &Problems, json: bool) -> Result<Committed, Failure> {
    let what = format!(
        "{} is not valid, and nothing was sent: fix the errors and commit again",
        name.display()
    );
    let page = if json {
        beside_error(
            &what,
            EXIT_COMMAND,
            serde_json::to_value(validate::json(name, false, problems))?,
        )
    } else {
        Page {
            out: String::new(),
            err: format!(
                "{}\ntandem: {what}\n",
                validate::people(name, false, problems)
            ),
        }
    };
    Ok(Committed {
        exit: EXIT_COMMAND,
        page,
    })
}

/// The object of a failure, and beside it what a program needs to go on.
fn beside_error(what: &str, exit: u8, mut object: Value) -> Page {
    if let Some(fields) = object.as_object_mut() {
        let error = json!({ "what": what, "exit": exit });
        fields.insert("error".to_owned(), error);
    }
    Page {
        out: format!("{object}\n"),
        err: format!("tandem: {what}\n"),
    }
}
