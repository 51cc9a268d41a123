//! Exports one trace per takeover, spanning both nodes, from the control group's record.
//!
//! The new active node exports the root span and the phases. The previous one adds its demotion, after its
//! restart if it crashed.

use std::collections::BTreeMap;
use std::time::Duration;

use types::{Epoch, Instant, Name};

use super::Telemetry;
use super::failover_trace::FailoverTrace;
use super::moved_sessions::ADOPTION;
use crate::roles::history::session_loss::WATCHED;

/// For the count of lost sessions, which is recorded after the takeover.
const IMPACT_TIMEOUT: Duration = WATCHED.saturating_add(Duration::from_secs(10));

/// The items that were seen, and which of them were exported.
#[derive(Debug, Default)]
pub(super) struct ExportState(BTreeMap<(Name, Epoch), Seen>);

#[derive(Debug)]
struct Seen {
    since: Instant,
    /// Whether this node's part is told.
    is_told: bool,
    /// Whether the root is, which waits for the count of lost sessions.
    has_root: bool,
    /// How many routing protocols are; they come back much later.
    protocols: usize,
    /// Whether the WebSocket sessions are, which come when their clients do.
    has_adopted: bool,
}

impl Seen {
    const fn at(since: Instant) -> Self {
        Self {
            since,
            is_told: false,
            has_root: false,
            protocols: 0,
            has_adopted: false,
        }
    }
}

impl ExportState {
    pub(super) fn tell(&mut self, ctx: &Telemetry, is_last: bool) {
        let (state, now) = (ctx.view.cluster.control.state(), ctx.view.clock.now());
        let started_ms = ctx.view.clock.unix_nanos(Instant::START) / 1_000_000;
        let all = || state.role_changes().iter();
        self.0
            .retain(|(group, epoch), _| all().any(|it| (&it.group, it.epoch) == (group, *epoch)));
        for (taken, phases) in all().filter_map(|it| Some((it, it.takeover?))) {
            let seen = self.0.entry((taken.group.clone(), taken.epoch));
            let seen = seen.or_insert_with(|| Seen::at(now));
            let of_group = || all().filter(|it| it.group == taken.group);
            let before = of_group()
                .filter(|it| it.takeover.is_some() && it.epoch < taken.epoch)
                .max_by_key(|it| it.epoch);
            let film = FailoverTrace {
                ctx,
                state: &state,
                taken,
                before,
            };
            if taken.node == ctx.view.site.id && taken.at_unix_ms >= started_ms {
                if !std::mem::replace(&mut seen.is_told, true) {
                    film.took(phases);
                }
                let is_whole =
                    is_last || film.aftermath().is_some() || now - seen.since >= IMPACT_TIMEOUT;
                if is_whole && !std::mem::replace(&mut seen.has_root, true) {
                    film.ended(phases);
                }
                let protocols = state.convergences().of(&taken.group, taken.epoch);
                for protocol in protocols.skip(seen.protocols) {
                    film.converged(protocol);
                    seen.protocols += 1;
                }
                if !seen.has_adopted && now - seen.since < 2 * ADOPTION {
                    seen.has_adopted = film.adopted(is_last).is_some();
                }
            } else if !seen.is_told
                && taken.node != ctx.view.site.id
                && let Some(had) = before.filter(|it| it.node == ctx.view.site.id)
            {
                let left = of_group().find(|it| {
                    it.takeover.is_none()
                        && it.node == had.node
                        && (had.epoch..=taken.epoch).contains(&it.epoch)
                });
                let has_died = left.is_none() && had.at_unix_ms < started_ms;
                seen.is_told = left.is_some() || has_died;
                if has_died && of_group().all(|it| it.epoch <= taken.epoch) {
                    film.died(started_ms);
                } else if let Some(left) = left.filter(|it| it.at_unix_ms >= started_ms) {
                    film.gave_way(left);
                }
            }
        }
    }
}
