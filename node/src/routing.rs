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
mod home;
mod local;
pub(crate) mod next_hops;
mod peer_failures;
mod reachability;
mod replica;
pub(crate) mod service_paths;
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
use runtime::{Clock, Mailbox, Outlet, Shutdown};
use tokio::sync::{oneshot, watch};
use types::{GroupId, Instant};
use vrrp::Standing;

use crate::configuration::running::Running;
use crate::plan;
use crate::plan::routes::Intent;
use crate::process::site::Site;
use crate::roles::Roles;
use local::LocalStack;
use updates::Updates;

pub(crate) use view::{StackView, Swept, View};

/// Between two looks at the role, at tracked gateways and at the agreed routes; and when none of them counts.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const IDLE: Duration = Duration::from_secs(1);
/// Sweeps that are remembered.
const SWEEPS: usize = 20;

/// The handles and paths that the routing task uses.
pub(crate) struct RoutingContext {
    pub(crate) site: Site,
    pub(crate) clock: Clock,
    pub(crate) state: StateGroup,
    pub(crate) data_plane: forwarding::Handle,
    pub(crate) roles: Roles,
    /// Where FRR's daemons are.
    pub(crate) programs: frr::Installation,
    /// The usual directory of their sockets.
    pub(crate) home: PathBuf,
    /// The routes that the cluster is to have.
    pub(crate) shared: watch::Sender<Option<Fib>>,
    pub(crate) view: watch::Sender<View>,
    pub(crate) film: Outlet<raft_state::Convergence>,
}

/// What it may be told.
pub(crate) enum Order {
    /// To start the stack anew.
    Restart,
    /// That the node stops, and nobody goes on in its name. It answers when the neighbours know.
    Leave(oneshot::Sender<()>),
}

/// The actor.
pub(crate) struct Router {
    around: RoutingContext,
    intent: Arc<Intent>,
    dependent: Vec<DependentRoute>,
    next_hops: next_hops::Monitor,
    /// `None` while the stack is not this node's to run.
    here: Option<LocalStack>,
    /// What the other node has learnt.
    copy: Fib,
    /// The protocols that the other node spoke, until their first hold here is over.
    taken_over: BTreeSet<Origin>,
    sweeps: VecDeque<Swept>,
    /// Versions that session processors may still read.
    retired: Vec<Arc<Routing>>,
    look_at: Instant,
    updates: Updates,
}

impl Router {
    pub(crate) fn new(around: RoutingContext) -> Self {
        Self {
            around,
            intent: Arc::default(),
            dependent: Vec::new(),
            next_hops: next_hops::Monitor::default(),
            here: None,
            copy: Fib::default(),
            taken_over: BTreeSet::new(),
            sweeps: VecDeque::new(),
            retired: Vec::new(),
            look_at: Instant::START,
            updates: Updates::default(),
        }
    }

    /// Until the node stops.
    pub(crate) async fn run(
        mut self,
        mut running: watch::Receiver<Running>,
        mut orders: Mailbox<Order>,
        mut shutdown: Shutdown,
    ) {
        running.mark_changed();
        let (clock, mut looked_at) = (self.around.clock, Instant::START);
        loop {
            // Cancel safe: all only wait, and take nothing unless they win.
            tokio::select! {
                biased;
                () = shutdown.requested() => return,
                Ok(()) = running.changed() => {
                    let running = running.borrow_and_update().clone();
                    self.configure(&running);
                    self.look_at = clock.now();
                }
                Some(order) = orders.next() => match order {
                    Order::Restart => self.here.iter_mut().for_each(|here| here.stop(clock.now())),
                    Order::Leave(done) => {
                        self.take_leave().await;
                        let _waits_or_not = done.send(());
                        return shutdown.requested().await;
                    }
                },
                () = clock.wait_until(Some(self.look_at)) => {}
                event = next(self.here.as_mut()) => {
                    self.handle(event);
                    self.look_at = looked_at + self.updates.pause();
                }
            }
            if clock.now() >= self.look_at {
                self.look().await;
                looked_at = clock.now();
                let is_idle = self.intent.protocols.is_none() && self.dependent.is_empty();
                self.look_at = looked_at
                    + match (is_idle, self.next_hops.is_idle()) {
                        (true, true) => IDLE,
                        (true, false) => next_hops::POLL,
                        (false, _) => POLL_INTERVAL,
                    };
            }
        }
    }

    fn configure(&mut self, running: &Running) {
        let site = &self.around.site;
        if let Ok((router, node)) = plan::locate(&running.valid, &site.router, &site.node) {
            self.intent = Arc::new(Intent::of(router, node));
            self.next_hops
                .configure(&self.intent, running.valid.authority(), router, node);
        }
    }

    fn has_role(&self) -> bool {
        self.around
            .roles
            .gates()
            .of(GroupId::First)
            .role()
            .is_some()
    }

    /// Whether one node learns routes for both.
    fn is_shared(&self) -> bool {
        let placement = self.intent.protocols.as_ref().map(|it| it.placement);
        placement == Some(Placement::Active) && self.around.roles.first().is_some()
    }

    /// Whether another node would go on with this one's sessions.
    fn has_failover_target(&self) -> bool {
        self.is_shared() && self.around.site.peer().is_some()
    }

    fn is_placed(&self) -> bool {
        self.intent.protocols.is_some() && (self.has_role() || !self.is_shared())
    }

    fn handle(&mut self, event: Event) {
        // What a stack says that has been cut off from its neighbours is nobody's.
        let (is_placed, is_shared) = (self.is_placed(), self.is_shared());
        let Some(here) = self.here.as_mut().filter(|_| is_placed) else {
            return;
        };
        self.updates.hear(&event, self.around.clock.now());
        self.updates.hold(here.rib.stale());
        for swept in here.handle(event, &self.intent, self.around.clock) {
            let ends_takeover = self.taken_over.remove(&swept.sweep.origin);
            let role = self
                .around
                .roles
                .first()
                .filter(|_| is_shared && ends_takeover);
            if let Some(record) = role.and_then(|role| convergence::of(&swept, role)) {
                let _logged_anyway = self.around.film.offer(record);
            }
            self.updates.swept(&swept.sweep);
            self.sweeps.push_back(swept);
        }
        let surplus = self.sweeps.len().saturating_sub(SWEEPS);
        self.sweeps.drain(..surplus);
    }

    /// The directory of the running daemons' sockets.
    fn home(&self) -> &Path {
        self.here
            .as_ref()
            .and_then(LocalStack::home)
            .unwrap_or(&self.around.home)
    }

    async fn take_leave(&mut self) {
        let daemons = self
            .here
            .iter()
            .flat_map(|here| here.status().daemons.into_keys());
        let daemons: Vec<_> = daemons.collect();
        frr::take_leave(self.home(), &daemons, self.around.clock).await;
    }

    async fn look(&mut self) {
        if !self.is_placed() && !self.has_failover_target() {
            self.take_leave().await;
        }
        self.track();
        self.next_hops.poll(&self.around);
        self.place();
        self.publish();
        let stands_by = !self.has_role();
        if let Some(here) = &mut self.here {
            here.follow(&self.around, (&self.intent, &self.dependent), stands_by)
                .await;
        }
    }

    fn track(&mut self) {
        let statuses = self.around.roles.statuses();
        let neighbors = statuses.iter().flat_map(|status| &status.neighbors);
        let lost = neighbors.filter(|neighbor| neighbor.standing != Standing::Reached);
        let lost: BTreeSet<_> = lost.map(|neighbor| neighbor.address).collect();
        let routes = self.intent.dependent.iter();
        let routes = routes.map(|&(route, is_tracked)| DependentRoute {
            is_lost: is_tracked && lost.contains(&route.gateway),
            ..route
        });
        self.dependent = routes.collect();
    }

    fn place(&mut self) {
        let intent = Arc::clone(&self.intent);
        let Some(protocols) = intent.protocols.as_ref().filter(|_| self.is_placed()) else {
            if let Some(here) = self.here.take() {
                tracing::info!("stopping the routing stack on this node");
                self.copy = here.rib.learnt().clone();
            }
            self.taken_over = intent.protocols.iter().flat_map(local::spoken).collect();
            let agreed = self.around.state.routes();
            if !self.is_shared() {
                self.copy = Fib::default();
            } else if agreed.was_whole {
                self.copy = agreed.fib;
            }
            return;
        };
        let is_new = self.here.is_none();
        let here = self.here.get_or_insert_default();
        let configured = here.configure(protocols);
        self.handle(configured.unwrap_or(Event::Tick));
        if is_new {
            let copy = std::mem::take(&mut self.copy);
            tracing::info!(held = copy.len(), "starting the routing stack on this node");
            self.inherit(&copy);
        }
        // A node that has only just started may have the role before it has heard what the other one had learnt.
        let (is_shared, around) = (self.is_shared(), &self.around);
        let here = self.here.as_mut().filter(|_| is_shared);
        if let Some(agreed) = here.and_then(|here| here.replica.hear(around)) {
            self.inherit(&agreed);
        }
    }

    /// But for routes by interfaces that only the other node has.
    fn inherit(&mut self, routes: &Fib) {
        let (foreign, mut usable) = (&self.intent.foreign, routes.clone());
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
        let began = self.around.clock.now();
        let (is_shared, has_role) = (self.is_shared(), self.has_role());
        let learnt = self
            .here
            .as_ref()
            .map_or(&self.copy, |here| here.rib.learnt());
        let learnt = learnt.clone();
        let shared = match &mut self.here {
            Some(here) if is_shared => here.replica.offer(&learnt, &self.around),
            // Or they would be held as stale if the protocols came back next year.
            Some(_) | None if !is_shared && has_role => {
                (!self.around.state.routes().fib.is_empty()).then(Fib::default)
            }
            Some(_) | None => None,
        };
        self.around.shared.send_if_modified(|before| {
            let is_news = before.as_ref().map(Fib::checksum) != shared.as_ref().map(Fib::checksum);
            *before = shared;
            is_news
        });
        let mut view = View::of(self, learnt);
        view.unreachable = self.next_hops.unreachable(&view.routing, &self.dependent);
        let before = self.around.view.borrow().routing.clone();
        let is_new = before.fib.checksum() != view.routing.fib.checksum();
        if !is_new
            && before.speaker == view.routing.speaker
            && before.next_hops == view.routing.next_hops
        {
            view.routing = before;
        } else {
            self.retired.push(
                self.around
                    .data_plane
                    .routes()
                    .publish(view.routing.clone()),
            );
        }
        self.updates
            .looked(began, is_new.then(|| self.around.clock.now()));
        view.updates = self.updates;
        self.retired
            .retain(|version| Arc::strong_count(version) > 1);
        self.around.view.send_replace(view);
    }
}

/// Cancel safe.
async fn next(here: Option<&mut LocalStack>) -> Event {
    match here {
        Some(here) => here.next().await,
        None => std::future::pending().await,
    }
}
