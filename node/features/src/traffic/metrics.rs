//! The session and bandwidth metrics per service, tenant, service-route and interface.

use context::stats::{count_value, labeled_stats};
use proto::ops::Stat;
use types::Name;
use types::stat::MetricFamily;

use super::{Traffic, TrafficStats};

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other families belong to other features"
)]
pub(super) fn stats(feature: &Traffic, family: MetricFamily) -> Option<Vec<Stat>> {
    match family {
        MetricFamily::ByService
        | MetricFamily::ByTenant
        | MetricFamily::ByServiceRoute
        | MetricFamily::ByDeviceInterface
        | MetricFamily::ByNetworkInterface => Some(traffic_stats_by(feature, family)),
        _ => None,
    }
}

fn traffic_stats_by(feature: &Traffic, family: MetricFamily) -> Vec<Stat> {
    let traffic = feature.summary.get();
    let rows = traffic.stats_of_metric_family(family);
    rows.flat_map(labeled_traffic_stats).collect()
}

fn labeled_traffic_stats((name, it): (&Name, &TrafficStats)) -> Vec<Stat> {
    let (received, transmitted) = (it.received, it.transmitted);
    let figures = [
        ("bandwidth", Some(received.total + transmitted.total)),
        ("bandwidth-received", Some(received.total)),
        ("bandwidth-received-tcp", Some(received.tcp)),
        ("bandwidth-received-udp", Some(received.udp)),
        ("bandwidth-tcp", Some(received.tcp + transmitted.tcp)),
        ("bandwidth-transmitted", Some(transmitted.total)),
        ("bandwidth-transmitted-tcp", Some(transmitted.tcp)),
        ("bandwidth-transmitted-udp", Some(transmitted.udp)),
        ("bandwidth-udp", Some(received.udp + transmitted.udp)),
        ("packets", Some(it.packets_per_s)),
        ("session-arrival-rate", Some(it.opened_per_s)),
        ("session-count", count_value(it.sessions)),
        ("session-departure-rate", Some(it.ended_per_s)),
    ];
    labeled_stats(&[name.as_str()], figures)
}
