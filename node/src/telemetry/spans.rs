//! Traces of commits, API calls, WebSocket recoveries and session setups.

use std::time::Duration;

use context::format::count_to_f64;
use forwarding::stats::sessions::SessionStats;
use ops::web::CompletedRestCall;
use proto::ops::CommitConfigReply;
use raft_state::ConfigRecord;
use recovery::RecoveryAttempt;
use runtime::trace::{EXPORTED_SPAN_TARGET, TraceContext};
use telemetry::kinds::{
    HTTP_REQUEST_DURATION, WS_RECOVERIES, WS_RECOVERY_DURATION, WS_REPLAYED_MESSAGES,
};
use telemetry::{ExportPriority, Span, TraceId};
use tracing::field::Empty;

use super::{TelemetryContext, collect, unix_nanos};
use crate::status::NodeView;

/// Creates the tracing span of a configuration commit; a disabled span for a dry run.
pub(crate) fn config_commit_span(commit: &ops::CommitParams, author: &str) -> tracing::Span {
    if commit.dry_run {
        return tracing::Span::none();
    }
    tracing::info_span!(
        target: EXPORTED_SPAN_TARGET,
        "config.commit",
        user.name = author,
        tandem.config.revision = Empty,
        outcome = Empty,
        otel.status_code = Empty,
    )
}

/// Records the outcome of a commit. The error text is omitted, because it may quote the configuration.
pub(crate) fn record_commit_outcome(span: &tracing::Span, reply: Option<&CommitConfigReply>) {
    span.record("outcome", reply.map_or("failed", |it| it.outcome.as_str()));
    match reply.filter(|it| it.outcome == "committed") {
        // An unsigned field would be exported as text.
        Some(reply) => span.record("tandem.config.revision", reply.revision.cast_signed()),
        None => span.record("otel.status_code", "error"),
    };
}

pub(crate) fn config_validation_span() -> tracing::Span {
    tracing::info_span!(target: EXPORTED_SPAN_TARGET, "config.validate")
}

/// The span of the current commit's Raft proposals. Its context gives each node the parent span for [`trace_config_apply`].
pub(crate) fn config_replication_span() -> tracing::Span {
    let mut context = TraceContext::current().unwrap_or_default();
    context
        .config_commit_traceparent
        .clone_from(&context.traceparent);
    context
        .create_child_span(|| tracing::info_span!(target: EXPORTED_SPAN_TARGET, "config.replicate"))
}

/// Exports a `config.apply` span from the proposal of the configuration `record` until now, when this node has applied
/// it.
pub(super) fn trace_config_apply(view: &NodeView, record: &ConfigRecord) {
    // Without the context of the commit, both nodes derive the same ID.
    let fallback =
        TraceId::from_hash_of(&["commit", view.cluster.id(), &record.revision.0.to_string()]);
    let time = record.at_unix_ms.saturating_mul(1_000_000)..unix_nanos(view);
    let mut span = Span::child(fallback, &view.identity.node, "config.apply", time);
    if let Some(context) = view.cluster.control.trace_context_of_commit(record) {
        span.set_traceparent(&context.config_commit_traceparent);
    }
    view.exporter
        .export_spans(vec![span], ExportPriority::OneOff);
}

/// Exports a span for each session setup that the session processors have sampled since the last call.
pub(super) fn trace_session_setups(ctx: &TelemetryContext) {
    let (view, status) = (&ctx.view, ctx.view.data_plane.status());
    let samples = status.session_stats(SessionStats::take_setup_time_samples);
    for sample in samples.into_iter().flatten() {
        let time = view.clock.unix_nanos(sample.arrival_to_completion.start)
            ..view.clock.unix_nanos(sample.arrival_to_completion.end);
        let (when, is_opened) = (time.start.to_string(), sample.is_opened);
        let outcome = if is_opened { "success" } else { "failure" };
        let trace =
            TraceId::from_hash_of(&[outcome, view.cluster.id(), &view.identity.node, &when]);
        let mut span = Span::root(trace, "session.setup", time)
            .with_attribute("network.transport", sample.transport.as_str())
            .with_attribute("outcome", outcome);
        span.is_error = !is_opened;
        view.exporter
            .export_spans(vec![span], ExportPriority::Recurring);
    }
}

pub(crate) fn record_rest_call_duration(ctx: &TelemetryContext, call: CompletedRestCall<'_>) {
    let attributes = [
        ("http.request.method", call.method),
        ("http.route", call.route),
        ("http.response.status_code", &call.status.to_string()),
    ];
    ctx.accumulator
        .record_duration(&HTTP_REQUEST_DURATION, &attributes, call.duration);
}

/// Records the metrics of a WebSocket recovery attempt. Exports a span for every attempt that moves a session from the
/// peer, and for one in ten others.
pub(crate) fn trace_websocket_recovery(ctx: &TelemetryContext, attempt: &RecoveryAttempt) {
    let outcome = collect::recovery_outcome(attempt);
    let (metrics, labels) = (&ctx.accumulator, [("outcome", outcome.as_str())]);
    metrics.add(&WS_RECOVERIES, &labels, 1.0);
    metrics.record_duration(&WS_RECOVERY_DURATION, &labels, attempt.duration);
    if let Ok(replayed) = attempt.replayed_count_or_error {
        metrics.add(&WS_REPLAYED_MESSAGES, &[], count_to_f64(replayed));
    }
    if attempt.moved_from_peer && attempt.replayed_count_or_error.is_ok() {
        ctx.moved_sessions
            .record_migration(ctx.view.clock.unix_millis());
    }
    let mut span = server_span(&ctx.view, "ws.recover", attempt.duration)
        .with_attribute("tandem.ws.moved", attempt.moved_from_peer);
    span.is_error = attempt.replayed_count_or_error.is_err();
    if attempt.moved_from_peer || span.is_sampled() {
        let span = match attempt.replayed_count_or_error {
            Ok(replayed) => span.with_attribute("tandem.ws.replayed", replayed),
            Err(code) => span.with_attribute("error.type", code),
        };
        let exporter = &ctx.view.exporter;
        exporter.export_spans(vec![span], ExportPriority::Recurring);
    }
}

fn server_span(ctx: &NodeView, name: &str, took: Duration) -> Span {
    let when = ctx.clock.unix_nanos(ctx.clock.now()).to_string();
    let trace = TraceId::from_hash_of(&["call", ctx.cluster.id(), &ctx.identity.node, &when]);
    let now = unix_nanos(ctx);
    let start = now.saturating_sub(took.as_nanos().try_into().unwrap_or(u64::MAX));
    let mut span = Span::root(trace, name, start..now);
    span.is_server_kind = true;
    span
}
