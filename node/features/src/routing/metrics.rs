//! The metrics of the FIB, the RIB and route updates.

use context::format::count_to_f64;
use context::stats::{count_value, labeled_stats};
use fib::Origin;
use proto::ops::Stat;
use types::stat::{FibMetric, MetricFamily, RibMetric, RouteUpdateMetric};

use super::Routing;
use super::status::answer_routing;
use super::status::routes::route_tables;

#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the other families belong to other features"
)]
pub(super) fn stats(feature: &Routing, family: MetricFamily) -> Option<Vec<Stat>> {
    match family {
        MetricFamily::Fib => Some(fib_stats(feature)),
        MetricFamily::Rib => Some(rib_stats(feature)),
        MetricFamily::RouteUpdates => Some(route_update_stats(feature)),
        _ => None,
    }
}

fn fib_stats(feature: &Routing) -> Vec<Stat> {
    let routes = route_tables(feature);
    let of = |origin: Origin| {
        let source = routes.origin_summary(origin, &[]);
        let values = [
            (FibMetric::Entries, count_value(source.in_fib)),
            (FibMetric::StaleEntries, count_value(source.stale)),
        ];
        labeled_stats(&[origin.as_str()], values)
    };
    let latency = feature.get().update_stats.last_fib_publish_latency;
    let latency_us = latency.map(|it| it.as_secs_f64() * 1e6);
    let overall = labeled_stats(&["all"], [(FibMetric::ProgrammingLatency, latency_us)]);
    let by_origin = Origin::ALL.into_iter().flat_map(of);
    by_origin.chain(overall).collect()
}

fn route_update_stats(feature: &Routing) -> Vec<Stat> {
    let updates = feature.snapshot.get().update_stats;
    let total = updates.added + updates.withdrawn;
    let figures = [
        (RouteUpdateMetric::ReceivedAdd, count_value(updates.added)),
        (
            RouteUpdateMetric::ReceivedDelete,
            count_value(updates.withdrawn),
        ),
        (RouteUpdateMetric::ReceivedTotal, count_value(total)),
    ];
    labeled_stats(&[], figures)
}

fn rib_stats(feature: &Routing) -> Vec<Stat> {
    let sweeps = answer_routing(feature).sweeps;
    let of = |(origin, routes): (Origin, u64)| {
        let last = sweeps.iter().rfind(|it| it.protocol == origin.as_str());
        let figures = [
            (
                RibMetric::ConvergenceTime,
                last.map(|it| count_to_f64(it.held_ms)),
            ),
            (RibMetric::Routes, Some(count_to_f64(routes))),
        ];
        labeled_stats(&[origin.as_str()], figures)
    };
    let sizes = route_tables(feature).rib_route_count_by_origin();
    sizes.into_iter().flat_map(of).collect()
}
