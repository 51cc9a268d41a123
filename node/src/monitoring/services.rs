//! Collects the faults of all services into one [`ServiceReport`].
//!
//! Readiness, role placement, the verdict and alarms read that report. A new service adds its faults here, and its
//! alarms to the catalogue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use alarms::AlarmDefinition;
use ha::measured::{Impact, ServiceFault};
use ha::verdict::NodeFacts;
use proto::ops::PeerPath;
use runtime::actor::{Actor, ActorHealth, Event};
use runtime::watch;
use types::Instant;

use crate::health::measured::ServiceReport;
use crate::process::inputs::Inputs;
use crate::routing::RoutingSnapshot;
use crate::status::NodeView;
use crate::status::peers::answer_peers;
use crate::status::service_paths::failed_paths;

/// How often the faults that have no event are sampled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The alarms that belong to the router. All others belong to the reporting node.
pub(super) const OF_ROUTER: [&str; 6] = [
    "address-set-fetch-failed",
    "address-set-missing",
    "service-path-down",
    "peer-unreachable",
    "peer-path-down",
    "dns-no-resolver",
];

/// The fault that only an active node detects, within [`INHERITED_FOR`].
const INHERITED: &str = "dns-no-resolver";
const INHERITED_FOR: Duration = Duration::from_secs(12);
/// The last report of the active peer can be read this long after the takeover.
const LAST_REPORT: Duration = Duration::from_secs(2);

/// After this long without an active node, the time to detect dead resolvers would leave too long a gap in the verdict.
const LONG_OUTAGE: Duration = Duration::from_secs(4);

pub(super) struct ServiceMonitor {
    view: NodeView,
    inputs: Inputs,
    routing: watch::Receiver<RoutingSnapshot>,
    /// The state of the next hops in the last report.
    next_hops: Arc<forwarding::NextHops>,
    poll_at: Instant,
    /// The report being collected.
    report: ServiceReport,
    /// The host services that either node has had a listener for. Any other service only opens a port.
    expected_listeners: BTreeSet<String>,
    /// The faults taken from the active peer, and until when they are reported.
    inherited: (Vec<ServiceFault>, Instant),
    was_standby: bool,
    /// When a node last served DNS.
    dns_served_at: Option<Instant>,
}

impl Actor for ServiceMonitor {
    /// A role, the DNS forwarder, a local service or a next hop has changed.
    type Message = ();

    async fn receive(&mut self) -> Option<()> {
        let next_hops = &self.next_hops;
        let is_new = |it: &RoutingSnapshot| !Arc::ptr_eq(&it.routing.next_hops, next_hops);
        // Cancel safe: both branches only wait.
        tokio::select! {
            _ = self.inputs.changed() => {}
            Ok(_) = self.routing.wait_for(is_new) => {}
        }
        Some(())
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.poll_at)
    }

    async fn handle(&mut self, _: Event<()>, now: Instant) {
        if now >= self.poll_at {
            self.poll_at = self.view.clock.next_tick(POLL_INTERVAL);
        }
        let health = self.view.verdict.get();
        let pair = health.pair.as_ref();
        let peer = pair.and_then(|it| it.peer.as_ref()?.report.as_ref());
        self.dhcp_and_dns();
        self.inherit(peer, now);
        self.resolvers_after_outage(peer, now);
        self.host(peer);
        self.address_sets(now);
        self.uplinks();
        self.peers();
        self.management();
        let stalls = stall_faults(&self.view.actors.health(now));
        self.report.faults.extend(stalls);
        let mut report = std::mem::take(&mut self.report);
        report.faults.sort_by_key(|it| std::cmp::Reverse(it.impact));
        self.view.services.send_if_changed(report);
    }
}

fn fault(impact: Impact, kind: &str, subject: &str, message: String) -> ServiceFault {
    // The next step of a check continues a line, whereas that of an alarm is a sentence.
    let sentence = &AlarmDefinition::of(kind).next_step;
    let mut next_step = sentence.trim_end_matches('.').to_owned();
    if let Some(first) = next_step.get_mut(..1) {
        first.make_ascii_lowercase();
    }
    ServiceFault {
        kind: kind.to_owned(),
        subject: subject.to_owned(),
        message,
        next_step,
        impact,
    }
}

/// One fault for each name of a stalled actor. The message has no duration, so that the report does not change.
fn stall_faults(actors: &[ActorHealth]) -> Vec<ServiceFault> {
    let stalled = actors.iter().filter(|it| it.stalled_for.is_some());
    let names: BTreeSet<_> = stalled.map(|it| it.name).collect();
    let describe = |name| {
        let message = format!("the task '{name}' is stalled");
        fault(Impact::Auxiliary, "task-stalled", name, message)
    };
    names.into_iter().map(describe).collect()
}

impl ServiceMonitor {
    pub(super) fn new(view: NodeView) -> Self {
        Self {
            inputs: Inputs::default()
                .with(view.roles.changes())
                .with(view.dhcp.dns_changes())
                .with(view.local_services.clone()),
            routing: view.routing.clone(),
            next_hops: Arc::default(),
            poll_at: Instant::START,
            report: ServiceReport::default(),
            expected_listeners: BTreeSet::new(),
            inherited: (Vec::new(), Instant::START),
            was_standby: false,
            dns_served_at: None,
            view,
        }
    }

    fn add(&mut self, impact: Impact, kind: &str, subject: &str, message: String) {
        let fault = fault(impact, kind, subject, message);
        self.report.faults.push(fault);
    }

    fn dhcp_and_dns(&mut self) {
        for fault in self.view.dhcp.faults() {
            let impact = match fault.kind {
                "dnsmasq-down" => Impact::Essential,
                "dhcp-lease-file" => Impact::Warning,
                _ => Impact::Shared,
            };
            self.add(impact, fault.kind, &fault.subject, fault.message);
        }
    }

    /// Repeats the active node's faults on the standby, and after a takeover until this node could have found them.
    fn inherit(&mut self, peer: Option<&NodeFacts>, now: Instant) {
        let (faults, until) = &mut self.inherited;
        // A takeover causes a report, so the period starts with it.
        let is_standby = !self.view.roles.is_active();
        let was_standby = std::mem::replace(&mut self.was_standby, is_standby);
        if let Some(peer) = peer.filter(|it| it.active.is_some()) {
            if is_standby || was_standby {
                *until = now + INHERITED_FOR;
            }
            if now + INHERITED_FOR < *until + LAST_REPORT {
                let reported = peer.service_faults().filter(|it| it.kind == INHERITED);
                *faults = reported.cloned().collect();
            }
        }
        if now < *until {
            faults.retain(|fault| self.report.faults.iter().all(|it| it.kind != fault.kind));
            self.report.faults.extend_from_slice(faults);
        }
    }

    /// After an outage, the resolvers count as down until one answers.
    fn resolvers_after_outage(&mut self, peer: Option<&NodeFacts>, now: Instant) {
        let answered = self.view.dhcp.has_resolver_answered();
        if answered.unwrap_or(peer.is_some_and(|it| it.active.is_some())) {
            self.dns_served_at = Some(now);
        }
        let is_long = self
            .dns_served_at
            .is_some_and(|it| now.saturating_since(it) >= LONG_OUTAGE);
        if answered == Some(false)
            && is_long
            && self.report.faults.iter().all(|it| it.kind != INHERITED)
        {
            let message = "no DNS resolver has answered since this node became active";
            self.add(Impact::Shared, INHERITED, "DNS", message.to_owned());
        }
    }

    fn host(&mut self, peer: Option<&NodeFacts>) {
        let status = self.view.local_services.cloned();
        for (device, error) in &status.device_errors {
            let message = format!("device {device}: {error}");
            self.add(Impact::Auxiliary, "host-link-failed", device, message);
        }
        for (group, error) in status.hook_errors {
            self.add(Impact::Warning, "hook-failed", &group, error);
        }
        let peer = peer.and_then(|it| it.traffic.measured.as_ref());
        let expected = &mut self.expected_listeners;
        expected.extend(peer.into_iter().flat_map(|it| it.listening.clone()));
        expected.retain(|name| status.listeners.contains_key(name));
        for (name, listener) in status.listeners {
            if listener.is_open {
                self.expected_listeners.insert(name.clone());
                self.report.listening.insert(name);
            } else if self.expected_listeners.contains(&name)
                && (!listener.may_follow_role || self.view.roles.is_active())
            {
                let impact = if listener.may_follow_role {
                    Impact::Shared
                } else {
                    Impact::Auxiliary
                };
                let message = format!("no program listens for host-service {name}");
                self.add(impact, "host-service-down", &name, message);
            }
        }
    }

    fn address_sets(&mut self, now: Instant) {
        for fault in self.view.address_sets.faults(now) {
            self.add(fault.impact, fault.kind, &fault.subject, fault.message);
        }
    }

    fn uplinks(&mut self) {
        let next_hops = Arc::clone(&self.view.routing.get().routing.next_hops);
        self.next_hops = Arc::clone(&next_hops);
        // A standby's findings are adopted from its peer, or follow from its own links.
        let impact = if self.view.roles.is_active() {
            Impact::Shared
        } else {
            Impact::Warning
        };
        for hop in next_hops.dead.intersection(&next_hops.probed) {
            let (gateway, interface) = (hop.neighbor, self.view.interface_name(hop.interface));
            let subject = format!("{gateway} on {}", hop.interface);
            let message = format!("gateway {gateway} fails its probes on {interface}");
            self.add(impact, "gateway-down", &subject, message);
        }
        for (subject, message) in failed_paths(&self.view) {
            self.add(impact, "service-path-down", &subject, message);
        }
    }

    fn peers(&mut self) {
        let paths = answer_peers(&self.view).paths;
        let mut by_peer = BTreeMap::<_, Vec<&PeerPath>>::new();
        for path in paths.iter().filter(|it| it.status != "standby") {
            by_peer.entry(&path.peer).or_default().push(path);
        }
        for (peer, paths) in by_peer {
            if paths.iter().all(|it| it.status != "up") {
                let message = format!("peer {peer} is not reachable");
                self.add(Impact::Shared, "peer-unreachable", peer, message);
                continue;
            }
            for it in paths.iter().filter(|it| it.status != "up") {
                let path = format!("{} by {}", it.destination, it.interface);
                let message = format!("the path to peer {peer} at {path} is {}", it.status);
                self.add(Impact::Warning, "peer-path-down", &path, message);
            }
        }
    }

    fn management(&mut self) {
        if let Some(why) = self.view.web.error() {
            let node = &self.view.site.node;
            let message = format!("the API is not served on node {node}: {why}");
            self.add(Impact::Shared, "api-unavailable", "", message);
        }
        if let Some(why) = self.view.exporter.error() {
            let message = format!("cannot export telemetry to the collector: {why}");
            self.add(Impact::Warning, "collector-unreachable", "", message);
        }
    }
}

#[cfg(test)]
mod tests {
    use runtime::{Clock, Subsystem};

    use super::*;

    /// Takes a minute to start.
    struct Slow;

    impl Actor for Slow {
        type Message = ();

        async fn receive(&mut self) -> Option<()> {
            std::future::pending().await
        }

        async fn handle(&mut self, _: Event<()>, _: Instant) {
            tokio::time::sleep(Duration::from_mins(1)).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_actor_is_a_local_fault_with_an_alarm_until_it_resumes() {
        let (clock, mut subsystem) = (Clock::start(), Subsystem::default());
        // Each redundancy group has an actor of this name.
        subsystem.spawn_actor("placement", clock, Slow);
        subsystem.spawn_actor("placement", clock, Slow);
        let faults_after = async |seconds| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            stall_faults(&subsystem.actors().health(clock.now()))
        };
        assert_eq!(faults_after(29).await, []);
        let faults = faults_after(2).await;
        let [fault] = &faults[..] else {
            panic!("{faults:?}");
        };
        assert_eq!(fault.message, "the task 'placement' is stalled");
        assert_eq!(AlarmDefinition::of(&fault.kind).kind, fault.kind);
        assert!(fault.impact.is_local() && ha::measured::penalty(&faults) > 0);
        assert_eq!(faults_after(20).await, faults);
        assert_eq!(faults_after(10).await, []);
    }
}
