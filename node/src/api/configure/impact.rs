//! Describes how a proposed configuration would affect the running router.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use config::Valid;
use config::valid::{LostSessionDetection, Node, Router};
use types::Name;
use types::retention::MAX_METRIC_SERIES;
use types::stat::MetricFamily;
use wire::svr::Capabilities;

use crate::status::NodeView;
use crate::status::readings::all_metric_readings;

const MAX_LISTED_NAMES: usize = 8;

/// Describes the impact of replacing the running configuration with `next`, with one message per affected area.
pub(crate) fn commit_impact(ctx: &NodeView, next: &Valid) -> Vec<String> {
    let now = ctx.running_config.get().valid.committed().clone();
    let name = &ctx.identity.router;
    let Some((old, new)) = now.router(name).zip(next.router(name)) else {
        return Vec::new();
    };
    let mut sentences = describe_affected_sessions(ctx, [&now, next], [old, new]);
    let devices = [old, new].map(|it| {
        it.nodes.iter().flat_map(|node| {
            let devices = node.device_interfaces.iter();
            devices.map(move |it| (&node.name, it))
        })
    });
    let interfaces = changed_names(devices, |(node, device)| format!("{node}:{}", device.name));
    if !interfaces.is_empty() {
        let names = format_names(&interfaces);
        sentences.push(format!("Interfaces: {names} added, removed or changed."));
    }
    sentences.extend(describe_pppoe_redials(old, new));
    sentences.extend(unconfigured_devices_warning(ctx, old, new));
    let routes = [old, new].map(|it| it.static_routes.iter());
    let routes = changed_names(routes, |it| it.prefix.to_string());
    if !routes.is_empty() {
        sentences.push(format!(
            "Routes: static routes to {} added, removed or changed.",
            format_names(&routes)
        ));
    }
    if old.protocols != new.protocols {
        let note = "Routes: the routing stack is reconfigured, which may affect its neighbours.";
        sentences.push(note.to_owned());
    }
    if (&old.monitoring.retention_tiers, &old.monitoring.profiles)
        != (&new.monitoring.retention_tiers, &new.monitoring.profiles)
    {
        sentences.extend(describe_metric_disk_use_change(ctx, old, new));
    }
    let checks = |it: &Valid| {
        let recovery = &it.authority().session_recovery;
        matches!(recovery, LostSessionDetection::InactivityBased(_))
    };
    if checks(next) && !checks(&now) {
        sentences.extend(svr_health_check_support_warning(ctx, new));
    }
    sentences
}

/// Names the PPPoE interfaces whose session a commit ends, because it was negotiated with other settings.
fn describe_pppoe_redials(old: &Router, new: &Router) -> Option<String> {
    let [old, new] = [old, new].map(|router| {
        let mut negotiated = BTreeMap::new();
        for device in router.nodes.iter().flat_map(|it| &it.device_interfaces) {
            for interface in &device.network_interfaces {
                let Some(it) = &interface.pppoe else { continue };
                let account = (
                    &it.user_name,
                    &it.password,
                    &it.service_name,
                    &it.access_concentrator,
                );
                let line = (device.virtual_mac_v4(), interface.vlan, interface.mtu);
                negotiated.insert(
                    &interface.name,
                    (account, line, interface.ipv6_client.is_some()),
                );
            }
        }
        negotiated
    });
    let changed = old
        .iter()
        .filter(|(name, old)| new.get(*name).is_some_and(|new| new != *old));
    let names: BTreeSet<_> = changed.map(|(name, _)| name.to_string()).collect();
    (!names.is_empty()).then(|| format!(
        "PPPoE: {} will dial again. Connections end unless the provider assigns the same address.",
        format_names(&names)
    ))
}

/// Returns a note about the devices that `new` no longer configures, which stay closed to Linux.
///
/// All such devices of the peer are listed, because this node cannot see whether they are up.
fn unconfigured_devices_warning(ctx: &NodeView, old: &Router, new: &Router) -> Option<String> {
    let devices = |node: &Node| -> BTreeSet<String> {
        let ports = node.device_interfaces.iter();
        let ports = ports.filter(|it| !it.is_created_by_node());
        let names = ports.map(|it| &it.linux_device_name);
        names.chain(&node.disabled_linux_devices).cloned().collect()
    };
    let mut released = BTreeSet::new();
    for node in &old.nodes {
        let Some(next) = new.nodes.iter().find(|it| it.name == node.name) else {
            continue;
        };
        let is_local = node.name.as_str() == ctx.identity.node;
        for device in devices(node).difference(&devices(next)) {
            if !is_local || forwarding::link_state(device).admin_up {
                released.insert(format!("{device} of node {}", node.name));
            }
        }
    }
    (!released.is_empty()).then(|| {
        format!(
            "Note: Linux cannot use {} until you run 'tandem release-port DEVICE' on that machine.",
            format_names(&released)
        )
    })
}

/// Warns about the SVR peers of `router` that have not announced support for session health checks.
fn svr_health_check_support_warning(ctx: &NodeView, router: &Router) -> Option<String> {
    let peers = ctx.data_plane.status().svr_peers();
    let supports_health_check = |peer: &Name| {
        let mut paths = peers.paths.iter().filter(|it| it.plan.peer == *peer);
        paths.any(|it| it.state.capabilities.has(Capabilities::TLV_HEALTH_CHECK))
    };
    let peers_of_router = router.adjacencies.iter().map(|it| &it.peer);
    let others = peers_of_router.filter(|it| !supports_health_check(it));
    let others: BTreeSet<_> = others.map(ToString::to_string).collect();
    let next_step = match peers.node_active_since {
        Some(_) => "See 'tandem show peers', and upgrade those that are up",
        None => "This node is the standby and has no peer status: validate on the active node",
    };
    (!others.is_empty()).then(|| format!(
        "Warning: these peers have not announced support for session-health-check, and are sent none until \
         they do: {}. {next_step}.",
        format_names(&others)
    ))
}

/// Describes how many sessions belong to the services and tenants that a commit changes, from counts up to a second
/// old.
fn describe_affected_sessions(
    ctx: &NodeView,
    both: [&Valid; 2],
    routers: [&Router; 2],
) -> Vec<String> {
    let shares = ctx.features.traffic.get();
    let all = shares.total.sessions;
    let sentence = |family, label: &str, names: BTreeSet<String>| {
        let stats = shares.stats_of_metric_family(family);
        let matching = stats.filter(|(name, _)| names.contains(name.as_str()));
        let affected: u64 = matching.map(|(_, it)| it.sessions).sum();
        let names = format_names(&names);
        (affected > 0).then(|| {
            format!("Sessions: {affected} of {all} belong to {label}{names}, and are re-evaluated.")
        })
    };
    let services = both.map(|it| it.authority().services.iter());
    let mut services = changed_names(services, |it| it.name.to_string());
    let lists = routers.map(|it| it.service_routes.iter());
    services.extend(changed_names(lists, |it| it.service.to_string()));
    let tenants = both.map(|it| it.authority().tenants.iter());
    let tenants = changed_names(tenants, |it| it.name.to_string());
    let services = sentence(MetricFamily::ByService, "", services);
    let tenants = sentence(MetricFamily::ByTenant, "the tenants ", tenants);
    services.into_iter().chain(tenants).collect()
}

/// Describes the change in disk use of the metric history. Assumes that the peer has as many series as this node.
fn describe_metric_disk_use_change(ctx: &NodeView, old: &Router, new: &Router) -> Option<String> {
    let readings = all_metric_readings(ctx);
    let [(before, _), (after, series)] = [old, new].map(|router| {
        let tiers: Vec<_> = readings
            .iter()
            .filter_map(|(metric, it)| {
                router
                    .monitoring
                    .retention_tier_of(*metric, &it.series.labels)
            })
            .collect();
        let each = router.monitoring.retention_tiers.iter().map(|kept| {
            let series = tiers.iter().filter(|tier| **tier >= kept.tier).count();
            metrics::estimated_disk_bytes(*kept, router.nodes.len() * series)
        });
        (each.sum::<u64>().div_ceil(1 << 20), tiers.len())
    });
    (after != before || series > MAX_METRIC_SERIES).then(|| format!(
        "Metrics: their history will take up to {after} MiB of each node's disk instead of {before} MiB, with this node's {series} series (of {MAX_METRIC_SERIES} allowed)."
    ))
}

/// The names of the items that were added, removed or changed between the old and the new list.
fn changed_names<T: PartialEq>(
    both: [impl Iterator<Item = T>; 2],
    name: impl Fn(&T) -> String,
) -> BTreeSet<String> {
    // Most lists are nearly equal, so their common start and end are skipped before any name is built.
    let [mut old, mut new] = both.map(Iterator::collect::<VecDeque<_>>);
    while !old.is_empty() && old.front() == new.front() {
        old.pop_front();
        new.pop_front();
    }
    while !old.is_empty() && old.back() == new.back() {
        old.pop_back();
        new.pop_back();
    }
    let [old, new] = [old, new].map(|things| {
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        for thing in things {
            by_name.entry(name(&thing)).or_default().push(thing);
        }
        by_name
    });
    let names = old.keys().chain(new.keys());
    let changed = names.filter(|name| old.get(*name) != new.get(*name));
    changed.cloned().collect()
}

fn format_names(names: &BTreeSet<String>) -> String {
    let first = names.iter().take(MAX_LISTED_NAMES);
    let first: Vec<_> = first.map(String::as_str).collect();
    match names.len().saturating_sub(MAX_LISTED_NAMES) {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_names_lists_added_removed_and_changed_items_but_not_moved_ones() {
        let changed = |old: &str, new: &str| {
            let names = changed_names([old, new].map(str::split_whitespace), |it| {
                it[..1].to_owned()
            });
            names.into_iter().collect::<String>()
        };
        assert_eq!(changed("a1 b1 c1", "a1 b1 c1"), "");
        assert_eq!(changed("a1 b1 c1 d1", "a1 c1 b1 d1"), "");
        assert_eq!(changed("a1 b1 c1 d1", "a1 b2 d1 e1"), "bce");
        assert_eq!(changed("a1 a1", "a1"), "a");
        assert_eq!(changed("", "a1"), "a");
    }
}
