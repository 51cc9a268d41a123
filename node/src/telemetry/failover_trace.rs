//! Builds the spans and log records of one takeover. `failover.rs` decides when each is exported.

use std::ops::Range;

use ha::timeline::Reason;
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
    /// The takeover before it.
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

    fn marked(&self, span: Span, phase: &str) -> Span {
        let ahead_us = self
            .ctx
            .view
            .roles
            .status()
            .and_then(|it| it.clock_ahead_us());
        let span = span
            .with_known("tandem.clock.offset", ahead_us.map(super::seconds))
            .with("tandem.node.name", self.ctx.view.site.node.as_str())
            .with(PHASE, phase);
        span.with("tandem.ha.epoch", self.taken.epoch.to_string().as_str())
            .with("tandem.ha.group", self.taken.group.as_str())
    }

    pub(super) fn took(&self, phases: TakeoverPhases) {
        let (taken, trace, node) = (self.taken, self.trace(self.taken), &self.ctx.view.site.node);
        let parts = parts(taken, phases);
        let decided = nanos(taken.at_unix_ms);
        let announced =
            decided.saturating_add(phases.announced_us.unwrap_or(0).saturating_mul(1_000));
        let transition = self.transition(decided..announced, "active");
        let part = |(name, phase, time): (_, _, Option<_>)| {
            let span = self.marked(Span::child(trace, node, name, time?), phase);
            Some(if phase == "vip" {
                span.below(&transition)
            } else {
                span
            })
        };
        let mut spans: Vec<_> = parts.into_iter().filter_map(part).collect();
        let Range { start: begun, end } = whole(taken, phases);
        spans.push(transition);
        self.ctx.view.exporter.spans(spans, ExportPriority::Failure);
        let body = format!(
            "node {node} is taking over {}: {}",
            taken.group, taken.cause
        );
        self.log("tandem.ha.failover.started", begun, body);
        self.log(
            "tandem.ha.failover.completed",
            end,
            format!("node {node} has taken {}: {}", taken.group, taken.cause),
        );
    }

    /// The root, which is told after its phases: it has what came of them.
    pub(super) fn ended(&self, phases: TakeoverPhases) {
        let (taken, site) = (self.taken, &self.ctx.view.site);
        let time = whole(taken, phases);
        let lost = self
            .aftermath()
            .map(|it| it.lost.not_replicated + it.lost.no_room + it.lost.port_collision);
        let from = self.before.map(|it| site.name(it.node));
        let root = Span::root(self.trace(taken), "ha.failover", time)
            .after(self.before.map(|it| self.trace(it)))
            .with_known("tandem.failover.from", from.as_deref())
            .with("tandem.failover.to", site.node.as_str())
            .with_known("tandem.failover.outage_s", self.outage_s())
            .with("tandem.failover.sessions.kept", phases.sessions)
            .with_known("tandem.failover.sessions.lost", lost);
        let root = explained(
            self.marked(root, "total"),
            (reason(self.ctx, taken), &taken.cause),
        );
        self.ctx
            .view
            .exporter
            .spans(vec![root], ExportPriority::Failure);
    }

    fn outage_s(&self) -> Option<f64> {
        let mut groups = self.ctx.view.roles.iter().zip(&self.ctx.view.timelines);
        let timeline = groups
            .find(|(role, _)| role.name == self.taken.group)?
            .1
            .borrow();
        let failover = timeline.films().find(|it| it.epoch == self.taken.epoch)?;
        Some(failover.outage()?.as_secs_f64())
    }

    pub(super) fn aftermath(&self) -> Option<&FailoverImpact> {
        self.state
            .aftermaths()
            .of(&self.taken.group, self.taken.epoch)
    }

    /// Of all virtual routers of the group, which move as one.
    fn transition(&self, time: Range<u64>, to: &str) -> Span {
        let span = Span::child(
            self.trace(self.taken),
            &self.ctx.view.site.node,
            "vrrp.transition",
            time,
        );
        self.marked(span.with(STATE, to), "vip")
    }

    /// Tells of the WebSocket sessions that have followed the role; `None` while there is nothing to tell.
    pub(super) fn adopted(&self, is_last: bool) -> Option<()> {
        let (ctx, begun) = (self.ctx, self.taken.at_unix_ms);
        let (count, last) = ctx
            .moves
            .after(begun, ctx.view.clock.unix_millis(), is_last)?;
        let span = Span::child(
            self.trace(self.taken),
            &ctx.view.site.node,
            "ops.takeover",
            nanos(begun)..nanos(last),
        );
        let span = self.marked(span.with("tandem.ws.sessions.adopted", count), "ops");
        ctx.view.exporter.spans(vec![span], ExportPriority::Failure);
        Some(())
    }

    /// Packets have passed all the while, so the root does not wait for it.
    pub(super) fn converged(&self, protocol: &Convergence) {
        let begun = self.taken.at_unix_ms;
        let [start, end] = [begun, begun.saturating_add(protocol.held_ms)].map(nanos);
        let part = format!("{}/{}", self.ctx.view.site.node, protocol.protocol);
        let mut span = Span::child(
            self.trace(self.taken),
            &part,
            "routing.takeover",
            start..end,
        )
        .with("tandem.routing.protocol", protocol.protocol.as_str())
        .with("tandem.routing.routes.kept", protocol.kept)
        .with("tandem.routing.routes.swept", protocol.swept);
        span.is_error = !protocol.awaited.is_empty();
        self.ctx
            .view
            .exporter
            .spans(vec![self.marked(span, "control")], ExportPriority::Failure);
    }

    pub(super) fn died(&self, back_ms: u64) {
        let (at, why) = (self.taken.at_unix_ms, "its process exited");
        self.left(at..back_ms, (Some(Reason::ProcessDead), why));
        let body = format!("node {} exited unexpectedly", self.ctx.view.site.node);
        self.log(super::logs::EXITED, nanos(at), body);
    }

    pub(super) fn gave_way(&self, left: &RoleChange) {
        let at = left.at_unix_ms;
        self.left(at..at, (reason(self.ctx, left), &left.cause));
        let transition = self.transition(nanos(at)..nanos(at), "backup");
        self.ctx
            .view
            .exporter
            .spans(vec![transition], ExportPriority::Failure);
    }

    fn left(&self, unix_ms: Range<u64>, why @ (_, cause): (Option<Reason>, &str)) {
        let (node, [start, end]) = (
            &self.ctx.view.site.node,
            [unix_ms.start, unix_ms.end].map(nanos),
        );
        let span = self.marked(
            Span::child(self.trace(self.taken), node, "ha.demote", start..end),
            "demote",
        );
        self.ctx
            .view
            .exporter
            .spans(vec![explained(span, why)], ExportPriority::Failure);
        self.log(
            "tandem.ha.demoted",
            start,
            format!("node {node} has left {}: {cause}", self.taken.group),
        );
    }

    fn log(&self, name: &'static str, unix_ns: u64, body: String) {
        let attributes = vec![(
            "tandem.ha.epoch",
            self.taken.epoch.to_string().as_str().into(),
        )];
        let record = Record {
            name,
            unix_ns,
            severity: Severity::Info,
            body,
            attributes,
            trace: Some(self.trace(self.taken)),
        };
        self.ctx
            .view
            .exporter
            .record(record, ExportPriority::Failure);
    }
}

/// Of a change that this node has made in this life: the record has only the sentence.
pub(super) fn reason(ctx: &Telemetry, change: &RoleChange) -> Option<Reason> {
    let mut groups = ctx.view.roles.iter().zip(&ctx.view.timelines);
    let timelines = groups
        .find(|(role, _)| role.name == change.group)?
        .1
        .borrow();
    match change.takeover {
        Some(_) => {
            timelines
                .films()
                .find(|it| it.epoch == change.epoch)?
                .reason
        }
        None => {
            timelines
                .departures()
                .find(|it| it.epoch == change.epoch)?
                .reason
        }
    }
}

const fn nanos(millis: u64) -> u64 {
    millis.saturating_mul(1_000_000)
}

fn explained(span: Span, (reason, sentence): (Option<Reason>, &str)) -> Span {
    let span = span.with("tandem.failover.description", sentence);
    match reason {
        Some(it) => span
            .with(CAUSE, it.as_str())
            .with("tandem.failover.planned", it.is_planned()),
        None => span,
    }
}

/// The whole takeover, without the wait for a first packet.
pub(super) fn whole(taken: &RoleChange, phases: TakeoverPhases) -> Range<u64> {
    let [steps @ .., _] = parts(taken, phases);
    let both = |all: Range<u64>, it: Range<u64>| all.start.min(it.start)..all.end.max(it.end);
    steps
        .into_iter()
        .filter_map(|(_, _, time)| time)
        .reduce(both)
        .unwrap_or_default()
}

/// The spans of a takeover, each with its phase and, if it has come to that, its time.
pub(super) fn parts(
    taken: &RoleChange,
    phases: TakeoverPhases,
) -> [(&'static str, &'static str, Option<Range<u64>>); 5] {
    let decided = nanos(taken.at_unix_ms);
    let earlier = |us: u64| decided.saturating_sub(us.saturating_mul(1_000));
    let later = |us: u64| decided.saturating_add(us.saturating_mul(1_000));
    let (begun, programmed) = (
        earlier(phases.last_heard_us.unwrap_or(phases.detected_us)),
        later(phases.programmed_us),
    );
    [
        (
            "ha.detect",
            "detect",
            Some(begun..earlier(phases.detected_us)),
        ),
        (
            "ha.decide",
            "decide",
            Some(earlier(phases.detected_us)..decided),
        ),
        ("session.activate", "dataplane", Some(decided..programmed)),
        (
            "vrrp.garp",
            "vip",
            phases
                .announced_us
                .map(|us| programmed.min(later(us))..later(us)),
        ),
        (
            "ha.first_packet",
            "forwarding",
            phases
                .first_packet_us
                .map(|us| programmed.min(later(us))..later(us)),
        ),
    ]
}
