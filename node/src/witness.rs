//! Runs a witness, which votes in both Raft groups and holds no other state.

use std::path::Path;

use admin::bootstrap::MemberListWriter;
use admin::bootstrap::removed::RemovalWatch;
use anyhow::{Context, bail};
use config::bootstrap::Bootstrap;
use runtime::{Clock, Subsystem};

use crate::shutdown;

/// Runs the witness until it receives a stop signal, is removed, or one of its tasks exits.
pub(crate) async fn run(bootstrap: &Bootstrap, file: &Path) -> anyhow::Result<()> {
    if !bootstrap.is_witness() {
        bail!("this member is a node, not a witness: start it with 'tandem node'");
    }
    let mut subsystem = Subsystem::default();
    let clock = Clock::start();
    let cluster = raft::start_raft_groups(plan::cluster::compile(bootstrap), clock, &mut subsystem)
        .await
        .context("cannot start Raft on this witness")?;
    let seeds = MemberListWriter::new(file, bootstrap.local_id, &cluster.control);
    subsystem.spawn_actor("node.toml", clock, seeds);
    let mut handlers = context::peer::server::PeerHandlers::default();
    features::rollout::agent::serve(&mut handlers, &bootstrap.data_directory);
    handlers.start(&cluster, clock, &mut subsystem)?;
    tracing::info!(cluster = %bootstrap.cluster_name, "witness votes");
    let removal = RemovalWatch::new(bootstrap, &cluster.control);
    shutdown::run_until_stopped(subsystem, removal, None, None).await
}
