//! Builds the spans and log records of one takeover. `failover.rs` decides when each is exported.

use std::ops::Range;

use ha::timeline::FailoverReason;
use raft_state::{ControlState, Convergence, FailoverImpact, RoleChange, TakeoverPhases};
use telemetry::{ExportPriority, Record, Span, TraceId};
use types::alarm::Severity;

use super::Telemetry;

const STATE: &str = "tandem.vrrp.state";
pub(super) const PHASE: &str = "tandem.failover.phase";
pub(super) const CAUSE: &str = "tandem.failover.cause";

pub(super) struct FailoverTrace<'a> {
    pub(super) ctx: &'a Telemetry,
    pub(super) state: &'a ControlState,
    pub(super) taken: &'a RoleChange,
    /// The previous takeover of the same redundancy group.
    pub(super) before: Option<&'a RoleChange>,
}

impl FailoverTrace<'_> {
    fn trace(&self, taken: &RoleChange) -> TraceId {
        TraceId::derive(&[
            "failover",
            self.ctx.view.cluster.id(),
            taken.group.as_str(),
            &taken.epoch.to_string(),
        ])
    }

    /// A span of this node in the takeover's trace.
    fn child(&self, name: &str, time: Range<u64>) -> Span {
        Span::child(self.trace(self.taken), &self.ctx.view.site.node, name, time)
    }

    fn export(&self, spans: Vec<Span>) {
        self.ctx.view.exporter.spans(spans, ExportPriority::Failure);
    }

    fn with_common_attributes(&self, span: Span, phase: &str) -> Span {
        let status = self.ctx.view.roles.first_status();
        let ahead_us = status.and_then(|it| it.clock_ahead_us());
        let span = span
            .with_optional("tandem.clock.offset", ahead_us.map(super::seconds))
            .with("tandem.node.name", self.ctx.view.site.node.as_str())
            .with(PHASE, phase);
        span.with("tandem.ha.epoch", self.taken.epoch.to_string().as_str())
            .with("tandem.ha.group", self.taken.group.as_str())
    }

    pub(super) fn export_phases(&self, phases: TakeoverPhases) {
        let (taken, node) = (self.taken, &self.ctx.view.site.node);
        let parts = phase_spans(taken, phases);
        let decided = nanos(taken.at_unix_ms);
        let announced =
            decided.saturating_add(phases.announced_us.unwrap_or(0).saturating_mul(1_000));
        let transition = self.transition(decided..announced, "active");
        let part = |(name, phase, time): (_, _, Option<_>)| {
            let span = self.with_common_attributes(self.child(name, time?), phase);
            Some(if phase == "vip" {
                span.with_parent(&transition)
            } else {
                span
            })
        };
        let mut spans: Vec<_> = parts.into_iter().filter_map(part).collect();
        let time = takeover_time_range(taken, phases);
        spans.push(transition);
        self.export(spans);
        let (group, cause) = (&taken.group, &taken.cause);
        let body = format!("node {node} is taking over {group}: {cause}");
        self.log("tandem.ha.failover.started", time.start, body);
        let body = format!("node {node} has taken {group}: {cause}");
        self.log("tandem.ha.failover.completed", time.end, body);
    }

    /// Exports the root span. It follows the phase spans, because it carries the takeover's results.
    pub(super) fn export_root(&self, phases: TakeoverPhases) {
        let (taken, site) = (self.taken, &self.ctx.view.site);
        let time = takeover_time_range(taken, phases);
        let lost = self
            .impact()
            .map(|it| it.lost.not_replicated + it.lost.table_full + it.lost.port_collision);
        let from = self.before.map(|it| site.name(it.node));
        let root = Span::root(self.trace(taken), "ha.failover", time)
            .linked_to(self.before.map(|it| self.trace(it)))
            .with_optional("tandem.failover.from", from.as_deref())
            .with("tandem.failover.to", site.node.as_str())
            .with_optional("tandem.failover.outage_s", self.outage_s())
            .with("tandem.failover.sessions.kept", phases.sessions)
            .with_optional("tandem.failover.sessions.lost", lost);
        let root = self.with_common_attributes(root, "total");
        let why = (reason(self.ctx, taken), taken.cause.as_str());
        self.export(vec![with_cause(root, why)]);
    }

    fn outage_s(&self) -> Option<f64> {
        let mut groups = self.ctx.view.roles.iter().zip(&self.ctx.view.timelines);
        let (_, timeline) = groups.find(|(role, _)| role.name == self.taken.group)?;
        let (timeline, epoch) = (timeline.get(), self.taken.epoch);
        let failover = timeline.failovers().find(|it| it.epoch == epoch)?;
        Some(failover.outage()?.as_secs_f64())
    }

    pub(super) fn impact(&self) -> Option<&FailoverImpact> {
        self.state
            .failover_impacts()
            .for_takeover(&self.taken.group, self.taken.epoch)
    }

    /// Builds one VRRP transition span for all virtual routers of the group, which change state together.
    fn transition(&self, time: Range<u64>, to: &str) -> Span {
        let span = self.child("vrrp.transition", time);
        self.with_common_attributes(span.with(STATE, to), "vip")
    }

    /// Exports the span of WebSocket sessions recovered on this node after the takeover; `None` if there is nothing to
    /// export yet.
    pub(super) fn export_adopted_sessions(&self, is_last: bool) -> Option<()> {
        let (ctx, started) = (self.ctx, self.taken.at_unix_ms);
        let now_ms = ctx.view.clock.unix_millis();
        let (count, last) = ctx.moves.after_takeover(started, now_ms, is_last)?;
        let span = self.child("ops.takeover", nanos(started)..nanos(last));
        let span = span.with("tandem.ws.sessions.adopted", count);
        self.export(vec![self.with_common_attributes(span, "ops")]);
        Some(())
    }

    /// Exports a routing protocol's convergence span. The root span does not wait for it, because forwarding continues
    /// meanwhile.
    pub(super) fn export_convergence(&self, protocol: &Convergence) {
        let started = self.taken.at_unix_ms;
        let [start, end] = [started, started.saturating_add(protocol.held_ms)].map(nanos);
        let part = format!("{}/{}", self.ctx.view.site.node, protocol.protocol);
        let trace = self.trace(self.taken);
        let mut span = Span::child(trace, &part, "routing.takeover", start..end)
            .with("tandem.routing.protocol", protocol.protocol.as_str())
            .with("tandem.routing.routes.kept", protocol.kept)
            .with("tandem.routing.routes.swept", protocol.swept);
        span.is_error = !protocol.awaited.is_empty();
        self.export(vec![self.with_common_attributes(span, "control")]);
    }

    pub(super) fn export_crash(&self, back_ms: u64) {
        let (at, why) = (self.taken.at_unix_ms, "its process exited");
        self.export_demotion(at..back_ms, (Some(FailoverReason::ProcessDead), why));
        let body = format!("node {} exited unexpectedly", self.ctx.view.site.node);
        self.log(super::logs::PROCESS_EXITED_EVENT, nanos(at), body);
    }

    pub(super) fn export_step_down(&self, left: &RoleChange) {
        let at = left.at_unix_ms;
        self.export_demotion(at..at, (reason(self.ctx, left), &left.cause));
        self.export(vec![self.transition(nanos(at)..nanos(at), "backup")]);
    }

    fn export_demotion(
        &self,
        unix_ms: Range<u64>,
        why @ (_, cause): (Option<FailoverReason>, &str),
    ) {
        let [start, end] = [unix_ms.start, unix_ms.end].map(nanos);
        let span = self.with_common_attributes(self.child("ha.demote", start..end), "demote");
        self.export(vec![with_cause(span, why)]);
        let (node, group) = (&self.ctx.view.site.node, &self.taken.group);
        let body = format!("node {node} has left {group}: {cause}");
        self.log("tandem.ha.demoted", start, body);
    }

    fn log(&self, name: &'static str, unix_ns: u64, body: String) {
        let epoch = self.taken.epoch.to_string();
        let attributes = vec![("tandem.ha.epoch", epoch.as_str().into())];
        let record = Record {
            name,
            unix_ns,
            severity: Severity::Info,
            body,
            attributes,
            trace: Some(self.trace(self.taken)),
        };
        let exporter = &self.ctx.view.exporter;
        exporter.record(record, ExportPriority::Failure);
    }
}

/// Looks up the reason for a role change that this process made. The control group's record has only the cause as text.
pub(super) fn reason(ctx: &Telemetry, change: &RoleChange) -> Option<FailoverReason> {
    let mut groups = ctx.view.roles.iter().zip(&ctx.view.timelines);
    let timelines = groups.find(|(role, _)| role.name == change.group)?.1.get();
    let epoch = change.epoch;
    match change.takeover {
        Some(_) => timelines.failovers().find(|it| it.epoch == epoch)?.reason,
        None => timelines.departures().find(|it| it.epoch == epoch)?.reason,
    }
}

const fn nanos(millis: u64) -> u64 {
    millis.saturating_mul(1_000_000)
}

fn with_cause(span: Span, (reason, sentence): (Option<FailoverReason>, &str)) -> Span {
    let span = span.with("tandem.failover.description", sentence);
    match reason {
        Some(it) => span
            .with(CAUSE, it.as_str())
            .with("tandem.failover.planned", it.is_planned()),
        None => span,
    }
}

/// The time range of a takeover in Unix nanoseconds, excluding the wait for the first packet.
pub(super) fn takeover_time_range(taken: &RoleChange, phases: TakeoverPhases) -> Range<u64> {
    let [steps @ .., _] = phase_spans(taken, phases);
    let both = |all: Range<u64>, it: Range<u64>| all.start.min(it.start)..all.end.max(it.end);
    steps
        .into_iter()
        .filter_map(|(_, _, time)| time)
        .reduce(both)
        .unwrap_or_default()
}

/// The spans of a takeover, as (span name, phase, time range). The range is `None` for a phase that was not reached.
pub(super) fn phase_spans(
    taken: &RoleChange,
    phases: TakeoverPhases,
) -> [(&'static str, &'static str, Option<Range<u64>>); 5] {
    let decided = nanos(taken.at_unix_ms);
    let earlier = |us: u64| decided.saturating_sub(us.saturating_mul(1_000));
    let later = |us: u64| decided.saturating_add(us.saturating_mul(1_000));
    let started = earlier(phases.last_seen_us.unwrap_or(phases.detected_us));
    let (detected, programmed) = (earlier(phases.detected_us), later(phases.programmed_us));
    let until = |us: u64| programmed.min(later(us))..later(us);
    let first_packet = phases.first_packet_us.map(until);
    [
        ("ha.detect", "detect", Some(started..detected)),
        ("ha.decide", "decide", Some(detected..decided)),
        ("session.activate", "dataplane", Some(decided..programmed)),
        ("vrrp.garp", "vip", phases.announced_us.map(until)),
        ("ha.first_packet", "forwarding", first_packet),
    ]
}
