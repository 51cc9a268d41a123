//! Counts accepted packets, and finds the faults that make this node drop traffic which policy allows.

use std::collections::BTreeMap;
use std::time::Duration;

use ha::drill::PacketCounts;
use ha::verdict::TrafficFaults;
use runtime::Clock;
use types::{DropReason, Instant};

use super::HealthMonitor;

/// NAT port exhaustion or a full session table is reported for this long after the last drop that it caused.
const FAULT_DURATION_AFTER_LAST_DROP: Duration = Duration::from_secs(10);
/// Maximum number of unreachable services and routes listed in one message.
const MAX_LISTED_NAMES: usize = 5;

/// The count of each drop reason, and when it last increased.
#[derive(Debug, Default)]
pub(super) struct RecentDrops(BTreeMap<DropReason, (u64, Option<Instant>)>);

impl HealthMonitor {
    pub(super) fn traffic_faults(&self, recent: &mut RecentDrops, now: Instant) -> TrafficFaults {
        let drops = self.data_plane.status().drops();
        let mut is_rising = |reason| {
            let found = drops.iter().find(|it| it.reason == reason);
            let count = found.map_or(0, |it| it.count);
            let last = recent.0.entry(reason).or_default();
            if count > last.0 {
                *last = (count, Some(now));
            }
            last.1
                .is_some_and(|at| now - at < FAULT_DURATION_AFTER_LAST_DROP)
        };
        let (measurements, running) = (Some(self.measurements()), self.running.get());
        let routing = self.routing.get();
        let forwards = self.roles.is_active() || self.roles.first().is_none();
        let mut unreachable = routing.unreachable_services_and_routes.iter().cloned();
        let mut names: Vec<_> = unreachable.by_ref().take(MAX_LISTED_NAMES).collect();
        if let more @ 1.. = unreachable.count() {
            names.push(format!("and {more} more"));
        }
        names.extend(features::dhcp::missing_default_route_message(
            &running, &self.site,
        ));
        TrafficFaults {
            measurements,
            nat_ports_exhausted: is_rising(DropReason::NatExhausted),
            session_table_full: is_rising(DropReason::SessionTableFull),
            devices_blocking_virtual_mac: self.devices_blocking_virtual_mac(),
            failed_paths: routing.failed_gateway_and_path_ids.clone(),
            routes_without_next_hop: (forwards && !names.is_empty()).then(|| names.join(", ")),
        }
    }
}

/// Samples the number of packets received and not dropped on each interface.
pub(crate) fn accepted_packet_counts(
    data_plane: &forwarding::Handle,
    clock: Clock,
) -> PacketCounts {
    let interfaces = data_plane.interfaces().list().into_iter();
    let accepted = |it: forwarding::InterfaceStatus| {
        let packets = it.traffic.rx_packets.saturating_sub(it.traffic.rx_drops);
        (it.giid, packets)
    };
    PacketCounts {
        packets: interfaces.map(accepted).collect(),
        at: clock.now(),
    }
}
