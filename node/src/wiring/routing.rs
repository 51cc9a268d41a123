//! Starts the routing actor on its own thread.

use anyhow::Context as _;
use runtime::mailbox::mailbox;
use runtime::{MailboxSender, Subsystem, watch};

use super::SharedHandles;
use crate::configuration::running::RunningConfig;
use crate::routing::{RoutingActor, RoutingCommand, RoutingContext, RoutingSnapshot};

/// Starts the routing actor, and returns the receiver of its snapshots and the sender of its commands. The queue holds
/// only one command, because a second queued request to restart FRR would be redundant.
pub(super) fn start(
    parts: &SharedHandles,
    running: watch::Receiver<RunningConfig>,
    links: watch::Receiver<()>,
    subsystem: &mut Subsystem,
) -> anyhow::Result<(
    watch::Receiver<RoutingSnapshot>,
    MailboxSender<RoutingCommand>,
)> {
    let (snapshot, shown) = watch::channel(RoutingSnapshot::default());
    let (order_sender, orders) = mailbox(1);
    let context = RoutingContext {
        site: parts.identity.clone(),
        clock: parts.clock,
        state_group: parts.cluster.state.clone(),
        data_plane: parts.data_plane.clone(),
        roles: parts.roles.clone(),
        frr_directory: parts.frr_directory.clone(),
        default_socket_directory: parts.data_directory.join("frr"),
        snapshot,
    };
    let actor = RoutingActor::new(context, &parts.cluster, running, links, orders);
    let run = (subsystem.actors()).run("routing", parts.clock, actor, subsystem.shutdown());
    let runtime = tokio::runtime::Handle::current();
    let started = subsystem.spawn_thread("routing", move |_| runtime.block_on(run));
    started.context("cannot start the routing thread")?;
    Ok((shown, order_sender))
}
