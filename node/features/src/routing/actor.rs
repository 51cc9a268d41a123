//! The routing actor. It has its own thread, because a full table occupies it for seconds.

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ::routing::{Event, Neighbor, TrackedOrRecursiveRoute};
use config::valid::RoutingPlacement;
use context::identity::NodeIdentity;
use context::inputs::WatchedInputs;
use context::roles::GroupRoles;
use context::running::RunningConfig;
use fib::{Fib, Origin};
use forwarding::Routing;
use plan::routes::ConfiguredRouting;
use raft::{Cluster, StateGroupHandle};
use runtime::actor::{self, Actor};
use runtime::mailbox::mailbox;
use runtime::{Clock, Mailbox, MailboxSender, watch};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use types::{Giid, Instant};
use vrrp::NeighborReachability;

use super::local::{FrrStackInputs, LocalRoutingStack};
use super::tunnel_networks::{LearnedTunnelNetworks, TunnelRouteRecorder};
use super::updates::RouteUpdateStats;
use super::view::{RoutingSnapshot, StaleRouteSweepRecord};
use super::{convergence, local, next_hops};

const STALE_ROUTE_SWEEP_HISTORY_LEN: usize = 20;

pub(super) struct RoutingContext {
    pub site: NodeIdentity,
    pub clock: Clock,
    pub state_group: StateGroupHandle,
    pub data_plane: forwarding::Handle,
    pub roles: GroupRoles,
    /// The directory of the FRR daemons' executables.
    pub frr_directory: PathBuf,
    pub(crate) default_socket_directory: PathBuf,
    pub snapshot: watch::Sender<RoutingSnapshot>,
    pub tunnel_networks: watch::Sender<LearnedTunnelNetworks>,
    /// Signals each snapshot with a new state of the next hops.
    pub(crate) next_hop_changes: watch::Sender<()>,
    pub(crate) down_tunnels: watch::Receiver<BTreeSet<Giid>>,
}

pub(super) enum RoutingCommand {
    Restart,
    /// Notify the routing neighbours that this node is stopping and no peer takes over. The reply is sent once that is
    /// done.
    NotifyShutdown(oneshot::Sender<()>),
    /// Stop using the stale routes of a neighbour whose BFD session has failed.
    DropStaleRoutesOf(Neighbor),
}

pub(super) enum RoutingMessage {
    ConfigChanged,
    Command(RoutingCommand),
    /// A role, a link, a tracked neighbour or the peer's status has changed.
    ReachabilityChanged,
    /// The routes have changed. Holds the event of the local FRR stack, or `None` if only FRR's status or the
    /// replicated routes have changed.
    RoutesChanged(Option<Event>),
}

pub(super) struct RoutingActor {
    pub(super) ctx: RoutingContext,
    pub(super) frr_installation: frr::Installation,
    pub(super) running: watch::Receiver<RunningConfig>,
    pub(super) commands: Mailbox<RoutingCommand>,
    pub(super) role_changes: watch::Receiver<()>,
    pub(super) link_changes: WatchedInputs,
    pub(super) status_changes: watch::Receiver<()>,
    pub(super) route_changes: WatchedInputs,
    pub(super) tunnel_route_recorder: TunnelRouteRecorder,
    /// The learned routes to replicate through the state group; `None` while this node must not write them.
    pub(super) replicated_routes: watch::Sender<Option<Fib>>,
    pub(super) convergence_records: MailboxSender<raft_state::RoutingConvergence>,
    /// The tasks that commit the learned routes and the convergence records through Raft, so that the actor never waits
    /// for a quorum.
    pub(super) proposal_tasks: JoinSet<()>,
    /// Whether the routing neighbours have been notified of the shutdown. The actor then only waits to be stopped.
    pub(super) has_notified_shutdown: bool,
    /// The configuration that `intent` was compiled from. A fetched address-set does not replace it.
    compiled_config: Option<Arc<plan::Operational>>,
    pub(super) intent: Arc<ConfiguredRouting>,
    pub(super) dependent_routes: Vec<TrackedOrRecursiveRoute>,
    pub(super) next_hops: next_hops::NextHopMonitor,
    /// The FRR stack and its RIB; `None` while routing is not placed on this node.
    pub(super) local_stack: Option<LocalRoutingStack>,
    /// The replica of the routes that the peer has learned.
    pub(super) peer_routes: Fib,
    /// The routing protocols whose routes this node inherited from the peer as stale routes, and has not swept since.
    pub(super) taken_over_protocols: BTreeSet<Origin>,
    pub(super) sweeps: VecDeque<StaleRouteSweepRecord>,
    /// Old FIB versions that session processors may still be reading.
    pub(super) retired_versions: Vec<Arc<Routing>>,
    pub(super) polled_at: Instant,
    pub(super) poll_at: Option<Instant>,
    pub(super) updates: RouteUpdateStats,
}

impl Actor for RoutingActor {
    type Message = RoutingMessage;

    async fn receive(&mut self) -> Option<RoutingMessage> {
        if self.has_notified_shutdown {
            return std::future::pending().await;
        }
        let replica = self.local_stack.as_ref().map(|here| &here.route_replica);
        let follows_status = self.next_hops.has_standby_interface()
            || self.runs_on_active_only()
                && replica.is_some_and(|it| !it.has_loaded_replicated_routes);
        // Cancel safe: no branch consumes input until it completes. Biased, so that a full table delays no other input.
        tokio::select! {
            biased;
            Ok(()) = self.running.changed() => Some(RoutingMessage::ConfigChanged),
            Some(command) = self.commands.next() => Some(RoutingMessage::Command(command)),
            Ok(()) = self.role_changes.changed() => Some(RoutingMessage::ReachabilityChanged),
            _ = self.link_changes.changed(), if !self.next_hops.has_nothing_to_monitor() => Some(RoutingMessage::ReachabilityChanged),
            Ok(()) = self.status_changes.changed(), if follows_status => Some(RoutingMessage::ReachabilityChanged),
            _ = self.route_changes.changed() => Some(RoutingMessage::RoutesChanged(None)),
            event = next_frr_event(self.local_stack.as_mut()) => Some(RoutingMessage::RoutesChanged(event)),
            _ended = self.proposal_tasks.join_next() => None,
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.poll_at.filter(|_| !self.has_notified_shutdown)
    }

    async fn handle(&mut self, event: actor::Event<RoutingMessage>, now: Instant) {
        let message = match event {
            actor::Event::Started => RoutingMessage::ConfigChanged,
            actor::Event::Deadline => return self.poll().await,
            actor::Event::Message(message) => message,
        };
        match message {
            RoutingMessage::ConfigChanged => {
                self.configure();
                return self.poll().await;
            }
            RoutingMessage::Command(RoutingCommand::NotifyShutdown(done)) => {
                self.notify_neighbors_of_shutdown().await;
                let _may_have_timed_out = done.send(());
                self.has_notified_shutdown = true;
                return;
            }
            RoutingMessage::Command(RoutingCommand::Restart) => {
                if let Some(here) = &mut self.local_stack {
                    here.stop(now);
                }
            }
            RoutingMessage::Command(RoutingCommand::DropStaleRoutesOf(neighbor)) => {
                // After a takeover, only a poll loads the stale routes.
                self.poll().await;
                self.update_rib(Event::NeighborUnreachable(neighbor));
            }
            RoutingMessage::ReachabilityChanged => self.next_hops.poll_no_later_than(now),
            RoutingMessage::RoutesChanged(Some(event)) => self.update_rib(event),
            RoutingMessage::RoutesChanged(None) => {}
        }
        // A burst of messages shares one poll.
        self.poll_at = Some(self.polled_at + self.updates.fib_publish_delay());
        if self.poll_at <= Some(self.ctx.clock.now()) {
            self.poll().await;
        }
    }
}

impl RoutingActor {
    /// Creates the routing actor. `links` signals each change of a Linux device.
    pub(super) fn new(
        ctx: RoutingContext,
        cluster: &Cluster,
        running: watch::Receiver<RunningConfig>,
        links: watch::Receiver<()>,
        commands: Mailbox<RoutingCommand>,
    ) -> Self {
        let (replicated_routes, wanted) = watch::channel(None);
        let (convergence_records, records) = mailbox(convergence::RECORD_QUEUE_CAPACITY);
        let mut proposal_tasks = JoinSet::new();
        proposal_tasks.spawn(cluster.state.clone().replicate_routes(wanted));
        let control = cluster.control.clone();
        proposal_tasks.spawn(convergence::commit_convergence_records(
            records, control, ctx.clock,
        ));
        Self {
            frr_installation: frr::Installation::new(ctx.frr_directory.clone()),
            running,
            commands,
            role_changes: ctx.roles.subscribe_to_changes(),
            link_changes: WatchedInputs::default()
                .with(links)
                .with(ctx.down_tunnels.clone())
                .with(ctx.data_plane.topology_changes()),
            status_changes: ctx.state_group.status_changes(),
            route_changes: WatchedInputs::default()
                .with(ctx.state_group.route_changes())
                .with(ctx.tunnel_networks.subscribe()),
            tunnel_route_recorder: TunnelRouteRecorder::default(),
            replicated_routes,
            convergence_records,
            proposal_tasks,
            has_notified_shutdown: false,
            ctx,
            compiled_config: None,
            intent: Arc::default(),
            dependent_routes: Vec::new(),
            next_hops: next_hops::NextHopMonitor::default(),
            local_stack: None,
            peer_routes: Fib::default(),
            taken_over_protocols: BTreeSet::new(),
            sweeps: VecDeque::new(),
            retired_versions: Vec::new(),
            polled_at: Instant::START,
            poll_at: None,
            updates: RouteUpdateStats::default(),
        }
    }

    fn configure(&mut self) {
        let (site, running) = (&self.ctx.site, self.running.get_and_mark_seen());
        let before = self.compiled_config.replace(Arc::clone(&running.valid));
        if before.is_none_or(|it| !Arc::ptr_eq(&it, &running.valid))
            && let Ok((router, node)) = site.find_router_and_node(&running.valid)
        {
            self.intent = Arc::new(ConfiguredRouting::of(router, node));
            self.next_hops
                .configure(&self.intent, running.valid.authority(), router, node);
        }
    }

    /// Whether routing runs only on the active node, which learns routes for both.
    pub(super) fn runs_on_active_only(&self) -> bool {
        let placement = self.intent.protocols.as_ref().map(|it| it.daemon_placement);
        placement == Some(RoutingPlacement::Active) && self.ctx.roles.first().is_some()
    }

    /// Whether a peer would continue this node's routing sessions after a failure.
    pub(super) fn would_peer_continue_routing(&self) -> bool {
        self.runs_on_active_only() && self.ctx.site.peer().is_some()
    }

    fn should_run_frr_here(&self) -> bool {
        let is_active = self.ctx.roles.is_active_for_first_group();
        self.intent.protocols.is_some() && (is_active || !self.runs_on_active_only())
    }

    fn update_rib(&mut self, event: Event) {
        // Ignore events from a stack that should no longer run here: it is cut off from its neighbours.
        let (is_placed, is_shared) = (self.should_run_frr_here(), self.runs_on_active_only());
        let Some(here) = self.local_stack.as_mut().filter(|_| is_placed) else {
            return;
        };
        self.updates.record_event(&event, self.ctx.clock.now());
        self.updates.mark_graceful_restarts(here.rib.stale());
        for swept in here.handle(event, &self.intent, self.ctx.clock) {
            let ends_takeover = self.taken_over_protocols.remove(&swept.sweep.origin);
            let role = self.ctx.roles.first();
            let role = role.filter(|_| is_shared && ends_takeover);
            if let Some(record) =
                role.and_then(|role| convergence::convergence_record_from_sweep(&swept, role))
            {
                let _logged_anyway = self.convergence_records.try_send(record);
            }
            self.updates.record_stale_route_sweep(&swept.sweep);
            self.sweeps.push_back(swept);
        }
        let surplus = self
            .sweeps
            .len()
            .saturating_sub(STALE_ROUTE_SWEEP_HISTORY_LEN);
        self.sweeps.drain(..surplus);
    }

    pub(super) fn socket_directory(&self) -> &Path {
        let stack = self.local_stack.as_ref();
        let home = stack.and_then(LocalRoutingStack::socket_directory);
        home.unwrap_or(&self.ctx.default_socket_directory)
    }

    async fn notify_neighbors_of_shutdown(&mut self) {
        let status = self.local_stack.as_ref().map(LocalRoutingStack::status);
        let daemons: Vec<_> = status.unwrap_or_default().daemons.into_keys().collect();
        frr::shut_down_protocols(self.socket_directory(), &daemons, self.ctx.clock).await;
    }

    /// Updates tracked routes, next hops, placement and FRR from the current inputs, publishes the result, and
    /// schedules the next poll.
    async fn poll(&mut self) {
        if !self.should_run_frr_here() && !self.would_peer_continue_routing() {
            self.notify_neighbors_of_shutdown().await;
        }
        self.update_tracked_routes();
        self.next_hops.poll(&self.ctx);
        self.start_or_stop_local_stack();
        self.describe_network_to_rib();
        self.publish_routes();
        self.reconcile_frr_stack().await;
        // Nothing signals that a session processor has released an old FIB version.
        let tick = (!self.retired_versions.is_empty()).then(|| {
            self.ctx
                .clock
                .next_tick(next_hops::POLL_INTERVAL_WHILE_HEALTHY)
        });
        let stack = self.local_stack.as_ref();
        let sweep = stack.and_then(|it| it.rib.next_deadline());
        let deadlines = [self.next_hops.poll_at, sweep, tick];
        self.poll_at = deadlines.into_iter().flatten().min();
        self.polled_at = self.ctx.clock.now();
    }

    async fn reconcile_frr_stack(&mut self) {
        let is_standby = !self.ctx.roles.is_active_for_first_group();
        let now = self.ctx.clock.now();
        let Some(here) = &mut self.local_stack else {
            return;
        };
        let inputs = FrrStackInputs {
            intent: Arc::clone(&self.intent),
            tracked_and_recursive_routes: self.dependent_routes.clone(),
            is_standby,
        };
        let version = self.frr_installation.version(now).ok();
        let down = self.next_hops.links_down_for_frr(now);
        let before = (here.punt_filter(), here.start_error_and_retry_at.clone());
        here.reconcile(&self.ctx, inputs, version, down).await;
        if before != (here.punt_filter(), here.start_error_and_retry_at.clone()) {
            self.publish_routes();
        }
    }

    fn update_tracked_routes(&mut self) {
        let statuses = self.ctx.roles.statuses();
        let neighbors = statuses.iter().flat_map(|status| &status.neighbors);
        let lost =
            neighbors.filter(|neighbor| neighbor.reachability != NeighborReachability::Reached);
        let lost: BTreeSet<_> = lost.map(|neighbor| neighbor.address).collect();
        let routes = self.intent.recursive_and_tracked_routes.iter();
        let routes = routes.map(|&(route, is_tracked)| TrackedOrRecursiveRoute {
            is_gateway_down: is_tracked && lost.contains(&route.gateway),
            ..route
        });
        self.dependent_routes = routes.collect();
    }

    fn start_or_stop_local_stack(&mut self) {
        let intent = Arc::clone(&self.intent);
        let Some(protocols) = intent
            .protocols
            .as_ref()
            .filter(|_| self.should_run_frr_here())
        else {
            if let Some(here) = self.local_stack.take() {
                tracing::info!("stopping the routing stack on this node");
                self.peer_routes = here.rib.learnt().clone();
            }
            let origins = intent
                .protocols
                .iter()
                .flat_map(local::configured_route_origins);
            self.taken_over_protocols = origins.collect();
            let committed = self.ctx.state_group.routes();
            if !self.runs_on_active_only() {
                self.peer_routes = Fib::default();
            } else if committed.was_complete {
                self.peer_routes = committed.fib;
            }
            return;
        };
        let is_new = self.local_stack.is_none();
        let here = self.local_stack.get_or_insert_default();
        let configured = here.configure(protocols);
        self.update_rib(configured.unwrap_or(Event::Tick));
        if is_new {
            let copy = std::mem::take(&mut self.peer_routes);
            tracing::info!(held = copy.len(), "starting the routing stack on this node");
            self.load_peer_routes_as_stale(&copy);
        }
        // A node that has just started may become active before it has received the peer's routes.
        let (is_shared, ctx) = (self.runs_on_active_only(), &self.ctx);
        let here = self.local_stack.as_mut().filter(|_| is_shared);
        if let Some(committed) =
            here.and_then(|here| here.route_replica.load_replicated_routes_once(ctx))
        {
            self.load_peer_routes_as_stale(&committed);
        }
    }

    /// Loads the peer's `routes` into the RIB as stale, except the next hops on the peer's own interfaces.
    fn load_peer_routes_as_stale(&mut self, routes: &Fib) {
        let usable = ::routing::without_next_hops_on(&self.intent.peer_only_interfaces, routes);
        self.update_rib(Event::InheritedRoutes(usable));
    }

    /// Tells the RIB what it needs to judge stale next hops: the links that are down, and where the BGP neighbours are.
    fn describe_network_to_rib(&mut self) {
        let now = self.ctx.clock.now();
        self.update_rib(Event::LinksDown(self.next_hops.links_down_for_frr(now)));
        let here = self.local_stack.as_mut();
        if let Some(event) = here.and_then(|it| it.locate_bgp_neighbors(&self.ctx, &self.intent)) {
            self.update_rib(event);
        }
    }

    fn publish_snapshot(&self, snapshot: RoutingSnapshot) {
        let before = self.ctx.snapshot.get();
        let has_new_next_hops =
            !Arc::ptr_eq(&snapshot.routing.next_hops, &before.routing.next_hops);
        if snapshot.may_differ_from(&before) {
            self.ctx.snapshot.send(snapshot);
        }
        if has_new_next_hops {
            self.ctx.next_hop_changes.send(());
        }
    }

    fn publish_routes(&mut self) {
        let began = self.ctx.clock.now();
        let is_shared = self.runs_on_active_only();
        let has_role = self.ctx.roles.is_active_for_first_group();
        let local = self.local_stack.as_ref().map(|here| here.rib.learnt());
        let learnt = local.unwrap_or(&self.peer_routes).clone();
        let shared = match &mut self.local_stack {
            Some(here) if is_shared => here.route_replica.routes_to_replicate(&learnt, &self.ctx),
            // Clear the replicated routes, or they would be held as stale whenever the protocols are enabled again.
            Some(_) | None if !is_shared && has_role => {
                (!self.ctx.state_group.routes().fib.is_empty()).then(Fib::default)
            }
            Some(_) | None => None,
        };
        // Comparing the tables themselves would read every route.
        let checksum = |routes: &Option<Fib>| routes.as_ref().map(Fib::checksum);
        if checksum(&shared) != checksum(&self.replicated_routes.get()) {
            self.replicated_routes.send(shared);
        }
        let mut view = RoutingSnapshot::of(self, learnt);
        view.routing.learned_tunnel_networks = self.tunnel_route_recorder.record(
            &self.ctx.tunnel_networks,
            &view.routing.fib,
            &self.intent.tunnel_names,
        );
        let dependent = &self.dependent_routes;
        view.unreachable_services_and_routes = self
            .next_hops
            .unreachable_service_and_route_names(&view.routing, dependent);
        let before = self.ctx.snapshot.get().routing.clone();
        let is_new = before.fib.checksum() != view.routing.fib.checksum();
        if before.has_same_routes(&view.routing)
            && before.frr_packet_filter == view.routing.frr_packet_filter
        {
            view.routing = before;
        } else {
            self.retired_versions
                .push(self.ctx.data_plane.routes().publish(view.routing.clone()));
        }
        if is_new {
            // The FIB provides the next hop of a service-route that has only a target.
            self.next_hops
                .poll_no_later_than(began + next_hops::POLL_INTERVAL_WHILE_FAILING);
        }
        self.updates
            .record_fib_publish_latency(began, is_new.then(|| self.ctx.clock.now()));
        view.update_stats = self.updates;
        self.retired_versions
            .retain(|version| Arc::strong_count(version) > 1);
        self.publish_snapshot(view);
    }
}

/// Waits for the next event of the local FRR stack, or forever if none runs. Cancel safe.
async fn next_frr_event(here: Option<&mut LocalRoutingStack>) -> Option<Event> {
    match here {
        Some(here) => here.next_event().await,
        None => std::future::pending().await,
    }
}
