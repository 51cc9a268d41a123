//! Reports the faults of DHCP and DNS. Only an active node can detect that no resolver answers, so the standby copies that
//! fault from its peer.

use std::time::Duration;

use alarms::AlarmKind;
use context::faults::{CheckRound, FaultCheck, ServiceHealthReport};
use context::identity::NodeIdentity;
use context::running::RunningConfig;
use ha::measured::{FaultImpact, ServiceFault};
use plan::network_interfaces;
use types::Instant;

use super::Dhcp;

const PEER_RESOLVER_FAULT_HOLD_TIME: Duration = Duration::from_secs(12);
/// How long after a takeover faults are still copied from the formerly active peer's last status report.
const PEER_REPORT_VALID_AFTER_TAKEOVER: Duration = Duration::from_secs(2);
/// If no node has served DNS for this long, a newly active node reports the resolvers as down until one answers. After
/// a shorter gap, it assumes that they work until its probes fail.
const ASSUME_RESOLVERS_DOWN_AFTER: Duration = Duration::from_secs(4);

pub(super) fn check(feature: &Dhcp) -> FaultCheck {
    let mut monitor = Monitor {
        feature: feature.clone(),
        peer_faults: (Vec::new(), Instant::START),
        was_standby: false,
        was_serving_dns: false,
        dns_served_at: None,
    };
    let check = FaultCheck::new(move |report, round| {
        monitor.add_dhcp_and_dns_faults(report);
        monitor.copy_peer_resolver_fault(report, round);
        monitor.add_resolver_fault(report, round);
    });
    check.on(feature.service.dns_status_changes())
}

struct Monitor {
    feature: Dhcp,
    /// The faults copied from the active peer, and until when they are reported.
    peer_faults: (Vec<ServiceFault>, Instant),
    was_standby: bool,
    was_serving_dns: bool,
    dns_served_at: Option<Instant>,
}

impl Monitor {
    fn add_dhcp_and_dns_faults(&self, report: &mut ServiceHealthReport) {
        for fault in self.feature.service.faults() {
            let impact = if fault.kind == AlarmKind::DnsmasqDown {
                FaultImpact::Essential
            } else if [AlarmKind::DhcpLeaseFile, AlarmKind::DhcpRelayNoReply].contains(&fault.kind)
            {
                FaultImpact::Warning
            } else {
                FaultImpact::Shared
            };
            report.add(impact, fault.kind, &fault.subject, fault.message);
        }
    }

    /// Copies the active peer's DNS resolver fault on the standby, and keeps it after a takeover until this node could
    /// have detected it.
    fn copy_peer_resolver_fault(
        &mut self,
        report: &mut ServiceHealthReport,
        CheckRound { now, peer }: CheckRound<'_>,
    ) {
        let (faults, until) = &mut self.peer_faults;
        // A takeover causes a report, so the period starts with it.
        let is_standby = !self.feature.node.roles.is_active();
        let was_standby = std::mem::replace(&mut self.was_standby, is_standby);
        if let Some(peer) = peer.filter(|it| it.active.is_some()) {
            if is_standby || was_standby {
                *until = now + PEER_RESOLVER_FAULT_HOLD_TIME;
            }
            if now + PEER_RESOLVER_FAULT_HOLD_TIME < *until + PEER_REPORT_VALID_AFTER_TAKEOVER {
                let reported = peer.service_faults();
                let reported = reported.filter(|it| it.kind == AlarmKind::DnsNoResolver.as_str());
                *faults = reported.cloned().collect();
            }
        }
        if now < *until {
            faults.retain(|fault| report.faults.iter().all(|it| it.kind != fault.kind));
            report.faults.extend_from_slice(faults);
        }
    }

    /// Adds a fault if no DNS resolver has answered since this node became active after a long outage.
    fn add_resolver_fault(
        &mut self,
        report: &mut ServiceHealthReport,
        CheckRound { now, peer }: CheckRound<'_>,
    ) {
        let punt = self.feature.node.data_plane.punt();
        let is_active = |interface| punt.is_active(interface);
        let answered = self.feature.service.has_resolver_answered(is_active);
        // The peer counts as serving until this node takes over.
        let was_serving = std::mem::replace(&mut self.was_serving_dns, answered.is_some());
        if answered == Some(true) || !was_serving && peer.is_some_and(|it| it.active.is_some()) {
            self.dns_served_at = Some(now);
        }
        let outage = self.dns_served_at.map(|it| now.saturating_since(it));
        let mut faults = report.faults.iter();
        let is_new = faults.all(|it| it.kind != AlarmKind::DnsNoResolver.as_str());
        if answered == Some(false) && outage >= Some(ASSUME_RESOLVERS_DOWN_AFTER) && is_new {
            let message = "no DNS resolver has answered since this node became active".to_owned();
            report.add(
                FaultImpact::Shared,
                AlarmKind::DnsNoResolver,
                "DNS",
                message,
            );
        }
    }
}

/// Returns the text with which `show ha` reports a missing default route, if a DHCP client has no lease and nothing
/// else can provide an IPv4 gateway.
pub fn missing_default_route_message(
    running: &RunningConfig,
    site: &NodeIdentity,
) -> Option<String> {
    let (router, node) = site.find_router_and_node(&running.valid).ok()?;
    let unbound = network_interfaces(node).find(|it| {
        it.dhcp == config::valid::DhcpRole::Client && !running.leases.dhcp.contains_key(&it.giid)
    })?;
    let has_uplink = plan::interfaces_without_tunnels(node).any(|interface| {
        let mut addresses = interface.addresses.iter();
        addresses
            .any(|it| it.interface.ip.is_ipv4() && (interface.source_nat || it.gateway.is_some()))
    });
    let mut statics = router.static_routes.iter();
    let has_route = statics.any(|it| it.prefix.addr().is_ipv4() && it.prefix.prefix_len() == 0);
    (!has_uplink && !has_route && router.protocols.is_none())
        .then(|| format!("the default route ({} has no DHCP lease)", unbound.name))
}
