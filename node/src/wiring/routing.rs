//! Starts the routing task and the task that replicates its learnt routes.

use anyhow::Context as _;
use runtime::mailbox::mailbox;
use runtime::{Outlet, Subsystem};
use tokio::sync::watch;

use super::Parts;
use crate::configuration::running::Running;
use crate::routing::{Order, Router, RoutingContext, View, convergence};

/// Gives what the actor shows of itself, and the way to give it orders: one waits, and a second restart would add nothing.
pub(super) fn start(
    parts: &Parts,
    running: watch::Receiver<Running>,
    subsystem: &mut Subsystem,
) -> anyhow::Result<(watch::Receiver<View>, Outlet<Order>)> {
    let (shared, wanted) = watch::channel(None);
    let (view, shown) = watch::channel(View::default());
    let (order_sender, orders) = mailbox(1);
    let (film, records) = mailbox(convergence::BOUND);
    let router = Router::new(RoutingContext {
        site: parts.site.clone(),
        clock: parts.clock,
        state: parts.cluster.state.clone(),
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        programs: frr::Installation::new(parts.frr_directory.clone()),
        home: parts.data_directory.join("frr"),
        shared,
        view,
        film,
    });
    let runtime = tokio::runtime::Handle::current();
    let route = move |shutdown| runtime.block_on(router.run(running, orders, shutdown));
    let started = subsystem.spawn_thread("routing", route);
    started.context("cannot start the routing thread")?;
    let sharing = parts.cluster.state.clone().share_routes(wanted);
    let recording = convergence::record(records, parts.cluster.control.clone(), parts.clock);
    let mut shutdown = subsystem.shutdown();
    subsystem.spawn("routes", async move {
        // Cancel safe: whoever learns routes next compares again.
        tokio::select! {
            () = sharing => {}
            () = recording => {}
            () = shutdown.requested() => {}
        }
    });
    Ok((shown, order_sender))
}
