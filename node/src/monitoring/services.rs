//! Collects the faults of all services into one [`ServiceHealthReport`].
//!
//! Readiness, role placement, the verdict and alarms read that report. A new service adds its faults here, and its
//! alarms to the catalogue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use alarms::AlarmDefinition;
use ha::measured::{FaultImpact, ServiceFault};
use ha::verdict::NodeFacts;
use proto::ops::PeerPath;
use runtime::actor::{Actor, ActorHealth, Event};
use runtime::watch;
use types::Instant;

use crate::health::measured::ServiceHealthReport;
use crate::plan::site_networks::Site;
use crate::process::inputs::WatchedInputs;
use crate::routing::RoutingSnapshot;
use crate::status::NodeView;
use crate::status::faults::gateways::missing_gateways;
use crate::status::peers::answer_peers;
use crate::status::service_paths::failed_path_alarm_texts;

/// The interval for polling the service faults that have no change notification.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The alarm kinds that apply to the whole router. All others apply to the reporting node.
pub(super) const ROUTER_WIDE_ALARMS: [&str; 7] = [
    "tunnel-down",
    "address-set-fetch-failed",
    "address-set-missing",
    "service-path-down",
    "peer-unreachable",
    "peer-path-down",
    "dns-no-resolver",
];

/// The kind of the fault "no DNS resolver answers". Only an active node can detect it, so the standby copies it from
/// its peer.
const NO_RESOLVER_FAULT: &str = "dns-no-resolver";
const PEER_RESOLVER_FAULT_HOLD_TIME: Duration = Duration::from_secs(12);
/// How long after a takeover faults are still copied from the formerly active peer's last status report.
const PEER_REPORT_VALID_AFTER_TAKEOVER: Duration = Duration::from_secs(2);

/// If no node has served DNS for this long, a newly active node reports the resolvers as down until one answers. After
/// a shorter gap, it assumes that they work until its probes fail.
const ASSUME_RESOLVERS_DOWN_AFTER: Duration = Duration::from_secs(4);

pub(super) struct ServiceMonitor {
    view: NodeView,
    inputs: WatchedInputs,
    routing: watch::Receiver<RoutingSnapshot>,
    /// The state of the next hops when the service report was last built.
    next_hops: Arc<forwarding::NextHopLiveness>,
    poll_at: Instant,
    report: ServiceHealthReport,
    /// The host services that have had a listening program on either node. Only these cause a fault when none listens.
    expected_listeners: BTreeSet<String>,
    /// The faults copied from the active peer, and until when they are reported.
    peer_faults: (Vec<ServiceFault>, Instant),
    was_standby: bool,
    was_serving_dns: bool,
    dns_served_at: Option<Instant>,
    /// The leases that overlap a private network, and the running configuration in which they were found.
    lease_collisions: (Vec<ServiceFault>, std::sync::Weak<config::Valid>),
}

impl Actor for ServiceMonitor {
    /// A wake-up: a role, the DNS forwarder, a local service or a next hop has changed.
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
        let health = self.view.health.get();
        let pair = health.pair.as_ref();
        let peer = pair.and_then(|it| it.peer.as_ref()?.report.as_ref());
        self.add_dhcp_and_dns_faults();
        self.copy_peer_resolver_fault(peer, now);
        self.add_resolver_fault(peer, now);
        self.add_linux_host_service_faults(peer);
        self.add_address_set_faults(now);
        self.add_uplink_client_faults();
        self.add_uplink_faults();
        self.add_tunnel_faults();
        self.add_delegated_subnet_faults();
        self.add_lease_collision_faults();
        self.add_shaping_faults();
        for (kind, subject, message) in super::shared_links::faults(&self.view) {
            self.add_fault(FaultImpact::Shared, kind, &subject, message);
        }
        self.add_svr_peer_faults();
        self.add_management_faults();
        self.add_record_collector_faults();
        let stalls = stalled_actor_faults(&self.view.actors.health(now));
        self.report.faults.extend(stalls);
        let mut report = std::mem::take(&mut self.report);
        report.faults.sort_by_key(|it| std::cmp::Reverse(it.impact));
        self.view.service_fault_report.send_if_changed(report);
    }
}

fn new_service_fault(
    impact: FaultImpact,
    kind: &str,
    subject: &str,
    message: String,
) -> ServiceFault {
    // The next step of a check continues a line, whereas that of an alarm is a sentence.
    let sentence = &AlarmDefinition::for_kind(kind).next_step;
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

/// Returns one fault for each stalled actor name. The message has no duration, so that the service report does not keep
/// changing.
fn stalled_actor_faults(actors: &[ActorHealth]) -> Vec<ServiceFault> {
    let stalled = actors.iter().filter(|it| it.stalled_for.is_some());
    let names: BTreeSet<_> = stalled.map(|it| it.name).collect();
    let describe = |name| {
        let message = format!("the task '{name}' is stalled");
        new_service_fault(FaultImpact::Auxiliary, "task-stalled", name, message)
    };
    names.into_iter().map(describe).collect()
}

impl ServiceMonitor {
    pub(super) fn new(view: NodeView) -> Self {
        Self {
            inputs: WatchedInputs::default()
                .with(view.roles.subscribe_to_changes())
                .with(view.dhcp.dns_status_changes())
                .with(view.uplinks.watch_statuses())
                .with(view.tunnels.watch_readiness())
                .with(view.tunnels.watch_down_tunnels())
                .with(view.local_services.clone()),
            routing: view.routing.clone(),
            next_hops: Arc::default(),
            poll_at: Instant::START,
            report: ServiceHealthReport::default(),
            expected_listeners: BTreeSet::new(),
            peer_faults: (Vec::new(), Instant::START),
            was_standby: false,
            was_serving_dns: false,
            dns_served_at: None,
            lease_collisions: (Vec::new(), std::sync::Weak::new()),
            view,
        }
    }

    fn add_fault(&mut self, impact: FaultImpact, kind: &str, subject: &str, message: String) {
        let fault = new_service_fault(impact, kind, subject, message);
        self.report.faults.push(fault);
    }

    fn add_dhcp_and_dns_faults(&mut self) {
        for fault in self.view.dhcp.faults() {
            let impact = match fault.kind {
                "dnsmasq-down" => FaultImpact::Essential,
                "dhcp-lease-file" | "dhcp-relay-no-reply" => FaultImpact::Warning,
                _ => FaultImpact::Shared,
            };
            self.add_fault(impact, fault.kind, &fault.subject, fault.message);
        }
    }

    /// Copies the active peer's DNS resolver fault on the standby, and keeps it after a takeover until this node could
    /// have detected it.
    fn copy_peer_resolver_fault(&mut self, peer: Option<&NodeFacts>, now: Instant) {
        let (faults, until) = &mut self.peer_faults;
        // A takeover causes a report, so the period starts with it.
        let is_standby = !self.view.roles.is_active();
        let was_standby = std::mem::replace(&mut self.was_standby, is_standby);
        if let Some(peer) = peer.filter(|it| it.active.is_some()) {
            if is_standby || was_standby {
                *until = now + PEER_RESOLVER_FAULT_HOLD_TIME;
            }
            if now + PEER_RESOLVER_FAULT_HOLD_TIME < *until + PEER_REPORT_VALID_AFTER_TAKEOVER {
                let reported = peer.service_faults();
                let reported = reported.filter(|it| it.kind == NO_RESOLVER_FAULT);
                *faults = reported.cloned().collect();
            }
        }
        if now < *until {
            faults.retain(|fault| self.report.faults.iter().all(|it| it.kind != fault.kind));
            self.report.faults.extend_from_slice(faults);
        }
    }

    /// Adds a fault if no DNS resolver has answered since this node became active after a long outage.
    fn add_resolver_fault(&mut self, peer: Option<&NodeFacts>, now: Instant) {
        let punt = self.view.data_plane.punt();
        let is_active = |interface| punt.is_active(interface);
        let answered = self.view.dhcp.has_resolver_answered(is_active);
        // The peer counts as serving until this node takes over.
        let was_serving = std::mem::replace(&mut self.was_serving_dns, answered.is_some());
        if answered == Some(true) || !was_serving && peer.is_some_and(|it| it.active.is_some()) {
            self.dns_served_at = Some(now);
        }
        let outage = self.dns_served_at.map(|it| now.saturating_since(it));
        let mut faults = self.report.faults.iter();
        let is_new = faults.all(|it| it.kind != NO_RESOLVER_FAULT);
        if answered == Some(false) && outage >= Some(ASSUME_RESOLVERS_DOWN_AFTER) && is_new {
            let message = "no DNS resolver has answered since this node became active".to_owned();
            self.add_fault(FaultImpact::Shared, NO_RESOLVER_FAULT, "DNS", message);
        }
    }

    fn add_linux_host_service_faults(&mut self, peer: Option<&NodeFacts>) {
        let status = self.view.local_services.cloned();
        for (device, error) in &status.device_errors {
            let message = format!("device {device}: {error}");
            self.add_fault(FaultImpact::Auxiliary, "host-link-failed", device, message);
        }
        for (group, error) in status.hook_errors {
            self.add_fault(FaultImpact::Warning, "hook-failed", &group, error);
        }
        let peer = peer.and_then(|it| it.traffic.measurements.as_ref());
        let expected = &mut self.expected_listeners;
        expected.extend(peer.into_iter().flat_map(|it| it.listening.clone()));
        expected.retain(|name| status.listeners.contains_key(name));
        for (name, listener) in status.listeners {
            if listener.is_listening {
                self.expected_listeners.insert(name.clone());
                self.report.listening_services.insert(name);
            } else if self.expected_listeners.contains(&name)
                && (!listener.may_stop_on_standby || self.view.roles.is_active())
            {
                let impact = if listener.may_stop_on_standby {
                    FaultImpact::Shared
                } else {
                    FaultImpact::Auxiliary
                };
                let message = format!("no program listens for host-service {name}");
                self.add_fault(impact, "host-service-down", &name, message);
            }
        }
    }

    fn add_tunnel_faults(&mut self) {
        for (name, message) in crate::status::tunnels::node_faults(&self.view) {
            self.add_fault(
                FaultImpact::Auxiliary,
                "tunnel-failed",
                name.as_str(),
                message,
            );
        }
        for (name, message) in crate::status::tunnels::site_faults(&self.view) {
            self.add_fault(FaultImpact::Shared, "tunnel-down", name.as_str(), message);
        }
    }

    fn add_address_set_faults(&mut self, now: Instant) {
        for fault in self.view.address_sets.faults(now) {
            self.add_fault(fault.impact, fault.kind, &fault.subject, fault.message);
        }
    }

    /// Adds the faults of the PPPoE and IPv6 clients that this node runs.
    fn add_uplink_client_faults(&mut self) {
        if let Some(error) = self.view.uplinks.file_error() {
            let message = format!("cannot store the state of the uplinks: {error}");
            self.add_fault(FaultImpact::Warning, "uplink-state-file", "", message);
        }
        let (valid, statuses) = (
            self.view.valid_config(),
            self.view.uplinks.watch_statuses().get(),
        );
        let Ok((_, node)) = self.view.identity.find_router_and_node(&valid) else {
            return;
        };
        for interface in crate::plan::network_interfaces(node) {
            let Some(status) = statuses.get(&interface.giid).filter(|it| it.is_active) else {
                continue;
            };
            let name = interface.name.as_str();
            if let Some(why) = status.pppoe_fault(interface) {
                let message = format!("PPPoE on {name} is down: {why}");
                self.add_fault(FaultImpact::Shared, "pppoe-down", name, message);
            }
            if let Some(why) = status.ipv6_fault() {
                let message = format!("IPv6 on {name} is down: {why}");
                self.add_fault(FaultImpact::Shared, "ipv6-uplink-down", name, message);
            }
        }
    }

    fn add_uplink_faults(&mut self) {
        let next_hops = Arc::clone(&self.view.routing.get().routing.next_hops);
        self.next_hops = Arc::clone(&next_hops);
        // A standby's findings are adopted from its peer, or follow from its own links.
        let impact = if self.view.roles.is_active() {
            FaultImpact::Shared
        } else {
            FaultImpact::Warning
        };
        let dead = &next_hops.dead_gateways;
        let silent = dead.intersection(&next_hops.probed_gateways);
        for hop in silent.filter(|it| !next_hops.probed_servers.contains(it)) {
            let (gateway, interface) = (hop.neighbor, self.view.interface_name(hop.interface));
            let subject = format!("{gateway} on {}", hop.interface);
            let message = format!("gateway {gateway} fails its probes on {interface}");
            self.add_fault(impact, "gateway-down", &subject, message);
        }
        for hop in &next_hops.unanswered_uplinks {
            let (gateway, interface) = (hop.neighbor, self.view.interface_name(hop.interface));
            let family = if gateway.is_ipv4() { "IPv4" } else { "IPv6" };
            let subject = format!("beyond {gateway} on {interface}");
            let message = format!(
                "{family} sessions on uplink {interface} get no answer from beyond its gateway {gateway}"
            );
            self.add_fault(impact, "service-path-down", &subject, message);
        }
        for (subject, message) in failed_path_alarm_texts(&self.view) {
            self.add_fault(impact, "service-path-down", &subject, message);
        }
        for it in missing_gateways(&self.view) {
            // A provider with proxy ARP needs no gateway, so only lost packets prove the fault.
            if it.has_dropped_packets(&self.view) {
                let subject = format!("no gateway on {}", it.interface);
                let mut fault =
                    new_service_fault(impact, "service-path-down", &subject, it.message());
                fault.next_step = it.next_step();
                self.report.faults.push(fault);
            }
        }
    }

    fn add_delegated_subnet_faults(&mut self) {
        let valid = self.view.valid_config();
        let Ok((_, node)) = self.view.identity.find_router_and_node(&valid) else {
            return;
        };
        for lan in crate::plan::network_interfaces(node) {
            for entry in &lan.delegated_subnets {
                let Some(fault) = &entry.fault else { continue };
                let subject = format!("{} from {}", lan.name, entry.uplink);
                let message = format!("subnet-id {} of {} {fault}", entry.subnet_id, lan.name);
                self.add_fault(
                    FaultImpact::Shared,
                    "delegated-subnet-unusable",
                    &subject,
                    message,
                );
            }
        }
    }

    fn add_lease_collision_faults(&mut self) {
        let (valid, (faults, checked)) = (self.view.valid_config(), &mut self.lease_collisions);
        if !checked.ptr_eq(&Arc::downgrade(&valid))
            && let Ok((router, _)) = self.view.identity.find_router_and_node(&valid)
        {
            *checked = Arc::downgrade(&valid);
            faults.clear();
            for (uplink, subnet, network) in Site::new(&valid, router).lease_collisions() {
                let (prefix, owner) = (network.prefix, network.owner);
                let message =
                    format!("{uplink} has leased {subnet}, which overlaps {prefix} of {owner}");
                let kind = "lease-overlaps-private-network";
                faults.push(new_service_fault(
                    FaultImpact::Shared,
                    kind,
                    uplink.as_str(),
                    message,
                ));
            }
        }
        self.report.faults.extend_from_slice(faults);
    }

    fn add_shaping_faults(&mut self) {
        for queue in self.view.data_plane.interfaces().shaping_queues().iter() {
            let Some(why) = &queue.error else { continue };
            let interface = self.view.interface_name(queue.interface);
            let subject = format!("{} of {interface}", queue.direction.as_str());
            let message = format!("the {subject} is not shaped: {why}");
            self.add_fault(FaultImpact::Auxiliary, "shaping-failed", &subject, message);
        }
    }

    fn add_svr_peer_faults(&mut self) {
        let paths = answer_peers(&self.view).paths;
        let mut by_peer = BTreeMap::<_, Vec<&PeerPath>>::new();
        for path in paths.iter().filter(|it| it.status != "standby") {
            by_peer.entry(&path.peer).or_default().push(path);
        }
        for (peer, paths) in by_peer {
            if paths.iter().all(|it| it.status != "up") {
                let message = format!("peer {peer} is not reachable");
                // A hub works without a branch that calls in, so its absence does not change the verdict.
                let impact = if paths.iter().any(|it| it.learned) {
                    FaultImpact::Warning
                } else {
                    FaultImpact::Shared
                };
                self.add_fault(impact, "peer-unreachable", peer, message);
                continue;
            }
            for it in paths.iter().filter(|it| it.status != "up") {
                let path = format!("{} by {}", it.destination, it.interface);
                let message = format!("the path to peer {peer} at {path} is {}", it.status);
                self.add_fault(FaultImpact::Warning, "peer-path-down", &path, message);
            }
        }
    }

    fn add_record_collector_faults(&mut self) {
        let collectors = self.view.session_record_collectors.get();
        // The OpenTelemetry collector has its own alarm.
        for it in collectors.iter().filter(|it| it.format != "otlp") {
            let Some(why) = &it.error else { continue };
            let name = format!("{}-collector {}", it.format, it.name);
            let message = format!("cannot export session records to {name}: {why}");
            let kind = "record-collector-down";
            self.add_fault(FaultImpact::Warning, kind, &name, message);
        }
    }

    fn add_management_faults(&mut self) {
        if let Some(why) = self.view.web.listen_error() {
            let node = &self.view.identity.node;
            let message = format!("the API is not served on node {node}: {why}");
            self.add_fault(FaultImpact::Shared, "api-unavailable", "", message);
        }
        if let Some(message) = crate::status::certificate::expiry_warning(&self.view) {
            self.add_fault(FaultImpact::Warning, "api-certificate", "", message);
        }
        if let Some(why) = self.view.snmp_fault.cloned() {
            let message = format!(
                "SNMP is not served on node {}: {why}",
                self.view.identity.node
            );
            self.add_fault(FaultImpact::Shared, "snmp-down", "", message);
        }
        if let Some(why) = self.view.exporter.current_export_error() {
            let message = format!("cannot export telemetry to the collector: {why}");
            self.add_fault(FaultImpact::Warning, "collector-unreachable", "", message);
        }
    }
}

#[cfg(test)]
mod tests {
    use runtime::{Clock, Subsystem};

    use super::*;

    /// A test actor that takes a minute to handle each event.
    struct SlowActor;

    impl Actor for SlowActor {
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
        subsystem.spawn_actor("placement", clock, SlowActor);
        subsystem.spawn_actor("placement", clock, SlowActor);
        let faults_after = async |seconds| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            stalled_actor_faults(&subsystem.actors().health(clock.now()))
        };
        assert_eq!(faults_after(29).await, []);
        let faults = faults_after(2).await;
        let [fault] = &faults[..] else {
            panic!("{faults:?}");
        };
        assert_eq!(fault.message, "the task 'placement' is stalled");
        assert_eq!(AlarmDefinition::for_kind(&fault.kind).kind, fault.kind);
        assert!(fault.impact.is_node_specific() && ha::measured::fault_penalty(&faults) > 0);
        assert_eq!(faults_after(20).await, faults);
        assert_eq!(faults_after(10).await, []);
    }
}
