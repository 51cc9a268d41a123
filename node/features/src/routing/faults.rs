//! Reports dead gateways and service paths, BGP sessions that are down, and routing daemons that have exited.

use std::sync::Arc;

use alarms::AlarmKind;
use context::Alarm;
use context::faults::{FaultCheck, ServiceHealthReport};
use ha::measured::FaultImpact;

use super::status::service_paths::failed_path_alarm_texts;
use super::status::{answer_routing, is_established};
use super::{Routing, missing_gateways};

pub(super) fn check(feature: &Routing) -> FaultCheck {
    let owned = feature.clone();
    FaultCheck::new(move |report, _| add_next_hop_faults(&owned, report))
        .on(feature.next_hop_changes.clone())
}

fn add_next_hop_faults(feature: &Routing, report: &mut ServiceHealthReport) {
    let (node, next_hops) = (&feature.node, Arc::clone(&feature.get().routing.next_hops));
    // A standby's findings are adopted from its peer, or follow from its own links.
    let impact = if node.roles.is_active() {
        FaultImpact::Shared
    } else {
        FaultImpact::Warning
    };
    let dead = &next_hops.dead_gateways;
    let silent = dead.intersection(&next_hops.probed_gateways);
    for hop in silent.filter(|it| !next_hops.probed_servers.contains(it)) {
        let (gateway, interface) = (hop.neighbor, node.interface_name(hop.interface));
        let subject = format!("{gateway} on {}", hop.interface);
        let message = format!("gateway {gateway} fails its probes on {interface}");
        report.add(impact, AlarmKind::GatewayDown, &subject, message);
    }
    for hop in &next_hops.unanswered_uplinks {
        let (gateway, interface) = (hop.neighbor, node.interface_name(hop.interface));
        let family = if gateway.is_ipv4() { "IPv4" } else { "IPv6" };
        let subject = format!("beyond {gateway} on {interface}");
        let message = format!(
            "{family} sessions on uplink {interface} get no answer from beyond its gateway {gateway}"
        );
        report.add(impact, AlarmKind::ServicePathDown, &subject, message);
    }
    for (subject, message) in failed_path_alarm_texts(feature) {
        report.add(impact, AlarmKind::ServicePathDown, &subject, message);
    }
    for it in missing_gateways(feature) {
        // A provider with proxy ARP needs no gateway, so only lost packets prove the fault.
        if it.has_dropped_packets(feature) {
            let subject = format!("no gateway on {}", it.interface);
            report
                .add(impact, AlarmKind::ServicePathDown, &subject, it.message())
                .next_step = it.next_step();
        }
    }
}

pub(super) fn alarms(feature: &Routing) -> Vec<Alarm> {
    let routing = answer_routing(feature);
    let neighbors = routing
        .bgp_neighbors
        .into_iter()
        .filter(|it| !is_established(it));
    let neighbors = neighbors.map(|it| Alarm {
        kind: AlarmKind::BgpNeighborDown,
        message: format!("BGP neighbour {} is not established", it.address),
        subject: it.address,
    });
    let daemons = routing
        .daemons
        .into_iter()
        .filter(|it| it.process_id.is_none() && it.failures > 0);
    let daemons = daemons.map(|it| Alarm {
        kind: AlarmKind::ProcessExited,
        message: format!("{} has exited unexpectedly", it.name),
        subject: it.name,
    });
    neighbors.chain(daemons).collect()
}
