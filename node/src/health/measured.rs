//! Combines the service report and the link checks into this node's measurements.

use ha::measured::{FaultImpact, HealthMeasurements, LinkFault, LinkFaultKind, ServiceFault};
use types::{Giid, Name};
use vrrp::{Connectivity, GroupStatus};

use super::HealthMonitor;

/// The maximum number of service faults in the status message to the peer. Alarms list every fault.
const MAX_REPORTED_FAULTS: usize = 8;
const MAX_FAULT_MESSAGE_BYTES: usize = 300;
const MAX_LISTED_INTERFACES: usize = 5;

impl HealthMonitor {
    pub(super) fn measurements(&self) -> HealthMeasurements {
        let (report, statuses) = (self.service_report.get(), self.roles.statuses());
        let faults = report.faults.iter();
        let faults = faults.filter(|it| it.impact > FaultImpact::Warning);
        let mut services: Vec<_> = faults.take(MAX_REPORTED_FAULTS).cloned().collect();
        for ServiceFault { message, .. } in &mut services {
            message.truncate(message.floor_char_boundary(MAX_FAULT_MESSAGE_BYTES));
        }
        let links = statuses.iter().flat_map(|it| self.link_faults(it));
        let checks = || statuses.iter().map(|it| &it.link_checks);
        let unanswered = checks().flat_map(|it| it.unanswered_hosts.clone());
        HealthMeasurements {
            services,
            listening: report.listening_services.clone(),
            links: links.collect(),
            unanswered: unanswered.collect(),
            reached: checks().flat_map(|it| it.reachable_hosts.clone()).collect(),
        }
    }

    /// Describes the services and interfaces that would not work if this node were active, except those in
    /// `interfaces_down`.
    pub(super) fn unavailable_services(&self, interfaces_down: &[Name]) -> Vec<String> {
        let measured = self.measurements();
        let services = measured.services.into_iter();
        let services = services.filter(|it| it.impact.is_node_specific());
        let links = measured
            .links
            .into_iter()
            .filter(|it| it.kind == LinkFaultKind::Isolated && !interfaces_down.contains(&it.link));
        let links = links.map(|it| format!("interface {} passes no traffic", it.description));
        services.map(|it| it.message).chain(links).collect()
    }

    /// The most severe link check failure of each device in the redundancy group.
    fn link_faults(&self, status: &GroupStatus) -> Vec<LinkFault> {
        let name = |id: &Giid| context::format::interface_display_name(&self.data_plane, *id);
        let devices = status.members.chunk_by(|a, b| a.giid == b.giid);
        let kinds = [
            (Connectivity::Isolated, LinkFaultKind::Isolated),
            (Connectivity::Partitioned, LinkFaultKind::Partitioned),
            (Connectivity::Silent, LinkFaultKind::Silent),
            (Connectivity::Untested, LinkFaultKind::Untested),
        ];
        let faults = devices.filter_map(<[_]>::first).filter_map(|member| {
            kinds.into_iter().find_map(|(state, kind)| {
                let has_state = |it: &&Giid| {
                    status.link_checks.connectivity_by_interface.get(*it) == Some(&state)
                };
                let mut failing = member.device_interfaces.iter().filter(has_state);
                let listed = failing.by_ref().take(MAX_LISTED_INTERFACES);
                let mut names: Vec<_> = listed.map(name).collect();
                if let more @ 1.. = failing.count() {
                    names.push(format!("and {more} more"));
                }
                (!names.is_empty()).then(|| LinkFault {
                    link: name(&member.giid).as_str().into(),
                    description: format!("{} ({})", names.join(", "), member.device),
                    kind,
                })
            })
        });
        faults.collect()
    }
}
