//! The routing stack on this node: its RIB, its processes and its punt interfaces.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use config::valid::{Protocols, RestartMode};
use fib::Origin;
use forwarding::RoutingPuntFilter;
use frr::{DesiredState, Plan, PlanInputs, Stack, Status};
use routing::{DependentRoute, Event, Rib};
use runtime::mailbox::mailbox;
use runtime::{Clock, Mailbox, watch};
use tokio::task::JoinSet;
use types::{Giid, Instant};

use super::replica::Replica;
use super::{RoutingContext, SweepRecord, socket_directory};
use crate::plan::routes::RoutingIntent;
use crate::process::format::millis;

/// Capacity of the queue of route batches for the RIB. When it is full, zebra is blocked.
const EVENT_QUEUE_CAPACITY: usize = 16;
/// Delay before retrying to create FRR's network namespaces.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct LocalStack {
    pub(super) rib: Rib,
    pub(super) replica: Replica,
    /// The last configuration event sent to the RIB.
    configured: Option<Event>,
    run: Option<StackInstance>,
    /// Why the stack failed to start, and when to retry.
    pub(super) failure: Option<(String, Instant)>,
    /// For each BGP neighbour: since when it has had this node's routes, and whether it is a graceful restart helper.
    announced: BTreeMap<IpAddr, (Instant, bool)>,
    collisions: frr::CollisionGuard,
}

pub(super) struct StackInputs {
    pub(super) intent: Arc<RoutingIntent>,
    pub(super) dependent: Vec<DependentRoute>,
    pub(super) is_standby: bool,
}

/// One running instance of the FRR stack. Dropping it stops the daemons.
struct StackInstance {
    inputs: StackInputs,
    /// The FRR version that the plan is for.
    version: frr::Version,
    /// The directory of the daemons' sockets.
    home: PathBuf,
    /// The time of the last daemon failure after which `home` was checked.
    checked_failure: Option<Instant>,
    speaker: Arc<RoutingPuntFilter>,
    desired: watch::Sender<DesiredState>,
    events: Mailbox<Event>,
    status: watch::Receiver<Status>,
    tasks: JoinSet<()>,
}

impl LocalStack {
    pub(super) fn status(&self) -> Status {
        let status = self.run.as_ref().map(|run| run.status.cloned());
        status.unwrap_or_default()
    }

    pub(super) fn home(&self) -> Option<&Path> {
        self.run.as_ref().map(|run| run.home.as_path())
    }

    pub(super) fn speaker(&self) -> Option<Arc<RoutingPuntFilter>> {
        self.run.as_ref().map(|run| Arc::clone(&run.speaker))
    }

    /// Returns the configuration event for the RIB, if `protocols` has changed it.
    pub(super) fn configure(&mut self, protocols: &Protocols) -> Option<Event> {
        let origins = configured_origins(protocols).collect();
        let event = Some(Event::Configured(origins, protocols.hold_fib_time));
        let before = std::mem::replace(&mut self.configured, event.clone());
        event.filter(|_| before != self.configured)
    }

    /// Waits for the stack's next event, or returns `None` when its status changes. Cancel safe.
    pub(super) async fn next(&mut self) -> Option<Event> {
        let Some(run) = &mut self.run else {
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
            self.run = None;
            Some(Event::Disconnected)
        })
    }

    pub(super) fn handle(
        &mut self,
        event: Event,
        intent: &RoutingIntent,
        clock: Clock,
    ) -> Vec<SweepRecord> {
        let sweeps = self.rib.handle(event, clock.now());
        let bgp = intent.protocols.as_ref().and_then(|it| it.bgp.as_ref());
        let asks = bgp.is_some_and(|bgp| bgp.restart == RestartMode::Enabled);
        let record = |sweep: routing::Sweep| {
            let (swept, kept, held_for) = (sweep.swept, sweep.kept, sweep.held_for);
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
            let announced = self.announced.iter();
            let non_helpers = announced.filter(|(_, (_, helps))| !(asks && *helps));
            let away = non_helpers.filter_map(|(neighbor, (since, _))| {
                let away = held_for.checked_sub(clock.now() - *since)?;
                (sweep.origin == Origin::Bgp).then_some((*neighbor, millis(away)))
            });
            SweepRecord {
                unix_ms: clock.unix_millis(),
                away_ms: away.collect(),
                sweep,
            }
        };
        sweeps.into_iter().map(record).collect()
    }

    /// Kills the stack; the next poll starts it again.
    pub(super) fn stop(&mut self, now: Instant) {
        if self.run.take().is_some() {
            // This only starts holds. Those that had expired were swept at the last poll.
            self.rib.handle(Event::Disconnected, now);
        }
        self.failure = None;
    }

    /// Starts, restarts or reconfigures FRR. `version` is `None` if no supported FRR is installed.
    pub(super) async fn reconcile(
        &mut self,
        ctx: &RoutingContext,
        inputs: StackInputs,
        version: Option<frr::Version>,
        down: BTreeSet<Giid>,
    ) {
        let (now, intent) = (ctx.clock.now(), Arc::clone(&inputs.intent));
        if self.run.as_mut().is_some_and(|run| {
            run.inputs.intent.punt_interfaces != intent.punt_interfaces
                || version.is_some_and(|it| it != run.version)
                || run.needs_new_home(&ctx.home)
        }) {
            self.stop(now);
        }
        if let Some(run) = &mut self.run {
            run.set_inputs(inputs);
        } else if self.failure.as_ref().is_none_or(|(_, at)| now >= *at) {
            match StackInstance::start(ctx, inputs, version).await {
                Ok(run) => (self.run, self.failure) = (Some(run), None),
                Err(error) => self.failure = Some((format!("{error:#}"), now + RETRY_INTERVAL)),
            }
        }
        self.poll_bgp_sessions(now);
        let Some(run) = &self.run else { return };
        let protocols = self.rib.protocols().iter();
        let holding = protocols.filter(|(_, protocol)| protocol.holds_since().is_some());
        run.desired.send_if_changed(DesiredState {
            plan: Arc::clone(&run.desired.get().plan),
            may_start: version.is_some(),
            down,
            converging: holding.map(|(origin, _)| *origin).collect(),
        });
        self.guard_restarts(&intent, now);
    }

    /// Makes the data plane withhold the packets that would abort a graceful restart.
    fn guard_restarts(&mut self, intent: &RoutingIntent, now: Instant) {
        let status = self.status();
        let Some(run) = &mut self.run else { return };
        let protocol = self.rib.protocols().get(&Origin::Bgp);
        let is_held = protocol.is_some_and(|it| it.holds_since().is_some());
        let bgp = intent.protocols.iter().flat_map(|it| &it.bgp);
        let bgp = bgp.filter(|it| is_held && it.restart == RestartMode::Enabled);
        let neighbors = bgp.flat_map(|it| &it.neighbors).filter(|it| !it.is_passive);
        let (addresses, sessions) = (neighbors.map(|it| it.address), &status.observation.sessions);
        let refused = self.collisions.refused(addresses, sessions, now);
        if refused != run.speaker.outgoing_only || status.restarting != run.speaker.restarting {
            let speaker = Arc::make_mut(&mut run.speaker);
            (speaker.outgoing_only, speaker.restarting) = (refused, status.restarting);
        }
    }

    fn poll_bgp_sessions(&mut self, now: Instant) {
        let sessions = self.status().observation.sessions.into_iter();
        let served = sessions.filter(|session| session.up_for.is_some() && session.sent > 0);
        let announced = served.map(|session| {
            let known = self.announced.get(&session.neighbor).copied();
            let state = known.unwrap_or((now, session.has_graceful_restart));
            (session.neighbor, state)
        });
        self.announced = announced.collect();
    }
}

pub(super) fn configured_origins(protocols: &Protocols) -> impl Iterator<Item = Origin> {
    let bgp = protocols.bgp.iter().map(|_| Origin::Bgp);
    bgp.chain(protocols.ospf.iter().map(|_| Origin::Ospf))
}

impl StackInstance {
    async fn start(
        ctx: &RoutingContext,
        inputs: StackInputs,
        version: Option<frr::Version>,
    ) -> anyhow::Result<Self> {
        let home = socket_directory::choose(&ctx.home);
        let folders = (ctx.frr_directory.as_path(), home.as_path());
        let stack = Stack::prepare(folders, &inputs.intent.punt_interfaces, ctx.clock).await?;
        let mut tasks = JoinSet::new();
        let (namespace, ends) = stack.veth_pairs();
        for end in ends {
            let (giid, ifindex) = (end.giid, end.data_plane_ifindex);
            let punt_interface = namespace
                .run(move || forwarding::PuntPort::open(giid, ifindex))
                .await?;
            let serving = ctx.data_plane.punt().serve(punt_interface);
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
            version: version.unwrap_or(frr::Version::OLDEST),
            home,
            checked_failure: None,
            speaker: Arc::default(),
            desired: watch::Sender::default(),
            events,
            status,
            tasks,
        };
        run.replan();
        run.tasks
            .spawn(stack.run(run.desired.subscribe(), outlet, status_tx));
        Ok(run)
    }

    /// Whether a daemon has exited and cannot create its socket again, because `usual` has become unwritable.
    fn needs_new_home(&mut self, usual: &Path) -> bool {
        let status = self.status.get();
        let daemons = status.daemons.values();
        let failures = daemons.filter_map(|it| it.last_failure.as_ref());
        let latest = failures.map(|it| it.0).max();
        std::mem::replace(&mut self.checked_failure, latest) != latest
            && self.home == usual
            && socket_directory::choose(usual) != usual
    }

    fn set_inputs(&mut self, inputs: StackInputs) {
        let old = std::mem::replace(&mut self.inputs, inputs);
        if !Arc::ptr_eq(&old.intent, &self.inputs.intent)
            || old.dependent != self.inputs.dependent
            || old.is_standby != self.inputs.is_standby
        {
            self.replan();
        }
    }

    fn replan(&mut self) {
        let (intent, dependent) = (&self.inputs.intent, &self.inputs.dependent);
        let Some(protocols) = &intent.protocols else {
            return;
        };
        let held = dependent.iter().filter(|route| !route.is_lost);
        let fixed = intent.fixed.iter().cloned();
        let statics = fixed.chain(held.map(|it| (*it).into()));
        let setting = PlanInputs {
            protocols,
            interfaces: &intent.punt_interfaces,
            names: &intent.names,
            statics: &statics.collect::<Vec<_>>(),
            is_standby: self.inputs.is_standby,
            version: self.version,
        };
        let with_bfd = setting.neighbors().filter(|it| it.bfd.is_some());
        let pim = protocols.pim.iter().flat_map(|it| &it.interfaces);
        self.speaker = Arc::new(RoutingPuntFilter {
            pim: pim.filter(|it| !it.is_passive).map(|it| it.giid).collect(),
            bgp: setting.neighbors().map(|it| it.address).collect(),
            outgoing_only: BTreeSet::new(),
            loopbacks: protocols.loopbacks.iter().copied().collect(),
            restarting: BTreeSet::new(),
            bfd: with_bfd.map(|it| it.address).collect(),
            ospf: setting.adjacent().map(|(_, interface)| interface).collect(),
        });
        let plan = Arc::new(Plan::new(setting));
        self.desired.send_modify(|desired| desired.plan = plan);
    }
}
