//! The routing stack on this node: its RIB, its processes and its punt interfaces.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use config::valid::{GracefulRestartMode, RoutingProtocols};
use context::format::millis;
use fib::Origin;
use forwarding::FrrPacketFilter;
use frr::{DesiredState, FrrStack, Holds, Plan, PlanInputs, Status};
use plan::routes::ConfiguredRouting;
use routing::{Event, Gateway, Rib, TrackedOrRecursiveRoute};
use runtime::mailbox::mailbox;
use runtime::{Clock, Mailbox, watch};
use tokio::task::JoinSet;
use types::{Giid, Instant};

use super::replica::RouteReplica;
use super::{RoutingContext, StaleRouteSweepRecord, bgp_neighbors, socket_directory};

/// Capacity of the queue of route batches for the RIB. When it is full, zebra is blocked.
const EVENT_QUEUE_CAPACITY: usize = 16;
/// Delay before retrying to create FRR's network namespaces.
const START_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// How often the BGP neighbours are located during a hold. That reads the whole neighbour table.
const LOCATE_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct LocalRoutingStack {
    pub(super) rib: Rib,
    pub(super) route_replica: RouteReplica,
    last_config_event: Option<Event>,
    instance: Option<RunningFrrStack>,
    /// Why the FRR stack failed to start, and when to retry.
    pub(super) start_error_and_retry_at: Option<(String, Instant)>,
    /// For each BGP neighbour: since when it has had this node's routes, and whether it is a graceful restart helper.
    bgp_announcements: BTreeMap<IpAddr, (Instant, bool)>,
    collision_guard: frr::BgpCollisionGuard,
    bgp_neighbors_located_at: Option<Instant>,
}

pub(super) struct FrrStackInputs {
    pub(super) intent: Arc<ConfiguredRouting>,
    pub(super) tracked_and_recursive_routes: Vec<TrackedOrRecursiveRoute>,
    pub(super) is_standby: bool,
}

/// One running instance of the FRR stack. Dropping it stops the daemons.
struct RunningFrrStack {
    inputs: FrrStackInputs,
    /// The FRR version for which the configuration is generated.
    version: frr::Version,
    socket_directory: PathBuf,
    /// The time of the last daemon failure after which the socket directory was checked for being writable.
    checked_failure_at: Option<Instant>,
    punt_filter: Arc<FrrPacketFilter>,
    desired: watch::Sender<DesiredState>,
    events: Mailbox<Event>,
    status: watch::Receiver<Status>,
    tasks: JoinSet<()>,
}

impl LocalRoutingStack {
    pub(super) fn status(&self) -> Status {
        let status = self.instance.as_ref().map(|run| run.status.cloned());
        status.unwrap_or_default()
    }

    pub(super) fn socket_directory(&self) -> Option<&Path> {
        Some(self.instance.as_ref()?.socket_directory.as_path())
    }

    pub(super) fn punt_filter(&self) -> Option<Arc<FrrPacketFilter>> {
        Some(Arc::clone(&self.instance.as_ref()?.punt_filter))
    }

    /// Returns the configuration event for the RIB, if `protocols` has changed it.
    pub(super) fn configure(&mut self, protocols: &RoutingProtocols) -> Option<Event> {
        let origins = configured_route_origins(protocols).collect();
        let event = Some(Event::Configured(origins, protocols.stale_fib_hold_time));
        let before = std::mem::replace(&mut self.last_config_event, event.clone());
        event.filter(|_| before != self.last_config_event)
    }

    /// Returns the event that locates the BGP neighbours for the RIB, if one is due.
    pub(super) fn locate_bgp_neighbors(
        &mut self,
        ctx: &RoutingContext,
        intent: &ConfiguredRouting,
    ) -> Option<Event> {
        let (bgp, now) = (intent.protocols.as_ref()?.bgp.as_ref()?, ctx.clock.now());
        let located_at = self.bgp_neighbors_located_at;
        if !self.rib.is_retaining_stale_routes(Origin::Bgp)
            || located_at.is_some_and(|at| now < at + LOCATE_INTERVAL)
        {
            return None;
        }
        self.bgp_neighbors_located_at = Some(now);
        let hosts = ctx.data_plane.status().neighbors().into_iter();
        let hosts = hosts.filter(|it| it.ip.is_ipv6()).map(|host| {
            let (interface, address) = (host.interface, host.ip);
            (Gateway { interface, address }, host.mac)
        });
        let tables = ctx.data_plane.routes().configured_and_dynamic_fibs();
        let locations = bgp_neighbors::locate(bgp, &tables, &hosts.collect());
        Some(Event::BgpNeighborsLocated(locations))
    }

    /// Waits for the FRR stack's next route event, or returns `None` when its status changes. Cancel safe.
    pub(super) async fn next_event(&mut self) -> Option<Event> {
        let Some(run) = &mut self.instance else {
            return std::future::pending().await;
        };
        // Cancel safe: all branches only wait.
        let event = tokio::select! {
            event = run.events.next() => event,
            _ended = run.tasks.join_next() => None,
            Ok(()) = run.status.changed() => return None,
        };
        event.or_else(|| {
            tracing::error!("a routing stack task exited; restarting the stack");
            self.instance = None;
            Some(Event::ZebraDisconnected)
        })
    }

    pub(super) fn handle(
        &mut self,
        event: Event,
        intent: &ConfiguredRouting,
        clock: Clock,
    ) -> Vec<StaleRouteSweepRecord> {
        let sweeps = self.rib.handle(event, clock.now());
        let bgp = intent.protocols.as_ref().and_then(|it| it.bgp.as_ref());
        let asks = bgp.is_some_and(|bgp| bgp.graceful_restart_mode == GracefulRestartMode::Enabled);
        let record = |sweep: routing::StaleRouteSweep| {
            let (swept, kept, held_for) = (
                sweep.routes_removed,
                sweep.routes_kept,
                sweep.retention_time,
            );
            let (protocol, cause) = (sweep.origin.as_str(), &sweep.cause);
            tracing::info!(
                event = "sweep",
                protocol,
                ?cause,
                ?held_for,
                swept,
                kept,
                "stale routes swept"
            );
            let announced = self.bgp_announcements.iter();
            let non_helpers = announced.filter(|(_, (_, helps))| !(asks && *helps));
            let away = non_helpers.filter_map(|(neighbor, (since, _))| {
                let away = held_for.checked_sub(clock.now() - *since)?;
                (sweep.origin == Origin::Bgp).then_some((*neighbor, millis(away)))
            });
            StaleRouteSweepRecord {
                unix_ms: clock.unix_millis(),
                neighbor_outage_ms: away.collect(),
                sweep,
            }
        };
        sweeps.into_iter().map(record).collect()
    }

    /// Kills the FRR daemons; the routing actor's next poll starts them again.
    pub(super) fn stop(&mut self, now: Instant) {
        if self.instance.take().is_some() {
            // This only starts holds. Those that had expired were swept at the last poll.
            self.rib.handle(Event::ZebraDisconnected, now);
        }
        self.start_error_and_retry_at = None;
    }

    /// Starts, restarts or reconfigures FRR. `version` is `None` if no supported FRR is installed.
    pub(super) async fn reconcile(
        &mut self,
        ctx: &RoutingContext,
        inputs: FrrStackInputs,
        version: Option<frr::Version>,
        links_down: BTreeSet<Giid>,
    ) {
        let (now, intent) = (ctx.clock.now(), Arc::clone(&inputs.intent));
        if self.instance.as_mut().is_some_and(|run| {
            run.inputs.intent.punt_interfaces != intent.punt_interfaces
                || version.is_some_and(|it| it != run.version)
                || run.needs_other_socket_directory(&ctx.default_socket_directory)
        }) {
            self.stop(now);
        }
        if let Some(run) = &mut self.instance {
            run.set_inputs(inputs);
        } else if self
            .start_error_and_retry_at
            .as_ref()
            .is_none_or(|(_, at)| now >= *at)
        {
            match RunningFrrStack::start(ctx, inputs, version).await {
                Ok(run) => (self.instance, self.start_error_and_retry_at) = (Some(run), None),
                Err(error) => {
                    self.start_error_and_retry_at =
                        Some((format!("{error:#}"), now + START_RETRY_INTERVAL));
                }
            }
        }
        self.poll_bgp_sessions(now);
        let Some(run) = &self.instance else { return };
        let protocols = self.rib.protocols().iter();
        let holding =
            protocols.filter(|(_, protocol)| protocol.stale_routes_held_since().is_some());
        let unreachable = self.rib.unreachable_neighbors().iter();
        run.desired.send_if_changed(DesiredState {
            plan: Arc::clone(&run.desired.get().plan),
            may_start_daemons: version.is_some(),
            links_down,
            holds: Holds {
                protocols: holding.map(|(origin, _)| *origin).collect(),
                unreachable_neighbors: unreachable.map(|it| (it.origin, it.address)).collect(),
                returned_neighbors: self.rib.returned_neighbors().clone(),
            },
        });
        self.filter_graceful_restart_packets(&intent, now);
    }

    /// Makes the data plane withhold the packets that would abort a graceful restart.
    fn filter_graceful_restart_packets(&mut self, intent: &ConfiguredRouting, now: Instant) {
        let status = self.status();
        let Some(run) = &mut self.instance else {
            return;
        };
        let is_held = self.rib.is_retaining_stale_routes(Origin::Bgp);
        let bgp = intent.protocols.iter().flat_map(|it| &it.bgp);
        let bgp =
            bgp.filter(|it| is_held && it.graceful_restart_mode == GracefulRestartMode::Enabled);
        let neighbors = bgp.flat_map(|it| &it.neighbors).filter(|it| !it.is_passive);
        let (addresses, sessions) = (
            neighbors.map(|it| it.address),
            &status.protocol_snapshot.sessions,
        );
        let guard = &mut self.collision_guard;
        let refused = guard.neighbors_to_refuse(addresses, sessions, now);
        if refused != run.punt_filter.outgoing_only_bgp_neighbors
            || status.restarting_ospf_links != run.punt_filter.restarting_ospf_links
        {
            let speaker = Arc::make_mut(&mut run.punt_filter);
            (
                speaker.outgoing_only_bgp_neighbors,
                speaker.restarting_ospf_links,
            ) = (refused, status.restarting_ospf_links);
        }
    }

    fn poll_bgp_sessions(&mut self, now: Instant) {
        let sessions = self.status().protocol_snapshot.sessions.into_iter();
        let served =
            sessions.filter(|session| session.up_for.is_some() && session.prefixes_sent > 0);
        let announced = served.map(|session| {
            let known = self.bgp_announcements.get(&session.neighbor).copied();
            let state = known.unwrap_or((now, session.has_graceful_restart));
            (session.neighbor, state)
        });
        self.bgp_announcements = announced.collect();
    }
}

pub(super) fn configured_route_origins(
    protocols: &RoutingProtocols,
) -> impl Iterator<Item = Origin> {
    let bgp = protocols.bgp.iter().map(|_| Origin::Bgp);
    bgp.chain(protocols.ospf.iter().map(|_| Origin::Ospf))
}

impl RunningFrrStack {
    async fn start(
        ctx: &RoutingContext,
        inputs: FrrStackInputs,
        version: Option<frr::Version>,
    ) -> anyhow::Result<Self> {
        let socket_directory = socket_directory::choose_writable(&ctx.default_socket_directory);
        let folders = (ctx.frr_directory.as_path(), socket_directory.as_path());
        let stack =
            FrrStack::create_without_daemons(folders, &inputs.intent.punt_interfaces, ctx.clock)
                .await?;
        let mut tasks = JoinSet::new();
        let (namespace, ends) = stack.veth_pairs();
        for end in ends {
            let (giid, ifindex) = (end.giid, end.data_plane_ifindex);
            let open = move || forwarding::PuntPort::open(giid, ifindex);
            let punt_interface = namespace.run(open).await?;
            let serving = ctx
                .data_plane
                .punt()
                .relay_routing_protocol_packets(punt_interface);
            tasks.spawn(async move {
                if let Err(error) = serving.await {
                    tracing::error!(%error, %giid, "the routing stack has lost an interface");
                }
            });
        }
        let (outlet, events) = mailbox(EVENT_QUEUE_CAPACITY);
        let (status_tx, status) = watch::channel(Status::default());
        let mut run = Self {
            inputs,
            version: version.unwrap_or(frr::Version::OLDEST_SUPPORTED),
            socket_directory,
            checked_failure_at: None,
            punt_filter: Arc::default(),
            desired: watch::Sender::default(),
            events,
            status,
            tasks,
        };
        run.rebuild_frr_plan();
        run.tasks
            .spawn(stack.run(run.desired.subscribe(), outlet, status_tx));
        Ok(run)
    }

    /// Whether an FRR daemon has exited and cannot create its socket again, because the default directory `usual` has
    /// become unwritable.
    fn needs_other_socket_directory(&mut self, usual: &Path) -> bool {
        let status = self.status.get();
        let daemons = status.daemons.values();
        let failures = daemons.filter_map(|it| it.last_failure.as_ref());
        let latest = failures.map(|it| it.0).max();
        std::mem::replace(&mut self.checked_failure_at, latest) != latest
            && self.socket_directory == usual
            && socket_directory::choose_writable(usual) != usual
    }

    fn set_inputs(&mut self, inputs: FrrStackInputs) {
        let old = std::mem::replace(&mut self.inputs, inputs);
        if !Arc::ptr_eq(&old.intent, &self.inputs.intent)
            || old.tracked_and_recursive_routes != self.inputs.tracked_and_recursive_routes
            || old.is_standby != self.inputs.is_standby
        {
            self.rebuild_frr_plan();
        }
    }

    fn rebuild_frr_plan(&mut self) {
        let (intent, dependent) = (
            &self.inputs.intent,
            &self.inputs.tracked_and_recursive_routes,
        );
        let Some(protocols) = &intent.protocols else {
            return;
        };
        let held = dependent.iter().filter(|route| !route.is_gateway_down);
        let fixed = intent.plain_static_routes.iter().cloned();
        let statics = fixed.chain(held.map(|it| (*it).into()));
        let setting = PlanInputs {
            protocols,
            interfaces: &intent.punt_interfaces,
            interface_names: &intent.interface_names,
            static_routes: &statics.collect::<Vec<_>>(),
            is_standby: self.inputs.is_standby,
            version: self.version,
        };
        let neighbors = setting.reachable_bgp_neighbors();
        let pim = protocols.pim.iter().flat_map(|it| &it.interfaces);
        self.punt_filter = Arc::new(FrrPacketFilter {
            pim_interfaces: pim.filter(|it| !it.is_passive).map(|it| it.giid).collect(),
            bgp_neighbors: neighbors.map(|it| it.address).collect(),
            outgoing_only_bgp_neighbors: BTreeSet::new(),
            loopbacks: protocols.loopbacks.iter().copied().collect(),
            restarting_ospf_links: BTreeMap::new(),
            ospf_interfaces: setting.active_ospf_interfaces().map(|it| it.1).collect(),
        });
        let plan = Arc::new(Plan::new(setting));
        self.desired.send_modify(|desired| desired.plan = plan);
    }
}
