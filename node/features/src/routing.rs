//! Runs FRR while it is placed on this node, and otherwise holds a copy of the peer's
//! routes.
//!
//! ```text
//!  here:       FRR ──► Rib ──learnt──┬──► overlay ──► data plane
//!                                    └──► state group
//!  elsewhere:  state group ──learnt─────► overlay ──► data plane
//! ```
//!
//! At a takeover the data plane already has the routes and keeps using them.

mod actor;
mod bfd;
mod bgp_neighbors;
mod convergence;
pub mod default_paths;
mod failback;
mod faults;
mod local;
mod metrics;
mod missing_gateways;
mod next_hops;
mod peer_failures;
mod reachability;
mod replica;
mod requests;
pub mod service_paths;
mod socket_directory;
mod status;
mod tunnel_networks;
mod unanswered_uplinks;
mod updates;
mod uplink_health;
mod view;

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::Context as _;
use context::faults::FaultCheck;
use context::{Alarm, Feature, NodeContext, ObjectState, Setup};
use proto::ops::Stat;
use runtime::mailbox::mailbox;
use runtime::{MailboxSender, watch};
use tokio::sync::oneshot;
use types::Giid;
use types::stat::MetricFamily;

use self::actor::{RoutingActor, RoutingCommand, RoutingContext};
use self::bfd::{BfdActor, BfdContext, BfdHandle};
pub use self::missing_gateways::{MissingGateway, missing_gateways};
pub use self::next_hops::with_recomputed_static_routes;
pub use self::status::{answer_routing, post_takeover_route_sweep_row};
use self::tunnel_networks::LearnedTunnelNetworks;
pub use self::tunnel_networks::StoredTunnelNetworks;
pub use self::view::{FrrStackSnapshot, RoutingSnapshot, StaleRouteSweepRecord};

#[derive(Clone)]
pub struct Routing {
    node: NodeContext,
    snapshot: watch::Receiver<RoutingSnapshot>,
    next_hop_changes: watch::Receiver<()>,
    commands: MailboxSender<RoutingCommand>,
    bfd: BfdHandle,
    tunnel_networks: watch::Sender<LearnedTunnelNetworks>,
}

impl Routing {
    /// Starts the routing actor and the BFD actor. `links` signals each change of a Linux device.
    pub(crate) fn start(
        setup: &mut Setup<'_>,
        stored: StoredTunnelNetworks,
        links: watch::Receiver<()>,
        down_tunnels: watch::Receiver<BTreeSet<Giid>>,
    ) -> anyhow::Result<Self> {
        let node = setup.node;
        let snapshot = watch::Sender::new(RoutingSnapshot {
            routing: stored.initial_routing(),
            ..RoutingSnapshot::default()
        });
        let next_hop_changes = watch::Sender::default();
        // A second queued request to restart FRR would be redundant.
        let (commands, command_queue) = mailbox(1);
        let routing = Self {
            node: node.clone(),
            snapshot: snapshot.subscribe(),
            next_hop_changes: next_hop_changes.subscribe(),
            commands,
            bfd: BfdHandle::default(),
            tunnel_networks: stored.start(setup),
        };
        let ctx = RoutingContext {
            site: node.identity.clone(),
            clock: node.clock,
            state_group: node.cluster.state.clone(),
            data_plane: node.data_plane.clone(),
            roles: node.roles.clone(),
            frr_directory: node.bootstrap.frr_directory.clone(),
            default_socket_directory: node.bootstrap.data_directory.join("frr"),
            snapshot,
            tunnel_networks: routing.tunnel_networks.clone(),
            next_hop_changes,
            down_tunnels,
        };
        let actor = RoutingActor::new(
            ctx,
            &node.cluster,
            node.running_config.clone(),
            links,
            command_queue,
        );
        let subsystem = &mut *setup.subsystem;
        let run = subsystem
            .actors()
            .run("routing", node.clock, actor, subsystem.shutdown());
        let runtime = tokio::runtime::Handle::current();
        let started = subsystem.spawn_thread("routing", move |_| runtime.block_on(run));
        started.context("cannot start the routing thread")?;
        routing
            .start_bfd(setup)
            .context("cannot start the BFD thread")?;
        setup.replicate(tunnel_networks::TunnelNetworkReplication(routing.clone()));
        Ok(routing)
    }

    fn start_bfd(&self, setup: &mut Setup<'_>) -> std::io::Result<()> {
        let ctx = BfdContext {
            site: self.node.identity.clone(),
            clock: self.node.clock,
            punt: self.node.data_plane.punt(),
            roles: self.node.roles.clone(),
            running: self.node.running_config.clone(),
            routing: self.watch(),
            routing_commands: self.commands.clone(),
            handle: self.bfd.clone(),
        };
        setup.replicate(self.bfd.clone());
        setup.spawn_on_thread("bfd", "bfd", BfdActor::new(ctx))
    }

    pub fn get(&self) -> Arc<RoutingSnapshot> {
        self.snapshot.get()
    }

    pub fn watch(&self) -> watch::Receiver<RoutingSnapshot> {
        self.snapshot.clone()
    }

    /// Tells the routing neighbours that this node stops, unless the other node continues their sessions.
    pub async fn notify_neighbors_of_shutdown(&self) {
        let (done, is_done) = oneshot::channel();
        if self.get().must_tell_neighbors_on_stop
            && self
                .commands
                .send(RoutingCommand::NotifyShutdown(done))
                .await
                .is_ok()
        {
            let _actor_has_ended = is_done.await;
        }
    }
}

impl Feature for Routing {
    fn fault_check(&self) -> Option<FaultCheck> {
        Some(faults::check(self))
    }

    fn alarms(&self) -> Vec<Alarm> {
        faults::alarms(self)
    }

    fn states(&self) -> Vec<ObjectState> {
        status::states(self)
    }

    fn stats(&self, family: MetricFamily) -> Option<Vec<Stat>> {
        metrics::stats(self, family)
    }
}
