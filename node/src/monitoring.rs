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
        board,
        kept,
        shares,
        posts,
        jobs,
    } = ends;
    let (found, journal) = oneshot::channel();
    let started = subsystem.spawn_thread("archive", move |_| writer::run(directory, found, jobs));
    started.context("cannot start the archive thread")?;
    let (ctx, mut shutdown) = (ctx.clone(), subsystem.shutdown());
    subsystem.spawn("oversight", async move {
        // Cancel safe: each goes on from what is on the disk and agreed on.
        tokio::select! {
            () = services::run(&ctx.view) => {}
            () = journal::run(&ctx, journal, posts, &board) => {}
            () = journal::follow_peer(&ctx) => {}
            () = writer::keep_journal(&ctx.records) => {}
            () = recorder::record(&ctx, &kept) => {}
            () = recorder::follow_peer(&ctx) => {}
            () = traffic::follow(&ctx.view.site, ctx.view.clock, &ctx.view.data_plane, &ctx.view.running, &shares) => {}
            () = confirm::watch(ctx.view.cluster.control.clone(), ctx.view.clock) => {}
            () = peer_rpc => {}
            () = shutdown.requested() => {}
        }
        // A part may end because the node does, before it is told: that is no reason to call it broken.
        shutdown.requested().await;
        // The last order may be the one that ends the node.
        let journal = Arc::clone(&board.borrow().journal);
        // An empty one has not been read yet.
        if journal.entries().next().is_some() {
            let _or_lost = ctx.records
                .archive(move |archive| archive.journal.keep(&journal))
                .await;
        }
    });
    Ok(())
}
