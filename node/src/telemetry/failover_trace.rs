//! Builds the spans and log records of one takeover. `failover.rs` decides when each is exported.

use std::ops::Range;

use ha::timeline::FailoverReason;
use raft_state::{ControlState, FailoverImpact, RoleChange, RoutingConvergence, TakeoverPhases};
use telemetry::{EventRecord, ExportPriority, Span, TraceId};
use types::alarm::Severity;

use super::TelemetryContext;

const VRRP_STATE_KEY: &str = "tandem.vrrp.state";
pub(super) const PHASE_KEY: &str = "tandem.failover.phase";
pub(super) const CAUSE_KEY: &str = "tandem.failover.cause";

pub(super) struct FailoverTrace<'a> {
    pub(super) ctx: &'a TelemetryContext,
    pub(super) state: &'a ControlState,
    pub(super) takeover: &'a RoleChange,
    /// The previous takeover of the same redundancy group.
    pub(super) previous_takeover: Option<&'a RoleChange>,
}

impl FailoverTrace<'_> {
    fn trace_id(&self, taken: &RoleChange) -> TraceId {
        let (cluster, epoch) = (self.ctx.view.cluster.id(), taken.epoch.to_string());
        TraceId::from_hash_of(&["failover", cluster, taken.group.as_str(), &epoch])
    }

    /// Builds a child span for this node in the takeover's trace, covering `time` in Unix nanoseconds.
    fn child_span(&self, name: &str, time: Range<u64>) -> Span {
        let node = &self.ctx.view.identity.node;
        Span::child(self.trace_id(self.takeover), node, name, time)
    }

    fn export_spans(&self, spans: Vec<Span>) {
        let exporter = &self.ctx.view.exporter;
        exporter.export_spans(spans, ExportPriority::Failure);
    }

    fn with_common_attributes(&self, span: Span, phase: &str) -> Span {
        let ahead_us = self.ctx.view.peer_clock_ahead_us();
        let offset_s = ahead_us.map(super::micros_to_seconds);
        span.with_optional_attribute("tandem.clock.offset", offset_s)
            .with_attribute("tandem.node.name", self.ctx.view.identity.node.as_str())
            .with_attribute(PHASE_KEY, phase)
            .with_attribute("tandem.ha.epoch", self.takeover.epoch.to_string().as_str())
            .with_attribute("tandem.ha.group", self.takeover.group.as_str())
    }

    pub(super) fn export_phase_spans(&self, phases: TakeoverPhases) {
        let (taken, node) = (self.takeover, &self.ctx.view.identity.node);
        let parts = phase_spans(taken, phases);
        let decided = millis_to_nanos(taken.at_unix_ms);
        let announced =
            decided.saturating_add(phases.announced_us.unwrap_or(0).saturating_mul(1_000));
        let transition = self.vrrp_transition_span(decided..announced, "active");
        let part = |(name, phase, time): (_, _, Option<_>)| {
            let span = self.with_common_attributes(self.child_span(name, time?), phase);
            Some(if phase == "vip" {
                span.with_parent(&transition)
            } else {
                span
            })
        };
        let mut spans: Vec<_> = parts.into_iter().filter_map(part).collect();
        let time = takeover_time_range(taken, phases);
        spans.push(transition);
        self.export_spans(spans);
        let (group, cause) = (&taken.group, &taken.cause);
        let body = format!("node {node} is taking over {group}: {cause}");
        self.export_log_record("tandem.ha.failover.started", time.start, body);
        let body = format!("node {node} has taken {group}: {cause}");
        self.export_log_record("tandem.ha.failover.completed", time.end, body);
    }

    /// Exports the takeover's root span. It is sent after the phase spans, because it carries the takeover's results.
    pub(super) fn export_root_span(&self, phases: TakeoverPhases) {
        let (taken, site) = (self.takeover, &self.ctx.view.identity);
        let time = takeover_time_range(taken, phases);
        let lost = self.failover_impact().map(|it| it.lost_sessions);
        let lost = lost.map(|it| it.not_replicated + it.table_full + it.port_collision);
        let from = self.previous_takeover.map(|it| site.name(it.node));
        let root = Span::root(self.trace_id(taken), "ha.failover", time)
            .with_link_to_trace(self.previous_takeover.map(|it| self.trace_id(it)))
            .with_optional_attribute("tandem.failover.from", from.as_deref())
            .with_attribute("tandem.failover.to", site.node.as_str())
            .with_optional_attribute("tandem.failover.outage_s", self.outage_seconds())
            .with_attribute("tandem.failover.sessions.kept", phases.installed_sessions)
            .with_optional_attribute("tandem.failover.sessions.lost", lost);
        let root = self.with_common_attributes(root, "total");
        let why = (role_change_reason(self.ctx, taken), taken.cause.as_str());
        self.export_spans(vec![with_cause(root, why)]);
    }

    fn outage_seconds(&self) -> Option<f64> {
        let mut groups = self.ctx.view.roles.iter().zip(&self.ctx.view.timelines);
        let (_, timeline) = groups.find(|(role, _)| role.name == self.takeover.group)?;
        let (timeline, epoch) = (timeline.get(), self.takeover.epoch);
        let failover = timeline.failovers().find(|it| it.epoch == epoch)?;
        Some(failover.outage()?.as_secs_f64())
    }

    pub(super) fn failover_impact(&self) -> Option<&FailoverImpact> {
        let impacts = self.state.failover_impacts();
        impacts.for_takeover(&self.takeover.group, self.takeover.epoch)
    }

    /// Builds one VRRP transition span for all virtual routers of the group, which change state together.
    fn vrrp_transition_span(&self, time: Range<u64>, to: &str) -> Span {
        let span = self.child_span("vrrp.transition", time);
        self.with_common_attributes(span.with_attribute(VRRP_STATE_KEY, to), "vip")
    }

    /// Exports the span of WebSocket sessions recovered on this node after the takeover; `None` if there is nothing to
    /// export yet.
    pub(super) fn export_websocket_recovery_span(&self, is_last: bool) -> Option<()> {
        let (ctx, started) = (self.ctx, self.takeover.at_unix_ms);
        let now_ms = ctx.view.clock.unix_millis();
        let moved = &ctx.moved_sessions;
        let (count, last) = moved.final_count_and_last_unix_ms(started, now_ms, is_last)?;
        let time = millis_to_nanos(started)..millis_to_nanos(last);
        let span = self.child_span("ops.takeover", time);
        let span = span.with_attribute("tandem.ws.sessions.adopted", count);
        self.export_spans(vec![self.with_common_attributes(span, "ops")]);
        Some(())
    }

    /// Exports a routing protocol's convergence span. The root span does not wait for it, because forwarding continues
    /// meanwhile.
    pub(super) fn export_routing_convergence_span(&self, protocol: &RoutingConvergence) {
        let started = self.takeover.at_unix_ms;
        let [start, end] =
            [started, started.saturating_add(protocol.stale_hold_ms)].map(millis_to_nanos);
        let part = format!("{}/{}", self.ctx.view.identity.node, protocol.protocol);
        let trace = self.trace_id(self.takeover);
        let mut span = Span::child(trace, &part, "routing.takeover", start..end)
            .with_attribute("tandem.routing.protocol", protocol.protocol.as_str())
            .with_attribute("tandem.routing.routes.kept", protocol.routes_kept)
            .with_attribute("tandem.routing.routes.swept", protocol.routes_removed);
        span.is_error = !protocol.unmet_conditions.is_empty();
        self.export_spans(vec![self.with_common_attributes(span, "control")]);
    }

    pub(super) fn export_process_crash(&self, back_ms: u64) {
        let (at, why) = (self.takeover.at_unix_ms, "its process exited");
        self.export_demotion_span_and_log(at..back_ms, (Some(FailoverReason::ProcessDead), why));
        let body = format!("node {} exited unexpectedly", self.ctx.view.identity.node);
        self.export_log_record(super::logs::PROCESS_EXITED_EVENT, millis_to_nanos(at), body);
    }

    pub(super) fn export_step_down(&self, left: &RoleChange) {
        let at = left.at_unix_ms;
        self.export_demotion_span_and_log(
            at..at,
            (role_change_reason(self.ctx, left), &left.cause),
        );
        let at = millis_to_nanos(at);
        self.export_spans(vec![self.vrrp_transition_span(at..at, "backup")]);
    }

    fn export_demotion_span_and_log(
        &self,
        unix_ms: Range<u64>,
        why @ (_, cause): (Option<FailoverReason>, &str),
    ) {
        let [start, end] = [unix_ms.start, unix_ms.end].map(millis_to_nanos);
        let span = self.with_common_attributes(self.child_span("ha.demote", start..end), "demote");
        self.export_spans(vec![with_cause(span, why)]);
        let (node, group) = (&self.ctx.view.identity.node, &self.takeover.group);
        let body = format!("node {node} has left {group}: {cause}");
        self.export_log_record("tandem.ha.demoted", start, body);
    }

    fn export_log_record(&self, name: &'static str, unix_ns: u64, body: String) {
        let epoch = self.takeover.epoch.to_string();
        let attributes = vec![("tandem.ha.epoch", epoch.as_str().into())];
        let record = EventRecord {
            name,
            unix_ns,
            severity: Severity::Info,
            body,
            attributes,
            trace: Some(self.trace_id(self.takeover)),
        };
        let exporter = &self.ctx.view.exporter;
        exporter.export_log_record(record, ExportPriority::Failure);
    }
}

/// Looks up the reason for a role change that this process made. The control group's record has only the cause as text.
pub(super) fn role_change_reason(
    ctx: &TelemetryContext,
    change: &RoleChange,
) -> Option<FailoverReason> {
    let mut groups = ctx.view.roles.iter().zip(&ctx.view.timelines);
    let timelines = groups.find(|(role, _)| role.name == change.group)?.1.get();
    let epoch = change.epoch;
    match change.takeover {
        Some(_) => timelines.failovers().find(|it| it.epoch == epoch)?.reason,
        None => timelines.role_exits().find(|it| it.epoch == epoch)?.reason,
    }
}

const fn millis_to_nanos(millis: u64) -> u64 {
    millis.saturating_mul(1_000_000)
}

fn with_cause(span: Span, (reason, sentence): (Option<FailoverReason>, &str)) -> Span {
    let span = span.with_attribute("tandem.failover.description", sentence);
    match reason {
        Some(it) => span
            .with_attribute(CAUSE_KEY, it.as_str())
            .with_attribute("tandem.failover.planned", it.is_planned()),
        None => span,
    }
}

/// The time range of a takeover in Unix nanoseconds, excluding the wait for the first packet.
pub(super) fn takeover_time_range(taken: &RoleChange, phases: TakeoverPhases) -> Range<u64> {
    let [steps @ .., _] = phase_spans(taken, phases);
    let both = |all: Range<u64>, it: Range<u64>| all.start.min(it.start)..all.end.max(it.end);
    let times = steps.into_iter().filter_map(|(_, _, time)| time);
    times.reduce(both).unwrap_or_default()
}

/// The spans of a takeover, as (span name, phase, time range). The range is `None` for a phase that was not reached.
pub(super) fn phase_spans(
    taken: &RoleChange,
    phases: TakeoverPhases,
) -> [(&'static str, &'static str, Option<Range<u64>>); 5] {
    let decided = millis_to_nanos(taken.at_unix_ms);
    let earlier = |us: u64| decided.saturating_sub(us.saturating_mul(1_000));
    let later = |us: u64| decided.saturating_add(us.saturating_mul(1_000));
    let detected = earlier(phases.since_detection_us);
    let started = phases.since_last_seen_us.map_or(detected, earlier);
    let programmed = later(phases.programmed_us);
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
