//! Generates the bgpd configuration. It has no BFD, which the node runs itself.

use config::valid::{Bgp, BgpNeighbor, GracefulRestartMode};

use super::route_map::{LOCAL_ORIGIN_AS_PATH_LIST, RouteMap};
use super::{PlanInputs, Stanza, route_source_keyword};

const RESTART_CMD: &str = "bgp graceful-restart";

pub(super) fn bgpd_config(inputs: PlanInputs<'_>, bgp: &Bgp) -> Vec<Stanza> {
    let own = format!("bgp as-path access-list {LOCAL_ORIGIN_AS_PATH_LIST} seq 5 permit ^$");
    let (mut text, mut router) = (vec![Stanza::line(own)], global_settings(inputs, bgp));
    let mut families = [
        address_family_lines(bgp, false, &mut text),
        address_family_lines(bgp, true, &mut text),
    ];
    for neighbor in inputs.reachable_bgp_neighbors() {
        router.extend(neighbor_settings(bgp, neighbor));
        let (address, [v4, v6]) = (neighbor.address, &mut families);
        let family = if address.is_ipv4() { v4 } else { v6 };
        let line = |setting: &str| Stanza::line(format!("neighbor {address} {setting}"));
        for (direction, map) in [
            ("in", RouteMap::inbound(bgp, neighbor)),
            ("out", RouteMap::outbound(inputs, bgp, neighbor)),
        ] {
            let name = map.append_definition(direction, &mut text);
            family
                .push(line(&format!("route-map {name} {direction}")).overwritten_without_removal());
        }
        family.extend(
            maximum_prefix_arguments(neighbor)
                .map(|it| line("maximum-prefix").with_trailing_value(&it)),
        );
        family.extend(neighbor.next_hop_self.then(|| line("next-hop-self")));
        family.extend(
            neighbor
                .weight
                .map(|it| line("weight").with_trailing_value(&it.to_string())),
        );
        family.extend(
            neighbor
                .removes_private_as
                .then(|| line("remove-private-AS all")),
        );
        family.push(line("activate"));
    }
    for (name, inner) in ["ipv4", "ipv6"].into_iter().zip(families) {
        let head = format!("address-family {name} unicast");
        router.push(Stanza::block(head, inner));
    }
    let head = format!("router bgp {}", bgp.local_as);
    text.push(Stanza::block(head, router));
    text
}

fn global_settings(inputs: PlanInputs<'_>, bgp: &Bgp) -> Vec<Stanza> {
    let (hold, stale) = (
        bgp.hold_time_s,
        inputs.protocols.stale_fib_hold_time.as_secs(),
    );
    // Defer selection for half the time, so that routes can still be installed if a neighbour does not return.
    let defer = stale.min(bgp.restart_time_s.into()) / 2;
    let lines = [
        format!("bgp router-id {}", inputs.protocols.router_id),
        "bgp log-neighbor-changes".to_owned(),
        "no bgp default ipv4-unicast".to_owned(),
        // Otherwise the order in which the neighbours return after a takeover would decide between their paths.
        "bgp bestpath compare-routerid".to_owned(),
        "bgp deterministic-med".to_owned(),
        // Otherwise End-of-RIB might be sent before zebra has confirmed the route.
        "no bgp network import-check".to_owned(),
        format!("timers bgp {} {hold}", hold / 3),
        format!("{RESTART_CMD} stalepath-time {}", bgp.stale_routes_time_s),
        format!("{RESTART_CMD} select-defer-time {defer}"),
    ];
    let lines = lines.into_iter().map(Stanza::line);
    // FRR 10 changed the default, and would reject the routes of a transparent route server (RFC 7947 §2.2.2).
    let first_as = (inputs.version.major >= 10)
        .then(|| Stanza::line("no bgp enforce-first-as").changed_only_by_restart());
    let restart = graceful_restart_settings(bgp);
    lines.chain(first_as).chain(restart).collect()
}

/// The BGP graceful restart settings. The capability is negotiated at session start, so a change restarts bgpd.
fn graceful_restart_settings(bgp: &Bgp) -> impl Iterator<Item = Stanza> {
    let mut lines = match bgp.graceful_restart_mode {
        GracefulRestartMode::Disabled => vec![format!("{RESTART_CMD}-disable")],
        GracefulRestartMode::Helper => Vec::new(),
        // The FIB is always preserved, because the data plane keeps it independently of FRR.
        GracefulRestartMode::Enabled => vec![
            RESTART_CMD.to_owned(),
            format!("{RESTART_CMD} preserve-fw-state"),
        ],
    };
    lines.push(format!("{RESTART_CMD} restart-time {}", bgp.restart_time_s));
    lines
        .into_iter()
        .map(|it| Stanza::line(it).changed_only_by_restart())
}

fn neighbor_settings(bgp: &Bgp, neighbor: &BgpNeighbor) -> impl Iterator<Item = Stanza> {
    let (address, is_external) = (neighbor.address, neighbor.remote_as != bgp.local_as);
    let hops = neighbor.multihop_ttl.filter(|_| is_external);
    let has_timers =
        (neighbor.keepalive_s, neighbor.hold_time_s) != (bgp.hold_time_s / 3, bgp.hold_time_s);
    let (source, password) = (neighbor.local_address, neighbor.password.as_ref());
    let settings = [
        Some(format!("remote-as {}", neighbor.remote_as)),
        Some(format!("timers connect {}", neighbor.connect_retry_s)),
        has_timers.then(|| format!("timers {} {}", neighbor.keepalive_s, neighbor.hold_time_s)),
        neighbor.is_passive.then(|| "passive".to_owned()),
        source.map(|it| format!("update-source {it}")),
        password.map(|it| format!("password {it}")),
        hops.map(|hops| format!("ebgp-multihop {hops}")),
        neighbor.is_shut_down.then(|| "shutdown".to_owned()),
    ];
    let settings = settings.into_iter().flatten();
    settings.map(move |setting| Stanza::line(format!("neighbor {address} {setting}")))
}

fn maximum_prefix_arguments(neighbor: &BgpNeighbor) -> Option<String> {
    let maximum = neighbor.maximum_prefixes?;
    let limit = format!("{maximum} {}", neighbor.max_prefixes_warning_percent);
    Some(match neighbor.max_prefixes_restart_minutes {
        Some(minutes) => format!("{limit} restart {minutes}"),
        None => limit,
    })
}

/// Generates the bgpd configuration lines of one address family, and appends the route-maps that they use to `maps`.
fn address_family_lines(bgp: &Bgp, is_v6: bool, maps: &mut Vec<Stanza>) -> Vec<Stanza> {
    let networks = bgp.networks.iter();
    let networks = networks.filter(|it| it.addr().is_ipv6() == is_v6);
    let sources = bgp.redistribute.iter().map(|it| {
        let source = route_source_keyword(it.source, is_v6);
        // Always name a route-map, even without a policy, because bgpd keeps the old one when a command names none.
        let map = RouteMap::for_redistribute_or_install(it.policy.as_deref(), is_v6, bgp.local_as)
            .append_definition(source, maps);
        Stanza::line(format!("redistribute {source}"))
            .with_trailing_value(&format!("route-map {map}"))
    });
    let own = networks.map(|it| Stanza::line(format!("network {it}")));
    let paths = ["", "ibgp "].map(|kind| format!("maximum-paths {kind}{}", bgp.maximum_paths));
    let paths = paths.map(|line| Stanza::line(line).overwritten_without_removal());
    own.chain(sources).chain(paths).collect()
}
