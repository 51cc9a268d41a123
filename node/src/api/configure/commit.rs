//! Validates a configuration, commits it through Raft, and reports whether this node already runs it.

use std::sync::Arc;
use std::time::Duration;

use ::ha::Reason;
use config::Valid;
use config::secrets::HIDDEN;
use ops::{ApiError, Commit};
use proto::ops::{CommitConfigReply, ConfigReply};
use raft::{MemberKind, ProposeError};
use raft_state::{ConfigRecord, ControlCommand, ControlOutcome, Remark, Trial};
use tracing::Instrument as _;
use types::Revision;

use super::applied::{allowance, await_both, await_revision};
use super::history::kept_valid;
use super::impact::commit_impact;
use super::proposal::Proposal;
use super::session_impact::ending_sessions;
use crate::api::Api;
use crate::api::error::api_error;
use crate::api::request::upgrade;
use crate::configuration::cache::Validated;
use crate::configuration::{devices, restart, running};
use crate::peer::rpc::Request;
use crate::plan;
use crate::plan::NotConfigured;
use crate::process::format::{millis, refused};
use crate::review::{Review, review};
use crate::status::NodeView;
use crate::status::quorum::quorum_error;
use crate::telemetry::spans::{replicate_span, validate_span};

/// For the other node to check a configuration.
const PEER_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// Gets `commit` agreed on, and waits until both nodes run it.
pub(crate) async fn commit_config(
    ctx: &Api,
    commit: Commit,
    author: String,
) -> Result<CommitConfigReply, ApiError> {
    let (begun, validation) = (ctx.view.clock.now(), validate_span());
    if let Some(base) = commit
        .base
        .filter(|_| commit.text.contains(HIDDEN) || !commit.edits.is_empty())
    {
        // Its secrets are those of the base, which may have been read at the other node a moment ago.
        await_revision(&ctx.view, base).await;
    }
    let (known, by) = (ctx.view.cluster.control.state(), author.clone());
    let cache = ctx.view.config_cache.clone();
    let proposal = Arc::new(run_blocking(move || Proposal::of(commit, &by, known, cache)).await?);
    let reply = examine(ctx, &proposal).instrument(validation).await?;
    if reply.outcome == "stale" || proposal.commit.dry_run {
        return Ok(reply);
    }
    let (base, replication) = (proposal.base, replicate_span());
    let at_unix_ms = ctx.view.clock.unix_millis();
    let confirm_by_unix_ms = remark(ctx, &proposal, &author, at_unix_ms)
        .instrument(replication.clone())
        .await?;
    let command = ControlCommand::SetConfig {
        base,
        text: proposal.text.clone(),
        author,
        at_unix_ms,
    };
    let proposed = ctx.view.cluster.control.propose(command);
    match proposed.instrument(replication).await {
        Ok(ControlOutcome::ConfigSet { revision }) => Ok(CommitConfigReply {
            outcome: "committed".to_owned(),
            revision: revision.0,
            cut_off: unreachable_peer(&ctx.view),
            confirm_by_unix_ms,
            ..await_both(ctx, revision, begun, reply).await
        }),
        Ok(ControlOutcome::ConfigStale { current, .. }) => {
            let known = await_revision(&ctx.view, current).await;
            if known.revision() < current {
                let reason = is_behind(&ctx.view, known.revision(), current);
                return Err(ApiError::Refused { reason });
            }
            run_blocking(move || Ok(proposal.stale(&known))).await
        }
        Ok(refused) => Err(ApiError::Refused {
            reason: refused.to_string(),
        }),
        Err(ProposeError::NoLeader { .. }) if let Some(reason) = quorum_error(&ctx.view) => {
            Err(ApiError::Refused { reason })
        }
        Err(error) => Err(api_error(&error)),
    }
}

/// All that both nodes can say of `proposal`. They validate it concurrently.
async fn examine(ctx: &Api, proposal: &Arc<Proposal>) -> Result<CommitConfigReply, ApiError> {
    let (view, shared) = (ctx.view.clone(), Arc::clone(proposal));
    let (local, unchecked) = tokio::join!(
        run_blocking(move || {
            let checked = check_config(&view, &shared.text)?;
            let reply = if shared.is_stale() {
                Ok(shared.stale(&shared.known))
            } else {
                shared.preview()
            };
            let reply = reply.and_then(|reply| with_review(&view, &shared, &checked.valid, reply));
            Ok((commit_impact(&view, &checked.valid), checked, reply))
        }),
        validate_on_peer(ctx, proposal),
    );
    let (mut impact, checked, reply) = local?;
    upgrade::check_settings(&ctx.view.cluster.control, &checked.tree).await?;
    if let Some(reason) = quorum_error(&ctx.view).filter(|_| !proposal.commit.dry_run) {
        return Err(ApiError::Refused { reason });
    }
    let reply = reply?;
    if proposal.is_stale() {
        return Ok(reply);
    }
    impact.extend(ending_sessions(&ctx.view, &checked.valid).await);
    Ok(CommitConfigReply {
        impact,
        after_restart: restart_reasons(&ctx.view, &checked.valid),
        unchecked: unchecked?,
        ..reply
    })
}

/// Adds the warnings and the access difference to `reply`. A broken assertion refuses the commit.
fn with_review(
    ctx: &NodeView,
    proposal: &Proposal,
    next: &Valid,
    reply: CommitConfigReply,
) -> Result<CommitConfigReply, ApiError> {
    if proposal.is_stale() {
        return Ok(reply);
    }
    let base = kept_valid(&proposal.known, proposal.base, &ctx.config_cache);
    let Review { access, problems } = review(base.as_deref(), next, Some(&ctx.site.router));
    let errors = problems.iter().filter(|it| it.is_error());
    let errors: Vec<_> = errors.map(ToString::to_string).collect();
    if !errors.is_empty() {
        return Err(refused(&format!(
            "the configuration fails its assertions, and nothing was changed:\n{}",
            errors.join("\n")
        )));
    }
    let warnings = next.warnings().iter().chain(&problems);
    Ok(CommitConfigReply {
        access,
        warnings: warnings.map(ToString::to_string).collect(),
        ..reply
    })
}

/// The newest configuration that is agreed on, whether it runs here or not.
pub(crate) fn answer_committed(ctx: &NodeView) -> Result<ConfigReply, ApiError> {
    let agreed = ctx.cluster.control.state();
    let record = agreed.config().ok_or(ApiError::NotYet {
        missing: "committed configuration",
    })?;
    Ok(shown(record, record.revision))
}

/// Gets agreed on what is said about the commit, if anything is; gives when its trial ends.
async fn remark(
    ctx: &Api,
    proposal: &Proposal,
    author: &str,
    at_unix_ms: u64,
) -> Result<Option<u64>, ApiError> {
    let Commit {
        comment,
        confirm_within,
        ..
    } = &proposal.commit;
    let until = confirm_within.map(|time| at_unix_ms.saturating_add(millis(time)));
    if comment.is_empty() && until.is_none() {
        return Ok(None);
    }
    let remark = Remark {
        revision: Revision(proposal.base.0.saturating_add(1)),
        author: author.to_owned(),
        at_unix_ms,
        comment: comment.clone(),
        trial: until.map(|until_unix_ms| Trial::Open { until_unix_ms }),
    };
    match ctx
        .view
        .cluster
        .control
        .propose(ControlCommand::Remark(remark))
        .await
    {
        Ok(_) => Ok(until),
        // Whatever becomes of it, it is about nothing.
        Err(error) => Err(refused(&format!(
            "{error}; nothing was changed. See 'tandem show cluster'"
        ))),
    }
}

/// Refuses what the other node objects to. One that does not answer objects to nothing, for a configuration may be needed
/// most when it is away: gives why it has not.
async fn validate_on_peer(ctx: &Api, proposal: &Proposal) -> Result<Option<String>, ApiError> {
    let is_asked = !proposal.commit.validate_local && !proposal.is_stale();
    let Some(peer) = ctx.view.site.peer().filter(|_| is_asked) else {
        return Ok(None);
    };
    match ctx
        .peer
        .call(
            Request::Objections(proposal.text.clone()),
            PEER_CHECK_TIMEOUT + allowance(&proposal.text),
        )
        .await
    {
        Ok(None::<String>) => Ok(None),
        Ok(Some(objection)) => Err(refused(&format!(
            "node {} rejects the configuration: {objection}. Use validate-local to skip its check",
            peer.name
        ))),
        Err(failure) => Ok(Some(format!(
            "Node {} has not validated the configuration ({failure}).",
            peer.name
        ))),
    }
}

/// The operator's own check has said all this already; another caller's has not.
pub(crate) fn check_config(ctx: &NodeView, text: &str) -> Result<Arc<Validated>, ApiError> {
    let refused = |reason| ApiError::Refused { reason };
    let checked = ctx.config_cache.check(text).map_err(|problems| {
        let list: Vec<_> = problems.iter().map(ToString::to_string).collect();
        refused(format!(
            "the configuration is not valid:\n{}",
            list.join("\n")
        ))
    })?;
    has_devices_of(ctx, &checked.valid)?;
    // A node that is not in it could not run it.
    for member in ctx.cluster.control.status().members {
        if member.kind == MemberKind::Node {
            let located = plan::locate(&checked.valid, &ctx.site.router, member.name.as_str());
            located.map_err(|error| match error {
                NotConfigured::Node { router, node } => refused(format!(
                    "cluster member {node} is missing from router {router}: to remove the node, run 'tandem cluster \
                     remove {node}' first"
                )),
                error @ NotConfigured::Router { .. } => refused(error.to_string()),
            })?;
        }
    }
    Ok(checked)
}

/// Refuses what would put an interface out of service. One that is so already is no reason to refuse the rest.
fn has_devices_of(ctx: &NodeView, next: &Valid) -> Result<(), ApiError> {
    let mut obstacles = devices::obstacles(next, &ctx.site);
    if obstacles.is_empty() {
        return Ok(());
    }
    let committed = running::check_cached(&ctx.cluster.control.state(), &ctx.config_cache);
    let committed = committed.and_then(Result::ok);
    let committed = committed.map(|committed| devices::obstacles(&committed.valid, &ctx.site));
    let mut known = devices::obstacles(&ctx.running.borrow().valid, &ctx.site);
    known.extend(committed.unwrap_or_default());
    let known: Vec<_> = known.iter().map(ToString::to_string).collect();
    obstacles.retain(|obstacle| !known.contains(&obstacle.to_string()));
    if obstacles.is_empty() {
        return Ok(());
    }
    let reason = format!(
        "the configuration cannot be applied on node {}: {}. See 'ip address' there. Nothing was changed",
        ctx.site.node,
        devices::sentence(&obstacles)
    );
    Err(ApiError::Refused { reason })
}

/// The other node, if it forwards and does not hear what is agreed on.
fn unreachable_peer(ctx: &NodeView) -> Option<String> {
    let verdict = ctx.verdict.borrow();
    let peer = ctx.site.peer()?;
    let is_mute = verdict
        .assessment
        .reasons
        .contains(&Reason::SessionsUnheard);
    is_mute.then(|| peer.name.to_string())
}

/// Why nothing can be based on what this node knows.
fn is_behind(ctx: &NodeView, known: Revision, current: Revision) -> String {
    let storage = ctx.cluster.control.storage();
    let (why, next) = match storage.trouble(ctx.clock.now()) {
        Some(trouble) => (trouble, "free disk space, or commit on the other node"),
        None => (
            "it has not caught up yet".to_owned(),
            "try again, or commit on the other node",
        ),
    };
    format!(
        "revision {} is committed, and this node only knows revision {}: {why}; nothing was changed. Next: \
         {next}",
        current.0, known.0
    )
}

/// What of `next` this node takes up only when it starts again.
fn restart_reasons(ctx: &NodeView, next: &Valid) -> Vec<String> {
    let needed = restart::needed(&ctx.started_with, next, &ctx.site);
    let what = needed.map(|_| restart::WHAT.to_owned());
    what.into_iter().collect()
}

/// `show config`: what runs, or a candidate.
pub(crate) fn answer_config(
    ctx: &NodeView,
    candidate: Option<&str>,
) -> Result<ConfigReply, ApiError> {
    let agreed = ctx.cluster.control.state();
    let committed = agreed.revision();
    if let Some(name) = candidate {
        let missing = "candidate of this name";
        let found = agreed.candidates().get(name);
        let record = &found.ok_or(ApiError::NotYet { missing })?.record;
        return Ok(ConfigReply {
            candidate: Some(name.to_owned()),
            ..shown(record, committed)
        });
    }
    let record = Arc::clone(&ctx.running.borrow().record);
    Ok(shown(&record, committed))
}

/// Does `work` on a thread that may take its time: a configuration may have four megabytes.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ApiError> + Send + 'static,
) -> Result<T, ApiError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or(Err(ApiError::NotRunning {
        part: "blocking thread pool",
    }))
}

fn shown(record: &ConfigRecord, committed: Revision) -> ConfigReply {
    ConfigReply {
        revision: record.revision.0,
        text: config::secrets::hide(&record.text),
        author: record.author.clone(),
        at_unix_ms: Some(record.at_unix_ms),
        committed_revision: committed.0,
        ..ConfigReply::default()
    }
}
