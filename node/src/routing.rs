//! The routing task: runs FRR while it is placed on this node, and otherwise holds a copy of the peer's
//! routes.
//!
//! ```text
//!  here:       FRR ──► Rib ──learnt──┬──► overlay ──► data plane
//!                                    └──► state group
//!  elsewhere:  state group ──learnt─────► overlay ──► data plane
//! ```
//!
//! At a takeover the data plane already has the routes and keeps using them. The task has its own thread,
//! because a full table occupies it for seconds.

pub(crate) mod convergence;
mod local;
pub(crate) mod next_hops;
mod peer_failures;
mod reachability;
mod replica;
pub(crate) mod service_paths;
mod socket_directory;
mod updates;
mod view;

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ::routing::{DependentRoute, Event};
use config::valid::Placement;
use fib::{Fib, Origin};
use forwarding::Routing;
use raft::StateGroup;
use runtime::{Clock, Mailbox, MailboxSender, Shutdown, watch};
use tokio::sync::oneshot;
use types::{GroupId, Instant};
use vrrp::NeighborReachability;

use crate::configuration::running::RunningConfig;
use crate::plan;
use crate::plan::routes::RoutingIntent;
use crate::process::site::NodeIdentity;
use crate::roles::Roles;
use local::LocalStack;
use updates::RouteUpdateStats;

pub(crate) use view::{RoutingSnapshot, StackView, SweepRecord};

/// How often the role, the tracked gateways and the replicated routes are polled. `IDLE_POLL_INTERVAL` applies if none
/// of them is relevant.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Number of recent stale-route sweeps kept for display.
const SWEEP_HISTORY_LEN: usize = 20;

/// The handles and paths that the routing task uses.
pub(crate) struct RoutingContext {
    pub(crate) site: NodeIdentity,
    pub(crate) clock: Clock,
    pub(crate) state: StateGroup,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: Roles,
    /// The location of the FRR daemons' executables.
    pub(crate) programs: frr::Installation,
    /// The default directory for the FRR daemons' sockets.
    pub(crate) home: PathBuf,
    /// The learned routes to replicate through the state group; `None` while this node must not write them.
    pub(crate) replicated_routes: watch::Sender<Option<Fib>>,
    pub(crate) view: watch::Sender<RoutingSnapshot>,
    pub(crate) convergence_records: MailboxSender<raft_state::Convergence>,
}

/// A command to the routing task.
pub(crate) enum RoutingCommand {
    /// Restart the FRR daemons.
    Restart,
    /// Notify the routing neighbours that this node is stopping and no peer takes over. The reply is sent once that is
    /// done.
    Leave(oneshot::Sender<()>),
}

/// The state of the routing task.
pub(crate) struct RoutingTask {
    ctx: RoutingContext,
    intent: Arc<RoutingIntent>,
    dependent: Vec<DependentRoute>,
    next_hops: next_hops::Monitor,
    /// The FRR stack and its RIB; `None` while routing is not placed on this node.
    local_stack: Option<LocalStack>,
    /// The replica of the routes that the peer has learned.
    peer_routes: Fib,
    /// The protocols taken over from the peer whose first hold of stale routes has not ended yet.
    taken_over: BTreeSet<Origin>,
    sweeps: VecDeque<SweepRecord>,
    /// Old FIB versions that session processors may still be reading.
    retired: Vec<Arc<Routing>>,
    next_poll_at: Instant,
    updates: RouteUpdateStats,
}

impl RoutingTask {
    pub(crate) fn new(ctx: RoutingContext) -> Self {
        Self {
            ctx,
            intent: Arc::default(),
            dependent: Vec::new(),
            next_hops: next_hops::Monitor::default(),
            local_stack: None,
            peer_routes: Fib::default(),
            taken_over: BTreeSet::new(),
            sweeps: VecDeque::new(),
            retired: Vec::new(),
            next_poll_at: Instant::START,
            updates: RouteUpdateStats::default(),
        }
    }

    /// Handles configuration changes, commands and FRR events until the node stops.
    pub(crate) async fn run(
        mut self,
        mut running: watch::Receiver<RunningConfig>,
        mut commands: Mailbox<RoutingCommand>,
        mut shutdown: Shutdown,
    ) {
        running.mark_changed();
        let (clock, mut polled_at) = (self.ctx.clock, Instant::START);
        loop {
            // Cancel safe: no branch consumes input until it completes.
            tokio::select! {
                biased;
                () = shutdown.requested() => return,
                Ok(()) = running.changed() => {
                    let running = running.get_and_update();
                    self.configure(&running);
                    self.next_poll_at = clock.now();
                }
                Some(order) = commands.next() => match order {
                    RoutingCommand::Restart => self.local_stack.iter_mut().for_each(|here| here.stop(clock.now())),
                    RoutingCommand::Leave(done) => {
                        self.notify_neighbors_of_shutdown().await;
                        let _waits_or_not = done.send(());
                        return shutdown.requested().await;
                    }
                },
                () = clock.wait_until(Some(self.next_poll_at)) => {}
                event = next_stack_event(self.local_stack.as_mut()) => {
                    self.handle(event);
                    self.next_poll_at = polled_at + self.updates.publish_delay();
                }
            }
            if clock.now() >= self.next_poll_at {
                self.poll().await;
                polled_at = clock.now();
                let is_idle = self.intent.protocols.is_none() && self.dependent.is_empty();
                self.next_poll_at = polled_at
                    + match (is_idle, self.next_hops.is_idle()) {
                        (true, true) => IDLE_POLL_INTERVAL,
                        (true, false) => next_hops::POLL,
                        (false, _) => POLL_INTERVAL,
                    };
            }
        }
    }

    fn configure(&mut self, running: &RunningConfig) {
        let site = &self.ctx.site;
        if let Ok((router, node)) = plan::locate(&running.valid, &site.router, &site.node) {
            self.intent = Arc::new(RoutingIntent::of(router, node));
            self.next_hops
                .configure(&self.intent, running.valid.authority(), router, node);
        }
    }

    fn has_role(&self) -> bool {
        self.ctx.roles.gates().of(GroupId::First).role().is_some()
    }

    /// Whether routing runs only on the active node, which learns routes for both.
    fn is_shared(&self) -> bool {
        let placement = self.intent.protocols.as_ref().map(|it| it.placement);
        placement == Some(Placement::Active) && self.ctx.roles.first().is_some()
    }

    /// Whether a peer would continue this node's routing sessions after a failure.
    fn has_failover_target(&self) -> bool {
        self.is_shared() && self.ctx.site.peer().is_some()
    }

    fn should_run_here(&self) -> bool {
        self.intent.protocols.is_some() && (self.has_role() || !self.is_shared())
    }

    fn handle(&mut self, event: Event) {
        // Ignore events from a stack that should no longer run here: it is cut off from its neighbours.
        let (is_placed, is_shared) = (self.should_run_here(), self.is_shared());
        let Some(here) = self.local_stack.as_mut().filter(|_| is_placed) else {
            return;
        };
        self.updates.record_event(&event, self.ctx.clock.now());
        self.updates.hold(here.rib.stale());
        for swept in here.handle(event, &self.intent, self.ctx.clock) {
            let ends_takeover = self.taken_over.remove(&swept.sweep.origin);
            let role = self
                .ctx
                .roles
                .first()
                .filter(|_| is_shared && ends_takeover);
            if let Some(record) = role.and_then(|role| convergence::from_sweep(&swept, role)) {
                let _logged_anyway = self.ctx.convergence_records.offer(record);
            }
            self.updates.swept(&swept.sweep);
            self.sweeps.push_back(swept);
        }
        let surplus = self.sweeps.len().saturating_sub(SWEEP_HISTORY_LEN);
        self.sweeps.drain(..surplus);
    }

    /// The directory of the running daemons' sockets.
    fn home(&self) -> &Path {
        self.local_stack
            .as_ref()
            .and_then(LocalStack::home)
            .unwrap_or(&self.ctx.home)
    }

    async fn notify_neighbors_of_shutdown(&mut self) {
        let daemons = self
            .local_stack
            .iter()
            .flat_map(|here| here.status().daemons.into_keys());
        let daemons: Vec<_> = daemons.collect();
        frr::shut_down_protocols(self.home(), &daemons, self.ctx.clock).await;
    }

    async fn poll(&mut self) {
        if !self.should_run_here() && !self.has_failover_target() {
            self.notify_neighbors_of_shutdown().await;
        }
        self.update_tracked_routes();
        self.next_hops.poll(&self.ctx);
        self.apply_placement();
        self.publish();
        let stands_by = !self.has_role();
        if let Some(here) = &mut self.local_stack {
            here.reconcile(&self.ctx, (&self.intent, &self.dependent), stands_by)
                .await;
        }
    }

    fn update_tracked_routes(&mut self) {
        let statuses = self.ctx.roles.statuses();
        let neighbors = statuses.iter().flat_map(|status| &status.neighbors);
        let lost =
            neighbors.filter(|neighbor| neighbor.reachability != NeighborReachability::Reached);
        let lost: BTreeSet<_> = lost.map(|neighbor| neighbor.address).collect();
        let routes = self.intent.dependent.iter();
        let routes = routes.map(|&(route, is_tracked)| DependentRoute {
            is_lost: is_tracked && lost.contains(&route.gateway),
            ..route
        });
        self.dependent = routes.collect();
    }

    fn apply_placement(&mut self) {
        let intent = Arc::clone(&self.intent);
        let Some(protocols) = intent.protocols.as_ref().filter(|_| self.should_run_here()) else {
            if let Some(here) = self.local_stack.take() {
                tracing::info!("stopping the routing stack on this node");
                self.peer_routes = here.rib.learnt().clone();
            }
            self.taken_over = intent
                .protocols
                .iter()
                .flat_map(local::configured_origins)
                .collect();
            let committed = self.ctx.state.routes();
            if !self.is_shared() {
                self.peer_routes = Fib::default();
            } else if committed.was_complete {
                self.peer_routes = committed.fib;
            }
            return;
        };
        let is_new = self.local_stack.is_none();
        let here = self.local_stack.get_or_insert_default();
        let configured = here.configure(protocols);
        self.handle(configured.unwrap_or(Event::Tick));
        if is_new {
            let copy = std::mem::take(&mut self.peer_routes);
            tracing::info!(held = copy.len(), "starting the routing stack on this node");
            self.inherit(&copy);
        }
        // A node that has just started may become active before it has received the peer's routes.
        let (is_shared, ctx) = (self.is_shared(), &self.ctx);
        let here = self.local_stack.as_mut().filter(|_| is_shared);
        if let Some(committed) = here.and_then(|here| here.replica.take_committed_routes(ctx)) {
            self.inherit(&committed);
        }
    }

    /// Loads `routes` into the RIB as inherited, except those that use only the peer's own interfaces.
    fn inherit(&mut self, routes: &Fib) {
        let (foreign, mut usable) = (&self.intent.peer_only_interfaces, routes.clone());
        if !foreign.is_empty() {
            for route in routes.iter() {
                let hops = route.path.target().hops();
                if !hops.is_empty() && hops.iter().all(|hop| foreign.contains(&hop.interface)) {
                    usable.set(route.prefix, None);
                }
            }
        }
        self.handle(Event::Inherited(usable));
    }

    fn publish(&mut self) {
        let began = self.ctx.clock.now();
        let (is_shared, has_role) = (self.is_shared(), self.has_role());
        let learnt = self
            .local_stack
            .as_ref()
            .map_or(&self.peer_routes, |here| here.rib.learnt());
        let learnt = learnt.clone();
        let shared = match &mut self.local_stack {
            Some(here) if is_shared => here.replica.offer(&learnt, &self.ctx),
            // Clear the replicated routes, or they would be held as stale whenever the protocols are enabled again.
            Some(_) | None if !is_shared && has_role => {
                (!self.ctx.state.routes().fib.is_empty()).then(Fib::default)
            }
            Some(_) | None => None,
        };
        self.ctx.replicated_routes.send_if_modified(|before| {
            let is_news = before.as_ref().map(Fib::checksum) != shared.as_ref().map(Fib::checksum);
            *before = shared;
            is_news
        });
        let mut view = RoutingSnapshot::of(self, learnt);
        view.unreachable = self.next_hops.unreachable(&view.routing, &self.dependent);
        let before = self.ctx.view.get().routing.clone();
        let is_new = before.fib.checksum() != view.routing.fib.checksum();
        if !is_new
            && before.speaker == view.routing.speaker
            && before.next_hops == view.routing.next_hops
        {
            view.routing = before;
        } else {
            self.retired
                .push(self.ctx.data_plane.routes().publish(view.routing.clone()));
        }
        self.updates
            .finish_poll(began, is_new.then(|| self.ctx.clock.now()));
        view.updates = self.updates;
        self.retired
            .retain(|version| Arc::strong_count(version) > 1);
        self.ctx.view.send(view);
    }
}

/// Waits for the next event of the local stack, or forever if there is none. Cancel safe.
async fn next_stack_event(here: Option<&mut LocalStack>) -> Event {
    match here {
        Some(here) => here.next().await,
        None => std::future::pending().await,
    }
}
