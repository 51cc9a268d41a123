//! The metrics of each uplink.

use std::time::Duration;

use context::stats::{bool_value, labeled_stats};
use proto::ops::{Stat, Uplink};
use types::stat::{MetricFamily, UplinkMetric};
use types::{Giid, Hop};

use super::Uplinks;
use super::status::{local_uplinks, state};

pub(super) fn stats(feature: &Uplinks, family: MetricFamily) -> Option<Vec<Stat>> {
    (family == MetricFamily::Uplinks).then(|| uplink_stats(feature))
}

fn uplink_stats(feature: &Uplinks) -> Vec<Stat> {
    let mut all = Vec::new();
    let summary = feature.traffic.get();
    for (giid, uplink) in local_uplinks(feature) {
        let mut by_interface = summary.stats_of_metric_family(MetricFamily::ByNetworkInterface);
        let traffic = by_interface
            .find_map(|(name, it)| (name.as_str() == uplink.name).then_some(*it))
            .unwrap_or_default();
        let latency = uplink_latency(feature, giid, &uplink);
        let values = [
            (
                UplinkMetric::BandwidthReceived,
                Some(traffic.received.total.round()),
            ),
            (
                UplinkMetric::BandwidthSent,
                Some(traffic.transmitted.total.round()),
            ),
            (
                UplinkMetric::HasPppoeSession,
                uplink
                    .pppoe
                    .and_then(|it| bool_value(it.session_id.is_some())),
            ),
            (UplinkMetric::InUse, bool_value(uplink.in_use)),
            (
                UplinkMetric::Latency,
                latency.map(|it| (it.as_secs_f64() * 1e6).round()),
            ),
            (
                UplinkMetric::PrefixRemaining,
                uplink.ipv6.map(|it| it.valid_lifetime_s().into()),
            ),
            (
                UplinkMetric::Up,
                bool_value(uplink.state == state::UplinkState::Up.as_str()),
            ),
        ];
        all.extend(labeled_stats(&[&uplink.name], values));
    }
    all
}

/// The shortest round-trip time to the probe targets of an uplink that this node runs, or else the one to its gateway.
fn uplink_latency(feature: &Uplinks, interface: Giid, uplink: &Uplink) -> Option<Duration> {
    uplink.active_node.as_ref()?;
    let routes = feature.node.data_plane.routes();
    let mut probes = routes.probe_results();
    probes.retain(|target, _| target.hop.interface == interface);
    if !probes.is_empty() {
        return probes
            .values()
            .filter(|it| it.misses == 0)
            .filter_map(|it| it.round_trip)
            .min();
    }
    let gateways = uplink.gateway.iter().chain(&uplink.ipv6_gateway);
    gateways
        .filter_map(|it| it.parse().ok())
        .find_map(|neighbor| {
            routes.gateway_round_trip(Hop {
                interface,
                neighbor,
            })
        })
        .or_else(|| feature.pppoe_round_trip(interface))
}
