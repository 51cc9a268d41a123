//! What the node keeps for its operators: alarms, events, the history of metrics (ADR 35).
//!
//! ```text
//!  desk ──conditions, states──► warden ──board──► operators, the other node
//!  audit, acknowledgements ───►   ▲  └──► scribe ──► vault (thread "archive") ──► disk
//!  the other node's journal ──────┘                    ▲  ▲
//!  desk ──readings──► recorder ────────────────────────┘  └── the other node's metrics
//! ```
//! Nothing here waits for a quorum, and nothing but the vault for a disk. Forwarding waits for none of it.

mod conditions;
mod journal;
mod peer_losses;
mod recorder;
mod state_changes;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use runtime::Subsystem;
use tokio::sync::oneshot;

use crate::configuration::confirm;
use crate::peer::rpc::PeerClient;
use crate::records::{Ends, Oversight, traffic, writer};
use crate::status::NodeView;

/// The handles that the monitoring tasks share.
#[derive(Debug, Clone)]
pub(crate) struct Monitor {
    pub(crate) view: NodeView,
    pub(crate) records: Oversight,
    pub(crate) peer: PeerClient,
}

/// Starts all parts; they keep their files in `directory`, and answer the other node's operators at `place`.
pub(crate) fn start(
    ctx: &Monitor,
    ends: Ends,
    answering: impl Future<Output = ()> + Send + 'static,
    directory: PathBuf,
    subsystem: &mut Subsystem,
) -> anyhow::Result<()> {
    let Ends {
        board,
        kept,
        shares,
        posts,
        jobs,
    } = ends;
    let (found, journal) = oneshot::channel();
    let started = subsystem.spawn_thread("archive", move |_| writer::run(directory, found, jobs));
    started.context("nobody can keep metrics and events")?;
    let (ctx, mut shutdown) = (ctx.clone(), subsystem.shutdown());
    subsystem.spawn("oversight", async move {
        // Cancel safe: each goes on from what is on the disk and agreed on.
        tokio::select! {
            () = journal::run(&ctx, journal, posts, &board) => {}
            () = journal::follow_peer(&ctx) => {}
            () = writer::keep_journal(&ctx.records) => {}
            () = recorder::record(&ctx, &kept) => {}
            () = recorder::follow_peer(&ctx) => {}
            () = traffic::follow(&ctx.view.site, ctx.view.clock, &ctx.view.data_plane, &ctx.view.running, &shares) => {}
            () = confirm::watch(ctx.view.cluster.control.clone(), ctx.view.clock) => {}
            () = answering => {}
            () = shutdown.requested() => {}
        }
        // A part may end because the node does, before it is told: that is no reason to call it broken.
        shutdown.requested().await;
        // The last order may be the one that ends the node.
        let journal = Arc::clone(&board.borrow().journal);
        // An empty one has not been read yet.
        if journal.entries().next().is_some() {
            let _or_lost = ctx.records
                .vault(move |vault| vault.journal.keep(&journal))
                .await;
        }
    });
    Ok(())
}
