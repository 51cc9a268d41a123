//! Combines the reports of all services about hosts that have reached a limit.

use std::collections::BTreeMap;

use proto::ops::Stat;
use types::{Host, LimitHits, Resource};

use super::NodeView;
use super::stats::new_stat;
use crate::process::format::count_to_f64;

fn reports(ctx: &NodeView) -> [LimitHits; 3] {
    [
        ctx.data_plane.status().limit_hits(),
        ctx.dhcp.limit_hits(),
        ctx.dhcp.dns_limit_hits(),
    ]
}

/// The refusals for every resource, including zeros.
pub(crate) fn host_limit_stats(ctx: &NodeView) -> Vec<Stat> {
    let reports = reports(ctx);
    let stat = |resource: &Resource| {
        let refused = reports.iter().map(|it| it.total(*resource)).sum();
        new_stat("refused", &[resource.as_str()], count_to_f64(refused))
    };
    Resource::ALL.iter().map(stat).collect()
}

/// For each resource with recent refusals, the host that had the most.
pub(crate) fn greediest_hosts(ctx: &NodeView) -> BTreeMap<Resource, Host> {
    let now = ctx.clock.now();
    let mut hits: Vec<_> = reports(ctx).iter().flat_map(|it| it.recent(now)).collect();
    hits.sort_unstable_by_key(|it| (it.count, it.host));
    // A later entry replaces an earlier one.
    hits.into_iter().map(|it| (it.resource, it.host)).collect()
}
