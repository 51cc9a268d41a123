//! Collects the faults of all services into one [`ServiceReport`].
//!
//! Readiness, role placement, the verdict and alarms read that report. A new service adds its faults here, and its
//! alarms to the catalogue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use alarms::AlarmDefinition;
use ha::measured::{Impact, ServiceFault};
use proto::ops::PeerPath;
use types::Instant;

use crate::health::measured::ServiceReport;
use crate::status::NodeView;
use crate::status::peers::answer_peers;
use crate::status::service_paths::failed_paths;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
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

pub(super) async fn run(view: &NodeView) {
    let mut expected_listeners = BTreeSet::new();
    let mut inherited = (Vec::new(), Instant::START);
    let mut served_at = None;
    loop {
        let mut collector = Collector {
            view,
            report: ServiceReport::default(),
        };
        collector.dhcp_and_dns();
        collector.inherit(&mut inherited);
        collector.resolvers_after_outage(&mut served_at);
        collector.host(&mut expected_listeners);
        collector.address_sets();
        collector.uplinks();
        collector.peers();
        collector.management();
        let mut report = collector.report;
        report.faults.sort_by_key(|it| std::cmp::Reverse(it.impact));
        view.services.send(report);
        view.clock.tick(POLL_INTERVAL).await;
    }
}

struct Collector<'a> {
    view: &'a NodeView,
    report: ServiceReport,
}

impl Collector<'_> {
    fn add(&mut self, impact: Impact, kind: &str, subject: &str, message: String) {
        // The next step of a check continues a line, whereas that of an alarm is a sentence.
        let mut next_step = AlarmDefinition::of(kind)
            .next_step
            .trim_end_matches('.')
            .to_owned();
        if let Some(first) = next_step.get_mut(..1) {
            first.make_ascii_lowercase();
        }
        self.report.faults.push(ServiceFault {
            kind: kind.to_owned(),
            subject: subject.to_owned(),
            message,
            next_step,
            impact,
        });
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
    fn inherit(&mut self, (faults, until): &mut (Vec<ServiceFault>, Instant)) {
        let (now, pair) = (self.view.clock.now(), self.view.verdict.get().pair.clone());
        let peer = pair
            .as_ref()
            .and_then(|it| it.peer.as_ref()?.report.as_ref());
        if let Some(peer) = peer.filter(|it| it.active.is_some()) {
            if !self.view.roles.is_active() {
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

    /// After an outage, the resolvers count as down until one answers. `served_at` is when a node last served DNS.
    fn resolvers_after_outage(&mut self, served_at: &mut Option<Instant>) {
        let (now, answered) = (
            self.view.clock.now(),
            self.view.dhcp.has_resolver_answered(),
        );
        let pair = self.view.verdict.get().pair.clone();
        let peer = pair
            .as_ref()
            .and_then(|it| it.peer.as_ref()?.report.as_ref());
        if answered.unwrap_or(peer.is_some_and(|it| it.active.is_some())) {
            *served_at = Some(now);
        }
        let is_long = served_at.is_some_and(|it| now.saturating_since(it) >= LONG_OUTAGE);
        if answered == Some(false)
            && is_long
            && self.report.faults.iter().all(|it| it.kind != INHERITED)
        {
            let message = "no DNS resolver has answered since this node became active";
            self.add(Impact::Shared, INHERITED, "DNS", message.to_owned());
        }
    }

    /// A host service is `expected` once either node has had a listener. Before that, it only opens a port.
    fn host(&mut self, expected: &mut BTreeSet<String>) {
        let status = self.view.local_services.cloned();
        for (device, error) in &status.device_errors {
            self.add(
                Impact::Auxiliary,
                "host-link-failed",
                device,
                format!("device {device}: {error}"),
            );
        }
        for (group, error) in status.hook_errors {
            self.add(Impact::Warning, "hook-failed", &group, error);
        }
        let pair = self.view.verdict.get().pair.clone();
        let peer = pair
            .as_ref()
            .and_then(|it| it.peer.as_ref()?.report.as_ref()?.traffic.measured.as_ref());
        expected.extend(peer.into_iter().flat_map(|it| it.listening.clone()));
        expected.retain(|name| status.listeners.contains_key(name));
        for (name, listener) in status.listeners {
            if listener.is_open {
                expected.insert(name.clone());
                self.report.listening.insert(name);
            } else if expected.contains(&name)
                && (!listener.may_follow_role || self.view.roles.is_active())
            {
                let impact = if listener.may_follow_role {
                    Impact::Shared
                } else {
                    Impact::Auxiliary
                };
                self.add(
                    impact,
                    "host-service-down",
                    &name,
                    format!("no program listens for host-service {name}"),
                );
            }
        }
    }

    fn address_sets(&mut self) {
        for fault in self.view.address_sets.faults(self.view.clock.now()) {
            self.add(fault.impact, fault.kind, &fault.subject, fault.message);
        }
    }

    fn uplinks(&mut self) {
        let next_hops = Arc::clone(&self.view.routing.get().routing.next_hops);
        // A standby's findings are adopted from its peer, or follow from its own links.
        let impact = if self.view.roles.is_active() {
            Impact::Shared
        } else {
            Impact::Warning
        };
        for hop in next_hops.dead.intersection(&next_hops.probed) {
            let (gateway, interface) = (hop.neighbor, self.view.interface_name(hop.interface));
            let subject = format!("{gateway} on {}", hop.interface);
            self.add(
                impact,
                "gateway-down",
                &subject,
                format!("gateway {gateway} fails its probes on {interface}"),
            );
        }
        for (subject, message) in failed_paths(self.view) {
            self.add(impact, "service-path-down", &subject, message);
        }
    }

    fn peers(&mut self) {
        let paths = answer_peers(self.view).paths;
        let mut by_peer = BTreeMap::<_, Vec<&PeerPath>>::new();
        for path in paths.iter().filter(|it| it.status != "standby") {
            by_peer.entry(&path.peer).or_default().push(path);
        }
        for (peer, paths) in by_peer {
            if paths.iter().all(|it| it.status != "up") {
                self.add(
                    Impact::Shared,
                    "peer-unreachable",
                    peer,
                    format!("peer {peer} is not reachable"),
                );
                continue;
            }
            for it in paths.iter().filter(|it| it.status != "up") {
                let path = format!("{} by {}", it.destination, it.interface);
                self.add(
                    Impact::Warning,
                    "peer-path-down",
                    &path,
                    format!("the path to peer {peer} at {path} is {}", it.status),
                );
            }
        }
    }

    fn management(&mut self) {
        if let Some(why) = self.view.web.error() {
            self.add(
                Impact::Shared,
                "api-unavailable",
                "",
                format!(
                    "the API is not served on node {}: {why}",
                    self.view.site.node
                ),
            );
        }
        if let Some(why) = self.view.exporter.error() {
            self.add(
                Impact::Warning,
                "collector-unreachable",
                "",
                format!("cannot export telemetry to the collector: {why}"),
            );
        }
    }
}
