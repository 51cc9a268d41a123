//! Counters and histograms of this node's takeovers since the process started.
//!
//! Counts come from the local timelines and need no quorum. Phases and losses come from the committed record,
//! so they match the trace.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use context::format::count_to_f64;
use ha::timeline::FailoverReason;
use raft_state::{RoleChange, TakeoverPhases};
use telemetry::kinds::{FAILOVER_DURATION, FAILOVER_SESSIONS, FAILOVERS, OUTAGE_DURATION};
use types::{Epoch, Name};

use super::TelemetryContext;
use super::failover_trace::{CAUSE_KEY, PHASE_KEY, phase_spans, takeover_time_range};

#[rustfmt::skip]
const FAILOVER_PHASES: [&str; 6] = ["detect", "decide", "dataplane", "vip", "forwarding", "total"];

/// Updates the failover metrics, and records which measurements of each takeover they already include.
#[derive(Debug)]
pub(super) struct FailoverCounter(BTreeMap<(Name, Epoch), FailoverCountingProgress>);

#[derive(Clone, Copy, Debug, Default)]
struct FailoverCountingProgress {
    phases_counted: bool,
    losses_counted: bool,
}

impl FailoverCounter {
    pub(super) fn new(ctx: &TelemetryContext) -> Self {
        let metrics = &ctx.accumulator;
        for phase in FAILOVER_PHASES {
            metrics.register(&FAILOVER_DURATION, &[(PHASE_KEY, phase)]);
        }
        for reason in FailoverReason::ALL {
            metrics.register(&FAILOVERS, &reason_labels(reason));
            metrics.register(&OUTAGE_DURATION, &[(CAUSE_KEY, reason.as_str())]);
        }
        for outcome in ["adopted", "lost"] {
            metrics.register(&FAILOVER_SESSIONS, &[("outcome", outcome)]);
        }
        Self(BTreeMap::new())
    }

    pub(super) fn update(&mut self, ctx: &TelemetryContext) {
        let (state, metrics) = (ctx.view.cluster.control.state(), &ctx.accumulator);
        let before = std::mem::take(&mut self.0);
        let sessions = |outcome, count| {
            let (labels, count) = ([("outcome", outcome)], count_to_f64(count));
            metrics.add(&FAILOVER_SESSIONS, &labels, count);
        };
        for (role, timelines) in ctx.view.roles.iter().zip(&ctx.view.timelines) {
            let timelines = timelines.get();
            let failovers = timelines.failovers();
            for (takeover, reason) in failovers.filter_map(|it| Some((it, it.reason?))) {
                let key = (role.name.clone(), takeover.epoch);
                let mut done = before.get(&key).copied().unwrap_or_else(|| {
                    metrics.add(&FAILOVERS, &reason_labels(reason), 1.0);
                    sessions("adopted", takeover.sessions);
                    let outage = takeover.outage().unwrap_or_default();
                    let labels = [(CAUSE_KEY, reason.as_str())];
                    metrics.record_duration(&OUTAGE_DURATION, &labels, outage);
                    FailoverCountingProgress::default()
                });
                let changes = state.role_changes().iter();
                let mut records = changes.filter(|it| (&it.group, it.epoch) == (&key.0, key.1));
                if !done.phases_counted
                    && let Some((taken, phases)) = records.find_map(|it| Some((it, it.takeover?)))
                {
                    record_phase_times(ctx, taken, phases);
                    done.phases_counted = true;
                }
                let impact = state.failover_impacts().for_takeover(&key.0, key.1);
                if let Some(impact) = impact.filter(|_| !done.losses_counted) {
                    let lost = impact.lost_sessions;
                    let count = lost.not_replicated + lost.table_full + lost.port_collision;
                    sessions("lost", count);
                    done.losses_counted = true;
                }
                self.0.insert(key, done);
            }
        }
    }
}

const fn reason_labels(reason: FailoverReason) -> [(&'static str, &'static str); 2] {
    let planned = if reason.is_planned() { "true" } else { "false" };
    [
        (CAUSE_KEY, reason.as_str()),
        ("tandem.failover.planned", planned),
    ]
}

fn record_phase_times(ctx: &TelemetryContext, taken: &RoleChange, phases: TakeoverPhases) {
    let parts = phase_spans(taken, phases).into_iter();
    let parts = parts.filter_map(|(_, phase, time)| Some((phase, time?)));
    let all = takeover_time_range(taken, phases);
    let length = |time: &Range<u64>| Duration::from_nanos(time.end.saturating_sub(time.start));
    for (phase, time) in parts.chain([("total", all)]) {
        ctx.accumulator
            .record_duration(&FAILOVER_DURATION, &[(PHASE_KEY, phase)], length(&time));
    }
}
