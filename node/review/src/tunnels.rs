//! Describes the changes of tunnels that the comparison of policies does not show.

use std::collections::BTreeSet;

use config::valid::{Router, StaticRouteTarget, Tunnel};
use ipnet::IpNet;

/// The most networks that one sentence names.
const MAX_NAMED_NETWORKS: usize = 4;

/// Returns a sentence for each tunnel of `old` that `new` lacks, or that has lost networks to the default route.
pub(super) fn exposed_networks(old: &Router, new: &Router) -> Vec<String> {
    let routes = new
        .static_routes
        .iter()
        .filter(|it| matches!(it.target, StaticRouteTarget::Blackhole));
    let subnets = new
        .all_interfaces()
        .flat_map(|it| &it.addresses)
        .filter_map(|it| it.interface.subnet());
    let kept = new
        .tunnels
        .iter()
        .flat_map(Tunnel::routed_networks)
        .chain(subnets)
        .chain(routes.map(|it| it.prefix));
    let kept = IpNet::aggregate(&kept.filter(|it| it.prefix_len() > 0).collect());
    let sentence = |tunnel: &Tunnel| {
        let lost = tunnel.routed_networks().filter(|network| {
            network.prefix_len() > 0 && !kept.iter().any(|it| it.contains(network))
        });
        let lost: BTreeSet<_> = lost.collect();
        let mut names: Vec<_> = lost
            .iter()
            .take(MAX_NAMED_NETWORKS)
            .map(ToString::to_string)
            .collect();
        if lost.len() > MAX_NAMED_NETWORKS {
            names.push("and others".to_owned());
        }
        let subject = if new.tunnels.iter().all(|it| it.name != tunnel.name) {
            format!("the networks of the deleted tunnel {}", tunnel.name)
        } else if names.is_empty() {
            return None;
        } else {
            format!(
                "{}, no longer behind tunnel {},",
                names.join(", "),
                tunnel.name
            )
        };
        Some(format!(
            "traffic for {subject} can leave by an uplink unencrypted, unless it has another or a blackhole route"
        ))
    };
    old.tunnels.iter().filter_map(sentence).collect()
}

/// Returns a sentence for each tunnel that `new` enables or disables. The analysis takes every path for working.
pub(super) fn switched_tunnels(old: &Router, new: &Router) -> Vec<String> {
    let is_switched = |tunnel: &&Tunnel| {
        let mut before = old.tunnels.iter();
        before.any(|it| it.name == tunnel.name && it.is_enabled != tunnel.is_enabled)
    };
    let sentence = |it: &Tunnel| {
        let (state, effect) = if it.is_enabled {
            ("enabled", "gains")
        } else {
            ("disabled", "loses")
        };
        format!(
            "everybody {effect} the access that leads through tunnel {}, which is now {state}",
            it.name
        )
    };
    new.tunnels
        .iter()
        .filter(is_switched)
        .map(sentence)
        .collect()
}
