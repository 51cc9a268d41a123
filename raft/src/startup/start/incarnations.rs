//! Determines this member's earlier incarnations at startup, and whether its store may have been rolled back.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use raft_state::Incarnation;

use super::{control_store_path, data_dir_error};
use crate::consensus::voters::QUICK_RPC_TIMEOUT;
use crate::error::StartError;
use crate::network::query_incarnations;
use crate::peers::local::LocalState;
use crate::plan::ClusterStartupConfig;
use crate::protocol::transport::SharedTransport;
use crate::store::{SuspectedRollback, last_incarnation, next_incarnation};

/// The time to wait for other members to report earlier incarnations when the disk records none. Later starts use a
/// shorter timeout.
pub(super) const FIRST_START_PEER_QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// This member's incarnations (numbers of its process runs) as known at startup.
pub(super) struct StartupIncarnations {
    /// The newest earlier incarnation (process run) of this member, according to the data directory and the other
    /// nodes.
    pub(super) latest_previous: Option<Incarnation>,
    /// This member's newest incarnation (process run) that voted or published sessions, according to the other nodes.
    pub(super) last_active_seen_by_peers: Option<Incarnation>,
    pub(super) current: Incarnation,
    /// Whether no other node could report on the earlier runs of this member's process.
    pub(super) no_peer_replied: bool,
}

/// Determines the earlier incarnations from the disk and the other members, and chooses the next one.
pub(super) async fn determine_incarnations(
    plan: &ClusterStartupConfig,
    provisional: &LocalState,
    peers: &SharedTransport,
) -> Result<StartupIncarnations, StartError> {
    let unusable = |source| data_dir_error(plan, source);
    let recorded = last_incarnation(&plan.data_dir).map_err(unusable)?;
    let used = last_incarnation(&control_store_path(plan)).map_err(unusable)?;
    let timeout = recorded.map_or(FIRST_START_PEER_QUERY_TIMEOUT, |_| QUICK_RPC_TIMEOUT);
    let reported = query_incarnations(provisional, peers, timeout).await;
    let now = provisional.clock.unix_millis() / 1_000;
    let skip = rand::random();
    let current =
        next_incarnation(recorded.max(used), now, reported.newest, skip).map_err(unusable)?;
    Ok(StartupIncarnations {
        latest_previous: recorded.max(reported.last_that_voted_or_sent_sessions),
        last_active_seen_by_peers: reported.last_that_voted_or_sent_sessions,
        current,
        no_peer_replied: reported.no_running_node_replied,
    })
}

/// The range of this member's incarnations (process runs) that may be missing from the store, if it was restored from a
/// backup. A range recorded at an earlier start is kept.
///
/// Returns `None` if another node could verify the store at this start, if the store is new, or with only two members,
/// where each commit needs both votes.
pub(super) fn determine_suspected_rollback(
    plan: &ClusterStartupConfig,
    local: &LocalState,
) -> std::io::Result<Option<SuspectedRollback>> {
    let store = control_store_path(plan);
    let is_unverified = local.store_unverified_at_startup && plan.members.len() > 2;
    let Some(last_verified_incarnation) =
        local.last_incarnation_using_store.filter(|_| is_unverified)
    else {
        return Ok(None);
    };
    let first_isolated_start = local.incarnation;
    let earlier = SuspectedRollback::load(&store)?;
    Ok(Some(earlier.unwrap_or(SuspectedRollback {
        last_verified_incarnation,
        first_isolated_start,
    })))
}

/// Deletes the suspected-rollback file once the store is confirmed as current or has been replaced.
pub(super) async fn clear_rollback_marker_when_safe(local: Arc<LocalState>, store: PathBuf) {
    local.wait_for_store_rollback_check().await;
    local.wait_until_store_is_current().await;
    if let Err(error) = SuspectedRollback::clear(&store) {
        tracing::warn!(%error, "cannot record that the store is current; it will be verified again at the next start");
    }
}
