//! The DNS actor. It supervises dnsmasq, carries its packets and monitors the upstream resolvers.

mod health;
mod link;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use runtime::actor::{Actor, Event};
use runtime::daemon::{Policy, Supervisor};
use runtime::{Clock, watch};
use tokio::process::Command;
use types::Instant;

use self::health::{Failure, Health};
pub use self::link::query_source;
use self::link::{HOSTS, Link};
use crate::network::DnsNetwork;
use crate::plan::Plan;
use crate::resolvers::Monitor;
use crate::service::Outputs;
use crate::status::{DnsStatus, Granted};

const CONFIGURATION: &str = "/run/dnsmasq.conf";
/// The interval of health checks, and of the rounds of the resolver monitor.
const TICK: Duration = Duration::from_secs(1);
/// dnsmasq is hung after this many unanswered queries. A stall of the node uses up only one.
const MAX_ATTEMPTS: u32 = 16;
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(250);
/// A client with one of these names would receive the traffic of other hosts.
const RESERVED: [&str; 3] = ["wpad", "isatap", "localhost"];

const POLICY: Policy = Policy {
    max_restart_delay: Duration::from_millis(900),
    // dnsmasq logs each change of the hosts file.
    log_filter: |line| {
        let message = line.split_once(": ").map_or(line, |(_, message)| message);
        Some(if line.contains(HOSTS) { "" } else { message })
    },
    log_failure: |message, again_in| tracing::warn!(?again_in, "{message}"),
};

pub(crate) enum Message {
    /// The plan or the hosts file has changed.
    Changed,
    Exited,
    /// dnsmasq has answered a health check, or its link has failed.
    Link(io::Result<()>),
}

pub(crate) struct Forwarder<N: DnsNetwork> {
    program: PathBuf,
    network: N,
    clock: Clock,
    plan: watch::Receiver<Plan>,
    hosts: watch::Receiver<String>,
    pub(crate) status: watch::Sender<DnsStatus>,
    daemon: Supervisor,
    instance: Option<Instance<N::Port>>,
    health: Health,
    monitor: Monitor,
    /// When the monitor's round ends; `None` without a forwarder in the plan.
    round_at: Option<Instant>,
    /// Whether this node could reach the resolvers in the last round.
    can_reach: bool,
}

/// The state of one dnsmasq process.
struct Instance<P> {
    link: Link<P>,
    configuration: String,
    has_answered: bool,
    /// The queries of the running health check.
    attempts: u32,
    check_at: Instant,
}

impl<N: DnsNetwork> Actor for Forwarder<N> {
    type Message = Message;

    async fn receive(&mut self) -> Option<Message> {
        let link = async {
            match &mut self.instance {
                Some(instance) => instance.link.carry_until_answer().await,
                None => std::future::pending().await,
            }
        };
        // Cancel safe: all four branches are.
        tokio::select! {
            Ok(()) = self.plan.changed() => Some(Message::Changed),
            Ok(()) = self.hosts.changed() => Some(Message::Changed),
            () = self.daemon.exited() => Some(Message::Exited),
            result = link => Some(Message::Link(result)),
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let check_at = self.instance.as_ref().map(|it| it.check_at);
        let all = [Some(self.round_at?), check_at, self.daemon.start_at()];
        all.into_iter().flatten().min()
    }

    async fn handle(&mut self, event: Event<Message>, now: Instant) {
        let plan = self.plan.get();
        match event {
            Event::Started | Event::Message(Message::Changed) => self.reconcile(&plan).await,
            Event::Message(Message::Exited) => {
                let has_started = self.instance.as_ref().is_some_and(|it| it.has_answered);
                self.daemon.reap();
                self.record(if has_started {
                    Failure::Exited
                } else {
                    Failure::Unresponsive
                });
            }
            Event::Message(Message::Link(Ok(()))) => self.answered(now),
            Event::Message(Message::Link(Err(error))) => {
                self.fail(Failure::Exited, format!("has lost its link: {error}"));
            }
            Event::Deadline => {
                if self.daemon.is_due() {
                    self.reconcile(&plan).await;
                }
                self.check(now).await;
                if self.round_at.is_some_and(|at| now >= at) {
                    self.round(&plan).await;
                }
            }
        }
        self.status.send_if_changed(DnsStatus {
            error: self.health.fault.clone(),
            resolver_error: self.monitor.fault(),
            has_resolver_answered: self.can_reach.then(|| self.monitor.has_answer()),
        });
    }
}

impl<N: DnsNetwork> Forwarder<N> {
    pub(crate) fn new(program: PathBuf, network: N, dhcp: &Outputs, clock: Clock) -> Self {
        Self {
            program,
            network,
            clock,
            plan: dhcp.plan.subscribe(),
            hosts: dhcp.hosts.subscribe(),
            status: watch::Sender::default(),
            daemon: Supervisor::new("dnsmasq".to_owned(), POLICY, clock),
            instance: None,
            health: Health::default(),
            monitor: Monitor::default(),
            round_at: None,
            can_reach: false,
        }
    }

    /// Starts, restarts or stops dnsmasq to match `plan`. New addresses and names need no restart.
    async fn reconcile(&mut self, plan: &Plan) {
        let (wanted, mut addresses) = (configuration(plan), plan.dns_addresses());
        addresses.extend(plan.resolvers.iter().copied().map(query_source));
        let is_outdated = |it: &mut Instance<_>| {
            Some(&it.configuration) != wanted.as_ref() || !it.link.addresses.is_subset(&addresses)
        };
        let is_replaced = self.instance.take_if(is_outdated).is_some();
        if is_replaced {
            self.daemon.stop();
        }
        let Some(wanted) = wanted else {
            (self.health, self.monitor, self.round_at, self.can_reach) = Default::default();
            return;
        };
        self.round_at.get_or_insert(self.clock.now());
        if is_replaced || self.daemon.is_due() {
            self.start(wanted, &addresses).await;
        }
        let hosts = self.hosts.get();
        if let Some(instance) = &mut self.instance
            && let Err(error) = instance.link.update(&addresses, hosts).await
        {
            self.fail(Failure::Exited, format!("cannot be configured: {error}"));
        }
    }

    async fn start(&mut self, configuration: String, addresses: &BTreeSet<IpAddr>) {
        if !self.program.is_file() {
            let program = self.program.display();
            let why = format!("is missing at {program}: install the package dnsmasq-base");
            return self.fail(Failure::Missing, why);
        }
        let link = match Link::open(self.network.clone(), self.plan.clone(), addresses).await {
            Ok(link) => link,
            Err(error) => {
                return self.fail(Failure::Unresponsive, format!("cannot be started: {error}"));
            }
        };
        let (program, text) = (self.program.clone(), configuration.clone());
        let prepare = move || command(&program, &text);
        self.daemon.start(&link.namespace, prepare).await;
        if self.daemon.state().running.is_none() {
            return self.record(Failure::Unresponsive);
        }
        self.instance = Some(Instance {
            link,
            configuration,
            has_answered: false,
            attempts: 0,
            check_at: self.clock.now() + ATTEMPT_TIMEOUT,
        });
    }

    /// Sends the next query of the health check if it is due, and kills a dnsmasq that does not answer.
    async fn check(&mut self, now: Instant) {
        let Some(instance) = self.instance.as_mut().filter(|it| now >= it.check_at) else {
            return;
        };
        // A flood can displace the query from dnsmasq's socket, so replies to clients since the first attempt count too.
        if instance.link.traffic.take_has_replied() && instance.attempts > 0 {
            self.answered(now);
        } else if instance.attempts == MAX_ATTEMPTS {
            self.fail(Failure::Unresponsive, "does not answer".to_owned());
        } else {
            (instance.attempts, instance.check_at) = (instance.attempts + 1, now + ATTEMPT_TIMEOUT);
            instance.link.send_health_check().await;
        }
    }

    fn answered(&mut self, now: Instant) {
        if let Some(instance) = &mut self.instance {
            (instance.has_answered, instance.attempts) = (true, 0);
            instance.check_at = self.clock.next_tick(TICK);
            self.health.answered(now);
        }
    }

    /// Ends a round of the resolver monitor, and sends its probes.
    async fn round(&mut self, plan: &Plan) {
        self.round_at = Some(self.clock.next_tick(TICK));
        let shared = &plan.shared_forwarders;
        let is_active = shared.is_empty() || shared.iter().any(|it| self.network.is_active(*it));
        self.can_reach = is_active && self.health.fault.is_none();
        let mut link = self.instance.as_mut().map(|it| &mut it.link);
        // A restart pauses the measurement. A lasting failure is a fault of its own.
        if link.is_some() || !self.can_reach {
            let answers = link.as_mut().map(|it| it.traffic.take_answers());
            let answers = answers.unwrap_or_default();
            let due = self.monitor.round(&plan.resolvers, self.can_reach, answers);
            if let Some(link) = link {
                link.probe(due).await;
            }
        }
    }

    /// Kills dnsmasq and schedules a restart.
    fn fail(&mut self, failure: Failure, why: String) {
        self.daemon.fail(why);
        self.record(failure);
    }

    /// Counts the supervisor's last failure, and destroys the namespaces.
    fn record(&mut self, failure: Failure) {
        self.instance = None;
        if let Some((_, why)) = &self.daemon.state().last_failure {
            self.health.failed(failure, format!("dnsmasq {why}"));
        }
    }
}

/// dnsmasq's configuration, if `plan` has a forwarder.
fn configuration(plan: &Plan) -> Option<String> {
    let mut lines = [
        "cache-size=10000",
        "dns-forward-max=500",
        "edns-packet-max=1232",
        "domain-needed",
        "fast-dns-retry",
    ]
    .map(str::to_owned)
    .to_vec();
    lines.push(format!("hostsdir={HOSTS}"));
    let server = |ip: &IpAddr| format!("server={ip}@{}", query_source(*ip));
    lines.extend(plan.resolvers.iter().map(server));
    (!plan.forwarders.is_empty()).then(|| lines.join("\n") + "\n")
}

/// Writes dnsmasq's configuration in the namespace, and returns its command line.
fn command(program: &Path, configuration: &str) -> io::Result<Command> {
    std::fs::write(CONFIGURATION, configuration)?;
    let mut command = Command::new(program);
    command
        .env_clear()
        .arg(format!("--conf-file={CONFIGURATION}"));
    command.args([
        "--keep-in-foreground",
        "--log-facility=-",
        "--pid-file=",
        "--no-resolv",
        "--no-hosts",
    ]);
    // dnsmasq changes to the user nobody, which an unprivileged user namespace does not have.
    if std::fs::read("/proc/self/setgroups").is_ok_and(|it| it.starts_with(b"deny")) {
        command.args(["--user=root", "--group="]);
    }
    Ok(command)
}

/// A hosts file of the clients that have a domain. Of two with one name, the later lease wins.
pub(crate) fn hosts(plan: &Plan, mut leases: Vec<Granted>) -> String {
    leases.retain(|it| {
        !it.is_declined && !it.name.is_empty() && !RESERVED.contains(&it.name.as_str())
    });
    leases.sort_by_key(|it| it.expires_ms);
    let entry = |lease: &Granted| {
        let server = plan.servers.get(&lease.interface)?;
        let options = server.options_for(lease.address);
        let name = format!("{}.{}", lease.name, options.domain_name?);
        let line = format!("{} {name}\n", lease.address);
        Some((name, line))
    };
    let entries: BTreeMap<_, _> = leases.iter().filter_map(entry).collect();
    entries.into_values().collect()
}
