//! Counts the sessions that a proposed configuration would end or leave without a route.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use config::Valid;
use forwarding::NeighborMap;
use review::analysis::{SessionDisruption, predict_session_disruption};

use crate::status::NodeView;

/// The time limit for checking sessions against a proposed configuration. A large table is only sampled, so that it
/// does not delay the commit.
const SESSION_SCAN_TIMEOUT: Duration = Duration::from_millis(500);

/// Describes how many current sessions the configuration `next` would end or stall, in one message per cause. Sessions
/// between SVR peers are not counted.
pub(super) async fn session_loss_messages(ctx: &NodeView, next: &Arc<Valid>) -> Vec<String> {
    if ctx.data_plane.status().counters().sessions == 0 {
        return Vec::new();
    }
    let (next, view) = (Arc::clone(next), ctx.clone());
    let compiling = runtime::blocking::run_memory_intensive(move || {
        crate::api::flows::compile_forwarding_state(&view, next)
    });
    let Some(Ok((topology, routing))) = compiling.await else {
        return Vec::new();
    };
    let (mut checked, mut counts) = (0_u64, BTreeMap::<_, u64>::new());
    let neighbors = ctx.data_plane.status().neighbors().into_iter();
    let neighbors = NeighborMap::new(neighbors, &NeighborMap::default());
    let scan = ctx.data_plane.sessions().list(|row| {
        if row.record.peering.is_none() {
            checked += 1;
            if let Some(effect) =
                predict_session_disruption(&topology, &routing, &neighbors, &row.record)
            {
                *counts.entry(effect).or_default() += 1;
            }
        }
    });
    let scanned = tokio::time::timeout(SESSION_SCAN_TIMEOUT, scan).await;
    let is_complete = matches!(scanned, Ok(Ok(())));
    let sample = if is_complete { "" } else { "a sample of " };
    let sentence = |(effect, count)| {
        let effect = match effect {
            SessionDisruption::Denied => "will end, because policy no longer allows them",
            SessionDisruption::NatChanged => {
                "will end, because their NAT address, NAT target or uplink changes"
            }
            SessionDisruption::Stalled => {
                "will stall, because their service has no service-route or no route"
            }
        };
        format!("Sessions: {count} of {sample}{checked} {effect}.")
    };
    counts.into_iter().map(sentence).collect()
}
