//! Starts the routing task and the task that replicates its learnt routes.

use anyhow::Context as _;
use runtime::mailbox::mailbox;
use runtime::{MailboxSender, Subsystem, watch};

use super::SharedHandles;
use crate::configuration::running::RunningConfig;
use crate::routing::{RoutingCommand, RoutingContext, RoutingSnapshot, RoutingTask, convergence};

/// Starts routing, and returns its snapshot and its command queue. The queue holds one command, as a second restart
/// would add nothing.
pub(super) fn start(
    parts: &SharedHandles,
    running: watch::Receiver<RunningConfig>,
    subsystem: &mut Subsystem,
) -> anyhow::Result<(
    watch::Receiver<RoutingSnapshot>,
    MailboxSender<RoutingCommand>,
)> {
    let (replicated_routes, wanted) = watch::channel(None);
    let (view, shown) = watch::channel(RoutingSnapshot::default());
    let (order_sender, orders) = mailbox(1);
    let (convergence_records, records) = mailbox(convergence::RECORD_QUEUE_CAPACITY);
    let router = RoutingTask::new(RoutingContext {
        site: parts.site.clone(),
        clock: parts.clock,
        state: parts.cluster.state.clone(),
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        programs: frr::Installation::new(parts.frr_directory.clone()),
        home: parts.data_directory.join("frr"),
        replicated_routes,
        view,
        convergence_records,
    });
    let runtime = tokio::runtime::Handle::current();
    let route = move |shutdown| runtime.block_on(router.run(running, orders, shutdown));
    let started = subsystem.spawn_thread("routing", route);
    started.context("cannot start the routing thread")?;
    let sharing = parts.cluster.state.clone().replicate_routes(wanted);
    let recording = convergence::record(records, parts.cluster.control.clone(), parts.clock);
    let mut shutdown = subsystem.shutdown();
    subsystem.spawn("routes", async move {
        // Cancel safe: the next node to learn routes compares them with the replicated ones again.
        tokio::select! {
            () = sharing => {}
            () = recording => {}
            () = shutdown.requested() => {}
        }
    });
    Ok((shown, order_sender))
}
