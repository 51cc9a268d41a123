//! The metrics of the mDNS relay.

use context::stats::{count_value, labeled_stats};
use proto::ops::Stat;
use types::stat::{MdnsMetric, MetricFamily};

use super::Multicast;

pub(super) fn stats(feature: &Multicast, family: MetricFamily) -> Option<Vec<Stat>> {
    (family == MetricFamily::Mdns).then(|| mdns_stats(feature))
}

fn mdns_stats(feature: &Multicast) -> Vec<Stat> {
    let counters = &feature.mdns_counters;
    let values = [
        (MdnsMetric::Relayed, &counters.relayed_messages),
        (MdnsMetric::Sent, &counters.sent_copies),
    ];
    let relaxed = core::sync::atomic::Ordering::Relaxed;
    labeled_stats(
        &[],
        values.map(|(name, it)| (name, count_value(it.load(relaxed)))),
    )
}
