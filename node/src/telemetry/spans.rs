//! Traces of commits, API calls, WebSocket recoveries and session setups.

use std::ops::Range;
use std::time::Duration;

use forwarding::stats::sessions::{Sample, SessionStats};
use ops::web::CompletedCall;
use proto::ops::CommitConfigReply;
use raft_state::ConfigRecord;
use recovery::RecoveryAttempt;
use runtime::trace::{TARGET, TraceContext};
use telemetry::kinds::{RECOVERIES, RECOVERY, REPLAYED, REQUEST};
use telemetry::{ExportPriority, Span, TraceId};
use tracing::field::Empty;

use super::{Telemetry, collect, unix_nanos};
use crate::process::format::count_to_f64;
use crate::status::NodeView;

/// The span of a commit. A dry run has none.
pub(crate) fn commit_span(commit: &ops::Commit, author: &str) -> tracing::Span {
    if commit.dry_run {
        return tracing::Span::none();
    }
    tracing::info_span!(
        target: TARGET,
        "config.commit",
        user.name = author,
        tandem.config.revision = Empty,
        outcome = Empty,
        otel.status_code = Empty,
    )
}

/// Records the outcome of a commit. The error text is omitted, because it may quote the configuration.
pub(crate) fn record_commit(span: &tracing::Span, reply: Option<&CommitConfigReply>) {
    span.record("outcome", reply.map_or("failed", |it| it.outcome.as_str()));
    match reply.filter(|it| it.outcome == "committed") {
        // An unsigned field would be exported as text.
        Some(reply) => span.record("tandem.config.revision", reply.revision.cast_signed()),
        None => span.record("otel.status_code", "error"),
    };
}

pub(crate) fn validate_span() -> tracing::Span {
    tracing::info_span!(target: TARGET, "config.validate")
}

/// The span of the current commit's Raft proposals. Its context gives each node the parent span for [`trace_apply`].
pub(crate) fn replicate_span() -> tracing::Span {
    let mut context = TraceContext::current().unwrap_or_default();
    context.commit.clone_from(&context.parent);
    context.child(|| tracing::info_span!(target: TARGET, "config.replicate"))
}

/// Exports the time from the proposal of `record` until now, when this node runs it.
pub(super) fn trace_apply(view: &NodeView, record: &ConfigRecord) {
    // A node of an older release sends no context, and derives the same ID.
    let fallback = TraceId::derive(&["commit", view.cluster.id(), &record.revision.0.to_string()]);
    let time = record.at_unix_ms.saturating_mul(1_000_000)..unix_nanos(view);
    let mut span = Span::child(fallback, &view.site.node, "config.apply", time);
    if let Some(context) = view.cluster.control.commit_trace(record) {
        span.set_traceparent(&context.commit);
    }
    view.exporter.spans(vec![span], ExportPriority::Rare);
}

/// Exports a span for each session setup that the session processors have sampled since the last call.
pub(super) fn trace_setups(ctx: &Telemetry) {
    let samples = ctx
        .view
        .data_plane
        .status()
        .session_stats(SessionStats::take_samples);
    for Sample {
        transport,
        is_opened,
        time,
    } in samples.into_iter().flatten()
    {
        let time = ctx.view.clock.unix_nanos(time.start)..ctx.view.clock.unix_nanos(time.end);
        let (when, outcome) = (
            time.start.to_string(),
            if is_opened { "success" } else { "failure" },
        );
        let trace = TraceId::derive(&[outcome, ctx.view.cluster.id(), &ctx.view.site.node, &when]);
        let mut span = Span::root(trace, "session.setup", time)
            .with("network.transport", transport.as_str())
            .with("outcome", outcome);
        span.is_error = !is_opened;
        ctx.view.exporter.spans(vec![span], ExportPriority::Common);
    }
}

/// Adds an authenticated REST call to the duration histogram.
pub(crate) fn time_call(ctx: &Telemetry, call: CompletedCall<'_>) {
    let attributes = [
        ("http.request.method", call.method),
        ("http.route", call.route),
        ("http.response.status_code", &call.status.to_string()),
    ];
    ctx.tally.time(&REQUEST, &attributes, call.took);
}

/// Records the metrics of a WebSocket recovery attempt. Exports a span for every attempt that moves a session from the
/// peer, and for one in ten others.
pub(crate) fn trace_recovery(ctx: &Telemetry, attempt: &RecoveryAttempt) {
    let outcome = collect::recovery_outcome(attempt);
    ctx.tally.add(&RECOVERIES, &[("outcome", &outcome)], 1.0);
    ctx.tally
        .time(&RECOVERY, &[("outcome", &outcome)], attempt.took);
    if let Ok(replayed) = attempt.outcome {
        ctx.tally.add(&REPLAYED, &[], count_to_f64(replayed));
    }
    if attempt.has_moved && attempt.outcome.is_ok() {
        ctx.moves.add(ctx.view.clock.unix_millis());
    }
    let mut span = served_span(&ctx.view, "ws.recover", attempt.took)
        .with("tandem.ws.moved", attempt.has_moved);
    span.is_error = attempt.outcome.is_err();
    if attempt.has_moved || span.is_sampled() {
        let span = match attempt.outcome {
            Ok(replayed) => span.with("tandem.ws.replayed", replayed),
            Err(code) => span.with("error.type", code),
        };
        ctx.view.exporter.spans(vec![span], ExportPriority::Common);
    }
}

fn served_span(ctx: &NodeView, name: &str, took: Duration) -> Span {
    let when = ctx.clock.unix_nanos(ctx.clock.now()).to_string();
    let mut span = Span::root(
        TraceId::derive(&["call", ctx.cluster.id(), &ctx.site.node, &when]),
        name,
        until_now(ctx, took),
    );
    span.is_server = true;
    span
}

fn until_now(ctx: &NodeView, took: Duration) -> Range<u64> {
    let now = unix_nanos(ctx);
    now.saturating_sub(took.as_nanos().try_into().unwrap_or(u64::MAX))..now
}
