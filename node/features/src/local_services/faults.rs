//! Reports failed links to Linux, failed hooks, and host services without a listening program.

use std::collections::BTreeSet;

use alarms::AlarmKind;
use context::faults::{FaultCheck, ServiceHealthReport};
use ha::measured::FaultImpact;
use ha::verdict::NodeFacts;

use super::LocalServices;

pub(super) fn check(feature: &LocalServices) -> FaultCheck {
    // The host services that have had a listening program on either node. Only these cause a fault when none listens.
    let (owned, mut expected) = (feature.clone(), BTreeSet::new());
    FaultCheck::new(move |report, round| add_faults(&owned, &mut expected, round.peer, report))
        .on(feature.watch())
}

fn add_faults(
    feature: &LocalServices,
    expected: &mut BTreeSet<String>,
    peer: Option<&NodeFacts>,
    report: &mut ServiceHealthReport,
) {
    let status = feature.status.cloned();
    for (device, error) in &status.device_errors {
        let message = format!("device {device}: {error}");
        report.add(
            FaultImpact::Auxiliary,
            AlarmKind::HostLinkFailed,
            device,
            message,
        );
    }
    for (group, error) in status.hook_errors {
        report.add(FaultImpact::Warning, AlarmKind::HookFailed, &group, error);
    }
    let peer = peer.and_then(|it| it.traffic.measurements.as_ref());

    expected.extend(peer.into_iter().flat_map(|it| it.listening.clone()));
    expected.retain(|name| status.listeners.contains_key(name));
    for (name, listener) in status.listeners {
        if listener.is_listening {
            expected.insert(name.clone());
            report.listening_services.insert(name);
        } else if expected.contains(&name)
            && (!listener.may_stop_on_standby || feature.roles.is_active())
        {
            let impact = if listener.may_stop_on_standby {
                FaultImpact::Shared
            } else {
                FaultImpact::Auxiliary
            };
            let message = format!("no program listens for host-service {name}");
            report.add(impact, AlarmKind::HostServiceDown, &name, message);
        }
    }
}
