//! The actor that supervises the daemons and converts their output into ordered RIB events.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use fib::Origin;
use routing::{Event, Progress};
use runtime::{Clock, Outlet};
use tokio::sync::watch;
use tokio::task::JoinSet;
use types::{Giid, Instant};

use crate::daemon::{Daemon, DaemonState, Supervised};
use crate::fpm::{FpmEvent, Manager};
use crate::namespace::{Namespace, NamespaceError};
use crate::observation::Observation;
use crate::ospf_restart::Restart;
use crate::plan::{Plan, Twin, changes, difference};
use crate::punt_interfaces::{Ends, PuntInterfaces};
use crate::shutdown::take_leave;
use crate::vty::{Vty, VtyError};

/// Between two looks at the processes.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Between two questions to the daemons while a protocol converges, and afterwards.
const EAGER: Duration = Duration::from_millis(250);
const CALM: Duration = Duration::from_millis(500);
/// For a daemon to read its file and answer.
const START: Duration = Duration::from_secs(5);

/// The desired state of the routing stack.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Orders {
    /// Which daemons run, and how.
    pub plan: Arc<Plan>,
    /// Whether daemons may be started, which requires a supported FRR.
    pub may_start: bool,
    /// Interfaces without a link.
    pub down: BTreeSet<Giid>,
    /// Protocols whose progress is wanted.
    pub converging: Vec<Origin>,
}

/// The observed state of the routing stack.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// Each daemon of the plan.
    pub daemons: BTreeMap<Daemon, DaemonState>,
    /// What they said last.
    pub observation: Observation,
    /// The interfaces and addresses on which OSPF is restarting gracefully.
    pub restarting: BTreeSet<(Giid, IpAddr)>,
}

/// FRR's namespaces, and everything in them. Dropped, they are gone.
pub struct Stack {
    namespace: Namespace,
    twins: PuntInterfaces,
    manager: Manager,
    programs: PathBuf,
    home: PathBuf,
    clock: Clock,
    daemons: BTreeMap<Daemon, Supervised>,
    restarts: BTreeMap<Daemon, Restart>,
    down: BTreeSet<Giid>,
    /// At most one. What it finds is of the daemons that ran when it began: it goes when one of them does.
    observing: JoinSet<(Observation, Vec<(Origin, Progress)>)>,
    observe_at: Instant,
    observation: Observation,
    /// For the RIB.
    events: Vec<Event>,
}

impl Stack {
    /// Makes the namespaces with `twins`; starts nothing yet. The daemons are among `programs`, their sockets will be in `home`.
    pub async fn prepare(
        (programs, home): (&Path, &Path),
        twins: &[Twin],
        clock: Clock,
    ) -> Result<Self, NamespaceError> {
        let namespace = Namespace::new(home).await?;
        Ok(Self {
            twins: PuntInterfaces::make(&namespace, twins).await?,
            manager: Manager::listen(&namespace).await?,
            namespace,
            programs: programs.to_owned(),
            home: home.to_owned(),
            clock,
            daemons: BTreeMap::new(),
            restarts: BTreeMap::new(),
            down: BTreeSet::new(),
            observing: JoinSet::new(),
            observe_at: Instant::START,
            observation: Observation::default(),
            events: Vec::new(),
        })
    }

    /// Where the data plane finds its ends of the twins.
    pub fn twins(&self) -> (&Namespace, &[Ends]) {
        (&self.namespace, &self.twins.ends)
    }

    /// Until nobody takes `events`. They wait for room, and zebra for them.
    pub async fn run(
        mut self,
        orders: watch::Receiver<Orders>,
        events: Outlet<Event>,
        status: watch::Sender<Status>,
    ) {
        let mut look_at = Instant::START;
        loop {
            // Cancel safe: each only waits, and takes nothing unless it wins.
            tokio::select! {
                news = self.manager.next() => self.hear(news),
                Some(Ok((observation, progress))) = self.observing.join_next() => {
                    self.observe(observation, progress);
                }
                () = self.clock.wait_until(Some(look_at)) => {
                    let orders = orders.borrow().clone();
                    self.follow(orders).await;
                    status.send_replace(self.status());
                    look_at = self.clock.now() + POLL_INTERVAL;
                }
            }
            for event in std::mem::take(&mut self.events) {
                if events.send(event).await.is_err() {
                    return;
                }
            }
        }
    }

    fn hear(&mut self, news: FpmEvent) {
        let event = match news {
            FpmEvent::Connected => {
                let devices = self.twins.ends.iter().map(|ends| (ends.inner, ends.giid));
                Event::Connected(devices.collect())
            }
            FpmEvent::Said(messages) => {
                // Zebra withdraws the routes of a daemon that has ended: the RIB has to know of that first.
                self.bury();
                let second = u32::try_from(self.clock.unix_millis() / 1000);
                Event::Told(messages, second.unwrap_or(u32::MAX))
            }
            FpmEvent::Closed(None) => Event::Disconnected,
            FpmEvent::Closed(Some(why)) => {
                tracing::warn!(event = "fpm-malformed", %why, "zebra's FPM connection closed; keeping the FIB");
                Event::Disconnected
            }
        };
        self.events.push(event);
    }

    fn observe(&mut self, observation: Observation, progress: Vec<(Origin, Progress)>) {
        if self.bury() {
            return;
        }
        let (now, mut daemons) = (self.clock.now(), self.daemons.iter_mut());
        let hung = daemons.find_map(|(daemon, it)| {
            let has_answered = observation.awake.contains(daemon);
            it.hangs(*daemon, has_answered, now).then_some(*daemon)
        });
        if let Some(daemon) = hung {
            return self.end(daemon);
        }
        self.observation = observation;
        let events = progress
            .into_iter()
            .map(|(origin, it)| Event::Observed(origin, it));
        self.events.extend(events);
    }

    /// Notices the daemons that have ended; whether there are any.
    fn bury(&mut self) -> bool {
        let now = self.clock.now();
        let daemons = self.daemons.iter_mut();
        let ended =
            daemons.filter_map(|(daemon, it)| it.has_ended(*daemon, now).then_some(*daemon));
        let ended: Vec<_> = ended.collect();
        for daemon in &ended {
            self.end(*daemon);
        }
        !ended.is_empty()
    }

    /// Kills a daemon, unless it has ended, with those that would go wrong without it.
    fn end(&mut self, gone: Daemon) {
        let now = self.clock.now();
        // A daemon sends zebra its whole table only at startup, and recursive routes depend on static ones.
        let goes = |daemon| daemon == gone || gone.is_essential();
        for (daemon, supervised) in self.daemons.iter_mut().filter(|(it, _)| goes(**it)) {
            supervised.kill(now);
            self.events.extend(daemon.origin().map(Event::Ended));
        }
        if goes(Daemon::Zebra) && self.manager.close() {
            self.events.push(Event::Disconnected);
        }
        (self.observing, self.observation) = Default::default();
    }

    async fn follow(&mut self, orders: Orders) {
        self.bury();
        let is_wanted = |daemon: &Daemon| orders.plan.texts.contains_key(daemon);
        let unwanted: Vec<_> = self
            .daemons
            .keys()
            .copied()
            .filter(|it| !is_wanted(it))
            .collect();
        take_leave(&self.home, &unwanted, self.clock).await;
        self.daemons.retain(|daemon, _| is_wanted(daemon));
        self.restarts.retain(|daemon, _| is_wanted(daemon));
        self.twins.set_loopbacks(&orders.plan.loopbacks).await;
        for &daemon in orders.plan.texts.keys() {
            if orders.may_start {
                self.start_if_due(daemon, &orders.plan).await;
            }
            if let Err(error) = self.reconfigure(daemon, &orders.plan).await {
                tracing::warn!(%error, "restarting {daemon} to apply its new configuration");
                self.end(daemon);
                if let Some(restart) = self.restarts.get_mut(&daemon) {
                    // The router ID may have changed, and the old adjacencies would then never return.
                    *restart = Restart::default();
                }
            }
        }
        if orders.down != self.down && self.twins.cut(&orders.down).await.is_ok() {
            self.down.clone_from(&orders.down);
        }
        let now = self.clock.now();
        if self.observing.is_empty() && now >= self.observe_at {
            self.observe_at = now
                + if orders.converging.is_empty() {
                    CALM
                } else {
                    EAGER
                };
            let home = self.home.clone();
            self.observing.spawn(async move {
                Observation::make(&home, &orders.plan, &orders.converging).await
            });
        }
    }

    async fn start_if_due(&mut self, daemon: Daemon, plan: &Plan) {
        let is_due = self
            .daemons
            .entry(daemon)
            .or_default()
            .is_due(self.clock.now());
        if is_due
            && let Some(links) = plan.restart_links.get(&daemon)
            && self.restarts.get(&daemon).is_none_or(Restart::is_used)
        {
            let restart = Restart::announce(&self.namespace, links, self.clock).await;
            self.restarts.insert(daemon, restart);
        }
        // A daemon that finds no zebra retries only after seconds, and zebra floods the log without mgmtd.
        // bgpd waits for staticd, so that redistributed routes precede its End-of-RIB.
        let mut earlier = self
            .daemons
            .range(..daemon)
            .filter(|(it, _)| it.is_essential());
        if is_due
            && earlier.all(|(it, supervised)| {
                supervised.state.running.is_some() && self.home.join(it.socket()).exists()
            })
            && let Some((supervised, text)) =
                self.daemons.get_mut(&daemon).zip(plan.texts.get(&daemon))
        {
            if let Some(restart) = self.restarts.get_mut(&daemon)
                && !restart.finish(&self.namespace, daemon).await
            {
                return;
            }
            let _may_be_absent = std::fs::remove_file(self.home.join(daemon.socket()));
            let place = (&self.namespace, self.programs.as_path());
            let has_mgmtd = plan.texts.contains_key(&Daemon::Mgmt);
            supervised
                .start(place, (daemon, text), has_mgmtd, self.clock)
                .await;
        }
    }

    /// Tells a daemon that runs what has changed, so that its sessions go on.
    async fn reconfigure(&mut self, daemon: Daemon, plan: &Plan) -> Result<(), VtyError> {
        let Some((supervised, new)) = self.daemons.get_mut(&daemon).zip(plan.texts.get(&daemon))
        else {
            return Ok(());
        };
        let running = supervised.state.running;
        let is_young = running.is_some_and(|(_, since)| self.clock.now() < since + START);
        let Some(old) = supervised.text().filter(|old| *old != new) else {
            return Ok(());
        };
        // mgmtd's stanzas are independent, and it validates the whole configuration after each line.
        let changes = if daemon == Daemon::Mgmt {
            difference(old, new)
        } else {
            changes(old, new)
        };
        let changes = changes.ok_or(VtyError::TooLate)?;
        match Vty::open(&self.home, daemon).await {
            Ok(mut vty) => vty.configure(&changes).await?,
            Err(_) if is_young => return Ok(()),
            Err(error) => return Err(error),
        }
        old.clone_from(new);
        Ok(())
    }

    fn status(&self) -> Status {
        let daemons = self.daemons.iter();
        Status {
            daemons: daemons
                .map(|(daemon, it)| (*daemon, it.state.clone()))
                .collect(),
            observation: self.observation.clone(),
            restarting: self
                .restarts
                .values()
                .flat_map(|it| it.links(self.clock.now()))
                .collect(),
        }
    }
}
