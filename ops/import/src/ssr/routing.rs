//! Converts the routes, peers and routing protocols of an SSR router.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

use super::filter::invalidate_until_reviewed;
use super::route_policy::RoutePolicies;
use crate::report::{ImportNotes, NoteKind};
use crate::statement::Statement;

pub(super) fn convert_routing(
    router: &mut Statement,
    policies: &mut RoutePolicies,
    report: &mut ImportNotes,
) {
    convert_peers(router);
    make_ssr_probe_defaults_explicit(router);
    let subnets = connected_subnets(router);
    for routing in router.find_all_mut("routing") {
        for route in routing.find_all_mut("static-route") {
            let gateway = route.child_value("next-hop").map(str::parse::<IpAddr>);
            // Only a gateway outside the subnets, such as a link-local one, needs the interface.
            let is_outside = |ip: IpAddr| subnets.iter().all(|it| !it.contains(&ip));
            if gateway.is_some_and(|it| !it.is_ok_and(is_outside)) {
                let removed = route.take("next-hop-interface");
                report.note_dropped(&removed, "the next-hop determines the interface");
            }
        }
        for bgp in routing.find_all_mut("routing-protocol") {
            convert_bgp(bgp, report);
        }
        for ospf in routing.find_all_mut("ospf") {
            convert_ospf(ospf);
        }
        let converted = policies.add_referenced_policies(routing);
        let mut id = routing.child_value("router-id").map(str::to_owned);
        let is_protocol = |it: &&mut Statement| it.name == "ospf" || it.name == "routing-protocol";
        for protocol in routing.body.iter_mut().filter(is_protocol) {
            id = id.or_else(|| protocol.take_value("router-id"));
            protocol.take_if("router-id", |it| Some(it.first_arg()) == id.as_deref());
            let removed = protocol.take_if("redistribute", |it| it.first_arg() == "service");
            let message = "announce the prefixes with 'network' or static routes";
            report.note_dropped(&removed, message);
            // Without its policy, a redistribution would announce more than before.
            let removed = protocol.take_if("redistribute", |it| {
                it.child_value("policy")
                    .is_some_and(|name| !converted.contains(name))
            });
            let message = "its policy is not carried over, so these routes are not announced";
            report.note_dropped(&removed, message);
        }
        if let Some(id) = id {
            routing.set_default("router-id", &id);
        }
    }
}

fn convert_peers(router: &mut Statement) {
    let mut names = BTreeMap::new();
    for peer in router.find_all_mut("peer") {
        if let Some(name) = peer.take_value("router-name") {
            names.insert(peer.first_arg().to_owned(), name);
        }
    }
    for peer in router.find_all_mut("service-route next-peer") {
        "peer".clone_into(&mut peer.name);
    }
    for path in [
        "service-route peer",
        "node device-interface network-interface adjacency",
        "node device-interface network-interface adjacency peer",
    ] {
        let statements = router.find_all_mut(path).into_iter();
        for peer in statements.filter_map(|it| it.args.last_mut()) {
            if let Some(name) = names.get(peer) {
                peer.clone_from(name);
            }
        }
    }
}

/// Writes out SSR's probe and reachability defaults where they differ from Tandem's.
fn make_ssr_probe_defaults_explicit(router: &mut Statement) {
    for profile in router.find_all_mut("icmp-probe-profile") {
        profile.set_default("probe-interval", "10");
        profile.set_default("number-of-attempts", "4");
        profile.set_default("probe-failure-trigger", "any");
    }
    for detection in router.find_all_mut("service-route reachability-detection") {
        detection.set_default("enabled", "false");
        detection.set_default("enforcement", "false");
    }
}

fn convert_ospf(ospf: &mut Statement) {
    ospf.take("instance");
    let version = ospf.take_value("version");
    ospf.args = vec![version.unwrap_or_else(|| "ospfv2".to_owned())];
    for restart in ospf.find_all_mut("graceful-restart") {
        if restart.child("restart-time").is_some() {
            restart.set_default("mode", "enabled");
        }
    }
    for key in ospf.find_all_mut("area interface message-digest-key") {
        key.take_if("algorithm", |it| it.first_arg() == "md5");
    }
    for (path, name) in [
        ("area interface password", "auth-password"),
        ("area interface message-digest-key value", "secret"),
    ] {
        for leaf in ospf.find_all_mut(path) {
            name.clone_into(&mut leaf.name);
        }
    }
}

fn convert_prefix_limit(neighbor: &mut Statement) {
    let limits = neighbor.take("prefix-limit");
    for mut leaf in limits.into_iter().flat_map(|it| it.body) {
        let name = match leaf.name.as_str() {
            "max-prefixes" => "maximum-prefixes",
            "shutdown-threshold-pct" => "maximum-prefixes-warning",
            "restart-timer" => {
                if let Ok(seconds) = leaf.first_arg().parse::<u32>() {
                    leaf.args = vec![seconds.div_ceil(60).to_string()];
                }
                "maximum-prefixes-restart"
            }
            other => other,
        }
        .to_owned();
        neighbor.body.push(Statement { name, ..leaf });
    }
}

fn convert_bgp(bgp: &mut Statement, report: &mut ImportNotes) {
    inline_unicast_family_blocks(bgp);
    for neighbor in bgp.find_all_mut("neighbor") {
        remove_unsupported_families(neighbor, report);
        inline_unicast_family_blocks(neighbor);
        convert_prefix_limit(neighbor);
        for mut statement in neighbor.take("multihop").into_iter().flat_map(|it| it.body) {
            statement.name.insert_str(0, "multihop-");
            neighbor.body.push(statement);
        }
    }
    for network in bgp.find_all_mut("network") {
        network.take("network-address");
    }
}

/// Removes a BGP neighbor's address families other than unicast of its own IP version, the only one that Tandem
/// exchanges. A neighbor with only other families is marked for the user's review.
fn remove_unsupported_families(neighbor: &mut Statement, report: &mut ImportNotes) {
    let own = if neighbor.first_arg().contains(':') {
        "ipv6-unicast"
    } else {
        "ipv4-unicast"
    };
    let others = neighbor.take_if("address-family", |it| it.first_arg() != own);
    let Some(first) = others.first() else {
        return;
    };
    if neighbor.child("address-family").is_some() {
        let message = "a neighbor exchanges only the unicast routes of its own IP version";
        return report.note_dropped(&others, message);
    }
    let message = format!("not carried over: the neighbor would exchange {own} routes instead");
    for family in &others {
        report.add_note(NoteKind::Security, family, &message);
    }
    invalidate_until_reviewed(neighbor, first.line.unwrap_or_default());
}

/// Moves the settings of unicast `address-family` blocks into `parent`, because Tandem derives the family from each
/// address.
fn inline_unicast_family_blocks(parent: &mut Statement) {
    for mut family in parent.take_if("address-family", |it| it.first_arg().ends_with("-unicast")) {
        family.take("afi-safi");
        parent.body.append(&mut family.body);
    }
}

fn connected_subnets(router: &Statement) -> Vec<IpNet> {
    let subnet = |address: &Statement| {
        let ip = address
            .child_value("ip-address")
            .unwrap_or(address.first_arg());
        let length = address.child_value("prefix-length")?;
        IpNet::new(ip.parse().ok()?, length.parse().ok()?).ok()
    };
    let addresses = router.find_all("node device-interface network-interface address");
    addresses.into_iter().filter_map(subnet).collect()
}
