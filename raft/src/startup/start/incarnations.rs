//! Determines this member's earlier incarnations at startup, and whether its store may have been
//! rolled back.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use raft_state::Incarnation;

use super::{Secured, control_store, unusable};
use crate::consensus::voters::QUERY_TIMEOUT;
use crate::error::StartError;
use crate::network::grpc::Grpc;
use crate::network::known_lives;
use crate::peers::local::Local;
use crate::plan::ClusterPlan;
use crate::protocol::transport::Peers;
use crate::store::{SuspectedRollback, last_incarnation, next_incarnation};

/// For the others to tell a machine with a new disk which lives its number has had; later starts remember.
const FIRST_QUESTION: Duration = Duration::from_secs(2);

/// This member's incarnations as known at startup.
pub(super) struct Incarnations {
    /// The newest of those that have begun before, by this disk and by the other nodes.
    pub(super) last: Option<Incarnation>,
    /// The newest that other nodes have heard in a group.
    pub(super) in_force: Option<Incarnation>,
    pub(super) begins: Incarnation,
    /// No other node could say whether there were more.
    pub(super) silence: bool,
}

/// Asks the disk and the others which lives there were.
pub(super) async fn lives(
    plan: &ClusterPlan,
    unborn: &Arc<Local>,
    secured: Option<&Secured>,
) -> Result<Incarnations, StartError> {
    let unusable = |source| unusable(plan, source);
    let noted = last_incarnation(&plan.data_dir).map_err(unusable)?;
    let used = last_incarnation(&control_store(plan)).map_err(unusable)?;
    let patience = noted.map_or(FIRST_QUESTION, |_| QUERY_TIMEOUT);
    let peers: Peers = Arc::new(Grpc::new(unborn, secured.map(|secured| &secured.tls)));
    let told = known_lives(unborn, &peers, patience).await;
    let now = unborn.clock.unix_millis() / 1_000;
    let skip = rand::random();
    let begins = next_incarnation(noted.max(used), now, told.newest, skip).map_err(unusable)?;
    Ok(Incarnations {
        last: noted.max(told.in_force),
        in_force: told.in_force,
        begins,
        silence: told.silence,
    })
}

/// What is unsettled about the store that is there, and was perhaps before this start. Two that
/// agree need each other's votes: there it is of no account.
pub(super) fn doubt(
    plan: &ClusterPlan,
    local: &Local,
) -> std::io::Result<Option<SuspectedRollback>> {
    let store = control_store(plan);
    let Some(before) = local
        .follows
        .filter(|_| local.silence && plan.members.len() > 2)
    else {
        return Ok(None);
    };
    let since = local.incarnation;
    let earlier = SuspectedRollback::of(&store)?;
    Ok(Some(earlier.unwrap_or(SuspectedRollback { before, since })))
}

/// Forgets what was unsettled, as soon as it is not.
pub(super) async fn settle(local: Arc<Local>, store: PathBuf) {
    local.settled().await;
    local.gives_up_nothing().await;
    if let Err(error) = SuspectedRollback::forget(&store) {
        tracing::warn!(%error, "cannot record that the store is current; it will be verified again at the next start");
    }
}
