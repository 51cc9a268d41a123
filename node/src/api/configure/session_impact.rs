//! Counts the sessions that a proposed configuration would end or leave without a route.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::Valid;
use forwarding::analysis::{SessionEffect, session_effect};

use crate::status::NodeView;

/// A large table is only sampled, so that it does not delay the commit.
const SCAN_TIMEOUT: Duration = Duration::from_millis(500);

/// One sentence for each effect that `next` has on a current session. Sessions between SVR peers are not counted.
pub(super) async fn ending_sessions(ctx: &NodeView, next: &Arc<Valid>) -> Vec<String> {
    if ctx.data_plane.status().counts().sessions == 0 {
        return Vec::new();
    }
    let (next, view) = (Arc::clone(next), ctx.clone());
    let compiling = tokio::task::spawn_blocking(move || {
        let leases = view.running.get().leases.clone();
        crate::api::flows::compile(&view, &next.with_leases(&view.site.router, &leases))
    });
    let Ok(Ok((topology, routing))) = compiling.await else {
        return Vec::new();
    };
    let (mut checked, mut counts) = (0_u64, BTreeMap::<_, u64>::new());
    let scan = ctx.data_plane.sessions().list(|row| {
        if row.record.peering.is_none() {
            checked += 1;
            if let Some(effect) = session_effect(&topology, &routing, &row.record) {
                *counts.entry(effect).or_default() += 1;
            }
        }
    });
    let is_complete = matches!(tokio::time::timeout(SCAN_TIMEOUT, scan).await, Ok(Ok(())));
    let sample = if is_complete { "" } else { "a sample of " };
    let sentence = |(effect, count)| {
        let effect = match effect {
            SessionEffect::Denied => "will end, because policy no longer allows them",
            SessionEffect::Retranslated => {
                "will end, because their NAT address, NAT target or uplink changes"
            }
            SessionEffect::Stalled => {
                "will stall, because their service has no service-route or no route"
            }
        };
        format!("Sessions: {count} of {sample}{checked} {effect}.")
    };
    counts.into_iter().map(sentence).collect()
}
