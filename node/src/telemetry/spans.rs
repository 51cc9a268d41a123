//! Traces of commits, API calls, WebSocket recoveries and session setups.

use std::ops::Range;
use std::time::Duration;

use forwarding::stats::sessions::{Sample, SessionStats};
use ops::web::Served;
use recovery::Attempt;
use telemetry::kinds::{RECOVERIES, RECOVERY, REPLAYED, REQUEST};
use telemetry::{ExportPriority, Span, TraceId};
use types::{Instant, Revision};

use super::{Telemetry, measures, unix_nanos};
use crate::process::format::exact;
use crate::status::NodeView;

/// A call that takes longer is always traced.
const SLOW: Duration = Duration::from_secs(1);

/// A commit that has made `revision` and has taken so long. Each node adds when it has come into force there.
pub(crate) fn trace_commit(ctx: &Telemetry, revision: Revision, by: &str, took: Duration) {
    let span = Span::root(
        commit_trace(&ctx.view, revision),
        "config.commit",
        until_now(&ctx.view, took),
    );
    ctx.view.exporter.spans(
        vec![
            span.with("tandem.config.revision", revision.0)
                .with("user.name", by),
        ],
        ExportPriority::Rare,
    );
}

/// The commit that has made `revision` was `examined`, and is agreed on now.
pub(crate) fn trace_agreement(ctx: &Telemetry, revision: Revision, examined: Range<Instant>) {
    let [checking, agreeing] =
        [examined.start, examined.end].map(|it| until_now(&ctx.view, ctx.view.clock.now() - it));
    let stages = [
        ("config.validate", checking.start..agreeing.start),
        ("config.replicate", agreeing),
    ];
    let span = |(name, time)| {
        Span::child(
            commit_trace(&ctx.view, revision),
            &ctx.view.site.node,
            name,
            time,
        )
    };
    ctx.view
        .exporter
        .spans(stages.map(span).into(), ExportPriority::Rare);
}

/// One in ten of the calls by the socket, and each that fails or is slow.
pub(crate) fn trace_command(ctx: &Telemetry, method: &str, status: u8, took: Duration) {
    let mut span = served_span(&ctx.view, "cli.command", took).with("rpc.method", method);
    span.is_error = status != 0;
    if span.is_chosen() || span.is_error || took > SLOW {
        let span = span.with("rpc.grpc.status_code", u64::from(status));
        ctx.view.exporter.spans(vec![span], ExportPriority::Common);
    }
}

/// What the session processors have set aside since the last look.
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

/// Each call with a good key is timed. One in ten is traced, and each that fails, is slow, or is sampled by its caller.
pub(crate) fn trace_call(ctx: &Telemetry, call: Served<'_>) {
    let attributes = [
        ("http.request.method", call.method),
        ("http.route", call.route),
        ("http.response.status_code", &call.status.to_string()),
    ];
    ctx.tally.time(&REQUEST, &attributes, call.took);
    let mut span = served_span(
        &ctx.view,
        &format!("{} {}", call.method, call.route),
        call.took,
    );
    let is_sampled = call
        .traceparent
        .and_then(|header| span.follow(header))
        .unwrap_or_else(|| span.is_chosen());
    span.is_error = call.status >= 500;
    if is_sampled || call.status >= 400 || call.took > SLOW {
        let span = span
            .with("http.request.method", call.method)
            .with("http.route", call.route)
            .with("url.scheme", "https");
        ctx.view.exporter.spans(
            vec![span.with("http.response.status_code", u64::from(call.status))],
            ExportPriority::Common,
        );
    }
}

/// Each is timed. Each that has moved a session here is traced, and one in ten of the others.
pub(crate) fn trace_recovery(ctx: &Telemetry, attempt: &Attempt) {
    let outcome = measures::recovery_outcome(attempt);
    ctx.tally.add(&RECOVERIES, &[("outcome", &outcome)], 1.0);
    ctx.tally
        .time(&RECOVERY, &[("outcome", &outcome)], attempt.took);
    if let Ok(replayed) = attempt.outcome {
        ctx.tally.add(&REPLAYED, &[], exact(replayed));
    }
    if attempt.has_moved && attempt.outcome.is_ok() {
        ctx.moves.add(ctx.view.clock.unix_millis());
    }
    let mut span = served_span(&ctx.view, "ws.recover", attempt.took)
        .with("tandem.ws.moved", attempt.has_moved);
    span.is_error = attempt.outcome.is_err();
    if attempt.has_moved || span.is_chosen() {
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

pub(super) fn commit_trace(ctx: &NodeView, revision: Revision) -> TraceId {
    TraceId::derive(&["commit", ctx.cluster.id(), &revision.0.to_string()])
}

fn until_now(ctx: &NodeView, took: Duration) -> Range<u64> {
    let now = unix_nanos(ctx);
    now.saturating_sub(took.as_nanos().try_into().unwrap_or(u64::MAX))..now
}
