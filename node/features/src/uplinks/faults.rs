//! Reports the faults of uplink clients, of what they have leased, and of shaping.

use std::sync::{Arc, Weak};

use alarms::AlarmKind;
use context::NodeContext;
use context::faults::{FaultCheck, ServiceHealthReport};
use ha::measured::FaultImpact;
use plan::Operational;
use plan::network_interfaces;
use plan::site_networks::Site;

use super::Uplinks;

pub(super) fn check(uplinks: &Uplinks) -> FaultCheck {
    let (owned, mut collisions) = (uplinks.clone(), LeaseCollisions::default());
    let check = FaultCheck::new(move |report, _| {
        add_client_faults(&owned, report);
        add_delegated_subnet_faults(&owned.node, report);
        collisions.add_faults(&owned.node, report);
        add_shaping_faults(&owned.node, report);
    });
    check.on(uplinks.snapshots.statuses.subscribe())
}

/// Adds the faults of the PPPoE and IPv6 clients that this node runs.
fn add_client_faults(uplinks: &Uplinks, report: &mut ServiceHealthReport) {
    let node = &uplinks.node;
    if let Some(error) = uplinks.file_error.cloned() {
        let message = format!("cannot store the state of the uplinks: {error}");
        report.add(
            FaultImpact::Warning,
            AlarmKind::UplinkStateFile,
            "",
            message,
        );
    }
    let (valid, statuses) = (node.valid_config(), uplinks.snapshots.statuses.get());
    let Ok((_, node)) = node.identity.find_router_and_node(&valid) else {
        return;
    };
    for interface in network_interfaces(node) {
        let Some(status) = statuses.get(&interface.giid).filter(|it| it.is_active) else {
            continue;
        };
        let name = interface.name.as_str();
        if let Some(why) = status.pppoe_fault(interface) {
            let message = format!("PPPoE on {name} is down: {why}");
            report.add(FaultImpact::Shared, AlarmKind::PppoeDown, name, message);
        }
        if let Some(why) = status.ipv6_fault() {
            let message = format!("IPv6 on {name} is down: {why}");
            report.add(
                FaultImpact::Shared,
                AlarmKind::Ipv6UplinkDown,
                name,
                message,
            );
        }
    }
}

fn add_delegated_subnet_faults(node: &NodeContext, report: &mut ServiceHealthReport) {
    let valid = node.valid_config();
    let Ok((_, node)) = node.identity.find_router_and_node(&valid) else {
        return;
    };
    for lan in network_interfaces(node) {
        for entry in &lan.delegated_subnets {
            let Some(fault) = &entry.fault else { continue };
            let subject = format!("{} from {}", lan.name, entry.uplink);
            let message = format!("subnet-id {} of {} {fault}", entry.subnet_id, lan.name);
            report.add(
                FaultImpact::Shared,
                AlarmKind::DelegatedSubnetUnusable,
                &subject,
                message,
            );
        }
    }
}

fn add_shaping_faults(node: &NodeContext, report: &mut ServiceHealthReport) {
    for queue in node.data_plane.interfaces().shaping_queues().iter() {
        let Some(why) = &queue.error else { continue };
        let interface = node.interface_name(queue.interface);
        let subject = format!("{} of {interface}", queue.direction.as_str());
        let message = format!("the {subject} is not shaped: {why}");
        report.add(
            FaultImpact::Auxiliary,
            AlarmKind::ShapingFailed,
            &subject,
            message,
        );
    }
}

/// The leases that overlap a private network, and the running configuration in which they were found.
#[derive(Default)]
struct LeaseCollisions {
    found: ServiceHealthReport,
    checked: Weak<Operational>,
}

impl LeaseCollisions {
    fn add_faults(&mut self, node: &NodeContext, report: &mut ServiceHealthReport) {
        let valid = node.valid_config();
        if !self.checked.ptr_eq(&Arc::downgrade(&valid))
            && let Ok((router, _)) = node.identity.find_router_and_node(&valid)
        {
            self.checked = Arc::downgrade(&valid);
            self.found.faults.clear();
            for (uplink, subnet, network) in Site::new(valid.committed(), router).lease_collisions()
            {
                let (prefix, owner) = (network.prefix, network.owner);
                let message =
                    format!("{uplink} has leased {subnet}, which overlaps {prefix} of {owner}");
                self.found.add(
                    FaultImpact::Shared,
                    AlarmKind::LeaseOverlapsPrivateNetwork,
                    uplink.as_str(),
                    message,
                );
            }
        }
        report.faults.extend_from_slice(&self.found.faults);
    }
}
