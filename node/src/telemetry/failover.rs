//! Exports one trace per takeover, spanning both nodes, from the control group's record.
//!
//! The new active node exports the root span and the phases. The previous one adds its demotion, after its
//! restart if it crashed.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_state::RoleChange;
use types::{Epoch, Instant, Name};

use super::TelemetryContext;
use super::failover_trace::FailoverTrace;
use super::moved_sessions::MIGRATION_WINDOW_AFTER_TAKEOVER;
use crate::role_history::session_loss::LOSS_WINDOW_AFTER_TAKEOVER;

/// How long the export of a failover's root span waits for the count of lost sessions, which is recorded after the
/// takeover.
const MAX_WAIT_FOR_LOST_SESSION_COUNT: Duration =
    LOSS_WINDOW_AFTER_TAKEOVER.saturating_add(Duration::from_secs(10));

/// The export progress of each recorded takeover, by redundancy group and epoch.
#[derive(Debug, Default)]
pub(super) struct FailoverSpanExporter(BTreeMap<(Name, Epoch), TakeoverExportProgress>);

#[derive(Debug, Default)]
struct TakeoverExportProgress {
    first_seen: Instant,
    /// Whether this node's phase or demotion spans have been exported.
    is_exported: bool,
    /// Whether the root span has been exported. It waits for the count of lost sessions.
    is_root_exported: bool,
    /// The number of routing protocols whose convergence span has been exported. They converge much later.
    exported_protocols: usize,
    /// Whether the span of the WebSocket sessions that moved here from the peer has been exported. Its export waits for
    /// their clients to reconnect.
    is_adoption_exported: bool,
}

impl FailoverSpanExporter {
    pub(super) fn export(&mut self, ctx: &TelemetryContext, is_last: bool) {
        let (state, now) = (ctx.view.cluster.control.state(), ctx.view.clock.now());
        let started_ms = ctx.view.unix_ms(Instant::START);
        let all = || state.role_changes().iter();
        self.0
            .retain(|(group, epoch), _| all().any(|it| (&it.group, it.epoch) == (group, *epoch)));
        for (takeover, phases) in all().filter_map(|it| Some((it, it.takeover?))) {
            let seen = self.0.entry((takeover.group.clone(), takeover.epoch));
            let seen = seen.or_insert_with(|| TakeoverExportProgress {
                first_seen: now,
                ..TakeoverExportProgress::default()
            });
            let of_group = || all().filter(|it| it.group == takeover.group);
            let previous_takeover = of_group()
                .filter(|it| it.takeover.is_some() && it.epoch < takeover.epoch)
                .max_by_key(|it| it.epoch);
            let trace = FailoverTrace {
                ctx,
                state: &state,
                takeover,
                previous_takeover,
            };
            if takeover.node == ctx.view.identity.id && is_of_this_process(ctx, takeover) {
                if !std::mem::replace(&mut seen.is_exported, true) {
                    trace.export_phase_spans(phases);
                }
                let age = now - seen.first_seen;
                let is_whole = is_last
                    || trace.failover_impact().is_some()
                    || age >= MAX_WAIT_FOR_LOST_SESSION_COUNT;
                if is_whole && !std::mem::replace(&mut seen.is_root_exported, true) {
                    trace.export_root_span(phases);
                }
                let convergences = state.convergences();
                let protocols = convergences.for_takeover(&takeover.group, takeover.epoch);
                for protocol in protocols.skip(seen.exported_protocols) {
                    trace.export_routing_convergence_span(protocol);
                    seen.exported_protocols += 1;
                }
                if !seen.is_adoption_exported && age < 2 * MIGRATION_WINDOW_AFTER_TAKEOVER {
                    seen.is_adoption_exported =
                        trace.export_websocket_recovery_span(is_last).is_some();
                }
            } else if !seen.is_exported
                && takeover.node != ctx.view.identity.id
                && let Some(had) = previous_takeover.filter(|it| it.node == ctx.view.identity.id)
            {
                let left = of_group().find(|it| {
                    it.takeover.is_none()
                        && it.node == had.node
                        && (had.epoch..=takeover.epoch).contains(&it.epoch)
                });
                let has_died = left.is_none() && !is_of_this_process(ctx, had);
                seen.is_exported = left.is_some() || has_died;
                if has_died && of_group().all(|it| it.epoch <= takeover.epoch) {
                    trace.export_process_crash(started_ms);
                } else if let Some(left) = left.filter(|it| is_of_this_process(ctx, it)) {
                    trace.export_step_down(left);
                }
            }
        }
    }
}

/// Whether this process has made one of its node's role changes. The time of the change may be from a wrong date.
fn is_of_this_process(ctx: &TelemetryContext, change: &RoleChange) -> bool {
    let mut groups = ctx.view.roles.iter().zip(&ctx.view.timelines);
    let found = groups.find(|(role, _)| role.name == change.group);
    found.is_some_and(|(_, timeline)| match change.takeover {
        Some(_) => timeline
            .get()
            .failovers()
            .any(|it| it.epoch == change.epoch),
        None => timeline
            .get()
            .role_exits()
            .any(|it| it.epoch == change.epoch),
    })
}
