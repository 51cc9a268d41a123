//! Starts the routing actor and the BFD actor, each on its own thread.

use anyhow::Context as _;
use runtime::mailbox::mailbox;
use runtime::{MailboxSender, Subsystem, watch};

use super::SharedHandles;
use crate::configuration::running::RunningConfig;
use crate::routing::bfd::{BfdActor, BfdContext, BfdHandle};
use crate::routing::{RoutingActor, RoutingCommand, RoutingContext, RoutingSnapshot};

/// Starts both actors. Returns the receiver of the routing snapshots, the sender of routing commands and the handle to
/// BFD. The queue holds only one command, because a second queued request to restart FRR would be redundant.
pub(super) fn start(
    parts: &SharedHandles,
    running: watch::Receiver<RunningConfig>,
    links: watch::Receiver<()>,
    subsystem: &mut Subsystem,
) -> anyhow::Result<(
    watch::Receiver<RoutingSnapshot>,
    MailboxSender<RoutingCommand>,
    BfdHandle,
)> {
    let (snapshot, shown) = watch::channel(RoutingSnapshot {
        routing: parts.tunnel_networks.get().initial_routing(),
        ..RoutingSnapshot::default()
    });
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
        tunnel_networks: parts.tunnel_networks.clone(),
        down_tunnels: parts.tunnels.watch_down_tunnels(),
    };
    let actor = RoutingActor::new(context, &parts.cluster, running.clone(), links, orders);
    let run = (subsystem.actors()).run("routing", parts.clock, actor, subsystem.shutdown());
    let runtime = tokio::runtime::Handle::current();
    let started = subsystem.spawn_thread("routing", move |_| runtime.block_on(run));
    started.context("cannot start the routing thread")?;
    let bfd = BfdHandle::default();
    let context = BfdContext {
        site: parts.identity.clone(),
        clock: parts.clock,
        punt: parts.data_plane.punt(),
        roles: parts.roles.clone(),
        running,
        routing: shown.clone(),
        routing_commands: order_sender.clone(),
        handle: bfd.clone(),
    };
    start_bfd(context, subsystem).context("cannot start the BFD thread")?;
    Ok((shown, order_sender, bfd))
}

/// Starts the BFD actor in a runtime of its own, so that no other task can delay its timers.
fn start_bfd(context: BfdContext, subsystem: &mut Subsystem) -> std::io::Result<()> {
    let (actors, clock) = (subsystem.actors(), context.clock);
    let run = actors.run("bfd", clock, BfdActor::new(context), subsystem.shutdown());
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    subsystem.spawn_thread("bfd", move |_| runtime.block_on(run))
}
