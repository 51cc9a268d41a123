//! The routing stack on this node: its RIB, its processes and its punt interfaces.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use config::valid::{Protocols, RestartMode};
use fib::Origin;
use forwarding::{InterfaceRole, Speaker};
use frr::{Orders, Plan, Setting, Stack, Status};
use routing::{DependentRoute, Event, Rib};
use runtime::mailbox::mailbox;
use runtime::{Clock, Mailbox};
use tokio::sync::watch;
use tokio::task::JoinSet;
use types::{Giid, Instant};

use super::replica::Replica;
use super::{RoutingContext, Swept, home};
use crate::plan::routes::Intent;
use crate::process::format::millis;

/// Batches of routes that wait for the RIB; then zebra does.
const EVENTS: usize = 16;
/// Between two attempts to make the namespaces.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Between two looks at the links. One counts as down when it was so at two of them: by then the role has gone if it goes, and
/// the other node holds the routes that this one's stack would withdraw.
const LINKS: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct LocalStack {
    pub(super) rib: Rib,
    pub(super) replica: Replica,
    /// What the RIB was told last.
    configured: Option<Event>,
    run: Option<Run>,
    /// Why there is none, and when it is tried again.
    pub(super) failure: Option<(String, Instant)>,
    /// Without a link at the last look, and when the next one is.
    links: (BTreeSet<Giid>, Instant),
    /// Since when each BGP neighbour has had routes of ours, and whether it keeps them while we restart.
    announced: BTreeMap<IpAddr, (Instant, bool)>,
    collisions: frr::CollisionGuard,
}

/// One life of the stack. Dropped, it ends.
struct Run {
    /// What its orders were made of.
    made_of: (Arc<Intent>, Vec<DependentRoute>, bool),
    /// The FRR version that the plan is for.
    version: frr::Version,
    /// The directory of the daemons' sockets.
    home: PathBuf,
    /// The time of the last daemon failure after which `home` was checked.
    checked_failure: Option<Instant>,
    speaker: Arc<Speaker>,
    orders: watch::Sender<Orders>,
    events: Mailbox<Event>,
    status: watch::Receiver<Status>,
    tasks: JoinSet<()>,
}

impl LocalStack {
    pub(super) fn status(&self) -> Status {
        let status = self.run.as_ref().map(|run| run.status.borrow().clone());
        status.unwrap_or_default()
    }

    pub(super) fn home(&self) -> Option<&Path> {
        self.run.as_ref().map(|run| run.home.as_path())
    }

    pub(super) fn speaker(&self) -> Option<Arc<Speaker>> {
        self.run.as_ref().map(|run| Arc::clone(&run.speaker))
    }

    /// What the RIB has to hear of `protocols`, if that is news.
    pub(super) fn configure(&mut self, protocols: &Protocols) -> Option<Event> {
        let event = Some(Event::Configured(
            spoken(protocols).collect(),
            protocols.hold_fib_time,
        ));
        let before = std::mem::replace(&mut self.configured, event.clone());
        event.filter(|_| before != self.configured)
    }

    /// What the stack says next. Cancel safe.
    pub(super) async fn next(&mut self) -> Event {
        let Some(run) = &mut self.run else {
            return std::future::pending().await;
        };
        // Cancel safe: both only wait.
        let event = tokio::select! {
            event = run.events.next() => event,
            _ended = run.tasks.join_next() => None,
        };
        event.unwrap_or_else(|| {
            tracing::error!("a routing stack task exited; restarting the stack");
            self.run = None;
            Event::Disconnected
        })
    }

    pub(super) fn handle(&mut self, event: Event, intent: &Intent, clock: Clock) -> Vec<Swept> {
        let sweeps = self.rib.handle(event, clock.now());
        let bgp = intent.protocols.as_ref().and_then(|it| it.bgp.as_ref());
        let asks = bgp.is_some_and(|bgp| bgp.restart == RestartMode::Enabled);
        let record = |sweep: routing::Sweep| {
            let routing::Sweep {
                swept,
                kept,
                held_for,
                ..
            } = sweep;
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
            let forgetful = self
                .announced
                .iter()
                .filter(|(_, (_, helps))| !(asks && *helps));
            let away = forgetful.filter_map(|(neighbor, (since, _))| {
                let away = held_for.checked_sub(clock.now() - *since)?;
                (sweep.origin == Origin::Bgp).then_some((*neighbor, millis(away)))
            });
            Swept {
                unix_ms: clock.unix_millis(),
                away_ms: away.collect(),
                sweep,
            }
        };
        sweeps.into_iter().map(record).collect()
    }

    /// Kills the stack; the next look starts it again.
    pub(super) fn stop(&mut self, now: Instant) {
        if self.run.take().is_some() {
            // Holds begin here, and those that are over by now have ended at the last look.
            self.rib.handle(Event::Disconnected, now);
        }
        self.failure = None;
    }

    /// Makes the stack what it should be.
    pub(super) async fn follow(
        &mut self,
        around: &RoutingContext,
        (intent, dependent): (&Arc<Intent>, &[DependentRoute]),
        stands_by: bool,
    ) {
        let now = around.clock.now();
        let version = around.programs.version(now).ok();
        if self.run.as_mut().is_some_and(|run| {
            run.made_of.0.twins != intent.twins
                || version.is_some_and(|it| it != run.version)
                || run.needs_new_home(&around.home)
        }) {
            self.stop(now);
        }
        if self.run.is_none() && self.failure.as_ref().is_none_or(|(_, at)| now >= *at) {
            match Run::start(around, (intent, dependent), stands_by).await {
                Ok(run) => (self.run, self.failure) = (Some(run), None),
                Err(error) => self.failure = Some((format!("{error:#}"), now + RETRY_INTERVAL)),
            }
        }
        self.look_at_sessions(now);
        let down = self.look_at_links(around, now);
        let Some(run) = &mut self.run else { return };
        let (known, routes, stood_by) = &run.made_of;
        if !Arc::ptr_eq(known, intent) || routes != dependent || *stood_by != stands_by {
            run.made_of = (Arc::clone(intent), dependent.to_vec(), stands_by);
            run.replan();
        }
        let protocols = self.rib.protocols().iter();
        let holding = protocols.filter(|(_, protocol)| protocol.holds_since().is_some());
        run.orders.send_modify(|orders| {
            orders.may_start = version.is_some();
            orders.converging = holding.map(|(origin, _)| *origin).collect();
            if let Some(down) = down {
                orders.down = down;
            }
        });
        self.guard_restarts(intent, now);
    }

    /// Has the data plane withhold the packets that would end a graceful restart.
    fn guard_restarts(&mut self, intent: &Intent, now: Instant) {
        let status = self.status();
        let Some(run) = &mut self.run else { return };
        let is_held = self
            .rib
            .protocols()
            .get(&Origin::Bgp)
            .is_some_and(|it| it.holds_since().is_some());
        let bgp = intent
            .protocols
            .iter()
            .flat_map(|it| &it.bgp)
            .filter(|it| is_held && it.restart == RestartMode::Enabled);
        let neighbors = bgp
            .flat_map(|it| &it.neighbors)
            .filter(|it| !it.is_passive)
            .map(|it| it.address);
        let refused = self
            .collisions
            .refused(neighbors, &status.observation.sessions, now);
        if refused != run.speaker.outgoing_only || status.restarting != run.speaker.restarting {
            let speaker = Arc::make_mut(&mut run.speaker);
            (speaker.outgoing_only, speaker.restarting) = (refused, status.restarting);
        }
    }

    fn look_at_sessions(&mut self, now: Instant) {
        let sessions = self.status().observation.sessions.into_iter();
        let served = sessions.filter(|session| session.up_for.is_some() && session.sent > 0);
        let announced = served.map(|session| {
            let known = self.announced.get(&session.neighbor);
            (
                session.neighbor,
                known.copied().unwrap_or((now, session.helps)),
            )
        });
        self.announced = announced.collect();
    }

    fn look_at_links(&mut self, around: &RoutingContext, now: Instant) -> Option<BTreeSet<Giid>> {
        if now < self.links.1 {
            return None;
        }
        let interfaces = around.data_plane.interfaces().list().into_iter();
        let down = interfaces.filter(|it| !it.link.oper_up && it.role != InterfaceRole::Borrowed);
        let next = (down.map(|interface| interface.giid).collect(), now + LINKS);
        let (before, _) = std::mem::replace(&mut self.links, next);
        Some(&before & &self.links.0)
    }
}

/// Whose routes come of `protocols`.
pub(super) fn spoken(protocols: &Protocols) -> impl Iterator<Item = Origin> {
    let bgp = protocols.bgp.iter().map(|_| Origin::Bgp);
    bgp.chain(protocols.ospf.iter().map(|_| Origin::Ospf))
}

impl Run {
    async fn start(
        around: &RoutingContext,
        (intent, dependent): (&Arc<Intent>, &[DependentRoute]),
        stands_by: bool,
    ) -> anyhow::Result<Self> {
        let version = around.programs.version(around.clock.now());
        let home = home::choose(&around.home);
        let folders = (around.programs.directory(), home.as_path());
        let stack = Stack::prepare(folders, &intent.twins, around.clock).await?;
        let mut tasks = JoinSet::new();
        let (namespace, ends) = stack.twins();
        for &frr::Ends { giid, outer, .. } in ends {
            let twin = namespace
                .run(move || forwarding::PuntPort::open(giid, outer))
                .await?;
            let serving = around.data_plane.punt().serve(twin);
            tasks.spawn(async move {
                if let Err(error) = serving.await {
                    tracing::error!(%error, %giid, "the routing stack has lost an interface");
                }
            });
        }
        let ((outlet, events), (told, status)) =
            (mailbox(EVENTS), watch::channel(Status::default()));
        let mut run = Self {
            made_of: (Arc::clone(intent), dependent.to_vec(), stands_by),
            version: version.unwrap_or(frr::Version::OLDEST),
            home,
            checked_failure: None,
            speaker: Arc::default(),
            orders: watch::Sender::default(),
            events,
            status,
            tasks,
        };
        run.replan();
        run.tasks
            .spawn(stack.run(run.orders.subscribe(), outlet, told));
        Ok(run)
    }

    /// Whether a daemon has exited and cannot create its socket again, because `usual` has become unwritable.
    fn needs_new_home(&mut self, usual: &Path) -> bool {
        let latest = self
            .status
            .borrow()
            .daemons
            .values()
            .filter_map(|it| Some(it.last_failure.as_ref()?.0))
            .max();
        std::mem::replace(&mut self.checked_failure, latest) != latest
            && self.home == usual
            && home::choose(usual) != usual
    }

    fn replan(&mut self) {
        let (intent, dependent, stands_by) = &self.made_of;
        let Some(protocols) = &intent.protocols else {
            return;
        };
        let held = dependent.iter().filter(|route| !route.is_lost);
        let statics = intent
            .fixed
            .iter()
            .cloned()
            .chain(held.map(|it| (*it).into()));
        let setting = Setting {
            protocols,
            twins: &intent.twins,
            names: &intent.names,
            statics: &statics.collect::<Vec<_>>(),
            stands_by: *stands_by,
            version: self.version,
        };
        let with_bfd = setting.neighbors().filter(|it| it.bfd.is_some());
        self.speaker = Arc::new(Speaker {
            pim: protocols
                .pim
                .iter()
                .flat_map(|it| &it.interfaces)
                .filter(|it| !it.is_passive)
                .map(|it| it.giid)
                .collect(),
            bgp: setting.neighbors().map(|it| it.address).collect(),
            outgoing_only: BTreeSet::new(),
            loopbacks: protocols.loopbacks.iter().copied().collect(),
            restarting: BTreeSet::new(),
            bfd: with_bfd.map(|it| it.address).collect(),
            ospf: setting.adjacent().map(|(_, interface)| interface).collect(),
        });
        let plan = Arc::new(Plan::new(setting));
        self.orders.send_modify(|orders| orders.plan = plan);
    }
}
