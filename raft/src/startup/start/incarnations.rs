//! Determines this member's earlier incarnations at startup, and whether its store may have been
//! rolled back.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use raft_state::Incarnation;

use super::{TlsSetup, control_store, data_dir_error};
use crate::consensus::voters::QUERY_TIMEOUT;
use crate::error::StartError;
use crate::network::grpc::GrpcTransport;
use crate::network::query_incarnations;
use crate::peers::local::LocalState;
use crate::plan::ClusterPlan;
use crate::protocol::transport::Peers;
use crate::store::{SuspectedRollback, last_incarnation, next_incarnation};

/// The time to wait for other members to report earlier incarnations when the disk records none. Later starts use a
/// shorter timeout.
const FIRST_START_QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// This member's incarnations as known at startup.
pub(super) struct Incarnations {
    /// The newest earlier incarnation, according to the data directory and the other nodes.
    pub(super) last: Option<Incarnation>,
    /// The newest incarnation that voted or published sessions, according to the other nodes.
    pub(super) last_active: Option<Incarnation>,
    pub(super) current: Incarnation,
    /// Whether no other node could report on earlier incarnations.
    pub(super) isolated: bool,
}

/// Determines the earlier incarnations from the disk and the other members, and chooses the next one.
pub(super) async fn determine_incarnations(
    plan: &ClusterPlan,
    provisional: &Arc<LocalState>,
    secured: Option<&TlsSetup>,
) -> Result<Incarnations, StartError> {
    let unusable = |source| data_dir_error(plan, source);
    let recorded = last_incarnation(&plan.data_dir).map_err(unusable)?;
    let used = last_incarnation(&control_store(plan)).map_err(unusable)?;
    let timeout = recorded.map_or(FIRST_START_QUERY_TIMEOUT, |_| QUERY_TIMEOUT);
    let tls = secured.map(|secured| &secured.tls);
    let peers: Peers = Arc::new(GrpcTransport::new(provisional, tls));
    let reported = query_incarnations(provisional, &peers, timeout).await;
    let now = provisional.clock.unix_millis() / 1_000;
    let skip = rand::random();
    let current =
        next_incarnation(recorded.max(used), now, reported.newest, skip).map_err(unusable)?;
    Ok(Incarnations {
        last: recorded.max(reported.last_active),
        last_active: reported.last_active,
        current,
        isolated: reported.isolated,
    })
}

/// The suspected rollback of the store, if no other node could verify it at this start. One recorded by an earlier
/// start is kept. A two-member cluster needs none, because each commit needs both votes.
pub(super) fn suspected_rollback(
    plan: &ClusterPlan,
    local: &LocalState,
) -> std::io::Result<Option<SuspectedRollback>> {
    let store = control_store(plan);
    let is_unverified = local.started_isolated && plan.members.len() > 2;
    let Some(before) = local.store_incarnation.filter(|_| is_unverified) else {
        return Ok(None);
    };
    let since = local.incarnation;
    let earlier = SuspectedRollback::load(&store)?;
    Ok(Some(earlier.unwrap_or(SuspectedRollback { before, since })))
}

/// Deletes the suspected-rollback file once the store is confirmed as current or has been replaced.
pub(super) async fn clear_rollback_marker(local: Arc<LocalState>, store: PathBuf) {
    local.wait_for_rollback_check().await;
    local.wait_until_store_is_current().await;
    if let Err(error) = SuspectedRollback::clear(&store) {
        tracing::warn!(%error, "cannot record that the store is current; it will be verified again at the next start");
    }
}
