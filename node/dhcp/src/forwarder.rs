//! The DNS actor. It supervises dnsmasq, carries its packets and monitors the upstream resolvers.

mod dnsmasq;
mod health;
mod link;

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use runtime::actor::{Actor, Event};
use runtime::daemon::Supervisor;
use runtime::{Clock, watch};
use types::{Instant, LimitHits};

use self::dnsmasq::SUPERVISOR_POLICY;
use self::health::{DnsmasqHealth, Failure};
use self::link::DnsmasqLink;
pub use self::link::query_source_address;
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
    /// Whether this node was active and dnsmasq healthy at the last check of the upstream resolvers.
    can_reach_resolvers: bool,
}

struct DnsmasqInstance<P> {
    link: DnsmasqLink<P>,
    configuration: String,
    has_answered: bool,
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
        let all = [Some(self.resolver_check_at?), check_at, start_at];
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
                if self.daemon.is_start_due() {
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
        let has_answer = || self.monitor.upstream_and_all_domains_answered();
        self.status.send_if_changed(DnsStatus {
            dnsmasq_error: self.health.fault.clone(),
            resolver_error: self.monitor.fault(),
            has_resolver_answered: self.can_reach_resolvers.then(has_answer),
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
            traffic: DnsTrafficFilter::new(),
            daemon: Supervisor::new("dnsmasq".to_owned(), SUPERVISOR_POLICY, clock),
            instance: None,
            health: DnsmasqHealth::default(),
            monitor: DnsServerMonitors::default(),
            resolver_check_at: None,
            can_reach_resolvers: false,
        }
    }

    pub(crate) fn per_host_limit_violations(&self) -> LimitHits {
        self.traffic.host_limit_violations.clone()
    }

    /// Starts, restarts or stops dnsmasq to match `plan`. The names of DHCP clients need no restart.
    async fn reconcile(&mut self, plan: &Plan) {
        let (wanted, mut addresses) = (
            dnsmasq::configuration(plan),
            plan.all_dns_listen_addresses(),
        );
        addresses.extend(plan.dns_servers().into_iter().map(query_source_address));
        let is_outdated = |it: &mut DnsmasqInstance<_>| {
            Some(&it.configuration) != wanted.as_ref() || !it.link.addresses.is_subset(&addresses)
        };
        let is_replaced = self.instance.take_if(is_outdated).is_some();
        if is_replaced {
            self.daemon.stop();
            self.traffic.reset_for_new_dnsmasq(0);
        }
        let Some(wanted) = wanted else {
            (self.health, self.monitor) = Default::default();
            (self.resolver_check_at, self.can_reach_resolvers) = (None, false);
            return;
        };
        self.resolver_check_at.get_or_insert(self.clock.now());
        if is_replaced || self.daemon.is_start_due() {
            self.start(wanted, &addresses).await;
        }
        let hosts = self.hosts_file.get();
        self.traffic.set_client_names(&hosts, &plan.dns_zones);
        if let Some(instance) = &mut self.instance
            && let Err(error) = instance.link.update(&addresses, hosts).await
        {
            self.kill_and_restart(Failure::Exited, format!("cannot be configured: {error}"));
        }
    }

    async fn start(&mut self, configuration: String, addresses: &BTreeSet<IpAddr>) {
        if !self.program.is_file() {
            let program = self.program.display();
            let why = format!("is missing at {program}: install the package dnsmasq-base");
            return self.kill_and_restart(Failure::NotInstalled, why);
        }
        let connection_limit = dnsmasq::connection_limit(&self.program).await;
        let opening = DnsmasqLink::open(self.network.clone(), self.plan.clone(), addresses);
        let link = match opening.await {
            Ok(link) => link,
            Err(error) => {
                let why = format!("cannot be started: {error}");
                return self.kill_and_restart(Failure::Unresponsive, why);
            }
        };
        let (program, text) = (self.program.clone(), configuration.clone());
        let prepare = move || dnsmasq::command(&program, &text, connection_limit);
        self.daemon.start(&link.namespace, prepare).await;
        if self.daemon.state().running.is_none() {
            return self.record_failure(Failure::Unresponsive);
        }
        self.traffic.reset_for_new_dnsmasq(connection_limit);
        self.instance = Some(DnsmasqInstance {
            link,
            configuration,
            has_answered: false,
            health_queries: 0,
            health_check_at: self.clock.now() + HEALTH_QUERY_TIMEOUT,
        });
    }

    /// Sends the next query of the health check if it is due, and kills a dnsmasq that does not answer.
    async fn check_health(&mut self, now: Instant) {
        let instance = self.instance.as_mut();
        let Some(instance) = instance.filter(|it| now >= it.health_check_at) else {
            return;
        };
        // A flood can displace the query from dnsmasq's socket, so replies to clients since the first attempt count too.
        if self.traffic.take_client_answered_flag() && instance.health_queries > 0 {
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
            self.health.record_answer(now);
        }
    }

    /// Passes the upstream resolvers' answers since the last check to their monitor, and sends the probes that are due.
    async fn check_resolvers(&mut self, plan: &Plan) {
        self.resolver_check_at = Some(self.clock.next_tick(HEALTH_CHECK_INTERVAL));
        let shared = &plan.dns_interfaces_that_fail_over;
        let is_active = shared.is_empty() || shared.iter().any(|it| self.network.is_active(*it));
        self.can_reach_resolvers = is_active && self.health.fault.is_none();
        let link = self.instance.as_mut().map(|it| &mut it.link);
        // A restart pauses the measurement. A lasting failure is a fault of its own.
        if link.is_some() || !self.can_reach_resolvers {
            let answers = std::mem::take(&mut self.traffic.resolver_answers);
            let can_reach = self.can_reach_resolvers;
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
        self.traffic.reset_for_new_dnsmasq(0);
        if let Some((_, why)) = &self.daemon.state().last_failure {
            self.health
                .record_failure(failure, format!("dnsmasq {why}"));
        }
    }
}
