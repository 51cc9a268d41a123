//! Combines the reports of all services about hosts that have reached a limit.

use std::collections::BTreeMap;

use context::format::count_to_f64;
use context::stats::new_stat;
use proto::ops::Stat;
use types::stat::HostLimitMetric;
use types::{Host, LimitHits, Resource};

use super::NodeView;

fn per_host_limit_hits(ctx: &NodeView) -> [LimitHits; 3] {
    [
        ctx.data_plane.status().hosts_at_resource_limits(),
        ctx.features.dhcp.service().dhcp_host_limit_violations(),
        ctx.features.dhcp.service().dns_host_limit_violations(),
    ]
}

/// For each resource with a per-host limit, the number of times that the limit refused a host. Zeros are included.
pub(crate) fn host_limit_stats(ctx: &NodeView) -> Vec<Stat> {
    let reports = per_host_limit_hits(ctx);
    let stat = |resource: &Resource| {
        let refused = reports.iter().map(|it| it.total_hits(*resource)).sum();
        new_stat(
            HostLimitMetric::Refused,
            &[resource.as_str()],
            count_to_f64(refused),
        )
    };
    Resource::ALL.iter().map(stat).collect()
}

/// For each resource with recent refusals, the host that had the most.
pub(crate) fn most_refused_host_by_resource(ctx: &NodeView) -> BTreeMap<Resource, Host> {
    let now = ctx.clock.now();
    let mut hits: Vec<_> = per_host_limit_hits(ctx)
        .iter()
        .flat_map(|it| it.recent_hits(now))
        .collect();
    hits.sort_unstable_by_key(|it| (it.count, it.host));
    // A later entry replaces an earlier one.
    hits.into_iter().map(|it| (it.resource, it.host)).collect()
}
