//! The session and bandwidth metrics per service, tenant, service-route and interface.

use context::stats::{count_value, labeled_stats};
use proto::ops::Stat;
use types::Name;
use types::stat::{MetricFamily, TrafficMetric};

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
        (
            TrafficMetric::Bandwidth,
            Some(received.total + transmitted.total),
        ),
        (TrafficMetric::BandwidthReceived, Some(received.total)),
        (TrafficMetric::BandwidthReceivedTcp, Some(received.tcp)),
        (TrafficMetric::BandwidthReceivedUdp, Some(received.udp)),
        (
            TrafficMetric::BandwidthTcp,
            Some(received.tcp + transmitted.tcp),
        ),
        (TrafficMetric::BandwidthTransmitted, Some(transmitted.total)),
        (
            TrafficMetric::BandwidthTransmittedTcp,
            Some(transmitted.tcp),
        ),
        (
            TrafficMetric::BandwidthTransmittedUdp,
            Some(transmitted.udp),
        ),
        (
            TrafficMetric::BandwidthUdp,
            Some(received.udp + transmitted.udp),
        ),
        (TrafficMetric::Packets, Some(it.packets_per_s)),
        (TrafficMetric::SessionArrivalRate, Some(it.opened_per_s)),
        (TrafficMetric::SessionCount, count_value(it.sessions)),
        (TrafficMetric::SessionDepartureRate, Some(it.ended_per_s)),
    ];
    labeled_stats(&[name.as_str()], figures)
}
