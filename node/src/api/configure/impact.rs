//! Describes how a proposed configuration would affect the running router.

use std::collections::{BTreeMap, BTreeSet};

use config::Valid;
use config::valid::{Node, Router, SessionRecovery};
use types::Name;
use types::retention::MAX_SERIES;
use types::stat::Family;
use wire::svr::Capabilities;

use crate::status::NodeView;
use crate::status::readings::all_readings;

/// Most names in one sentence.
const NAMED: usize = 8;

/// Of `next` in the place of what runs. Nothing for what it leaves alone.
pub(crate) fn commit_impact(ctx: &NodeView, next: &Valid) -> Vec<String> {
    let now = ctx.running.borrow().committed.clone();
    let Some((old, new)) = now
        .router(&ctx.site.router)
        .zip(next.router(&ctx.site.router))
    else {
        return Vec::new();
    };
    let mut sentences = sessions_disturbed(ctx, [&now, next], [old, new]);
    let devices = [old, new].map(|it| {
        it.nodes.iter().flat_map(|node| {
            node.device_interfaces
                .iter()
                .map(move |it| (&node.name, it))
        })
    });
    let interfaces = changed(devices, |(node, device)| format!("{node}:{}", device.name));
    if !interfaces.is_empty() {
        sentences.push(format!(
            "Interfaces: {} added, removed or changed.",
            listed(&interfaces)
        ));
    }
    sentences.extend(released_devices(ctx, old, new));
    let routes = changed([old, new].map(|it| it.static_routes.iter()), |it| {
        it.prefix.to_string()
    });
    if !routes.is_empty() {
        sentences.push(format!(
            "Routes: static routes to {} added, removed or changed.",
            listed(&routes)
        ));
    }
    if old.protocols != new.protocols {
        sentences.push(
            "Routes: the routing stack is reconfigured, which may affect its neighbours."
                .to_owned(),
        );
    }
    if (&old.monitoring.retention, &old.monitoring.profiles)
        != (&new.monitoring.retention, &new.monitoring.profiles)
    {
        sentences.extend(disk(ctx, old, new));
    }
    let checks = |it: &Valid| {
        matches!(
            it.authority().session_recovery,
            SessionRecovery::InactivityBased(_)
        )
    };
    if checks(next) && !checks(&now) {
        sentences.extend(unchecked_peers(ctx, new));
    }
    sentences
}

/// Warns about the devices that leave the configuration, and so get the kernel's IP stack back.
///
/// This node cannot see whether a device of the other node is up, so it lists them all.
fn released_devices(ctx: &NodeView, old: &Router, new: &Router) -> Option<String> {
    let devices = |node: &Node| -> BTreeSet<String> {
        let ports = node.device_interfaces.iter();
        let ports = ports.filter(|it| it.host_device.is_none());
        let names = ports.map(|it| &it.interface_name);
        names.chain(&node.disabled_devices).cloned().collect()
    };
    let mut released = BTreeSet::new();
    for node in &old.nodes {
        let Some(next) = new.nodes.iter().find(|it| it.name == node.name) else {
            continue;
        };
        let is_local = node.name.as_str() == ctx.site.node;
        for device in devices(node).difference(&devices(next)) {
            if !is_local || forwarding::link_state(device).admin_up {
                released.insert(format!("{device} of node {}", node.name));
            }
        }
    }
    (!released.is_empty()).then(|| format!(
        "Warning: Linux takes back {}. While such a device is up, hosts on its link can reach the node's own \
         services, such as ssh. Set it down, or keep its device-interface with 'enabled false'.",
        listed(&released)
    ))
}

/// Those of `router` that would be sent no health check.
fn unchecked_peers(ctx: &NodeView, router: &Router) -> Option<String> {
    let peers = ctx.data_plane.status().peers();
    let knows = |peer: &Name| {
        let mut paths = peers.paths.iter().filter(|it| it.plan.peer == *peer);
        paths.any(|it| it.state.capabilities.has(Capabilities::HEALTH_CHECK))
    };
    let others = router.adjacencies.iter().filter(|it| !knows(&it.peer));
    let others: BTreeSet<_> = others.map(|it| it.peer.to_string()).collect();
    let next_step = match peers.spoken_since {
        Some(_) => "See 'tandem show peers', and upgrade those that are up",
        None => "This node is the standby and has no peer status: validate on the active node",
    };
    (!others.is_empty()).then(|| format!(
        "Warning: these peers have not announced support for session-health-check, and are sent none until \
         they do: {}. {next_step}.",
        listed(&others)
    ))
}

/// As many as there were a second ago.
fn sessions_disturbed(ctx: &NodeView, both: [&Valid; 2], routers: [&Router; 2]) -> Vec<String> {
    let shares = ctx.records.shares.borrow().clone();
    let all = shares.all.sessions;
    let sessions_of = |family, names: &BTreeSet<String>| -> u64 {
        let named = shares
            .of(family)
            .filter(|(name, _)| names.contains(name.as_str()));
        named.map(|(_, it)| it.sessions).sum()
    };
    let mut sentences = Vec::new();
    let mut services = changed(both.map(|it| it.authority().services.iter()), |it| {
        it.name.to_string()
    });
    services.extend(changed(routers.map(|it| it.service_routes.iter()), |it| {
        it.service.to_string()
    }));
    let theirs = sessions_of(Family::ByService, &services);
    if theirs > 0 {
        sentences.push(format!(
            "Sessions: {theirs} of {all} belong to {}, and are re-evaluated.",
            listed(&services)
        ));
    }
    let tenants = changed(both.map(|it| it.authority().tenants.iter()), |it| {
        it.name.to_string()
    });
    let theirs = sessions_of(Family::ByTenant, &tenants);
    if theirs > 0 {
        sentences.push(format!(
            "Sessions: {theirs} of {all} belong to the tenants {}, and are re-evaluated.",
            listed(&tenants)
        ));
    }

    sentences
}

/// The other node is taken to have as many series as this one.
fn disk(ctx: &NodeView, old: &Router, new: &Router) -> Option<String> {
    let readings = all_readings(ctx);
    let [(before, _), (after, series)] = [old, new].map(|router| {
        let tiers: Vec<_> = readings
            .iter()
            .filter_map(|(metric, it)| router.monitoring.tier_of(*metric, &it.series.labels))
            .collect();
        let each = router.monitoring.retention.iter().map(|kept| {
            metrics::bytes_of(
                *kept,
                router.nodes.len() * tiers.iter().filter(|tier| **tier >= kept.tier).count(),
            )
        });
        (each.sum::<u64>().div_ceil(1 << 20), tiers.len())
    });
    (after != before || series > MAX_SERIES).then(|| format!(
        "Metrics: their history will take up to {after} MiB of each node's disk instead of {before} MiB, with this node's {series} series (of {MAX_SERIES} allowed)."
    ))
}

/// The names under which the two have different things.
fn changed<T: PartialEq>(
    both: [impl Iterator<Item = T>; 2],
    name: impl Fn(&T) -> String,
) -> BTreeSet<String> {
    let [old, new] = both.map(|things| {
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        things.for_each(|thing| by_name.entry(name(&thing)).or_default().push(thing));
        by_name
    });
    old.keys()
        .chain(new.keys())
        .filter(|name| old.get(*name) != new.get(*name))
        .cloned()
        .collect()
}

fn listed(names: &BTreeSet<String>) -> String {
    let first: Vec<_> = names.iter().take(NAMED).map(String::as_str).collect();
    match names.len().saturating_sub(NAMED) {
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}
