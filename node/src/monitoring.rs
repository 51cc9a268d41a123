//! Tasks that produce alarms, events and the metric history.
//!
//! ```text
//! NodeView, audit, peer's journal ──► journal task ──► snapshot ──► operators, peer
//!                                                         ▼
//! NodeView, peer's metrics ─────────► recorder ──► writer (thread "archive") ──► disk
//! ```
//!
//! No task waits for a quorum, and only the writer waits for the disk. Forwarding waits for none of them.

mod commits;
mod conditions;
mod journal;
mod peer_losses;
mod recorder;
mod services;
mod state_changes;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use runtime::Subsystem;
use tokio::sync::oneshot;

use crate::configuration::confirm;
use crate::peer::rpc::PeerClient;
use crate::records::{RecordChannels, Records, traffic, writer};
use crate::status::NodeView;

/// The handles that the monitoring tasks share.
#[derive(Clone)]
pub(crate) struct Monitor {
    pub(crate) view: NodeView,
    pub(crate) records: Records,
    pub(crate) peer: PeerClient,
}

/// Starts the monitoring tasks, which keep their files in `directory`. `peer_rpc` serves the peer's requests.
pub(crate) fn start(
    ctx: &Monitor,
    ends: RecordChannels,
    peer_rpc: impl Future<Output = ()> + Send + 'static,
    directory: PathBuf,
    subsystem: &mut Subsystem,
) -> anyhow::Result<()> {
    let RecordChannels {
        snapshot,
        store_stats,
        traffic,
        journal_inputs,
        jobs,
    } = ends;
    let (found, journal) = oneshot::channel();
    let started = subsystem.spawn_thread("archive", move |_| writer::run(directory, found, jobs));
    started.context("cannot start the archive thread")?;
    let (ctx, mut shutdown) = (ctx.clone(), subsystem.shutdown());
    subsystem.spawn("oversight", async move {
        // Cancel safe: each task resumes from the state on disk and in the control group.
        tokio::select! {
            () = services::run(&ctx.view) => {}
            () = journal::run(&ctx, journal, journal_inputs, &snapshot) => {}
            () = journal::follow_peer(&ctx) => {}
            () = writer::persist_journal(&ctx.records) => {}
            () = recorder::record(&ctx, &store_stats) => {}
            () = recorder::follow_peer(&ctx) => {}
            () = traffic::follow(&ctx.view.site, ctx.view.clock, &ctx.view.data_plane, &ctx.view.running, &traffic) => {}
            () = confirm::watch(ctx.view.cluster.control.clone(), ctx.view.clock) => {}
            () = peer_rpc => {}
            () = shutdown.requested() => {}
        }
        // A task may end during shutdown before the request arrives here. Wait, so that this is not reported as a
        // failure.
        shutdown.requested().await;
        // Save the journal once more: its last entry may be the request that stopped the node.
        let journal = Arc::clone(&snapshot.get().journal);
        // An empty journal has not been loaded yet, and must not overwrite the file.
        if journal.entries().next().is_some() {
            let _or_lost = ctx.records
                .archive(move |archive| archive.journal.persist(&journal))
                .await;
        }
    });
    Ok(())
}
