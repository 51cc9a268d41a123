//! Converts `virtual_routes` and `static_routes`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::links::{Link, Links};
use crate::report::{ImportNotes, NoteKind};
use crate::site::parse_prefix;
use crate::statement::Statement;

const ROUTE_BLOCK_PATHS: [&str; 2] = ["static_routes", "vrrp_instance virtual_routes"];

struct Route<'a> {
    destination: IpNet,
    gateway: Option<IpAddr>,
    link: Option<&'a Link>,
    metric: u32,
    is_blackhole: bool,
}

pub(super) fn convert_routes(
    source: &mut Statement,
    links: &Links,
    router: &mut Statement,
    report: &mut ImportNotes,
) {
    let lists = ROUTE_BLOCK_PATHS
        .iter()
        .flat_map(|path| source.find_all(path));
    let parsed = lists
        .flat_map(|it| &it.body)
        .filter_map(|it| parse_route(it, links));
    let mut on_link: Vec<_> = parsed.collect();
    let distances = distances_of(&on_link);
    on_link.retain(|it| it.gateway.is_none());
    for path in ROUTE_BLOCK_PATHS {
        for list in source.find_all_mut(path) {
            list.body.retain(|entry| {
                let Some(from) = parse_route(entry, links) else {
                    return true;
                };
                let distance = distances
                    .get(&(from.destination.trunc(), from.metric))
                    .copied()
                    .unwrap_or(1);
                let Some(route) = static_route(&from, distance, links, &on_link) else {
                    return true;
                };
                if distance - 1 != from.metric {
                    report.add_note(
                        NoteKind::Changed,
                        entry,
                        &format!("its distance is {distance}"),
                    );
                }
                let routing = router.get_or_add_block("routing", &["default-instance"]);
                routing.body.push(route);
                false
            });
        }
    }
}

/// The distance for each destination and metric: the metric plus 1, lowered to fit below 255 in the same order.
fn distances_of(routes: &[Route<'_>]) -> BTreeMap<(IpNet, u32), u32> {
    let keys: BTreeSet<_> = routes
        .iter()
        .map(|it| (it.destination.trunc(), it.metric))
        .collect();
    let mut lowest = BTreeMap::new();
    let distance = |(destination, metric): (IpNet, u32)| {
        let lowest = lowest.entry(destination).or_insert(255_u32);
        *lowest = metric.saturating_add(1).min(*lowest - 1).max(1);
        ((destination, metric), *lowest)
    };
    keys.into_iter().rev().map(distance).collect()
}

/// Parses one keepalived route. `None` if it has an option that Tandem lacks, such as `table`, or leaves by an
/// interface without a virtual address.
fn parse_route<'a>(entry: &Statement, links: &'a Links) -> Option<Route<'a>> {
    let (mut destination, mut gateway, mut link, mut metric, mut is_blackhole) =
        (None, None, None, 0_u32, false);
    let mut words = entry.words();
    while let Some(word) = words.next() {
        match word {
            // A gateway outside the subnets is on the route's link, with or without `onlink`.
            "to" | "no_track" | "onlink" => {}
            // The options `src` and `scope` do not affect forwarded packets.
            "src" | "scope" => {
                words.next()?;
            }
            "via" | "gw" => {
                let address = words.find(|it| !matches!(*it, "inet" | "inet6"))?;
                gateway = Some(address.parse::<IpAddr>().ok()?);
            }
            "dev" => link = Some(links.get(words.next()?)?),
            "metric" => metric = words.next()?.parse().ok()?,
            "blackhole" | "prohibit" | "unreachable" => is_blackhole = true,
            _ if destination.is_none() => destination = Some(word),
            _ => return None,
        }
    }
    let destination = parse_prefix(match destination? {
        "default" if gateway.is_none_or(|it| it.is_ipv4()) => "0.0.0.0/0",
        "default" | "default6" => "::/0",
        other => other,
    })?;
    Some(Route {
        destination,
        gateway,
        link,
        metric,
        is_blackhole,
    })
}

/// Converts `from` to a static route. `on_link` are the file's routes without a gateway, which may lead to its gateway.
fn static_route(
    from: &Route<'_>,
    distance: u32,
    links: &Links,
    on_link: &[Route<'_>],
) -> Option<Statement> {
    let distance = distance.to_string();
    let destination = from.destination.trunc().to_string();
    let mut route = Statement::new("static-route", &[&destination, &distance]);
    route.is_block = true;
    let link = match from.gateway {
        _ if from.is_blackhole => {
            route.set("blackhole", "true");
            None
        }
        Some(gateway) => {
            route.set("next-hop", &gateway.to_string());
            let mut subnets = links
                .values()
                .flat_map(|it| it.addresses.iter().chain(&it.static_address));
            let is_connected = subnets.any(|it| it.contains(&gateway));
            let covering = on_link
                .iter()
                .filter(|it| it.destination.contains(&gateway));
            let closest = covering.max_by_key(|it| it.destination.prefix_len());
            from.link
                .or(closest.and_then(|it| it.link))
                .filter(|_| !is_connected)
        }
        None => Some(from.link?),
    };
    if let Some(link) = link {
        route.add_block("next-hop-interface", &["a", &link.name]);
    }
    Some(route)
}
