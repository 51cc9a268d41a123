//! Validates a configuration, commits it through Raft, and reports whether this node already runs it.

use std::sync::Arc;
use std::time::Duration;

use ::ha::NotReadyReason;
use config::Valid;
use context::format::{millis, refused};
use ops::{ApiError, CommitParams};
use plan::NotConfigured;
use proto::ops::{CommitConfigReply, ConfigReply};
use raft::{MemberKind, ProposeError};
use raft_state::{
    CommitAnnotation, ConfigRecord, ConfirmationState, ControlCommand, ControlOutcome, ControlState,
};
use review::child::ReviewRequest;
use review::{ConfigReview, lease_conflicts, problem_lines};
use tracing::Instrument as _;
use types::{Instant, Revision};

use super::applied::{await_applied_on_both_nodes, await_revision, extra_time_for_config_size};
use super::impact::commit_impact;
use super::proposal::CommitProposal;
use super::queue::{COMMITS, Turn, run_blocking};
use super::session_impact::session_loss_messages;
use crate::api::Api;
use crate::api::error::proposal_error_to_api_error;
use crate::api::request::upgrade;
use crate::configuration::cache::ValidatedConfig;
use crate::configuration::{devices, restart, running};
use crate::peer_calls;
use crate::status::NodeView;
use crate::status::quorum::quorum_error;
use crate::telemetry::spans::{config_replication_span, config_validation_span};

/// The time limit for the peer to validate a configuration, before the allowance for its size.
const PEER_VALIDATION_TIMEOUT: Duration = Duration::from_secs(1);

/// Validates the configuration in `commit`, commits it through Raft, and waits until both nodes have applied it.
pub(crate) async fn commit_config(
    ctx: &Api,
    commit: CommitParams,
    author: String,
) -> Result<CommitConfigReply, ApiError> {
    let reply = validate_and_replicate(ctx, commit, author).await?;
    let changed = reply.outcome == "committed" || reply.outcome == "valid" && !reply.is_redundant;
    Ok(CommitConfigReply { changed, ..reply })
}

/// The newest revision that the leader knows. This node has received it, unless it lags.
pub(crate) async fn newest_revision(ctx: &Api) -> Result<Revision, ApiError> {
    // A command with an impossible base changes nothing.
    let query = ControlCommand::SetConfig {
        base: Revision(u64::MAX),
        text: String::new(),
        author: String::new(),
        at_unix_ms: 0,
    };
    quorum_error(&ctx.view).map_or(Ok(()), |reason| Err(ApiError::Refused { reason }))?;
    match ctx.view.cluster.control.propose(query).await {
        Ok(ControlOutcome::ConfigStale { current, .. }) => {
            await_revision(&ctx.view, current).await;
            Ok(current)
        }
        Ok(other) => Err(ApiError::refused(other)),
        Err(error) => Err(refused(&format!("{error}; nothing was changed"))),
    }
}

async fn validate_and_replicate(
    ctx: &Api,
    commit: CommitParams,
    author: String,
) -> Result<CommitConfigReply, ApiError> {
    let (started, validation) = (ctx.view.clock.now(), config_validation_span());
    if let Some(base) = commit.base_revision {
        // The client may just have read the base revision from the peer.
        await_revision(&ctx.view, base).await;
    }
    let turn = COMMITS.take_turn().await;
    let (known, by) = (ctx.view.cluster.control.state(), author.clone());
    let cache = ctx.view.config_cache.clone();
    let proposal = Arc::new(
        turn.run(move || CommitProposal::from_request(commit, &by, known, cache))
            .await?,
    );
    let known = Arc::clone(&proposal.committed_state);
    if let Some(reply) = reply_of_first_attempt(ctx, &proposal, known, &author, started).await? {
        return Ok(reply);
    }
    let reply = validate_proposal(ctx, &proposal, turn)
        .instrument(validation)
        .await?;
    if reply.outcome == "stale" || proposal.commit.dry_run {
        return Ok(reply);
    }
    replicate_proposal(ctx, proposal, reply, author, started).await
}

/// Commits the validated `proposal` through Raft, and completes its preview `reply` with the outcome.
async fn replicate_proposal(
    ctx: &Api,
    proposal: Arc<CommitProposal>,
    reply: CommitConfigReply,
    author: String,
    started: Instant,
) -> Result<CommitConfigReply, ApiError> {
    // Only the leader knows whether the base is still the newest revision. A command with an impossible base asks it,
    // and changes nothing. A base that this node lacks may have a timer, so nothing is committed on it.
    let is_query =
        reply.is_redundant || proposal.base_revision > proposal.committed_state.revision();
    let (base, replication) = (proposal.base_revision, config_replication_span());
    let at_unix_ms = ctx.view.clock.unix_millis();
    let (mut confirm_by_unix_ms, mut text) = (None, String::new());
    if !is_query {
        confirm_by_unix_ms = store_comment_and_deadline(ctx, &proposal, &author, at_unix_ms)
            .instrument(replication.clone())
            .await?;
        text.clone_from(&proposal.config_text);
    }
    let command = ControlCommand::SetConfig {
        base: if is_query { Revision(u64::MAX) } else { base },
        text,
        author: author.clone(),
        at_unix_ms,
    };
    let proposed = ctx.view.cluster.control.propose(command);
    match proposed.instrument(replication).await {
        Ok(ControlOutcome::ConfigSet { revision }) => Ok(CommitConfigReply {
            outcome: "committed".to_owned(),
            revision: revision.0,
            cut_off: name_of_peer_missing_commits(&ctx.view),
            confirm_by_unix_ms,
            ..await_applied_on_both_nodes(ctx, revision, started, reply).await
        }),
        Ok(ControlOutcome::ConfigStale { current, .. })
            if current == base && reply.is_redundant =>
        {
            let outcome = "unchanged".to_owned();
            Ok(CommitConfigReply { outcome, ..reply })
        }
        Ok(ControlOutcome::ConfigStale { current, .. }) => {
            let known = await_revision(&ctx.view, current).await;
            if known.revision() < current || current == base {
                let reason =
                    lagging_node_message(&ctx.view, proposal.committed_state.revision(), current);
                return Err(ApiError::Refused { reason });
            }
            let first =
                reply_of_first_attempt(ctx, &proposal, Arc::clone(&known), &author, started);
            if let Some(reply) = first.await? {
                return Ok(reply);
            }
            run_blocking(move || Ok(proposal.outdated_base_reply(&known))).await
        }
        Ok(other) => Err(ApiError::refused(other)),
        Err(ProposeError::NoLeader { .. }) if let Some(reason) = quorum_error(&ctx.view) => {
            Err(ApiError::Refused { reason })
        }
        Err(error) if is_query => Err(refused(&format!("{error}; nothing was changed"))),
        Err(error) => Err(proposal_error_to_api_error(&error)),
    }
}

/// The reply to a repeated request, if its first attempt is committed in `known`.
async fn reply_of_first_attempt(
    ctx: &Api,
    proposal: &Arc<CommitProposal>,
    known: Arc<ControlState>,
    author: &str,
    started: Instant,
) -> Result<Option<CommitConfigReply>, ApiError> {
    if !proposal.commit.is_repeat {
        return Ok(None);
    }
    let (proposal, author) = (Arc::clone(proposal), author.to_owned());
    let found = run_blocking(move || Ok(proposal.reply_of_first_attempt(&known, &author)));
    let Some(reply) = found.await? else {
        return Ok(None);
    };
    let revision = Revision(reply.revision);
    Ok(Some(
        await_applied_on_both_nodes(ctx, revision, started, reply).await,
    ))
}

/// Validates `proposal` on both nodes concurrently, and returns a preview with its changes, warnings and impact.
async fn validate_proposal(
    ctx: &Api,
    proposal: &Arc<CommitProposal>,
    turn: Turn,
) -> Result<CommitConfigReply, ApiError> {
    let mut review = ConfigReview::default();
    if !proposal.has_outdated_base_revision() {
        let base = proposal
            .committed_state
            .history()
            .get(proposal.base_revision);
        let request = ReviewRequest {
            old: base.map(|it| &*it.text),
            new: &proposal.config_text,
            router: &ctx.view.identity.router,
        };
        review = turn.review(request).await?;
    }
    let (view, shared) = (ctx.view.clone(), Arc::clone(proposal));
    let (local, unchecked) = tokio::join!(
        turn.run(move || {
            let checked = check_config(&view, &shared.config_text)?;
            let reply = if shared.has_outdated_base_revision() {
                Ok(shared.outdated_base_reply(&shared.committed_state))
            } else {
                let reply = shared.preview();
                reply.and_then(|it| add_review(&view, &checked.config, review, it))
            };
            Ok((commit_impact(&view, &checked.config), checked, reply))
        }),
        validate_on_peer(ctx, proposal),
    );
    let (mut impact, checked, reply) = local?;
    upgrade::check_cluster_supports_settings(&ctx.view.cluster.control, &checked.parsed_tree)
        .await?;
    if let Some(reason) = quorum_error(&ctx.view).filter(|_| !proposal.commit.dry_run) {
        return Err(ApiError::Refused { reason });
    }
    let reply = reply?;
    if proposal.has_outdated_base_revision() {
        return Ok(reply);
    }
    impact.extend(session_loss_messages(&ctx.view, &checked.config).await);
    Ok(CommitConfigReply {
        impact,
        after_restart: settings_needing_restart(&ctx.view, &checked.config),
        unchecked: unchecked?,
        ..reply
    })
}

/// Adds policy warnings and the changes in allowed traffic to `reply`. Fails if `next` violates one of its configured
/// assertions.
fn add_review(
    ctx: &NodeView,
    next: &Valid,
    review: ConfigReview,
    reply: CommitConfigReply,
) -> Result<CommitConfigReply, ApiError> {
    let conflicts = lease_conflicts(next, &ctx.identity.router, &ctx.running_config.get().leases);
    let errors = review
        .problems
        .iter()
        .chain(&conflicts)
        .filter(|it| it.is_error());
    let errors: Vec<_> = errors.map(ToString::to_string).collect();
    if !errors.is_empty() {
        return Err(refused(&format!(
            "the configuration fails its review, and nothing was changed:\n{}",
            errors.join("\n")
        )));
    }
    let warnings = next.warnings().iter().chain(&review.problems);
    Ok(CommitConfigReply {
        access: [review.access_changes, reply.access].concat(),
        warnings: warnings.map(ToString::to_string).collect(),
        ..reply
    })
}

/// Returns the newest committed configuration, whether or not this node has applied it.
pub(crate) fn committed_config_reply(ctx: &NodeView) -> Result<ConfigReply, ApiError> {
    let committed = ctx.cluster.control.state();
    let record = committed.config().ok_or(ApiError::NotYetAvailable {
        missing: "committed configuration",
    })?;
    Ok(config_reply(record, record.revision))
}

/// Stores the comment and confirmation deadline of `proposal` through Raft, if it has either. Returns the deadline in
/// Unix milliseconds.
async fn store_comment_and_deadline(
    ctx: &Api,
    proposal: &CommitProposal,
    author: &str,
    at_unix_ms: u64,
) -> Result<Option<u64>, ApiError> {
    let (comment, confirm_within) = (&proposal.commit.comment, proposal.commit.confirm_within);
    let until = confirm_within.map(|time| at_unix_ms.saturating_add(millis(time)));
    if comment.is_empty() && until.is_none() {
        return Ok(None);
    }
    let annotation = CommitAnnotation {
        revision: Revision(proposal.base_revision.0.saturating_add(1)),
        author: author.to_owned(),
        at_unix_ms,
        comment: comment.clone(),
        confirmation: until.map(|until_unix_ms| ConfirmationState::Pending { until_unix_ms }),
    };
    let command = ControlCommand::AnnotateCommit(annotation);
    match ctx.view.cluster.control.propose(command).await {
        Ok(_) => Ok(until),
        // Even if the annotation is committed later, it has no effect without its commit.
        Err(error) => Err(refused(&format!(
            "{error}; nothing was changed. See 'tandem show cluster'"
        ))),
    }
}

/// Has the peer validate `proposal`, and fails if the peer rejects it. An unreachable peer does not block the commit,
/// which may be urgent; the result is then a warning.
async fn validate_on_peer(
    ctx: &Api,
    proposal: &CommitProposal,
) -> Result<Option<String>, ApiError> {
    let should_validate =
        !proposal.commit.skips_peer_validation && !proposal.has_outdated_base_revision();
    let Some(peer) = ctx.view.identity.peer().filter(|_| should_validate) else {
        return Ok(None);
    };
    let request = proposal.config_text.clone();
    let timeout = PEER_VALIDATION_TIMEOUT + extra_time_for_config_size(&proposal.config_text);
    match ctx
        .view
        .peer
        .call(peer_calls::VALIDATE_CONFIG, request, timeout)
        .await
    {
        Ok(None) => Ok(None),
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

/// Validates the configuration `text` for this node and its cluster. The CLI has already done so, but other API clients
/// may not have.
pub(crate) fn check_config(ctx: &NodeView, text: &str) -> Result<Arc<ValidatedConfig>, ApiError> {
    let refused = |reason| ApiError::Refused { reason };
    let checked = ctx.config_cache.validate(text).map_err(|problems| {
        let list = problem_lines(&problems);
        refused(format!("the configuration is not valid:\n{list}"))
    })?;
    check_devices(ctx, &checked.config)?;
    let router = checked.config.router(&ctx.identity.router);
    if router.is_some_and(|it| it.lacks_needed_private_key(checked.config.authority())) {
        return Err(refused(format!(
            "router {} has peers without a shared key, and the configuration lacks its private-key: add it",
            ctx.identity.router
        )));
    }
    // Every node of the cluster must appear in the configuration.
    for member in ctx.cluster.control.status().members {
        if member.kind == MemberKind::Node {
            let located = plan::find_router_and_node(
                &checked.config,
                &ctx.identity.router,
                member.name.as_str(),
            );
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

/// Refuses a configuration that would put one of this node's interfaces out of service. Existing device problems do not
/// block it.
fn check_devices(ctx: &NodeView, next: &Valid) -> Result<(), ApiError> {
    let errors_of = |valid: &Valid| devices::device_errors(valid, &ctx.identity);
    let mut obstacles = errors_of(next);
    if obstacles.is_empty() {
        return Ok(());
    }
    let committed = running::load_committed(&ctx.cluster.control.state(), &ctx.config_cache);
    let committed = committed
        .and_then(Result::ok)
        .map(|it| errors_of(it.valid.committed()));
    let mut known = errors_of(ctx.running_config.get().valid.committed());
    known.extend(committed.unwrap_or_default());
    let known: Vec<_> = known.iter().map(ToString::to_string).collect();
    obstacles.retain(|obstacle| !known.contains(&obstacle.to_string()));
    if obstacles.is_empty() {
        return Ok(());
    }
    let reason = format!(
        "the configuration cannot be applied on node {}: {}. See 'ip address' there. Nothing was changed",
        ctx.identity.node,
        devices::join_device_errors(&obstacles)
    );
    Err(ApiError::Refused { reason })
}

/// The peer's name, if it is forwarding but receives no committed changes; otherwise `None`.
fn name_of_peer_missing_commits(ctx: &NodeView) -> Option<String> {
    let verdict = ctx.health.get();
    let peer = ctx.identity.peer()?;
    let reasons = &verdict.assessment.reasons;
    let is_isolated = reasons.contains(&NotReadyReason::SessionsNotArriving);
    is_isolated.then(|| peer.name.to_string())
}

/// The error message for a commit on a node that has only revision `known` while `current` is committed.
fn lagging_node_message(ctx: &NodeView, known: Revision, current: Revision) -> String {
    let storage = ctx.cluster.control.storage_health();
    let (why, next) = match storage.fault(ctx.clock.now()) {
        Some(fault) => (fault, "free disk space"),
        None => ("it has not caught up yet".to_owned(), "try again"),
    };
    format!(
        "revision {} is committed, and this node only knows revision {}: {why}; nothing was changed. Next: \
         {next}, or commit on the other node",
        current.0, known.0
    )
}

/// The settings in `next` that take effect only after this node restarts.
fn settings_needing_restart(ctx: &NodeView, next: &Valid) -> Vec<String> {
    let needed = restart::restart_reason(&ctx.startup_config, next, &ctx.identity);
    let what = needed.map(|_| restart::RESTART_REASON_TEXT.to_owned());
    what.into_iter().collect()
}

/// Serves `show config`: the running configuration, or the named candidate (a commit superseded after a partition).
pub(crate) fn show_config_reply(
    ctx: &NodeView,
    candidate: Option<&str>,
) -> Result<ConfigReply, ApiError> {
    let agreed = ctx.cluster.control.state();
    let committed = agreed.revision();
    if let Some(name) = candidate {
        let missing = "candidate of this name";
        let found = agreed.candidates().get(name);
        let record = &found.ok_or(ApiError::NotYetAvailable { missing })?.record;
        return Ok(ConfigReply {
            candidate: Some(name.to_owned()),
            ..config_reply(record, committed)
        });
    }
    let record = Arc::clone(&ctx.running_config.get().commit_record);
    Ok(config_reply(&record, committed))
}

fn config_reply(record: &ConfigRecord, committed: Revision) -> ConfigReply {
    ConfigReply {
        revision: record.revision.0,
        text: config::secrets::mask_secrets(&record.text),
        author: record.author.clone(),
        at_unix_ms: Some(record.at_unix_ms),
        committed_revision: committed.0,
        ..ConfigReply::default()
    }
}
