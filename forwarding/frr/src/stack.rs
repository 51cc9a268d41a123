//! The actor that supervises the daemons and converts their output into ordered RIB events.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use config::valid::OspfVersion;
use fib::Origin;
use routing::Event;
use runtime::daemon::{DaemonState, Namespace, NamespaceError, Supervisor};
use runtime::{Clock, MailboxSender, watch};
use tokio::task::JoinSet;
use types::{Giid, Instant};
use wire::ospf::AnnouncedRestart;

use crate::daemon::{self, Daemon, SUPERVISION_POLICY};
use crate::fpm::{FpmEvent, FpmServer};
use crate::namespace::{self, DaemonUser};
use crate::observation::{Holds, ProtocolSnapshot, may_have_own_grace_lsa};
use crate::ospf_restart::GracefulRestart;
use crate::plan::{
    Plan, PuntInterface, Stanza, full_update_commands, minimal_update_commands, render_commands,
};
use crate::punt_interfaces::{PuntInterfaces, VethPair};
use crate::shutdown::shut_down_protocols;
use crate::vty::{Vty, VtyError};

/// The interval between retries of a daemon start or configuration change that cannot proceed yet, for example for lack
/// of another daemon's socket.
const RECONCILE_RETRY_INTERVAL: Duration = Duration::from_millis(50);
const CONVERGING_POLL_INTERVAL: Duration = Duration::from_millis(250);
const CONVERGED_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time a new daemon may take to read its configuration and accept vty connections.
const DAEMON_STARTUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The time for which zebra's routes wait until the kernel has finished with an exiting daemon.
const DAEMON_EXIT_TIMEOUT: Duration = Duration::from_secs(5);
/// A daemon that does not reply to polls for this long is restarted. watchfrr uses the same timeout.
const UNRESPONSIVE_DAEMON_TIMEOUT: Duration = Duration::from_secs(90);

/// The state that the node requests from the FRR supervisor.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct DesiredState {
    /// The daemons to run, and their configuration.
    pub plan: Arc<Plan>,
    /// Whether daemons may be started, which requires a supported FRR.
    pub may_start_daemons: bool,
    /// The interfaces whose link is down.
    pub links_down: BTreeSet<Giid>,
    /// The protocols that have not converged, and what is known of their neighbours.
    pub holds: Holds,
}

/// The observed state of FRR's daemons and neighbours.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Status {
    /// The process state of each configured FRR daemon.
    pub daemons: BTreeMap<Daemon, DaemonState>,
    /// The BGP sessions and OSPF adjacencies found by the last poll of the daemons.
    pub protocol_snapshot: ProtocolSnapshot,
    /// The interfaces and addresses on which OSPF is restarting gracefully.
    pub restarting_ospf_links: BTreeMap<(Giid, IpAddr), AnnouncedRestart>,
}

/// FRR's namespaces with their daemons, and the veths to the data plane. All are destroyed on drop.
pub struct FrrStack {
    namespace: Namespace,
    user: DaemonUser,
    punt_interfaces: PuntInterfaces,
    fpm: FpmServer,
    executable_dir: PathBuf,
    socket_dir: PathBuf,
    clock: Clock,
    daemons: BTreeMap<Daemon, Supervisor>,
    /// The configuration that each FRR daemon was last given.
    configs: BTreeMap<Daemon, Vec<Stanza>>,
    ospf_restarts: BTreeMap<Daemon, GracefulRestart>,
    links_down: BTreeSet<Giid>,
    /// The unreachable neighbours at the last reconciliation.
    unreachable_neighbors: BTreeSet<(Origin, IpAddr)>,
    /// The running poll of the daemons, if any. A daemon's exit cancels it, as its result would be outdated.
    poll_task: JoinSet<(ProtocolSnapshot, Vec<Event>)>,
    next_poll_at: Instant,
    protocol_snapshot: ProtocolSnapshot,
    events: Vec<Event>,
}

impl FrrStack {
    /// Creates FRR's namespaces and the punt `interfaces`, without starting any daemon. The first argument holds the
    /// directories of the executables and of the sockets.
    pub async fn create_without_daemons(
        (programs, home): (&Path, &Path),
        interfaces: &[PuntInterface],
        clock: Clock,
    ) -> Result<Self, NamespaceError> {
        let (namespace, user) = namespace::create_namespace(home).await?;
        Ok(Self {
            punt_interfaces: PuntInterfaces::create(&namespace, interfaces).await?,
            fpm: FpmServer::listen(&namespace).await?,
            namespace,
            user,
            executable_dir: programs.to_owned(),
            socket_dir: home.to_owned(),
            clock,
            daemons: BTreeMap::new(),
            configs: BTreeMap::new(),
            ospf_restarts: BTreeMap::new(),
            links_down: BTreeSet::new(),
            unreachable_neighbors: BTreeSet::new(),
            poll_task: JoinSet::new(),
            next_poll_at: Instant::START,
            protocol_snapshot: ProtocolSnapshot::default(),
            events: Vec::new(),
        })
    }

    /// The namespace and veth pairs, on which the data plane opens its sockets.
    pub fn veth_pairs(&self) -> (&Namespace, &[VethPair]) {
        (&self.namespace, &self.punt_interfaces.pairs)
    }

    /// Supervises FRR until the receiver of `events` is dropped. A full queue applies backpressure to zebra.
    pub async fn run(
        mut self,
        mut desired: watch::Receiver<DesiredState>,
        events: MailboxSender<Event>,
        status: watch::Sender<Status>,
    ) {
        desired.mark_changed();
        let mut reconciled_at = Instant::START;
        loop {
            let deadline =
                self.next_work_deadline(&desired.get(), reconciled_at + RECONCILE_RETRY_INTERVAL);
            // Cancel safe: each branch only waits, and consumes nothing unless it wins.
            let must_reconcile = tokio::select! {
                fpm_event = self.fpm.next_event() => {
                    self.on_fpm_event(fpm_event).await;
                    false
                }
                Some(polled) = self.poll_task.join_next() => {
                    if let Ok((observation, progress)) = polled {
                        self.on_poll_result(observation, progress);
                    }
                    false
                }
                () = wait_for_any_exit(&mut self.daemons) => true,
                Ok(()) = desired.changed() => true,
                () = self.clock.wait_until(deadline) => true,
            };
            if must_reconcile {
                self.reconcile(desired.get()).await;
                reconciled_at = self.clock.now();
            }
            status.send_if_changed(self.status());
            for event in std::mem::take(&mut self.events) {
                if events.send(event).await.is_err() {
                    return;
                }
            }
        }
    }

    /// When the next daemon start, configuration change or poll is due. Unfinished work waits until `retry_at`.
    fn next_work_deadline(&self, desired: &DesiredState, retry_at: Instant) -> Option<Instant> {
        let is_outdated =
            |daemon: &Daemon| self.configs.get(daemon) != desired.plan.configs.get(daemon);
        let daemons = self.daemons.iter();
        let daemons = daemons.filter_map(|(daemon, it)| match it.next_start_at() {
            Some(at) => desired.may_start_daemons.then_some(at.max(retry_at)),
            None => is_outdated(daemon).then_some(retry_at),
        });
        let links = (desired.links_down != self.links_down).then_some(retry_at);
        let may_poll = self.poll_task.is_empty() && !desired.plan.configs.is_empty();
        let poll = may_poll.then_some(self.next_poll_at);
        daemons.chain(links).chain(poll).min()
    }

    async fn on_fpm_event(&mut self, fpm_event: FpmEvent) {
        let event = match fpm_event {
            FpmEvent::Connected => {
                let pairs = self.punt_interfaces.pairs.iter();
                Event::ZebraConnected(pairs.map(|it| (it.frr_ifindex, it.giid)).collect())
            }
            FpmEvent::Messages(messages) => {
                // Zebra withdraws the routes of a daemon that has exited. The RIB must learn of the exit first.
                self.wait_for_exiting_daemons().await;
                self.reap_exited();
                let second = u32::try_from(self.clock.unix_millis() / 1000);
                Event::FpmMessages(messages, second.unwrap_or(u32::MAX))
            }
            FpmEvent::Closed(None) => Event::ZebraDisconnected,
            FpmEvent::Closed(Some(why)) => {
                tracing::warn!(event = "fpm-malformed", %why, "zebra's FPM connection closed; keeping the FIB");
                Event::ZebraDisconnected
            }
        };
        self.events.push(event);
    }

    fn on_poll_result(&mut self, observation: ProtocolSnapshot, progress: Vec<Event>) {
        if self.reap_exited() {
            return;
        }
        let now = self.clock.now();
        for (&daemon, supervisor) in &mut self.daemons {
            let state = supervisor.state();
            if observation.responsive_daemons.contains(&daemon) {
                supervisor.record_health_response();
            } else if state.running.is_some()
                && now - state.last_health_response_at > UNRESPONSIVE_DAEMON_TIMEOUT
            {
                supervisor.kill_and_schedule_restart(format!(
                    "has not answered for {UNRESPONSIVE_DAEMON_TIMEOUT:?}"
                ));
                return self.kill_with_dependents(daemon);
            }
        }
        self.protocol_snapshot = observation;
        self.events.extend(progress);
    }

    /// Waits for the daemons that are exiting. Linux closes their connections to zebra before it reports the exit.
    async fn wait_for_exiting_daemons(&mut self) {
        for supervisor in self.daemons.values_mut() {
            if supervisor
                .state()
                .running
                .is_some_and(|(id, _)| is_exiting(id))
            {
                let exit = supervisor.wait_for_exit();
                let _may_time_out = tokio::time::timeout(DAEMON_EXIT_TIMEOUT, exit).await;
            }
        }
    }

    /// Handles the daemons that have exited, and returns whether there were any.
    fn reap_exited(&mut self) -> bool {
        let daemons = self.daemons.iter_mut();
        let ended = daemons.filter_map(|(daemon, it)| it.reap_if_exited().then_some(*daemon));
        let ended: Vec<_> = ended.collect();
        for daemon in &ended {
            self.kill_with_dependents(*daemon);
        }
        !ended.is_empty()
    }

    /// Kills a daemon, if it still runs, and the daemons that depend on it.
    fn kill_with_dependents(&mut self, gone: Daemon) {
        // A daemon sends zebra its whole table only at startup, and recursive routes depend on static ones.
        let is_affected = |daemon| daemon == gone || gone.is_needed_by_other_daemons();
        for (daemon, supervisor) in self.daemons.iter_mut().filter(|(it, _)| is_affected(**it)) {
            supervisor.stop();
            self.events
                .extend(daemon.route_origin().map(Event::DaemonExited));
        }
        if is_affected(Daemon::Zebra) && self.fpm.close_connection() {
            self.events.push(Event::ZebraDisconnected);
        }
        (self.poll_task, self.protocol_snapshot) = Default::default();
    }

    async fn reconcile(&mut self, desired: Arc<DesiredState>) {
        self.reap_exited();
        let is_wanted = |daemon: &Daemon| desired.plan.configs.contains_key(daemon);
        let current = self.daemons.keys().copied();
        let unwanted: Vec<_> = current.filter(|it| !is_wanted(it)).collect();
        shut_down_protocols(&self.socket_dir, &unwanted, self.clock).await;
        self.daemons.retain(|daemon, _| is_wanted(daemon));
        self.configs.retain(|daemon, _| is_wanted(daemon));
        self.ospf_restarts.retain(|daemon, _| is_wanted(daemon));
        self.abort_ospf_restarts(&desired.holds.unreachable_neighbors)
            .await;
        let loopbacks = &desired.plan.loopback_addresses;
        self.punt_interfaces.set_loopbacks(loopbacks).await;
        for &daemon in desired.plan.configs.keys() {
            if desired.may_start_daemons {
                self.start_if_due(daemon, &desired.plan).await;
            }
            if let Err(error) = self.reconfigure(daemon, &desired.plan).await {
                tracing::warn!(%error, "restarting {daemon} to apply its new configuration");
                self.kill_with_dependents(daemon);
                if let Some(restart) = self.ospf_restarts.get_mut(&daemon) {
                    // The router ID may have changed, and the old adjacencies would then never return.
                    *restart = GracefulRestart::default();
                }
            }
        }
        let down = &desired.links_down;
        if *down != self.links_down && self.punt_interfaces.set_links_down(down).await.is_ok() {
            self.links_down.clone_from(down);
        }
        let now = self.clock.now();
        if self.poll_task.is_empty() && now >= self.next_poll_at {
            let interval = if desired.holds.protocols.is_empty() {
                CONVERGED_POLL_INTERVAL
            } else {
                CONVERGING_POLL_INTERVAL
            };
            self.next_poll_at = now + interval;
            let home = self.socket_dir.clone();
            self.poll_task.spawn(async move {
                ProtocolSnapshot::poll_daemons(&home, &desired.plan, &desired.holds).await
            });
        }
    }

    /// Restarts an OSPF daemon normally if one of its neighbours has become `unreachable` during a graceful restart.
    /// The daemon would wait the whole grace period for that neighbour, and compute no route around it.
    async fn abort_ospf_restarts(&mut self, unreachable: &BTreeSet<(Origin, IpAddr)>) {
        let known = std::mem::replace(&mut self.unreachable_neighbors, unreachable.clone());
        let new = unreachable.difference(&known);
        for (_, neighbor) in new.filter(|(origin, _)| *origin == Origin::Ospf) {
            let version = match neighbor {
                IpAddr::V4(_) => OspfVersion::V2,
                IpAddr::V6(_) => OspfVersion::V3,
            };
            let (daemon, now) = (Daemon::for_ospf(version), self.clock.now());
            let restart = self.ospf_restarts.get(&daemon);
            let is_graceful =
                restart.is_some_and(|it| it.links_in_grace_period(now).next().is_some());
            // A restarting daemon learns its own Grace-LSAs from its first full adjacency.
            let mut adjacencies = self.protocol_snapshot.adjacencies.iter();
            let has_full = adjacencies.any(|it| it.version == version && it.state == "Full");
            if is_graceful && (!has_full || may_have_own_grace_lsa(&self.socket_dir, daemon).await)
            {
                tracing::warn!(%neighbor, "ending the graceful restart of {daemon}: a neighbour is unreachable");
                self.kill_with_dependents(daemon);
                self.ospf_restarts
                    .insert(daemon, GracefulRestart::default());
            }
        }
    }

    async fn start_if_due(&mut self, daemon: Daemon, plan: &Plan) {
        let new = || Supervisor::new(daemon.to_string(), SUPERVISION_POLICY, self.clock);
        let supervisor = self.daemons.entry(daemon).or_insert_with(new);
        if !supervisor.is_start_due() {
            return;
        }
        let previous = self.ospf_restarts.get(&daemon);
        if let Some(links) = plan.graceful_restart_links.get(&daemon)
            && previous.is_none_or(GracefulRestart::was_daemon_started)
        {
            let restart =
                GracefulRestart::start_sending_grace_lsas(&self.namespace, links, self.clock).await;
            self.ospf_restarts.insert(daemon, restart);
        }
        // A daemon that finds no zebra retries only after seconds, and zebra floods the log without mgmtd.
        // bgpd waits for staticd, so that redistributed routes precede its End-of-RIB.
        let is_ready = |(daemon, it): (&Daemon, &Supervisor)| {
            it.state().running.is_some() && self.socket_dir.join(daemon.socket_name()).exists()
        };
        let earlier = self.daemons.range(..daemon);
        if earlier
            .filter(|(it, _)| it.is_needed_by_other_daemons())
            .all(is_ready)
            && let Some(supervisor) = self.daemons.get_mut(&daemon)
            && let Some(config) = plan.configs.get(&daemon)
        {
            if let Some(restart) = self.ospf_restarts.get_mut(&daemon)
                && !restart.finish(&self.namespace, daemon).await
            {
                return;
            }
            let _may_be_absent = std::fs::remove_file(self.socket_dir.join(daemon.socket_name()));
            let (program, user) = (self.executable_dir.join(daemon.to_string()), self.user);
            let text = render_commands(config).join("\n") + "\n";
            let has_mgmtd = plan.configs.contains_key(&Daemon::Mgmt);
            let command = move || daemon::prepare_command(daemon, &program, &text, user, has_mgmtd);
            supervisor.start(&self.namespace, command).await;
            self.configs.insert(daemon, config.clone());
        }
    }

    /// Sends configuration changes to a running daemon, so that its sessions stay up.
    async fn reconfigure(&mut self, daemon: Daemon, plan: &Plan) -> Result<(), VtyError> {
        let running = self.daemons.get(&daemon).and_then(|it| it.state().running);
        let configs = self.configs.get_mut(&daemon).zip(plan.configs.get(&daemon));
        let Some(((_, since), (old, new))) = running.zip(configs.filter(|(old, new)| old != new))
        else {
            return Ok(());
        };
        let is_young = self.clock.now() < since + DAEMON_STARTUP_TIMEOUT;
        // mgmtd's stanzas are independent, and it validates the whole configuration after each line.
        let changes = if daemon == Daemon::Mgmt {
            minimal_update_commands(old, new)
        } else {
            full_update_commands(old, new)
        };
        let changes = changes.ok_or(VtyError::NeedsRestart)?;
        match Vty::open(&self.socket_dir, daemon).await {
            Ok(mut vty) => vty.configure(&changes).await?,
            Err(_) if is_young => return Ok(()),
            Err(error) => return Err(error),
        }
        old.clone_from(new);
        Ok(())
    }

    fn status(&self) -> Status {
        let daemons = self.daemons.iter();
        let daemons = daemons.map(|(daemon, it)| (*daemon, it.state().clone()));
        let restarts = self.ospf_restarts.values();
        Status {
            daemons: daemons.collect(),
            protocol_snapshot: self.protocol_snapshot.clone(),
            restarting_ospf_links: restarts
                .flat_map(|it| it.links_in_grace_period(self.clock.now()))
                .collect(),
        }
    }
}

/// Waits until one of `daemons` has exited. Cancel safe.
async fn wait_for_any_exit(daemons: &mut BTreeMap<Daemon, Supervisor>) {
    let exits = daemons.values_mut().map(|it| Box::pin(it.wait_for_exit()));
    let mut exits: Vec<_> = exits.collect();
    std::future::poll_fn(|context| {
        let mut polls = exits.iter_mut().map(|it| it.as_mut().poll(context));
        polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await;
}

/// Whether the process has begun to exit, by the flags in the ninth field of its `stat` file.
fn is_exiting(process_id: u32) -> bool {
    const PF_EXITING: u64 = 4;
    let stat = std::fs::read_to_string(format!("/proc/{process_id}/stat")).unwrap_or_default();
    let after_name = stat.rsplit(") ").next().unwrap_or_default();
    let flags = after_name
        .split(' ')
        .nth(6)
        .and_then(|it| it.parse::<u64>().ok());
    flags.is_some_and(|it| it & PF_EXITING != 0)
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn killed_process_is_exiting_as_soon_as_its_descriptors_close() {
        let mut command = Command::new("sleep");
        let mut child = command.arg("60").stdout(Stdio::piped()).spawn().unwrap();
        assert!(!is_exiting(child.id()));
        child.kill().unwrap();
        let mut output = child.stdout.take().unwrap();
        output.read_to_end(&mut Vec::new()).unwrap();
        assert!(is_exiting(child.id()));
        child.wait().unwrap();
    }
}
