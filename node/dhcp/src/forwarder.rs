//! The DNS actor. It supervises dnsmasq, carries its packets and monitors the upstream resolvers.

mod dnsmasq;
mod health;
mod link;
mod tcp;
mod tls;

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use runtime::actor::{Actor, Event};
use runtime::daemon::Supervisor;
use runtime::{Clock, watch};
use types::{Instant, LimitHits};

use self::dnsmasq::{Configuration, SUPERVISOR_POLICY};
use self::health::{DnsmasqHealth, Failure};
use self::link::DnsmasqLink;
pub use self::link::{SCREEN_PORT, query_source_address};
pub use self::tls::TLS_RELAY_PORT;
use crate::network::DnsNetwork;
use crate::plan::Plan;
use crate::resolvers::DnsServerMonitors;
use crate::service::PublishedState;
use crate::status::DnsStatus;
use crate::traffic::{DnsCounters, DnsTrafficFilter};

/// The interval at which dnsmasq's health and the upstream resolvers are checked.
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// dnsmasq counts as hung after this many unanswered health queries. A stall of the whole node counts as only one.
const MAX_UNANSWERED_HEALTH_QUERIES: u32 = 16;
const HEALTH_QUERY_TIMEOUT: Duration = Duration::from_millis(250);
/// After a start or a reload, clients wait until dnsmasq answers a health query. It first gets this number of queries at
/// a short interval, which do not count as unanswered.
const READINESS_QUERIES: u32 = 25;
const READINESS_QUERY_INTERVAL: Duration = Duration::from_millis(10);
/// The longest time for which a restart waits for the queries on open TCP connections.
const CONNECTION_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval at which a postponed restart or reload is tried again.
const POSTPONED_CHANGE_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) enum ForwarderMessage {
    /// The DHCP and DNS settings or the hosts file have changed.
    ConfigChanged,
    DnsmasqExited,
    /// dnsmasq has answered a health check (`Ok`), or the veth link to it has failed.
    LinkResult(io::Result<()>),
}

pub(crate) struct Forwarder<N: DnsNetwork> {
    program: PathBuf,
    network: N,
    clock: Clock,
    plan: watch::Receiver<Plan>,
    hosts_file: watch::Receiver<String>,
    pub(crate) status: watch::Sender<DnsStatus>,
    pub(crate) counters: watch::Sender<DnsCounters>,
    daemon: Supervisor,
    traffic: DnsTrafficFilter,
    instance: Option<DnsmasqInstance<N::Port>>,
    health: DnsmasqHealth,
    monitor: DnsServerMonitors,
    /// When the upstream resolvers are next checked; `None` if no DNS forwarder is configured.
    resolver_check_at: Option<Instant>,
    /// When a postponed restart or reload is tried again.
    reconcile_at: Option<Instant>,
}

struct DnsmasqInstance<P> {
    link: DnsmasqLink<P>,
    configuration: Configuration,
    /// When the process is replaced at the latest; `None` while it is up to date or can reload.
    restart_by: Option<Instant>,
    has_answered: bool,
    readiness_queries_left: u32,
    /// The number of queries sent so far in the current health check.
    health_queries: u32,
    health_check_at: Instant,
}

impl<N: DnsNetwork> Actor for Forwarder<N> {
    type Message = ForwarderMessage;

    async fn receive(&mut self) -> Option<ForwarderMessage> {
        let link = async {
            match &mut self.instance {
                Some(DnsmasqInstance { link, .. }) => {
                    link.relay_until_health_check_reply(&mut self.traffic, self.clock)
                        .await
                }
                None => std::future::pending().await,
            }
        };
        // Cancel safe: all four branches are.
        tokio::select! {
            Ok(()) = self.plan.changed() => Some(ForwarderMessage::ConfigChanged),
            Ok(()) = self.hosts_file.changed() => Some(ForwarderMessage::ConfigChanged),
            () = self.daemon.wait_for_exit() => Some(ForwarderMessage::DnsmasqExited),
            result = link => Some(ForwarderMessage::LinkResult(result)),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let check_at = self.instance.as_ref().map(|it| it.health_check_at);
        let start_at = self.daemon.next_start_at();
        let resolver_check_at = Some(self.resolver_check_at?);
        let all = [resolver_check_at, check_at, start_at, self.reconcile_at];
        all.into_iter().flatten().min()
    }

    async fn handle(&mut self, event: Event<ForwarderMessage>, now: Instant) {
        let plan = self.plan.get();
        match event {
            Event::Started | Event::Message(ForwarderMessage::ConfigChanged) => {
                self.reconcile(&plan).await;
            }
            Event::Message(ForwarderMessage::DnsmasqExited) => {
                let has_started = self.instance.as_ref().is_some_and(|it| it.has_answered);
                self.daemon.reap_if_exited();
                self.record_failure(if has_started {
                    Failure::Exited
                } else {
                    Failure::Unresponsive
                });
            }
            Event::Message(ForwarderMessage::LinkResult(Ok(()))) => self.record_health_answer(now),
            Event::Message(ForwarderMessage::LinkResult(Err(error))) => {
                self.kill_and_restart(Failure::Exited, format!("has lost its link: {error}"));
            }
            Event::Deadline => {
                if self.daemon.is_start_due() || self.reconcile_at.is_some_and(|at| now >= at) {
                    self.reconcile(&plan).await;
                }
                self.check_health(now).await;
                if self.resolver_check_at.is_some_and(|at| now >= at) {
                    self.traffic.expire(now);
                    self.check_resolvers(&plan).await;
                }
            }
        }
        self.counters.send_if_changed(DnsCounters {
            daemon_failures: self.daemon.state().failure_count.into(),
            ..self.traffic.counters()
        });
        let is_usable = self.resolver_check_at.is_some() && self.health.fault.is_none();
        let has_answer = || self.monitor.upstream_and_all_domains_answered();
        self.status.send_if_changed(DnsStatus {
            dnsmasq_error: self.health.fault.clone(),
            resolver_error: self.monitor.fault().map(|fault| {
                let cause = self
                    .instance
                    .as_ref()
                    .and_then(|it| it.link.tls_error.cloned());
                format!("{fault}{}", cause.map_or_default(|it| format!(" ({it})")))
            }),
            has_resolver_answered: is_usable.then(has_answer),
        });
    }
}

impl<N: DnsNetwork> Forwarder<N> {
    pub(crate) fn new(program: PathBuf, network: N, dhcp: &PublishedState, clock: Clock) -> Self {
        Self {
            program,
            network,
            clock,
            plan: dhcp.plan.subscribe(),
            hosts_file: dhcp.hosts_file.subscribe(),
            status: watch::Sender::default(),
            counters: watch::Sender::default(),
            traffic: DnsTrafficFilter::default(),
            daemon: Supervisor::new("dnsmasq".to_owned(), SUPERVISOR_POLICY, clock),
            instance: None,
            health: DnsmasqHealth::default(),
            monitor: DnsServerMonitors::default(),
            resolver_check_at: None,
            reconcile_at: None,
        }
    }

    pub(crate) fn per_host_limit_violations(&self) -> LimitHits {
        self.traffic.host_limit_violations.clone()
    }

    /// Starts, reloads, restarts or stops dnsmasq to match `plan`.
    async fn reconcile(&mut self, plan: &Plan) {
        self.reconcile_at = None;
        let Some(wanted) = dnsmasq::configuration(plan) else {
            if self.instance.take().is_some() {
                self.daemon.stop();
                self.traffic.reset();
            }
            (self.health, self.monitor) = Default::default();
            self.resolver_check_at = None;
            return;
        };
        self.resolver_check_at.get_or_insert(self.clock.now());
        let mut addresses = plan.all_dns_listen_addresses();
        addresses.extend(plan.dns_servers().into_iter().map(query_source_address));
        self.traffic.apply_plan(plan, &self.hosts_file.get());
        let previous_port = self.stop_if_restart_is_due(&wanted, &addresses);
        if previous_port.is_some() || self.daemon.is_start_due() {
            self.start(wanted, &addresses, previous_port).await;
        } else if let Err(error) = self.update_running_process(wanted, &addresses).await {
            self.kill_and_restart(Failure::Exited, format!("cannot be configured: {error}"));
        }
        if let Some(instance) = &mut self.instance {
            instance.link.update_tls_relay(plan);
        }
    }

    /// Stops a dnsmasq that cannot reload the changes, once it has answered its clients over TCP. Returns its port, at
    /// which new queries wait.
    fn stop_if_restart_is_due(
        &mut self,
        wanted: &Configuration,
        addresses: &BTreeSet<IpAddr>,
    ) -> Option<N::Port> {
        let (instance, now) = (self.instance.as_mut()?, self.clock.now());
        if instance.configuration.startup_options != wanted.startup_options
            || !instance.link.addresses.is_subset(addresses)
        {
            let latest = now + CONNECTION_DRAIN_TIMEOUT;
            instance.restart_by.get_or_insert(latest);
        }
        if now < instance.restart_by? && self.traffic.is_any_connection_in_use(now) {
            self.traffic.hold_new_connections();
            self.reconcile_at = Some(now + POSTPONED_CHANGE_INTERVAL);
            return None;
        }
        self.daemon.stop();
        self.instance.take().map(|it| it.link.port)
    }

    /// Gives a running dnsmasq the new addresses and names of DHCP clients, and makes it reload changed files.
    async fn update_running_process(
        &mut self,
        wanted: Configuration,
        addresses: &BTreeSet<IpAddr>,
    ) -> io::Result<()> {
        let (Some(instance), Some((pid, _))) = (&mut self.instance, self.daemon.state().running)
        else {
            return Ok(());
        };
        let link = &mut instance.link;
        link.update(addresses, self.hosts_file.get()).await?;
        if instance.configuration == wanted || instance.restart_by.is_some() {
            return Ok(());
        }
        // dnsmasq may still be reading the files, or not have its signal handler yet.
        if self.traffic.is_input_held() {
            self.reconcile_at = Some(self.clock.now() + POSTPONED_CHANGE_INTERVAL);
            return Ok(());
        }
        instance.configuration = wanted.clone();
        link.namespace.run(move || wanted.write_files()).await?;
        kill(Pid::from_raw(pid.cast_signed()), Signal::SIGHUP)?;
        // dnsmasq handles the signal before any query that follows its next answer.
        link.replace_health_socket().await?;
        self.traffic.hold_input();
        instance.readiness_queries_left = READINESS_QUERIES;
        instance.health_check_at = self.clock.now();
        Ok(())
    }

    async fn start(
        &mut self,
        configuration: Configuration,
        addresses: &BTreeSet<IpAddr>,
        previous_port: Option<N::Port>,
    ) {
        if !self.program.is_file() {
            let program = self.program.display();
            let why = format!("is missing at {program}: install the package dnsmasq-base");
            return self.kill_and_restart(Failure::NotInstalled, why);
        }
        let connection_limit = dnsmasq::connection_limit(&self.program).await;
        let (network, plan) = (self.network.clone(), self.plan.clone());
        let hosts = self.hosts_file.get();
        let opening = async move {
            let mut link = DnsmasqLink::open(network, plan, previous_port).await?;
            link.update(addresses, hosts).await?;
            io::Result::Ok(link)
        };
        let link = match opening.await {
            Ok(link) => link,
            Err(error) => {
                let why = format!("cannot be started: {error}");
                return self.kill_and_restart(Failure::Unresponsive, why);
            }
        };
        let (program, files) = (self.program.clone(), configuration.clone());
        let prepare = move || dnsmasq::command(&program, &files, connection_limit);
        self.daemon.start(&link.namespace, prepare).await;
        if self.daemon.state().running.is_none() {
            return self.record_failure(Failure::Unresponsive);
        }
        self.traffic.hold_input_for_start(connection_limit);
        self.instance = Some(DnsmasqInstance {
            link,
            configuration,
            restart_by: None,
            has_answered: false,
            readiness_queries_left: READINESS_QUERIES,
            health_queries: 0,
            health_check_at: self.clock.now() + READINESS_QUERY_INTERVAL,
        });
    }

    /// Sends the next query of the health check if it is due, and kills a dnsmasq that does not answer.
    async fn check_health(&mut self, now: Instant) {
        let instance = self.instance.as_mut();
        let Some(instance) = instance.filter(|it| now >= it.health_check_at) else {
            return;
        };
        // A flood can displace the query from dnsmasq's socket, so replies to clients since the first attempt count too.
        let has_answered_client = self.traffic.take_client_answered_flag();
        if instance.readiness_queries_left > 0 {
            instance.readiness_queries_left -= 1;
            instance.health_check_at = self.clock.now() + READINESS_QUERY_INTERVAL;
            instance.link.send_health_check().await;
        } else if has_answered_client && instance.health_queries > 0 {
            self.record_health_answer(now);
        } else if instance.health_queries == MAX_UNANSWERED_HEALTH_QUERIES {
            self.kill_and_restart(Failure::Unresponsive, "does not answer".to_owned());
        } else {
            (instance.health_queries, instance.health_check_at) =
                (instance.health_queries + 1, now + HEALTH_QUERY_TIMEOUT);
            instance.link.send_health_check().await;
        }
    }

    fn record_health_answer(&mut self, now: Instant) {
        if let Some(instance) = &mut self.instance {
            (instance.has_answered, instance.health_queries) = (true, 0);
            instance.health_check_at = self.clock.next_tick(HEALTH_CHECK_INTERVAL);
            instance.readiness_queries_left = 0;
            self.health.record_answer(now);
            self.traffic.resume_input(now);
        }
    }

    /// Passes the upstream resolvers' answers since the last check to their monitor, and sends the probes that are due.
    async fn check_resolvers(&mut self, plan: &Plan) {
        self.resolver_check_at = Some(self.clock.next_tick(HEALTH_CHECK_INTERVAL));
        let is_active = plan.is_active_for_dns(|it| self.network.is_active(it));
        let can_reach = is_active && self.health.fault.is_none();
        let link = self.instance.as_mut().map(|it| &mut it.link);
        // A restart pauses the measurement. A lasting failure is a fault of its own.
        if link.is_some() || !can_reach {
            let answers = std::mem::take(&mut self.traffic.resolver_answers);
            let due = self.monitor.finish_check(plan, can_reach, &answers);
            if let Some(link) = link {
                link.probe_resolvers(due).await;
            }
        }
    }

    fn kill_and_restart(&mut self, failure: Failure, why: String) {
        self.daemon.kill_and_schedule_restart(why);
        self.record_failure(failure);
    }

    /// Records the last failure of dnsmasq in its health state, and destroys its namespaces.
    fn record_failure(&mut self, failure: Failure) {
        self.instance = None;
        self.traffic.reset();
        if let Some((_, why)) = &self.daemon.state().last_failure {
            self.health
                .record_failure(failure, format!("dnsmasq {why}"));
        }
    }
}
